"""``clientPods: PerRound``: pod lifetimes, wave order and prestarted pods."""

from fedjob_operator._api.status_pods import Gpus
from fedjob_operator._api.types import ConditionStatus, ConditionType, IntentState, Phase
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.actions import CreatePod, DeletePod, OpenRound, WatchRound
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import CLUSTER, a_job, at, decided, failure, of_type, only, pod, seen, settled

SCHEDULER = "0/1 nodes are available: 1 Insufficient nvidia.com/gpu."
JOB = a_job().rounds(5).clients(8, gpus=1, device="CPU").policy(clientsPerRound=4).having(clientPods="PerRound")


def drawn(number, resample=0):
    return select(seed=7, round_number=number, resample=resample, candidates=range(8), count=4)


ONE, TWO = drawn(1), drawn(2)
A, B, C, D = ONE
IN_ROUND = JOB.in_round(1, *ONE)
FOLLOWING = [index for index in TWO if index not in ONE]


def made(decision, role=PodRole.CLIENT):
    return {action.index for action in of_type(decision, CreatePod) if action.role is role}


def released(decision, role=PodRole.CLIENT):
    return {action.pod.index for action in of_type(decision, DeletePod) if action.pod.role is role}


def queued(what, *indices):
    for index in indices:
        what = what.waiting(index, Reason.GPU_UNAVAILABLE, SCHEDULER)
    return what


# The start


def test_before_the_first_round_only_the_initializing_client_has_a_pod():
    job, decision = settled(JOB.accepted(), seen().aggregator())
    assert (made(decision), job.status.phase) == ({0}, Phase.STARTING)
    assert made(settled(JOB.accepted(), seen().aggregator().lost(0))[1]) == {1}


def test_a_job_that_gets_no_gpu_backs_off_as_usual():
    what = queued(seen().aggregator(), 0)
    job, _ = settled(JOB.accepted(), what, platform=CLUSTER)
    condition = job.status.condition(ConditionType.CLIENTS_READY)
    assert (condition.status, condition.reason) == (ConditionStatus.FALSE, Reason.GPU_UNAVAILABLE)
    assert condition.message == (
        f"0 of 1 clients needed now are ready; 1 GPU is missing; client 0: GpuUnavailable: {SCHEDULER}"
    )
    late, _ = settled(job, what, now=at(901), platform=CLUSTER)
    assert late.status.startup.retry_at is not None


# Waves


def test_pods_are_created_for_selected_clients_only():
    assert made(settled(IN_ROUND, seen().aggregator(committed=0))[1]) == set(ONE)


def test_a_round_opens_once_there_is_no_capacity_for_the_other_participants():
    """Two clients are ready and hold the GPUs that the other two need, so waiting would deadlock."""
    what = queued(seen().aggregator(committed=0).ready(A, B), C, D)
    job, decision = settled(JOB.in_round(1, *ONE, state="Provisioning", deadline=None), what, now=at(20))
    assert (job.status.current_round.state, job.status.current_round.deadline) == (IntentState.OPEN, at(3620))
    assert len(only(decision, OpenRound).spec.participants) == 4


def test_a_round_does_not_open_while_one_is_still_starting():
    what = queued(seen().aggregator(committed=0).ready(A, B).starting(C), D)
    job, decision = settled(JOB.in_round(1, *ONE, state="Provisioning", deadline=None), what)
    assert job.status.current_round.state is IntentState.PROVISIONING
    assert decision.wake_at == at(900)


def test_no_attempt_is_used_while_no_client_can_be_scheduled():
    what = queued(seen().aggregator(committed=0), *ONE)
    job, _ = settled(JOB.in_round(1, *ONE, state="Provisioning", deadline=None), what, now=at(100_000))
    assert (job.status.current_round.attempt, job.status.failed_attempts) == (1, 0)
    assert job.status.reason == Reason.GPU_UNAVAILABLE


