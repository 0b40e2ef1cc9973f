"""In a running job, only the first pod of a client that runs may create its privacy ledger."""

import pytest

from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol.config import NEW_LEDGER_VARIABLE
from tests.support.builders import a_job
from tests.unit.operator.build.test_pods import SETTINGS

PRIVACY = {"differential": {"unit": "Record", "clipNorm": 1.0, "noiseMultiplier": 1.0, "delta": 1e-5, "maxEpsilon": 8}}


@pytest.mark.parametrize(
    ("ordinal", "follows_refusals", "may_create"), [(0, False, True), (2, True, True), (2, False, False)]
)
def test_pods_that_nodes_have_refused_do_not_use_up_the_permission(ordinal, follows_refusals, may_create):
    action = CreatePod(role=PodRole.CLIENT, index=0, ordinal=ordinal, follows_refusals=follows_refusals)
    (container,) = build_pod(a_job().having(privacy=PRIVACY).committed(3).build(), action, SETTINGS)["spec"][
        "containers"
    ]
    assert (NEW_LEDGER_VARIABLE in [variable["name"] for variable in container["env"]]) == may_create
