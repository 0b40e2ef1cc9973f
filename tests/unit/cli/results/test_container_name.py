"""A template that gives fedjob's container another name."""

import pytest

from fedjob._results.remedies import remedy_for
from fedjob_operator._adapters.kube.admission import cluster_demands
from tests.unit.operator.build.test_code_and_stores import GROUP, pod
from tests.unit.operator.build.test_pods import a_job

ADVICE = "fedjob's container is called client, so rename pytorch"


def test_operator_validate_and_describe_all_give_the_right_name():
    template = {"spec": {"containers": [{"name": "pytorch", "image": "mine"}]}}
    job = a_job(clientGroups=[{**GROUP, "template": template}])
    with pytest.raises(ValueError, match=ADVICE) as refusal:
        pod(job)
    (demand,) = cluster_demands(job)
    assert ADVICE in demand.message
    assert "rename the container pytorch to client" in remedy_for(job, "InvalidPodTemplate", str(refusal.value), "j")
