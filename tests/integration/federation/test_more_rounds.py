"""The sites of a federation approve a job anew when it goes on, and get its new results."""

import pytest

from fedjob_protocol._numerics.tensors import sha256_of
from tests.integration.federation.jobs import training
from tests.support.federations import at_each, confirm

pytestmark = pytest.mark.slow


def test_more_rounds_need_new_approvals(heart):
    def approved(run):
        waiting = dict.fromkeys(heart.agents, "AwaitingApproval")
        run.wait_until(lambda: heart.verdicts("longer") == waiting, "the question to the sites")
        at_each(heart.agents.values(), "show", "longer")
        at_each(heart.agents.values(), "approve", "longer", "--yes")
        return heart.complete(run)

    heart.join(["north", "south"], approval="Ask")
    confirm(heart.agents, "--without-secure-aggregation")
    north = heart.agents["north"]
    first = approved(heart.run(training("longer", rounds=1, secure=False)))
    north.results("longer")
    run = heart.run(training("longer", rounds=2, secure=False), "--resume")
    second = approved(run)
    assert run.folder.digests()[1:] == [first, second]

    def received():
        return {sha256_of(file) for file in (north.state / "results").rglob("model.safetensors")}

    north.wait_until(lambda: received() == {first, second}, "both models")
