"""Job start: acceptance, preconditions for the first round, and start timeouts."""

import pytest

from fedjob_operator._api.types import IntentState, Phase
from fedjob_operator._core.scheduling.startup import claimed, retry_delay
from fedjob_operator._core.state.actions import CreatePod, DeletePod, OpenRound, StartTask
from fedjob_operator._core.state.context import LOCAL
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import CLUSTER, EPOCH, UID, a_job, at, decided, of_type, only, seen, settled


def test_the_layout_is_fixed_before_anything_is_started():
    decision = decided(a_job().clients(3), seen())
    assert [(entry.group, entry.first, entry.count) for entry in decision.status.layout] == [("clients", 0, 3)]
    assert decision.status.phase is Phase.STARTING
    assert decision.status.rounds.total == 2
    assert decision.status.clients.desired == 3
    assert decision.actions == ()


def test_groups_follow_one_another_and_keep_room_to_grow():
    groups = [{"name": "few", "replicas": 2, "maxReplicas": 4}, {"name": "more", "replicas": 3}]
    job, decision = settled(a_job().having(clientGroups=groups), seen())
    assert [(entry.first, entry.count) for entry in job.status.layout] == [(0, 4), (4, 3)]
    created = [action.index for action in of_type(decision, CreatePod) if action.role is PodRole.CLIENT]
    assert created == [0, 1, 4, 5, 6]
    assert job.status.clients.desired == 5


@pytest.mark.parametrize(
    ("schedule", "field"),
    [({"name": "Exponential", "parameters": {"gamma": "much"}}, "parameters.gamma"), ({"name": "Linear"}, "name")],
)
def test_a_spec_without_a_valid_client_config_is_refused_with_the_field(schedule, field):
    decision = decided(a_job().having(training={"learningRateSchedule": schedule}), seen())
    assert decision.status.phase is Phase.FAILED
    assert decision.status.reason == Reason.INVALID_SPEC
    assert decision.actions == ()
    assert f"spec.training.learningRateSchedule.{field}" in decision.status.message


def test_a_job_waits_for_its_clients_and_lists_the_missing_ones():
    job, decision = settled(a_job(), seen().aggregator().ready(0).starting(1).exited(index=2))
    assert (job.status.phase, job.status.reason) == (Phase.STARTING, Reason.WAITING_FOR_CLIENTS)
    assert "1 of 3 are ready" in job.status.message
    assert "client 1: starting" in job.status.message
    assert "client 2: Crashed: exit code 1 (to be replaced)" in job.status.message
    assert of_type(decision, OpenRound) == []


@pytest.mark.parametrize(
    ("seconds", "starts"),
    [pytest.param(59, False, id="while others may join"), pytest.param(60, True, id="when joinWaitSeconds are over")],
)
def test_with_min_clients_a_job_waits_for_the_others_for_a_while(seconds, starts):
    job = a_job().having(minClients=2).policy(clientsPerRound=2)
    what = seen().aggregator().ready(0, 2).starting(1)
    written, decision = settled(job, what, now=at(seconds))
    assert (written.status.start_time is not None) == starts
    if not starts:
        assert decision.wake_at == at(60)


def test_join_wait_starts_with_the_first_client_skips_lost_ones_and_requires_min_clients():
    job = a_job().having(minClients=2).policy(clientsPerRound=2)
    what = seen().aggregator().ready(0, since=at(10)).ready(1, since=at(50))
    assert settled(job, what, now=at(50))[1].wake_at == at(70)
    assert settled(job, seen().aggregator().ready(0, 1).lost(2))[0].status.start_time is not None
    too_few = seen().aggregator().ready(0).starting(1, 2)
    assert settled(job, too_few, now=at(100_000))[0].status.start_time is None


def test_the_initial_model_is_made_by_the_ready_client_with_the_lowest_index():
    job = a_job().having(minClients=2).policy(clientsPerRound=2)
    what = seen().aggregator().starting(0).ready(1, 2).round(0)
    written, decision = settled(job, what, now=at(60))
    assert written.status.current_round.selected == (1,)
    task = only(decision, StartTask)
    assert task.pod.index == 1
    assert (task.task.round, task.task.config) == (0, None)


def test_the_initial_model_has_one_participant_and_no_base():
    _, decision = settled(a_job(), seen().aggregator().ready(0, 1, 2))
    spec = only(decision, OpenRound).spec
    assert spec.base is None
    assert [participant.client for participant in spec.participants] == [0]
    assert (spec.clients_per_round, spec.min_reports) == (1, 1)
    assert not spec.expects_evaluation


def test_another_client_creates_the_initial_model_if_the_first_is_lost():
    lost = seen().aggregator().lost(0).round(0, RoundState.ABANDONED)
    current = settled(a_job().in_round(0, 0), lost.ready(1, 2))[0].status.current_round
    assert (current.selected, current.attempt, current.resample) == ((1,), 2, 1)
    written, decision = settled(a_job().in_round(0, 0), lost.starting(1, 2))
    current = written.status.current_round
    assert (current.selected, current.state) == ((1,), IntentState.PROVISIONING)
    assert of_type(decision, OpenRound) == []


