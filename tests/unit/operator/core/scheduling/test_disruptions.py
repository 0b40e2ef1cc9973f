"""The loss of a pod through its node or the cluster is free; a pod's own faults count, with their cause."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from fedjob._results.description import description, timeline
from fedjob_operator._adapters.kube.events import changes
from fedjob_operator._adapters.kube.pod_view import view
from fedjob_operator._api.status_rounds import RecentRound
from fedjob_operator._api.types import Phase, dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import CLUSTER, a_job, at, chain_digest, decided, failure, of_type, only, pod, seen, settled
from tests.unit.operator.adapters.kube import pod_documents as documents
from tests.unit.operator.adapters.kube.pod_documents import ENDED, RUNNING, condition, ended, terminated, with_container


def target(reason, message, kind="DisruptionTarget"):
    return {"conditions": [condition(kind, "True", reason=reason, message=message)]}


def stopped(reason, message, code=143, **status):
    return terminated(code, status={"reason": reason, "message": message, **status})


def refused(reason, message):
    return documents.pod(status={"phase": "Failed", "reason": reason, "message": f"Pod was rejected: {message}"})


def deleted(document):
    return {**document, "metadata": {**document["metadata"], "deletionTimestamp": ENDED}}


LOW = "The node was low on resource: memory."
BY_KUBELET = target("TerminationByKubelet", LOW)
UNKNOWN = {"terminated": ended(137, "ContainerStatusUnknown")}
DISRUPTIONS = {
    "node pressure": stopped("Evicted", LOW, **BY_KUBELET),
    "node pressure, exit code 0": terminated(0, "Completed", phase="Succeeded", status=BY_KUBELET),
    "node shutdown": stopped("Terminated", "Pod was terminated in response to imminent node shutdown."),
    "critical pod": stopped("Preempting", "Preempted in order to admit critical pod"),
    "garbage collection": documents.ready(phase="Failed", status=target("DeletionByPodGC", "PodGC: node is gone")),
    "Kueue": terminated(143, status=target("StoppedByKueue", "Preempted", "TerminationTarget")),
    "no memory": refused("OutOfmemory", "Node didn't have enough resource: memory"),
    "no memory after a restart": stopped("OutOfmemory", "Pod was rejected: Node didn't have enough resource: memory"),
    "no device": refused("UnexpectedAdmissionError", "Allocate failed due to no healthy devices present"),
    "no GPU": refused("OutOfnvidia.com/gpu", "Node didn't have enough resource: nvidia.com/gpu"),
    "topology": refused("TopologyAffinityError", "Resources cannot be allocated with Topology locality"),
    "volume limit": refused("VolumeAttachmentLimitExceeded", "Node has reached its volume attachment limit"),
    "disk pressure": refused("Evicted", "The node had condition: [DiskPressure]. "),
    "container unknown": documents.scheduled(state=UNKNOWN, phase="Failed"),
    "container unknown before": documents.waiting("ContainerCreating", last=UNKNOWN, phase="Failed"),
    "init container unknown": with_container(documents.waiting("PodInitializing", phase="Failed"), "init", UNKNOWN),
    "node restart": terminated(255, "Unknown"),
}
FULL = stopped("Evicted", 'Usage of EmptyDir volume "tmp" exceeds the limit "1Gi". ')
OWN_FAULTS = [
    (FULL, "Evicted", "`emptyDir.sizeLimit` of the volume tmp"),
    (
        stopped("Evicted", "Pod ephemeral local storage usage exceeds the total limit of containers 20Mi. "),
        "Evicted",
        "Raise the limit of `ephemeral-storage`",
    ),
    (
        stopped("Evicted", 'Container client exceeded its local ephemeral storage limit "20Mi". '),
        "Evicted",
        "Raise the limit of `ephemeral-storage`",
    ),
    (terminated(137, "OOMKilled"), "OOMKilled", "Raise the memory limit"),
    (stopped("DeadlineExceeded", "Pod was active on the node longer than"), "Terminated", "activeDeadlineSeconds"),
    (terminated(0, "Completed", phase="Succeeded"), "Terminated", "Events"),
]
EVICTED = DISRUPTIONS["node pressure"]
CRASHED = terminated(1)
DRAINED = deleted(documents.ready(status=target("EvictionByEvictionAPI", "Eviction API: evicting")))
AGGREGATOR = seen().aggregator(committed=1)


def as_pod(document, ordinal=0, role=PodRole.CLIENT, index=0, now=0, **fields):
    slot = {"role": role, "index": index, "ordinal": ordinal, "incarnation": f"{role}-{index}-{ordinal}"}
    return replace(view(document), since=at(now), **slot | fields)


def one(**group):
    return a_job().rounds(1000).clients(1, **group).committed(1)


def settle(job, what, now=0):
    """Decide to a fixed point, and return the job as the next operator would read it."""
    job, step = settled(job, what, now=at(now), platform=CLUSTER)
    return FederatedJob.from_document(dump(job)), step


def created(step, role=PodRole.CLIENT):
    return [action.ordinal for action in of_type(step, CreatePod) if action.role is role]


def pauses(job, ends, role=PodRole.CLIENT, around=AGGREGATOR):
    """End one pod after the other; return the job and the pause before each successor, up to the last one."""
    now, found = 0, []
    for ordinal, document in enumerate(ends):
        what = around.pod(as_pod(document, ordinal, role, now=now))
        for pause in (0, 1, 2, 4, 8, 16, 30):
            job, step = settle(job, what, now + pause)
            if created(step, role):
                break
        else:
            break
        assert created(step, role) == [ordinal + 1]
        found.append(pause)
        now += pause
    return job, found


@pytest.mark.parametrize("name", DISRUPTIONS)
def test_a_disruption_is_free_and_reported_as_such(name):
    before = one(backoffLimit=0).build()
    job, step = settle(before, AGGREGATOR.pod(as_pod(DISRUPTIONS[name])))
    (stop,) = job.status.stopped_pods
    assert (job.status.clients.lost, created(step), stop.is_failure) == (0, [1], False)
    assert stop.reason == job.status.reason
    assert stop.reason in ("Evicted", "PodRefused", "GpuUnavailable")
    assert any("does not count" in change.message for change in changes(job.status, before.status))
    assert "Correct" not in description(job, "j", at(0)).remedy
    assert any(stop.message in moment.text for moment in timeline(job, (), ()))


@pytest.mark.parametrize(
    ("document", "event"),
    [(DRAINED, "was evicted"), (EVICTED, "was evicted"), (DISRUPTIONS["no memory"], "lost its pod")],
)
@pytest.mark.parametrize(
    ("job", "around"), [(one(), AGGREGATOR), (a_job().clients(1).in_round(2, 0), AGGREGATOR.round(2))]
)
def test_describe_explains_a_disruption_while_the_next_pod_starts(job, around, document, event):
    job, _ = settle(job.build(), around.pod(as_pod(document)))
    job, _ = settle(job, around, 1)
    starting = as_pod(documents.waiting("ContainerCreating"), int(document is not DRAINED), now=1, incarnation="next")
    job, _ = settle(job, around.pod(starting), 2)
    found = description(job, "j", at(2))
    assert f"client 0 {event} and is being replaced; this does not count as a failure" in found.cause
    assert found.remedy == "The job continues by itself when the new pod is ready."
    assert "does not count as a failure" in next(each.text for each in timeline(job, (), ()) if each.is_warning)


def test_describe_blames_no_disruption_for_a_pod_that_merely_starts():
    job, _ = settle(one().build(), AGGREGATOR.pod(as_pod(documents.waiting("ContainerCreating"))))
    found = description(job, "j", at(2))
    assert found.cause.endswith("client 0: starting")
    assert "external" not in found.remedy


@pytest.mark.parametrize(("document", "reason", "remedy"), OWN_FAULTS)
def test_a_pods_own_limit_counts_with_its_cause_and_remedy(document, reason, remedy):
    job, step = settle(one(backoffLimit=0), AGGREGATOR.pod(as_pod(document)))
    found = description(job, "j", at(0))
    assert (job.status.clients.lost, created(step), found.reason) == (1, [], reason)
    assert "(given up)" in found.cause
    assert remedy in found.remedy
    assert "is replaced" not in found.remedy


def test_the_stop_that_fails_a_job_is_recorded_too():
    job, _ = settle(a_job().clients(1, backoffLimit=0).accepted(), seen().aggregator().pod(as_pod(FULL)))
    assert (job.status.phase, [stop.is_failure for stop in job.status.stopped_pods]) == (Phase.FAILED, [True])


def test_a_pods_own_limit_is_still_shown_when_its_successor_runs():
    job, _ = settle(one(), AGGREGATOR.pod(as_pod(FULL)))
    job, _ = settle(job, AGGREGATOR.ready(0, ordinal=1), 5)
    (warning,) = description(job, "j", at(5)).warnings
    assert "`emptyDir.sizeLimit` of the volume tmp" in warning


@pytest.mark.parametrize(
    ("job", "role", "around"),
    [
        (one(backoffLimit=0), PodRole.CLIENT, AGGREGATOR),
        (a_job().clients(4, backoffLimit=0, clientsPerPod=4).committed(1), PodRole.CLIENT, AGGREGATOR),
        (one(backoffLimit=0).having(clientPods="PerRound").in_round(2, 0), PodRole.CLIENT, AGGREGATOR.round(2)),
        (one().evaluated(), PodRole.EVALUATOR, AGGREGATOR),
        (one(), PodRole.AGGREGATOR, seen()),
    ],
    ids=["client", "host", "per round", "evaluator", "aggregator"],
)
def test_a_node_that_refuses_every_pod_gets_them_with_a_bounded_pause(job, role, around):
    _, found = pauses(job, [DISRUPTIONS["no memory"]] * 8, role, around)
    assert found == [0, 1, 2, 4, 8, 16, 30, 30]


def test_pods_that_are_deleted_as_soon_as_they_exist_get_a_pause_too():
    job = one()
    for number in range(3):
        job, _ = settle(job, AGGREGATOR.pod(as_pod(DRAINED, incarnation=f"uid-{number}/0")))
    assert created(settle(job, AGGREGATOR, 1)[1]) == []
    assert created(settle(job, AGGREGATOR, 2)[1]) == [0]
    assert len(job.status.stopped_pods) == 3


def test_disruptions_between_good_rounds_cause_no_pause():
    job = one(backoffLimit=0)
    for ordinal in range(7):
        job, step = settle(job, AGGREGATOR.pod(as_pod(EVICTED, ordinal)))
        assert created(step) == [ordinal + 1]
        job, _ = settle(job, AGGREGATOR.ready(0, ordinal=ordinal + 1))
    assert dump(job.status)["podTallies"] == [{"role": "client", "indices": [0], "ordinal": 7}]
    assert [stop.ordinal for stop in job.status.stopped_pods] == [2, 3, 4, 5, 6]


def test_failures_between_disruptions_count_exactly():
    job, found = pauses(one(backoffLimit=2), [EVICTED, CRASHED, EVICTED, EVICTED, FULL, EVICTED, CRASHED, EVICTED])
    assert (len(found), job.status.clients.lost) == (6, 1)


def test_no_pod_is_replaced_before_the_status_has_its_end():
    step = decided(one(), AGGREGATOR.pod(as_pod(EVICTED)), platform=CLUSTER)
    assert (created(step), of_type(step, DeletePod), step.status.reason) == ([], [], "Evicted")


def test_a_vanished_pod_gets_one_successor():
    job, _ = settle(one(), AGGREGATOR.pod(as_pod(EVICTED)))
    job, _ = settle(job, AGGREGATOR.ready(0, ordinal=1))
    first = decided(job, AGGREGATOR, platform=CLUSTER)
    assert len({*created(first), *created(settle(job, AGGREGATOR)[1])}) == 1


def test_disruptions_before_a_suspension_stay_free_when_their_pods_are_gone():
    job, _ = pauses(one(backoffLimit=1), [EVICTED] * 3)
    job = job.model_copy(update={"status": job.status.model_copy(update={"released_at": at(100)})})
    job, _ = settle(job, AGGREGATOR.pod(as_pod(EVICTED, 2)).ready(0, ordinal=3, since=at(101)), 101)
    assert created(settle(job, AGGREGATOR.pod(as_pod(CRASHED, 3, now=102)), 102)[1]) == [4]


def test_the_status_stays_small_when_many_clients_have_lost_pods():
    job, gone, back = a_job().clients(200).committed(1), AGGREGATOR, AGGREGATOR.ready(*range(200), ordinal=1)
    for index in range(200):
        gone = gone.pod(as_pod(EVICTED, index=index))
    job, _ = settle(settle(job, gone)[0], back)
    status = dump(job.status)
    assert len(json.dumps([status["podTallies"], status["stoppedPods"]])) < 2500


def test_the_logs_of_failed_pods_are_kept_before_those_of_evicted_ones():
    what = AGGREGATOR.pod(as_pod(CRASHED)).ready(0, ordinal=4)
    for ordinal in (1, 2, 3):
        what = what.pod(as_pod(EVICTED, ordinal, now=ordinal))
    assert only(settle(one(), what)[1], DeletePod).pod.ordinal == 1


def test_only_a_pod_after_refusals_is_the_first_to_run():
    """It may create a privacy ledger, which any other pod has to find."""
    job, firsts = one(), []
    for ordinal, name in enumerate(["no memory", "no GPU", "no memory after a restart", "no memory"]):
        what = AGGREGATOR.pod(as_pod(DISRUPTIONS[name], ordinal))
        job, step = settle(settle(job, what, 10 * ordinal)[0], what, 10 * ordinal + 9)
        firsts.append(only(step, CreatePod).follows_refusals)
    assert firsts == [True, True, False, False]


@pytest.mark.parametrize(
    "document",
    [
        terminated(143, phase="Running"),
        terminated(137, phase="Running"),
        with_container(terminated(0, phase="Running"), "sidecar", RUNNING),
    ],
)
def test_a_stopped_container_waits_for_the_kubelets_reason(document):
    job, step = settle(one(backoffLimit=0), AGGREGATOR.pod(as_pod(document)), 9)
    assert (job.status.clients.lost, created(step), step.wake_at) == (0, [], at(10))
    assert created(settle(job, AGGREGATOR.pod(as_pod(EVICTED)), 9)[1]) == [1]
    assert settle(job, AGGREGATOR.pod(as_pod(document)), 10)[0].status.clients.lost == 1


@pytest.mark.parametrize("document", [terminated(143, phase="Running"), EVICTED])
def test_an_ended_pod_that_its_node_never_removes_is_replaced_even_with_a_volume(document):
    claims = [{"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}]
    what = AGGREGATOR.pod(as_pod(deleted(document)))
    job, step = settle(one(backoffLimit=0, volumeClaimTemplates=claims), what, 89)
    assert (created(step), step.wake_at) == ([], at(90))
    assert created(settle(job, what, 90)[1]) == [1]


@pytest.mark.parametrize("fields", [{"is_kept": True}, {"silent_since": at(-60)}], ids=["finalizer", "silent node"])
def test_a_deleted_pod_that_keeps_its_name_is_free(fields):
    job, step = settle(one(backoffLimit=1), AGGREGATOR.pod(replace(pod(phase=PodPhase.STOPPING), **fields)))
    assert created(step) == [1]
    assert created(settle(job, AGGREGATOR.pod(as_pod(CRASHED, 1)))[1]) == [2]


@pytest.mark.parametrize(("seconds", "contributor", "is_lost"), [(600, 0, False), (599, 0, True), (600, 1, True)])
def test_a_pod_that_works_for_ten_minutes_clears_the_failures_before_it(seconds, contributor, is_lost):
    row = RecentRound(number=1, digest=chain_digest(1), contributors=(contributor,), committed_at=at(seconds))
    job = a_job().clients(2).committed(1).with_status(recent_rounds=(row,))
    job, _ = settle(job, AGGREGATOR.ready(0, ordinal=3).ready(1), 600)
    job, step = settle(job, AGGREGATOR.pod(as_pod(CRASHED, 3, now=601)).ready(1), 601)
    assert (job.status.clients.lost_indices, created(step)) == (((0,), []) if is_lost else ((), [4]))


# Attempts at a round

STRICT = a_job().clients(3).policy(maxAttempts=1, onQuorumLoss="Fail").in_round(2, 0, 1, 2)
OTHERS = AGGREGATOR.ready(1, 2)
LATE = failure(0, Reason.DEADLINE_EXCEEDED, "no report")
CUT_OFF = pod(phase=PodPhase.STARTING, waiting=Cause(reason=Reason.NODE_UNREACHABLE, message="node a is unreachable"))


def abandoned(what, *failures, attempt=1):
    reported = {0, 1, 2} - {each.client for each in failures}
    return what.round(2, RoundState.ABANDONED, reported=reported, failed=failures, attempt=attempt)


@pytest.mark.parametrize(
    "loss",
    [OTHERS.pod(as_pod(EVICTED)), OTHERS.pod(as_pod(DRAINED)), OTHERS.pod(CUT_OFF), OTHERS.stopping(0), OTHERS],
    ids=["evicted", "drained", "cut off", "deleted", "vanished"],
)
def test_an_attempt_that_a_disruption_spoils_is_repeated_for_free(loss):
    job, _ = settle(STRICT, OTHERS.ready(0).round(2))
    job, _ = settle(job, loss.round(2), 10)
    job, _ = settle(job, abandoned(OTHERS.pod(pod(ordinal=1, phase=PodPhase.STARTING)), LATE), 3600)
    assert job.status.phase is Phase.WAITING_FOR_CLIENTS
    back = OTHERS.ready(0, ordinal=1, since=at(4000))
    job, _ = settle(job, abandoned(back, LATE), 4001)
    current = job.status.current_round
    assert (current.attempt, current.resample, job.status.failed_attempts) == (2, 0, 0)
    job, _ = settle(job, abandoned(back, LATE, attempt=2), 8000)
    assert job.status.phase is Phase.FAILED, "with a pod for the whole attempt, a client is just too slow"


def test_a_round_waits_for_a_disrupted_participant_beyond_the_startup_deadline():
    job = STRICT.in_round(2, 0, 1, 2, state="Provisioning", deadline=None)
    job, _ = settle(job, OTHERS.pod(as_pod(EVICTED)))
    job, _ = settle(job, OTHERS.pod(pod(ordinal=1, phase=PodPhase.STARTING)), timedelta(days=1).total_seconds())
    assert (job.status.phase, job.status.failed_attempts) == (Phase.WAITING_FOR_CLIENTS, 0)


def test_a_disruption_does_not_excuse_the_failure_of_another_client():
    job, _ = settle(STRICT, OTHERS.pod(as_pod(EVICTED)).round(2), 10)
    job, _ = settle(job, abandoned(OTHERS.pod(as_pod(EVICTED)), LATE, failure(1)), 20)
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.TRAINER_ERROR)


def test_a_job_that_fails_promises_no_replacement():
    job = STRICT.in_round(2, 0, 1, 2, state="Provisioning", deadline=None)
    job, _ = settle(job, OTHERS.pod(as_pod(CRASHED, now=9000)), 9000)
    assert job.status.phase is Phase.FAILED
    assert "client 0: Crashed: exit code 1;" in job.status.message


def test_a_crash_is_listed_once_and_still_told_when_its_successor_runs():
    job, step = settle(one(), AGGREGATOR.pod(as_pod(CRASHED)))
    assert created(step) == [1]
    job, _ = settle(job, AGGREGATOR.pod(as_pod(CRASHED)).ready(0, ordinal=1), 5)
    (incident,) = (moment.text for moment in timeline(job, (), ()) if moment.is_warning)
    assert incident.startswith("client 0 lost its ")
    assert [(stop.reason, stop.is_failure) for stop in job.status.stopped_pods] == [("Crashed", True)]


def test_more_crashes_than_the_status_lists_do_not_keep_changing_it():
    crashed = AGGREGATOR
    for index in range(8):
        crashed = crashed.pod(as_pod(CRASHED, index=index))
    job, _ = settle(a_job().clients(8).committed(1), crashed)
    assert [stop.index for stop in job.status.stopped_pods] == [3, 4, 5, 6, 7]
    assert decided(job, crashed, platform=CLUSTER).status.stopped_pods == job.status.stopped_pods


@pytest.mark.parametrize("is_gone", [True, False])
def test_a_pod_that_someone_deletes_during_a_round_is_listed_once(is_gone):
    around = AGGREGATOR.round(2)
    job, _ = settle(one().in_round(2, 0), around.ready(0))
    job, _ = settle(job, around if is_gone else around.pod(as_pod(deleted(documents.ready()))))
    job, _ = settle(job, around, 1)
    assert [(stop.message, stop.is_failure) for stop in job.status.stopped_pods] == [("the pod was deleted", False)]


def test_a_late_reason_of_the_kubelet_replaces_the_crash():
    job, _ = settle(one(), AGGREGATOR.pod(as_pod(CRASHED)))
    job, _ = settle(job, AGGREGATOR.pod(as_pod(FULL)))
    assert [stop.reason for stop in job.status.stopped_pods] == ["Evicted"]
