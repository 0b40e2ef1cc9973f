"""The status of a waiting job shows the reason of its blocked pod."""

import pytest

from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._core.state.actions import CreatePod, FetchInfo, ListReplaced, ReadState
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, at, callee, decided, pod, seen, settled

STARTING = a_job().accepted()
SCHEDULER = "0/3 nodes are available: 3 Insufficient nvidia.com/gpu."


@pytest.mark.parametrize(
    ("reason", "message"),
    [
        (Reason.UNSCHEDULABLE, SCHEDULER),
        (Reason.IMAGE_PULL_FAILED, 'Back-off pulling image "nowhere/client:0"'),
        (Reason.VOLUME_UNAVAILABLE, 'persistentvolumeclaim "data" not found'),
        (Reason.CONTAINER_CANNOT_RUN, "exec: fedjob-client: not found"),
    ],
)
def test_a_blocked_client_sets_the_job_reason(reason, message):
    job, _ = settled(STARTING, seen().aggregator().ready(0).starting(1).waiting(2, reason, message))
    assert (job.status.phase, job.status.reason) == (Phase.STARTING, reason)
    assert job.status.message == f"1 of 3 are ready; client 2: {reason}: {message}; client 1: starting"


def test_the_aggregators_reason_comes_first_unless_it_merely_starts():
    what = seen().ready(0).waiting(1, Reason.UNSCHEDULABLE, SCHEDULER)
    held = what.waiting(0, Reason.IMAGE_PULL_FAILED, "no such image", PodRole.AGGREGATOR)
    job, _ = settled(STARTING, held)
    assert job.status.reason == Reason.IMAGE_PULL_FAILED
    assert job.status.message == "the aggregator: ImagePullFailed: no such image"
    starting = what.pod(pod(PodRole.AGGREGATOR, phase=PodPhase.STARTING))
    assert settled(STARTING, starting)[0].status.reason == Reason.UNSCHEDULABLE


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (Reason.QUOTA_EXCEEDED, Reason.QUOTA_EXCEEDED),
        (Reason.POD_REFUSED, Reason.POD_REFUSED),
        (None, Reason.POD_REFUSED),
        (ErrorCode.UNAVAILABLE, Reason.POD_REFUSED),
    ],
)
def test_a_pod_that_cannot_be_created_gives_the_job_its_reason(code, reason):
    what = seen().aggregator().ready(0, 1)
    what = what.failing(CreatePod(role=PodRole.CLIENT, index=2, ordinal=0), code, "exceeded quota: pods=2")
    job, _ = settled(STARTING, what)
    assert job.status.reason == reason
    assert f"client 2: {reason}: exceeded quota: pods=2" in job.status.message


def test_a_creation_failure_takes_precedence_over_the_previous_termination_reason():
    what = seen().aggregator().ready(0, 1).exited(index=2)
    what = what.failing(CreatePod(role=PodRole.CLIENT, index=2, ordinal=1), Reason.QUOTA_EXCEEDED, "exceeded quota")
    assert settled(STARTING, what)[0].status.reason == Reason.QUOTA_EXCEEDED


@pytest.mark.parametrize(
    ("reason", "message"),
    [
        (Reason.OOM_KILLED, "exit code 137, limit 64Mi"),
        (Reason.EVICTED, "The node was low on resource: memory"),
        (Reason.TRAINER_ERROR, "ValueError: shapes differ"),
    ],
)
def test_termination_reasons_are_shown_while_too_few_clients_remain(reason, message):
    what = seen().aggregator(committed=0).ready(0, 1).exited(index=2, ordinal=3, reason=reason, message=message)
    job, _ = settled(a_job().having(minClients=3).policy(clientsPerRound=3).committed(0), what)
    assert job.status.reason == reason
    assert f"client 2: {reason}: {message} (given up)" in job.status.message


def test_a_blocked_participant_is_reported_while_its_round_waits():
    what = seen().aggregator(committed=0).ready(0, 1).waiting(2, Reason.UNSCHEDULABLE, SCHEDULER)
    job, decision = settled(a_job().having(minClients=2).in_round(1, 0, 1, 2, state="Provisioning"), what)
    assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.UNSCHEDULABLE)
    assert job.status.message == f"round 1 with 3 clients waits for client 2: Unschedulable: {SCHEDULER}"
    assert decision.wake_at == at(900)