def test_the_attempt_ends_if_too_few_clients_can_become_ready():
    what = queued(seen().aggregator(committed=0).ready(A).starting(B, C), D)
    job = JOB.policy(clientsPerRound=4, minReports=3).in_round(1, *ONE, state="Provisioning", deadline=None)
    late = decided(job, what, now=at(900))
    assert late.status.current_round.attempt == 2


def test_a_round_that_selected_nobody_is_not_opened():
    job = JOB.in_round(1, state="Provisioning", deadline=None)
    decision = decided(job, seen().aggregator(committed=0).round(1, term=0))  # opened before a takeover
    assert decision.status.current_round.state is not IntentState.OPEN


def test_a_client_releases_its_pod_as_soon_as_it_has_reported():
    what = queued(seen().aggregator(committed=0).ready(A, B), C, D).round(1, reported=[A], failed=[failure(B)])
    _, decision = settled(IN_ROUND, what)
    assert released(decision) == {A, B}
    assert made(decision) == set()


def test_the_operator_watches_for_every_report():
    what = seen().aggregator(committed=0).ready(C, D).round(1, reported=[A], failed=[failure(B)])
    assert only(settled(IN_ROUND, what)[1], WatchRound).settled == 2
    assert only(settled(a_job().in_round(1, 0), seen().aggregator(committed=0).round(1))[1], WatchRound).settled is None


def test_a_successor_propagates_its_term_after_half_of_the_round_has_reported():
    what = queued(seen().aggregator(committed=0).ready(C), D).round(1, reported=[A, B], term=1)
    _, decision = settled(IN_ROUND.with_status(term=2), what)
    assert only(decision, OpenRound).spec.term == 2
    assert made(decision) == set()


def test_a_reopened_attempt_is_the_same_regardless_of_running_pods():
    def spec(what):
        return only(settled(IN_ROUND, what)[1], OpenRound).spec

    there = seen().aggregator(committed=0).ready(*ONE)
    assert spec(there) == spec(queued(seen().aggregator(committed=0).ready(A), B, C, D))


def test_nothing_is_created_or_released_before_the_aggregator_responds():
    what = seen().pod(pod(PodRole.AGGREGATOR)).ready(A, FOLLOWING[0])
    decision = settled(IN_ROUND, what)[1]
    assert (made(decision), released(decision)) == (set(), set())


def test_all_participants_are_needed_again_after_an_aggregator_restart():
    what = seen().aggregator(committed=0, boot="boot-b").ready(C, D)
    _, decision = settled(IN_ROUND, what)
    assert made(decision) == {A, B}


# Prestarting


def test_each_report_prestarts_a_client_of_the_next_round_if_any():
    there = seen().aggregator(committed=0)
    assert made(settled(IN_ROUND, there.ready(*ONE).round(1))[1]) == set()
    assert made(settled(IN_ROUND, there.ready(*ONE[1:]).round(1, reported=[A]))[1]) == set(FOLLOWING[:1])
    assert len(made(settled(IN_ROUND, there.ready(C, D).round(1, reported=[A, B]))[1])) == 2
    last = drawn(5)
    what = seen().aggregator(committed=4).ready(*last[1:]).round(5, reported=[last[0]])
    assert made(settled(JOB.in_round(5, *last), what)[1]) == set()


def test_a_reselected_client_keeps_its_pod():
    again = next(number for number in range(1, 40) if set(drawn(number)) & set(drawn(number + 1)))
    this, following = drawn(again), drawn(again + 1)
    stays = next(index for index in this if index in following)
    others = [index for index in this if index != stays]
    what = seen().aggregator(committed=again - 1).ready(*this).round(again, reported=[stays])
    decision = settled(JOB.rounds(50).in_round(again, *this), what)[1]
    assert stays not in released(decision)
    hungry = seen().aggregator(committed=again - 1).ready(stays, *others[1:])
    hungry = queued(hungry, others[0]).round(again, reported=[stays])
    assert released(settled(JOB.rounds(50).in_round(again, *this), hungry)[1]) == {stays}


