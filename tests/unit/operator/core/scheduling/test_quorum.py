"""Rounds that miss their quorum: resampling, waiting or failing."""

import pytest

from fedjob_operator._api.types import ConditionType, IntentState, Phase
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.actions import OpenRound
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.inventory import permanent_reason
from fedjob_operator._core.steps.retries import retry_delay
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, at, decided, failure, of_type, only, seen, settled

ALL_READY = seen().aggregator(committed=0).ready(*range(5))
LATE = failure(3, Reason.DEADLINE_EXCEEDED, "no verified update within 60 s")


def abandoned(attempt=1, *, reported=(1,), failed=(LATE,)):
    return ALL_READY.round(1, RoundState.ABANDONED, attempt=attempt, reported=reported, failed=failed)


def in_round(*, failed_attempts=0, **policy):
    job = a_job().clients(5).policy(clientsPerRound=2, **policy)
    attempt = failed_attempts + 1
    return job.in_round(1, 1, 3, attempt=attempt, resample=failed_attempts).with_status(failed_attempts=failed_attempts)


def test_an_abandoned_attempt_is_resampled():
    first = decided(in_round(), abandoned())
    current = first.status.current_round
    assert (current.attempt, current.resample) == (2, 1)
    assert current.selected == select(seed=7, round_number=1, resample=1, candidates=range(5), count=2)
    assert first.status.failed_attempts == 1
    assert only(settled(in_round(), abandoned())[1], OpenRound).spec.resample == 1


def test_after_the_last_attempt_the_job_waits_with_a_reason_and_then_resamples():
    waiting, decision = settled(in_round(failed_attempts=2), abandoned(attempt=3), now=at(100))
    assert (waiting.status.phase, waiting.status.reason) == (Phase.WAITING_FOR_CLIENTS, Reason.QUORUM_LOST)
    assert "round 1, attempt 3: 1 reported, 2 needed" in waiting.status.message
    assert "client 3: DeadlineExceeded: no verified update within 60 s" in waiting.status.message
    assert (decision.wake_at, of_type(decision, OpenRound)) == (at(105), [])
    early, _ = settled(waiting, abandoned(attempt=3), now=at(104))
    assert early.status.current_round.attempt == 3
    again, decision = settled(waiting, abandoned(attempt=3), now=at(105))
    assert (again.status.current_round.attempt, again.status.current_round.resample) == (4, 3)
    assert (again.status.phase, again.status.failed_attempts) == (Phase.RUNNING, 3)
    assert only(decision, OpenRound)


def test_a_waiting_job_lists_the_currently_missing_clients():
    few = seen().aggregator(committed=0).ready(1).starting(0, 2, 4)
    few = few.waiting(3, Reason.IMAGE_PULL_FAILED, "no such image")
    few = few.round(1, RoundState.ABANDONED, attempt=3, reported=[1], failed=[LATE])
    waiting, _ = settled(in_round(failed_attempts=2), few, now=at(100))
    progress = waiting.status.condition(ConditionType.PROGRESSING)
    assert "1 of 2 needed clients are ready; client 3: ImagePullFailed: no such image" in progress.message
    back, _ = settled(waiting, abandoned(attempt=3), now=at(104))
    assert "needed clients" not in back.status.condition(ConditionType.PROGRESSING).message


def test_a_wait_ends_no_earlier_than_min_clients_are_back():
    """Below minClients training waits; fewer reports than that may be enough for a round."""
    few = seen().aggregator(committed=0).ready(1, 2, 3).starting(0, 4)
    few = few.round(1, RoundState.ABANDONED, attempt=3, reported=[1], failed=[LATE])
    job = in_round(failed_attempts=2).having(minClients=4)
    still, _ = settled(job, few, now=at(100))
    still, _ = settled(still, few, now=at(1000))
    assert (still.status.current_round.attempt, still.status.phase) == (3, Phase.WAITING_FOR_CLIENTS)
    back, _ = settled(still, few.ready(0), now=at(1001))
    assert back.status.current_round.attempt == 4


def test_a_round_whose_participants_are_away_waits_for_clients_below_min_clients():
    job = a_job().clients(3).committed(0).in_round(1, 0, 1, 2, state=IntentState.PROVISIONING)
    away = seen().aggregator(committed=0).ready(0).starting(1, 2)
    waiting, _ = settled(job, away)
    assert (waiting.status.phase, waiting.status.reason) == (Phase.WAITING_FOR_CLIENTS, Reason.WAITING_FOR_CLIENTS)
    assert "1 of 3 needed clients are ready; client 1: starting; client 2: starting" in waiting.status.message
    back, decision = settled(waiting, seen().aggregator(committed=0).ready(0, 1, 2))
    assert back.status.phase is Phase.RUNNING
    assert only(decision, OpenRound).round == 1


def test_a_round_whose_participants_are_away_is_provisioning_with_min_clients_there():
    job = a_job().clients(3).having(minClients=2).committed(0).in_round(1, 0, 1, 2, state=IntentState.PROVISIONING)
    there = seen().aggregator(committed=0).ready(0, 1).starting(2)
    assert settled(job, there)[0].status.reason == Reason.PROVISIONING


def test_the_job_fails_instead_of_waiting_if_configured():
    job, _ = settled(in_round(failed_attempts=2, onQuorumLoss="Fail"), abandoned(attempt=3))
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.QUORUM_LOST)
    assert "1 reported, 2 needed" in job.status.message