# A job that cannot start releases its pods and retries later

LIMITED = a_job().having(startupDeadlineSeconds=60)
HALF = seen().checked().aggregator().ready(0).waiting(1, Reason.UNSCHEDULABLE, "no GPU left").starting(2)


def started(*, now=EPOCH, what=HALF, platform=CLUSTER):
    return settled(LIMITED, what, now=now, platform=platform)[0]


def given_up(platform=CLUSTER):
    return settled(started(platform=platform), HALF, now=at(60), platform=platform)


def test_a_job_that_times_out_releases_everything_and_names_the_missing_clients():
    job, decision = settled(started(), HALF, now=at(59), platform=CLUSTER)
    assert (job.status.reason, decision.wake_at) == (Reason.UNSCHEDULABLE, at(60))
    job, decision = given_up()
    assert (job.status.phase, job.status.reason) == (Phase.STARTING, Reason.STARTUP_DEADLINE_EXCEEDED)
    assert "not started within 60 s: client 1: Unschedulable: no GPU left" in job.status.message
    assert len(of_type(decision, DeletePod)) == 4
    assert of_type(decision, CreatePod) == []
    assert job.status.clients.ready == 0
    assert decision.wake_at == job.status.startup.retry_at


def test_the_start_is_retried_once_the_pods_are_gone_and_the_delay_has_passed():
    job, _ = given_up()
    due = job.status.startup.retry_at
    assert at(60 + 60) <= due <= at(60 + 75)
    still, decision = settled(job, seen().stopping(0, role=PodRole.AGGREGATOR), now=at(1000), platform=CLUSTER)
    assert (still.status.startup.attempt, decision.actions) == (1, ())
    waiting, decision = settled(job, seen(), now=at(100), platform=CLUSTER)
    assert decision.actions == ()
    again, decision = settled(waiting, seen(), now=due, platform=CLUSTER)
    assert (again.status.startup.attempt, again.status.startup.began_at) == (2, due)
    assert len(of_type(decision, CreatePod)) == 4
    assert again.status.reason == Reason.AGGREGATOR_STARTING


def test_a_start_at_the_last_moment_counts():
    all_ready = seen().checked().aggregator().ready(0, 1, 2)
    job, _ = settled(started(), all_ready, now=at(60), platform=CLUSTER)
    assert job.status.start_time == at(60)
    assert job.status.startup is None


def test_the_deadline_also_applies_to_the_aggregator():
    what = seen().checked().ready(0, 1, 2)
    job, _ = settled(started(what=what), what, now=at(60), platform=CLUSTER)
    assert "not started within 60 s: the aggregator is starting" in job.status.message


def test_an_interactive_command_eventually_gives_up():
    job = started(platform=LOCAL)
    now = 60.0
    for attempt in (1, 2):
        job, _ = settled(job, HALF, now=at(now), platform=LOCAL)
        assert job.status.phase is Phase.STARTING, attempt
        job, _ = settled(job, seen(), now=job.status.startup.retry_at, platform=LOCAL)
        now = (job.status.startup.began_at - at(0)).total_seconds() + 60
    job, _ = settled(job, HALF, now=at(now), platform=LOCAL)
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.STARTUP_DEADLINE_EXCEEDED)
    assert "given up after 3 attempts" in job.status.message


def test_a_takeover_restarts_the_start_timeout():
    """No operator managed it in the meantime, so its pods may well be ready."""
    status = claimed(started().status, at(5000))
    assert (status.term, status.startup.began_at) == (2, at(5000))
    waiting = given_up()[0].status
    assert claimed(waiting, at(5000)).startup == waiting.startup


@pytest.mark.parametrize(("attempt", "minutes"), [(1, 1), (2, 2), (3, 4), (5, 16), (6, 30), (60, 30), (10**9, 30)])
def test_start_backoff_grows_up_to_a_limit(attempt, minutes):
    seconds = retry_delay(UID, attempt).total_seconds()
    assert minutes * 60 <= seconds <= minutes * 75


def test_start_retries_are_jittered_across_jobs():
    assert len({retry_delay(f"uid-{number}", 3) for number in range(20)}) > 10


def test_a_suspended_job_does_not_run_out_of_time():
    job = started()
    spec = job.spec.model_copy(update={"suspend": True})
    asleep, _ = settled(job.model_copy(update={"spec": spec}), seen(), now=at(10), platform=CLUSTER)
    still, _ = settled(asleep, seen(), now=at(9999), platform=CLUSTER)
    assert still.status.phase is Phase.SUSPENDED
    awake, _ = settled(still.model_copy(update={"spec": job.spec}), seen().checked(), now=at(9999), platform=CLUSTER)
    assert (awake.status.startup.attempt, awake.status.startup.began_at) == (1, at(9999))
