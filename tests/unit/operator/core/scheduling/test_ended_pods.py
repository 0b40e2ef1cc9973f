"""A failed pod with a running sidecar is recorded and deleted, and still counts."""

import pytest

from fedjob_operator._adapters.kube.pod_view import view
from fedjob_operator._adapters.metrics import OperatorMetrics
from fedjob_operator._api.types import Phase, dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import CreatePod, DeletePod, ReadLog
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.observed import PodLog, PodRole, after
from fedjob_operator._observations import Observations
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, a_job, at, decided, of_type, only, seen, settled
from tests.unit.operator.adapters.kube.pod_documents import ENDED, RUNNING, ended, scheduled, terminated, with_container

JOB = a_job().clients(1, gpus=1, backoffLimit=4).committed(1)
EMPTY = seen().aggregator(committed=1)


def crashed(ordinal=0, kind="sidecar", **more):
    document = terminated(3, phase="Running", index=0, ordinal=ordinal, uid=f"uid-{ordinal}", gpus=1, **more)
    return view(with_container(document, kind, RUNNING))


NOW = after(crashed().since, 20)


def settle(job, what, now=NOW):
    """Decide to a fixed point, and return the job as another operator would read it."""
    job, step = settled(job, what, now=now, platform=CLUSTER)
    return FederatedJob.from_document(dump(job)), step


def logged(pod):
    memory = Observations()
    memory.learn(ReadLog(pod=pod), PodLog(text="last words"))
    return EMPTY.pod(pod).with_observed(logs=memory.look((pod,)).logs)


def deleted(step):
    return [action.pod.ordinal for action in of_type(step, DeletePod) if action.pod.role is PodRole.CLIENT]


def finished(*, failed):
    return JOB.with_status(**dict(finish(JOB.status, failed=failed, reason=Reason.STOPPED, message="", now=NOW)))


def held(job):
    metrics = OperatorMetrics(pods=tuple, phases=tuple, jobs=lambda: [job], is_leading=lambda: True)
    value = metrics.registry.get_sample_value("fedjob_job_gpus_held", {"namespace": "default", "job_name": "job"})
    return job.status.gpus.held, value or 0


@pytest.mark.parametrize("job", [JOB, JOB.having(suspend=True), finished(failed=True), finished(failed=False)])
def test_the_evidence_is_stored_before_the_deletion_and_the_gpu_counts_until_the_pod_is_gone(job):
    job, step = settle(job, EMPTY.pod(crashed()))
    assert (only(step, ReadLog).pod, deleted(step), held(job)) == (crashed(), [], (1, 1))
    assert not deleted(decided(job, logged(crashed()), now=NOW, platform=CLUSTER))
    job, step = settle(job, logged(crashed()))
    assert deleted(step) == [0]
    job, step = settle(job, seen().pod(crashed(metadata={"deletionTimestamp": ENDED})))
    assert (deleted(step), held(job)) == ([], (1, 1))
    assert job.status.phase is not Phase.SUSPENDED
    assert all(action.role is PodRole.AGGREGATOR for action in of_type(step, CreatePod))
    job, step = settle(job, seen())
    assert (deleted(step), held(job)) == ([], (0, 0))
    assert (job.status.phase is Phase.SUSPENDED) == job.spec.suspend
    assert [(item.message, item.log) for item in job.status.ended_pods] == [("exit code 3", "last words")]


def test_deleted_pods_use_up_the_backoff_limit_until_the_job_is_resumed():
    job = JOB
    for ordinal in range(5):
        job, step = settle(job, EMPTY)
        assert only(step, CreatePod).ordinal == ordinal
        job, _ = settle(job, logged(crashed(ordinal)))
    job, step = settle(job, EMPTY)
    assert (job.status.clients.lost_indices, of_type(step, CreatePod)) == ((0,), [])
    assert [record.ordinal for record in job.status.ended_pods] == [2, 3, 4]
    job, _ = settle(JOB.having(suspend=True).with_status(**dict(job.status)), seen())
    job, step = settle(JOB.with_status(**dict(job.status)), EMPTY.checked())
    assert (job.status.clients.lost, only(step, CreatePod).ordinal) == (0, 5)


def test_a_log_that_cannot_be_read_does_not_keep_the_gpu():
    what = EMPTY.pod(crashed()).failing(ReadLog(pod=crashed()), message="status 403")
    assert not deleted(settle(JOB, what, at(9))[1])
    job, step = settle(JOB, what, at(10))
    assert deleted(step) == [0]
    assert "status 403" in job.status.ended_pods[0].log


def test_every_lost_client_has_a_record_but_only_three_have_logs():
    what = EMPTY
    for index in range(6):
        what = what.pod(
            view(with_container(terminated(3, phase="Running", index=index, uid=f"u{index}"), "sidecar", RUNNING))
        )
    what = what.with_observed(logs={pod.incarnation: "x" for pod in what.observed.pods})
    job, step = settle(a_job().clients(6, backoffLimit=0).committed(1), what)
    assert len(deleted(step)) == 6
    job, _ = settle(job, EMPTY)
    assert (job.status.clients.lost, sum(bool(item.log) for item in job.status.ended_pods)) == (6, 3)


def test_a_pod_with_a_native_sidecar_ends_by_itself_and_is_kept():
    job, step = settle(JOB, logged(crashed(kind="native")))
    assert (deleted(step), job.status.ended_pods, job.status.gpus.held) == ([], None, 1)


def test_a_client_whose_sidecar_has_ended_is_replaced():
    pod = view(with_container(scheduled(state=RUNNING, index=0), "sidecar", {"terminated": ended(0)}))
    job, step = settle(JOB, logged(pod))
    assert (deleted(step), job.status.ended_pods[0].container) == ([0], "sidecar")
