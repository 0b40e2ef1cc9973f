"""GPUs in the status: requested, allocated, pending and not found."""

from fedjob_operator._api.status_pods import Gpus
from fedjob_operator._api.types import ConditionStatus, ConditionType
from fedjob_operator._core.state.context import LOCAL
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, a_job, pod, seen, settled

GROUPS = [{"name": "gpu", "replicas": 2, "gpus": 2, "device": "CPU"}, {"name": "cpu", "replicas": 1}]
MIXED = a_job().having(clientGroups=GROUPS, evaluation={"modes": ["Evaluator"], "gpus": 1})


def gpus(job, what, platform=CLUSTER):
    return settled(job.accepted(), what, platform=platform)[0].status


def test_gpus_are_counted_over_groups_and_evaluator():
    what = seen().pod(pod(index=0, phase=PodPhase.STARTING, gpus_held=2)).starting(1, 2)
    what = what.pod(pod(PodRole.EVALUATOR, gpus_held=1))
    status = gpus(MIXED, what)
    assert status.gpus == Gpus(requested=5, held=3, waiting=2)
    assert status.summary.gpus == "3/5"


def test_an_exited_pod_counts_while_its_node_counts_it():
    ended = pod(index=0, phase=PodPhase.EXITED, gpus_held=2)
    assert gpus(MIXED, seen().pod(ended)).gpus.held == 2


def test_nothing_is_reported_if_no_gpus_are_requested_or_assigned():
    status = gpus(a_job(), seen().ready(0))
    assert (status.gpus, status.summary.gpus) == (None, "")
    assert gpus(MIXED, seen().ready(0), LOCAL).gpus is None


def test_missing_gpus_are_reported_with_the_scheduler_message():
    what = seen().aggregator().ready(2)
    for index in (0, 1):
        what = what.waiting(index, Reason.GPU_UNAVAILABLE, "0/1 nodes are available: 1 Insufficient nvidia.com/gpu.")
    condition = gpus(MIXED.having(minClients=2), what).condition(ConditionType.CLIENTS_READY)
    assert (condition.status, condition.reason) == (ConditionStatus.FALSE, Reason.GPU_UNAVAILABLE)
    assert condition.message.startswith("1 of 3 are ready; 4 GPUs are missing; client 0: GpuUnavailable: 0/1 nodes")


def test_template_gpus_count_as_requested_by_the_group():
    limits = {"limits": {"nvidia.com/mig-1g.5gb": 3}}
    template = {"spec": {"containers": [{"name": "client", "resources": limits}]}}
    job = a_job().clients(2, template=template).evaluated(template=template)
    assert gpus(job, seen()).gpus == Gpus(requested=9, held=0, waiting=0)