def test_a_blocked_evaluator_is_reported_while_a_model_waits_for_it():
    what = seen().aggregator(committed=0).ready(0, 1, 2).waiting(0, Reason.UNSCHEDULABLE, SCHEDULER, PodRole.EVALUATOR)
    what = what.round(1, RoundState.COMMITTED, reported=[0, 1, 2])
    job, _ = settled(a_job().evaluated().in_round(1, 0, 1, 2), what)
    assert job.status.reason == Reason.UNSCHEDULABLE
    assert "round 1 is committed; its evaluator: Unschedulable" in job.status.message


# Container restarts


def again(phase):
    end = Cause(reason=Reason.CRASHED, message="exit code 3")
    return seen().ready(0, 1, 2).pod(pod(PodRole.AGGREGATOR, phase=phase, exit=end))


def test_the_aggregators_termination_reason_is_shown_until_it_is_ready():
    job, _ = settled(STARTING, again(PodPhase.STARTING))
    assert (job.status.reason, job.status.message) == (
        Reason.CRASHED,
        "the aggregator: Crashed: exit code 3 (restarted)",
    )
    ready, _ = settled(job, again(PodPhase.READY))
    assert ready.status.reason == Reason.AGGREGATOR_STARTING


def test_an_aggregators_current_blocker_takes_precedence_over_its_termination_reason():
    end, held = Cause(reason=Reason.CRASHED, message="no"), Cause(reason=Reason.VOLUME_UNAVAILABLE, message="gone")
    what = seen().pod(pod(PodRole.AGGREGATOR, phase=PodPhase.STARTING, exit=end, waiting=held))
    assert settled(STARTING, what)[0].status.reason == Reason.VOLUME_UNAVAILABLE


# Terminating pods


def test_a_pod_that_is_stopping_is_neither_ready_nor_replaced_nor_asked_again():
    job, decision = settled(a_job().committed(0), seen().aggregator(committed=0).ready(0, 1, 2).stopping(1))
    assert job.status.clients.ready == 2
    assert [action for action in decision.actions if not isinstance(action, ListReplaced)] == []
    assert "client 1: being stopped" in job.status.condition(ConditionType.CLIENTS_READY).message


# Ready pods that do not answer


def silent(code=None):
    what = seen().aggregator().ready(0, 1).pod(pod(index=2))
    return what.failing(FetchInfo(pod=callee(PodRole.CLIENT, "", "client-2-0", index=2)), code, "timed out")


def test_a_ready_client_that_does_not_answer_is_named_after_a_while():
    assert "client 2: starting" in settled(STARTING, silent(), now=at(4))[0].status.message
    assert "client 2: does not answer: timed out" in settled(STARTING, silent(), now=at(5))[0].status.message


def test_a_client_of_another_release_is_named_at_once():
    assert settled(STARTING, silent(ErrorCode.UNSUPPORTED_PROTOCOL))[0].status.reason == Reason.PROTOCOL_MISMATCH


def test_an_aggregator_of_another_release_is_named_at_once():
    aggregator = pod(PodRole.AGGREGATOR)
    what = seen().pod(aggregator).failing(ReadState(pod=aggregator), ErrorCode.UNSUPPORTED_PROTOCOL, "8 and 1")
    status = settled(STARTING, what)[0].status
    assert (status.reason, status.message) == (Reason.PROTOCOL_MISMATCH, "the aggregator: 8 and 1")


def test_a_volume_of_another_format_is_named_and_does_not_fail_the_job():
    end = Cause(reason=Reason.UNSUPPORTED_FORMAT, message="2 and 1")
    status = settled(STARTING, seen().pod(pod(PodRole.AGGREGATOR, phase=PodPhase.STARTING, exit=end)))[0].status
    assert (status.reason, status.completion_time) == (Reason.UNSUPPORTED_FORMAT, None)
    assert "2 and 1" in status.message


def test_a_message_lists_three_clients_and_prioritizes_those_needing_a_fix():
    what = seen().aggregator().starting(0, 1, 2, 3).waiting(4, Reason.UNSCHEDULABLE, SCHEDULER)
    message = decided(a_job().clients(5).accepted(), what).status.message
    assert message == (
        f"0 of 5 are ready; client 4: Unschedulable: {SCHEDULER}; client 0: starting; client 1: starting; and 2 more"
    )