def test_a_sum_with_too_few_parties_is_explained_once_and_blames_no_client():
    failed = [failure(client, Reason.QUORUM_LOST, "minParties is 3") for client in (1, 3)]
    job, _ = settled(in_round(failed_attempts=2), abandoned(attempt=3, reported=(1, 3), failed=failed))
    assert job.status.message == "round 1, attempt 3: 2 reported, 2 needed; minParties is 3"


def test_a_trainer_that_raises_is_called_again_later_in_the_same_round():
    """The exception may come from an object store or a licence server; only the third one ends the job."""
    failed = [failure(3, message="ConnectionError: reset by peer")]
    job, elsewhere = in_round(), Platform()
    for attempt, pause in ((1, 10), (2, 60)):
        what, now = abandoned(attempt, failed=failed), 1000 * attempt
        job, decision = settled(job, what, now=at(now), platform=elsewhere)
        assert decision.wake_at == at(now + pause)
        assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.TRAINER_ERROR)
        assert f"reset by peer; trying again after {pause} s" in job.status.message
        job, decision = settled(job, what, now=at(now + pause), platform=elsewhere)
        assert only(decision, OpenRound).spec.attempt == attempt + 1
        assert (job.status.current_round.selected, job.status.current_round.resample) == ((1, 3), 0)
    job, _ = settled(job, abandoned(3, failed=failed), now=at(3000), platform=elsewhere)
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.TRAINER_ERROR)
    assert "client 3: TrainerError: ConnectionError: reset by peer" in job.status.message


def test_a_transfer_that_is_given_up_shows_with_its_remedy_in_every_state_of_the_round():
    failed = [failure(3, Reason.TRANSFER_FAILED, message="PUT /up answers with status 413")]
    paused, decision = settled(in_round(), abandoned(1, failed=failed), platform=Platform())
    for job in (
        settled(in_round(), ALL_READY.round(1, failed=failed))[0],
        paused,
        settled(in_round(failed_attempts=2), abandoned(3, failed=failed))[0],
    ):
        assert job.status.phase is not Phase.FAILED
        assert "TransferFailed: PUT /up answers with status 413. Raise the limit" in job.status.message
    job, _ = settled(paused, abandoned(1, failed=failed), now=decision.wake_at, platform=Platform())
    assert (job.status.current_round.attempt, job.status.current_round.resample) == (2, 1)


def test_an_exception_after_other_failures_does_not_end_the_job():
    job, _ = settled(in_round(failed_attempts=2), abandoned(attempt=3, failed=[failure(3)]))
    assert job.status.phase is Phase.RUNNING


def test_an_empty_selection_loses_quorum_without_crashing():
    """All clients are lost: the attempt has no participant and no view, so there is no reason but that."""
    gone = seen().aggregator(committed=0).lost(*range(5))
    job, _ = settled(in_round(), gone)
    assert (job.status.phase, job.status.reason) == (Phase.WAITING_FOR_CLIENTS, Reason.QUORUM_LOST)
    job, _ = settled(in_round(onQuorumLoss="Fail"), gone)
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.QUORUM_LOST)


@pytest.mark.parametrize("job", [a_job().accepted(), a_job().committed(0)], ids=["before the start", "between rounds"])
def test_too_few_remaining_clients_fail_the_job_if_configured(job):
    """Lost clients do not come back, so nothing is left to wait for."""
    what = seen().aggregator(committed=job.status.rounds.committed).ready(0, 1).lost(2)
    waiting, _ = settled(job, what)
    assert waiting.status.reason == Reason.WAITING_FOR_CLIENTS
    failed, _ = settled(job.policy(onQuorumLoss="Fail"), what)
    assert (failed.status.phase, failed.status.reason) == (Phase.FAILED, Reason.QUORUM_LOST)
    assert "1 clients are lost; client 2: Crashed: exit code 1 (given up)" in failed.status.message


def test_the_job_still_waits_if_enough_clients_remain():
    job = a_job().clients(4).policy(onQuorumLoss="Fail").having(minClients=3).committed(0)
    written, _ = settled(job, seen().aggregator(committed=0).ready(0, 1).starting(2).lost(3))
    assert written.status.reason == Reason.WAITING_FOR_CLIENTS


@pytest.mark.parametrize(
    ("failed_attempts", "seconds"), [(3, 5), (4, 10), (5, 20), (8, 160), (9, 300), (50, 300), (10**6, 300)]
)
def test_retry_backoff_grows_up_to_a_limit(failed_attempts, seconds):
    assert retry_delay(failed_attempts, 3).total_seconds() == seconds


@pytest.mark.parametrize(
    ("failures", "participants", "needed", "reason"),
    [
        pytest.param([], 0, 1, None, id="no participants"),
        pytest.param([], 2, 3, None, id="too few took part"),
        pytest.param([Reason.TRAINER_ERROR], 3, 2, None, id="the others could do it"),
        pytest.param([Reason.TRAINER_ERROR, Reason.TRAINER_ERROR], 3, 2, Reason.TRAINER_ERROR, id="trainers raise"),
        pytest.param([Reason.CLIENT_LOST, Reason.DEADLINE_EXCEEDED], 2, 1, None, id="waiting may help"),
        pytest.param(
            [Reason.DATA_ERROR, Reason.TRAINER_ERROR, Reason.DATA_ERROR], 3, 1, Reason.DATA_ERROR, id="the commonest"
        ),
        pytest.param(["SomethingNew"], 1, 1, None, id="a reason of a newer version"),
    ],
)
def test_only_non_transient_failures_are_definitive(failures, participants, needed, reason):
    failed = [failure(index, cause) for index, cause in enumerate(failures)]
    assert permanent_reason(failed, participants=participants, needed=needed) == reason