def test_a_prestarted_pod_yields_to_a_waiting_participant_but_not_a_starting_one():
    there = seen().aggregator(committed=0).ready(B, C, *FOLLOWING[:1])
    assert released(settled(IN_ROUND, queued(there, D).round(1, reported=[A]))[1]) == {FOLLOWING[0]}
    decision = settled(IN_ROUND, there.starting(D).round(1, reported=[A]))[1]
    assert (made(decision), released(decision)) == (set(), set())


# The evaluator

EVALUATED = JOB.evaluated(gpus=1)


def test_the_evaluator_has_a_pod_while_its_round_is_evaluated():
    early = seen().aggregator(committed=0).ready(*ONE).round(1)
    assert made(settled(EVALUATED.in_round(1, *ONE), early)[1], PodRole.EVALUATOR) == set()
    what = seen().aggregator(committed=0).round(1, RoundState.COMMITTED, reported=ONE)
    assert made(settled(EVALUATED.in_round(1, *ONE), what)[1], PodRole.EVALUATOR) == {0}


def test_the_evaluator_gets_released_resources_first():
    what = seen().aggregator(committed=0).ready(*ONE[1:]).round(1, reported=[A])
    decision = settled(EVALUATED.in_round(1, *ONE), what)[1]
    assert made(decision, PodRole.EVALUATOR) == {0}
    assert made(decision) == set()


def test_prestarted_pods_yield_to_a_waiting_evaluator():
    what = seen().aggregator(committed=0).ready(*TWO).round(1, RoundState.COMMITTED, reported=ONE)
    what = what.waiting(0, Reason.GPU_UNAVAILABLE, SCHEDULER, PodRole.EVALUATOR)
    assert released(settled(EVALUATED.in_round(1, *ONE), what)[1]) == set(TWO)


def test_the_evaluator_has_no_pod_between_evaluations():
    job = JOB.evaluated(gpus=1, periodRounds=2).in_round(1, *ONE)
    what = seen().aggregator(committed=0).ready(*ONE[1:]).evaluator().round(1, reported=[A])
    assert released(settled(job, what)[1], PodRole.EVALUATOR) == {0}


# Lost clients


def test_a_lost_client_stays_lost_between_its_turns():
    out = next(index for index in range(8) if index not in ONE)
    what = seen().aggregator(committed=0).ready(*ONE).lost(out).round(1)
    job, decision = settled(IN_ROUND, what)
    assert released(decision) == set()
    assert job.status.clients.lost_indices == (out,)


def test_a_failed_pod_keeps_its_log_after_the_turn_of_its_client():
    what = seen().aggregator(committed=0).ready(*ONE[1:]).exited(index=A).round(1, reported=[A])
    assert released(settled(IN_ROUND, what, platform=CLUSTER)[1]) == set()
    assert released(settled(IN_ROUND, what)[1]) == {A}


def test_failures_of_earlier_turns_do_not_count():
    """The pods are kept for their logs, and the fourth failure in four rounds is not the fourth in a row."""
    earlier = seen().aggregator(committed=0).ready(*ONE[1:]).exited(index=A, ordinal=3, since=at(5)).round(1)
    job = JOB.in_round(1, *ONE, started_at=at(10))
    decision = settled(job, earlier, now=at(20), platform=CLUSTER)[1]
    assert CreatePod(role=PodRole.CLIENT, index=A, ordinal=4) in decision.actions
    now = seen().aggregator(committed=0).ready(*ONE[1:]).exited(index=A, ordinal=3, since=at(15)).round(1)
    assert settled(job, now, now=at(60), platform=CLUSTER)[0].status.clients.lost_indices == (A,)


def test_a_client_without_an_available_gpu_is_replaced_indefinitely():
    ended = seen().aggregator(committed=0).exited(index=A, ordinal=3, reason=Reason.GPU_UNAVAILABLE, message="none")
    decision = settled(IN_ROUND, ended, now=at(60))[1]
    assert CreatePod(role=PodRole.CLIENT, index=A, ordinal=4) in decision.actions


def test_a_round_continues_unless_too_many_clients_are_lost():
    job = JOB.having(minClients=6).committed(0)
    assert settled(job, seen().aggregator(committed=0).lost(0, 1))[0].status.current_round is not None
    waits = settled(job, seen().aggregator(committed=0).lost(0, 1, 2))[0].status
    assert waits.phase is Phase.WAITING_FOR_CLIENTS
    assert "5 of 6 needed clients are left" in waits.message


def test_after_an_attempt_without_quorum_participants_are_resampled():
    job = JOB.policy(clientsPerRound=4, maxAttempts=1).in_round(1, *ONE)
    lost = [failure(index, Reason.CLIENT_LOST) for index in ONE]
    what = seen().aggregator(committed=0).round(1, RoundState.ABANDONED, failed=lost)
    assert made(decided(job, what)) == set()
    again = JOB.in_round(1, *ONE)
    assert decided(again, what).status.current_round.selected == drawn(1, resample=1)


def test_participants_keep_their_pods_until_the_trainer_that_raised_is_called_again():
    there = seen().aggregator(committed=0).ready(*ONE)
    what = there.round(1, RoundState.ABANDONED, reported=[A, B, C], failed=[failure(D)])
    job, decision = settled(JOB.in_round(1, *ONE), what)
    assert released(decision) == set()
    assert settled(job, what, now=at(10))[0].status.current_round.selected == ONE


def test_a_job_that_waits_for_lost_clients_leaves_its_gpus_to_others():
    what = seen().aggregator(committed=0).ready(A).lost(*[index for index in range(8) if index != A][:5])
    what = what.round(1, RoundState.ABANDONED, failed=[failure(index, Reason.CLIENT_LOST) for index in (B, C, D)])
    job, decision = settled(IN_ROUND, what)
    assert job.status.phase is Phase.WAITING_FOR_CLIENTS
    assert A in released(decision)


# Status messages


def test_gpus_are_counted_for_current_participants():
    what = queued(seen().aggregator(committed=0).ready(C), D).round(1, reported=[A, B])
    what = what.pod(pod(index=C, gpus_held=1))
    job, _ = settled(IN_ROUND, what, platform=CLUSTER)
    assert job.status.gpus == Gpus(requested=2, held=1, waiting=1)
    assert job.status.summary.gpus == "1/2"


def test_waiting_clients_are_reported_while_others_train():
    what = queued(seen().aggregator(committed=0).ready(A, B), C, D).round(1)
    job, _ = settled(IN_ROUND, what, platform=CLUSTER)
    condition = job.status.condition(ConditionType.CLIENTS_READY)
    assert (condition.status, condition.reason) == (ConditionStatus.TRUE, Reason.GPU_UNAVAILABLE)
    assert condition.message.startswith("2 of 4 clients needed now are ready; 2 GPUs are missing; client ")
    assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.ROUND_IN_PROGRESS)


def test_an_exhausted_quota_counts_as_waiting_for_capacity():
    what = seen().aggregator(committed=0).ready(A)
    for index in (B, C, D):
        action = CreatePod(role=PodRole.CLIENT, index=index, ordinal=0)
        what = what.failing(action, Reason.QUOTA_EXCEEDED, "exceeded quota")
    job, _ = settled(JOB.in_round(1, *ONE, state="Provisioning", deadline=None), what)
    assert job.status.current_round.state is IntentState.OPEN


def test_a_client_whose_old_pod_is_going_away_waits_until_it_is_gone():
    what = seen().aggregator(committed=0).ready(*ONE[1:]).pod(pod(index=A, phase=PodPhase.STOPPING))
    assert made(settled(IN_ROUND, what)[1]) == set()
