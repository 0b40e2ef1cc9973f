"""The rules of rounds, case by case."""

import pytest

from fedjob_aggregator._rounds.admission import admit
from fedjob_aggregator._rounds.events import (
    CommitFailed,
    Fold,
    KeepRecord,
    StartAttempt,
    StopUploads,
    SumsLost,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.views import committed_view
from fedjob_operator._adapters.http import MAX_ANSWER_BYTES
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import MAX_EPOCH_METRICS, MAX_PARTICIPANTS, ModelReference, Weighting
from tests.unit.aggregator.builders import (
    BOOT,
    JOB,
    Driver,
    an_update,
    committed,
    opened,
    reference,
    restarted,
    sha,
    xxh,
)


def code_of(call, *arguments, **keywords):
    with pytest.raises(Refusal) as caught:
        call(*arguments, **keywords)
    return caught.value.code


# Opening


def test_the_first_round_opens_without_a_model():
    driver = Driver()
    driver.open(0, clients=1)
    assert (driver.state.job_uid, driver.state.term, driver.current.state) == (JOB, 1, RoundState.OPEN)
    (start,) = driver.asked(StartAttempt)
    assert start.attempt is driver.current
    assert driver.current.deadline == 160.0


@pytest.mark.parametrize(
    ("round_number", "changes", "code"),
    [
        (1, {"term": 1, "job_uid": "other"}, ErrorCode.WRONG_JOB),
        (1, {"term": 2}, ErrorCode.STALE_TERM),
        (2, {"term": 3}, ErrorCode.WRONG_ROUND),
        (1, {"term": 3, "base": ModelReference(round=0, digest=sha(9))}, ErrorCode.WRONG_BASE),
        (1, {"term": 3, "base": None}, ErrorCode.WRONG_BASE),
    ],
)
def test_a_round_that_may_not_be_opened_is_refused_and_nothing_starts(round_number, changes, code):
    driver = committed(0)
    driver.claim(3)
    assert code_of(driver.open, round_number, **changes) is code
    assert driver.current is None


@pytest.mark.parametrize("changes", [{"clients": 2}, {"clients": 1, "base": ModelReference(round=0, digest=sha(0))}])
def test_round_0_has_one_upload_and_no_base(changes):
    assert code_of(Driver().open, 0, **changes) in {ErrorCode.BAD_REQUEST, ErrorCode.WRONG_BASE}


def test_a_committed_round_is_not_opened_again():
    driver = committed(1)
    state = driver.state
    assert driver.open(1) == []
    assert driver.open(0, clients=1) == []
    assert driver.state == state


def test_a_repeated_request_is_idempotent():
    driver = opened()
    driver.report(0)
    state = driver.state
    assert driver.open(1, now=500.0) == []
    assert driver.state == state


def test_a_higher_term_takes_over_the_attempt_and_keeps_folded_updates():
    driver = opened()
    driver.report(0)
    assert driver.open(1, term=5) == []
    assert (driver.state.term, driver.current.spec.term, list(driver.current.folded)) == (5, 5, [0])


def test_the_same_attempt_with_other_settings_is_a_conflict():
    driver = opened()
    assert code_of(driver.open, 1, min_reports=2) is ErrorCode.ROUND_CONFLICT
    assert code_of(driver.open, 1, clients=4) is ErrorCode.ROUND_CONFLICT


def test_a_higher_term_fences_a_lower_one_even_if_its_open_request_was_rejected():
    """The deadline was edited, so the attempt cannot continue; the higher term starts the next one."""
    driver = opened()
    assert code_of(driver.open, 1, term=2, deadline_seconds=61.0) is ErrorCode.ROUND_CONFLICT
    assert code_of(driver.fail, 0, term=1) is ErrorCode.STALE_TERM
    assert code_of(admit, driver.state, 1, 0, reference(term=1), xxh(9)) is ErrorCode.STALE_TERM
    assert (driver.state.term, driver.current.failed) == (2, {})


def test_a_higher_attempt_starts_fresh_and_a_lower_one_is_stale():
    driver = opened()
    driver.report(0)
    driver.open(1, attempt=3, now=200.0)
    assert driver.asked(StartAttempt)
    assert driver.asked(StopUploads)
    assert (driver.current.folded, driver.current.deadline) == ({}, 260.0)
    assert code_of(driver.open, 1, attempt=2) is ErrorCode.STALE_ATTEMPT


def test_a_new_attempt_waits_while_the_round_is_being_committed():
    driver = opened(clients=1)
    driver.report(0)
    assert driver.current.state is RoundState.COMMITTING
    assert code_of(driver.open, 1, clients=1, attempt=2) is ErrorCode.ROUND_CONFLICT
    assert driver.open(1, clients=1, term=2) == []


def test_a_higher_attempt_can_open_after_one_has_ended():
    driver = opened()
    driver.deadline()
    assert driver.open(1) == []
    driver.open(1, attempt=2)
    assert driver.current.state is RoundState.OPEN


def test_an_unknown_attempt_is_opened_after_a_restart():
    driver = Driver(restarted(opened().state))
    driver.open(1, attempt=2)
    assert driver.current.state is RoundState.OPEN


# Upload admission


@pytest.mark.parametrize(
    ("changes", "round_number", "client", "code"),
    [
        ({"job_uid": "other"}, 1, 0, ErrorCode.WRONG_JOB),
        ({"term": 1}, 1, 0, ErrorCode.STALE_TERM),
        ({"term": 3}, 1, 0, ErrorCode.ROUND_CONFLICT),
        ({"attempt": 1}, 1, 0, ErrorCode.STALE_ATTEMPT),
        ({"attempt": 3}, 1, 0, ErrorCode.ROUND_CONFLICT),
        ({"boot_id": "old"}, 1, 0, ErrorCode.WRONG_BOOT),
        ({"boot_id": "old"}, 2, 0, ErrorCode.WRONG_BOOT),
        ({}, 2, 0, ErrorCode.WRONG_ROUND),
        ({}, 0, 0, ErrorCode.ROUND_CLOSED),
        ({}, 1, 7, ErrorCode.NOT_A_PARTICIPANT),
    ],
)
def test_misdirected_uploads_are_rejected(changes, round_number, client, code):
    driver = opened(term=2, attempt=2)
    held = reference(**({"term": 2, "attempt": 2} | changes))
    assert code_of(admit, driver.state, round_number, client, held, xxh(9)) is code


def test_an_upload_is_admitted_once():
    driver = opened()
    assert admit(driver.state, 1, 0, reference(), xxh(0)) is driver.state.current
    driver.offer(0)
    assert admit(driver.state, 1, 0, reference(), xxh(0)) == an_update(0)
    driver.folded(0)
    folded = an_update(0).model_copy(update={"received_seconds": 1.0})
    assert admit(driver.state, 1, 0, reference(), xxh(0)) == folded
    assert code_of(admit, driver.state, 1, 0, reference(), xxh(9)) is ErrorCode.ALREADY_REPORTED


def test_a_retry_after_a_lost_response_confirms_that_the_update_counted():
    driver = committed(1, clients=2)
    assert admit(driver.state, 1, 1, reference(), xxh(1)).digest == xxh(1)
    assert code_of(admit, driver.state, 1, 1, reference(), xxh(9)) is ErrorCode.ROUND_CLOSED
    assert code_of(admit, driver.state, 0, 0, reference(), xxh(0)) is ErrorCode.ROUND_CLOSED


def test_a_client_that_failed_or_is_being_folded_is_out_of_this_attempt():
    driver = opened()
    driver.fail(0)
    assert code_of(admit, driver.state, 1, 0, reference(), xxh(0)) is ErrorCode.ALREADY_REPORTED
    driver.offer(1)
    assert code_of(driver.offer, 1, digest=xxh(9)) is ErrorCode.ALREADY_REPORTED


@pytest.mark.parametrize(("weighting", "weight"), [(Weighting.EXAMPLES, 10), (Weighting.UNIFORM, 1)])
def test_updates_use_the_weighting_of_the_round(weighting, weight):
    driver = opened(weighting=weighting)
    (fold,) = driver.offer(0)
    assert fold == Fold(round=1, attempt=1, client=0, weight=weight)


# Closing


def test_a_round_closes_at_clients_per_round_and_others_come_too_late():
    driver = opened(clients=3, clients_per_round=2)
    driver.report(0)
    driver.offer(1)
    assert code_of(driver.offer, 2) is ErrorCode.ROUND_CLOSED
    assert code_of(admit, driver.state, 1, 2, reference(), xxh(2)) is ErrorCode.ROUND_CLOSED
    driver.folded(1)
    (commit,) = driver.asked(WriteCheckpoint)
    assert driver.asked(StopUploads)
    assert (commit.attempt.closing, driver.current.failed) == ("ClientsPerRound", {})


def test_a_round_closes_when_all_clients_reported_failed_or_were_rejected():
    driver = opened()
    driver.report(0)
    driver.fail(1)
    assert driver.current.state is RoundState.OPEN
    driver.refuse(2, ErrorCode.NON_FINITE)
    (commit,) = driver.asked(WriteCheckpoint)
    assert commit.attempt.closing == "AllReported"


def test_a_round_that_can_no_longer_reach_quorum_is_abandoned():
    driver = opened(min_reports=2)
    driver.report(0)
    driver.fail(1)
    driver.fail(2)
    assert driver.current.state is RoundState.ABANDONED
    assert not driver.asked(WriteCheckpoint)


def test_the_deadline_closes_with_enough_reports_and_names_the_missing():
    driver = opened()
    driver.report(0)
    driver.fail(1)
    driver.deadline()
    (commit,) = driver.asked(WriteCheckpoint)
    assert commit.attempt.closing == "Deadline"
    assert {client: failed.reason for client, failed in driver.current.failed.items()} == {
        1: "TrainerError",
        2: Reason.DEADLINE_EXCEEDED,
    }


def test_the_deadline_abandons_with_too_few_reports():
    driver = opened(min_reports=2)
    driver.report(0)
    driver.deadline()
    assert driver.current.state is RoundState.ABANDONED
    assert sorted(driver.current.failed) == [1, 2]


def test_a_fold_in_flight_at_the_deadline_is_waited_for():
    driver = opened()
    driver.offer(0)
    assert driver.deadline() == []
    assert code_of(driver.offer, 1) is ErrorCode.ROUND_CLOSED
    driver.folded(0)
    (commit,) = driver.asked(WriteCheckpoint)
    assert list(commit.attempt.folded) == [0]


def test_deadline_and_rejections_of_a_finished_attempt_are_ignored():
    driver = opened()
    driver.open(1, attempt=2)
    assert driver.deadline(attempt=1) == []
    driver.refuse(0, ErrorCode.NON_FINITE, attempt=1)
    assert (driver.current.state, driver.current.refused, driver.current.failed) == (RoundState.OPEN, (), {})


def test_updates_without_examples_have_no_mean():
    driver = opened(clients=2)
    driver.report(0, examples=0)
    driver.report(1, examples=0)
    assert driver.current.state is RoundState.ABANDONED
    assert "0 examples" in driver.current.failed[0].message


def test_one_update_without_examples_counts_with_others():
    driver = opened(clients=2)
    driver.report(0, examples=0)
    driver.report(1, examples=5)
    assert sorted(driver.asked(WriteCheckpoint)[0].attempt.folded) == [0, 1]


def test_an_initial_model_needs_no_examples():
    driver = opened(0)
    driver.report(0, examples=0)
    assert driver.asked(WriteCheckpoint)


# Refused uploads


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (ErrorCode.NON_FINITE, Reason.NON_FINITE_UPDATE),
        (ErrorCode.WRONG_SHAPE, Reason.UPDATE_REFUSED),
        (ErrorCode.TOO_LARGE, Reason.UPDATE_REFUSED),
        (ErrorCode.BAD_EXAMPLES, Reason.UPDATE_REFUSED),
        (ErrorCode.TRUNCATED, None),
        (ErrorCode.DIGEST_MISMATCH, None),
        (ErrorCode.STALE_TERM, None),
        (ErrorCode.STORAGE_FULL, None),
    ],
)
def test_only_invalid_updates_mark_their_client_as_failed(code, reason):
    driver = opened()
    driver.refuse(0, code)
    assert [refused.code for refused in driver.current.refused] == [code]
    failed = driver.current.failed.get(0)
    assert (failed and failed.reason) == reason
    assert failed is None or failed.message == f"{code}: why"


def test_neither_a_refused_update_nor_a_failure_undoes_a_report():
    driver = opened()
    driver.report(0)
    state = driver.state
    driver.fail(0)
    assert driver.state == state
    driver.refuse(0, ErrorCode.NON_FINITE)
    driver.refuse(9, ErrorCode.NON_FINITE)
    assert (list(driver.current.folded), driver.current.failed) == ([0], {}), "a non-participant cannot fail"


def test_only_the_last_refusals_are_kept():
    driver = opened()
    for _ in range(150):
        driver.refuse(0, ErrorCode.TRUNCATED)
    assert len(driver.current.refused) == 100


# Failures


def test_the_first_failure_counts():
    driver = opened()
    driver.fail(0, message="first")
    driver.fail(0, message="second")
    assert driver.current.failed[0].message == "first"


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"job_uid": "other"}, ErrorCode.WRONG_JOB),
        ({"boot_id": "old"}, ErrorCode.WRONG_BOOT),
        ({"attempt": 2}, ErrorCode.ROUND_CONFLICT),
        ({"round_number": 0}, ErrorCode.ROUND_CLOSED),
        ({"round_number": 2}, ErrorCode.WRONG_ROUND),
    ],
)
def test_a_misdirected_failure_does_not_count(changes, code):
    assert code_of(opened().fail, 0, **changes) is code


# Committing


def test_a_failed_commit_is_retried_with_backoff():
    driver = opened(clients=1)
    driver.report(0)
    waits = []
    for _ in range(9):
        (commit,) = driver.apply(CommitFailed(round=1, attempt=1, message="disk full"))
        waits.append(commit.after_seconds)
    assert waits[:3] == [0.25, 0.5, 1.0]
    assert waits[-1] == 10.0
    assert driver.current.state is RoundState.COMMITTING
    assert (driver.current.storage.message, driver.current.storage.failures) == ("disk full", 9)
    driver.commit()
    assert driver.state.committed == 1


def test_a_strategy_error_ends_the_attempt_and_marks_its_participants_as_failed():
    driver = opened(clients=2)
    driver.report(0)
    driver.report(1)
    assert driver.apply(CommitFailed(round=1, attempt=1, message="it raised", is_definitive=True)) == []
    assert driver.current.state is RoundState.ABANDONED
    assert {client: (item.reason, item.message) for client, item in driver.current.failed.items()} == {
        0: ("StrategyFailed", "it raised"),
        1: ("StrategyFailed", "it raised"),
    }
    driver.open(attempt=2, clients=2)
    assert driver.current.state is RoundState.OPEN


def test_a_commit_advances_by_one_round():
    driver = opened(clients=1)
    driver.report(0)
    driver.commit()
    assert (driver.state.committed, driver.current) == (1, None)
    assert driver.state.last.record.digest == sha(1)
    assert driver.asked(KeepRecord)
    assert driver.state.last.state is RoundState.COMMITTED
    driver.keep()
    assert driver.state.last.state is RoundState.EVALUATED


def test_lost_sums_abandon_the_attempt_with_a_reason():
    driver = opened()
    driver.offer(0)
    lost = SumsLost(round=1, attempt=1, message="disk broken")
    assert driver.apply(lost) == [StopUploads(detail="the attempt is abandoned")]
    assert driver.current.state is RoundState.ABANDONED
    assert driver.current.storage.message == "disk broken"
    assert driver.folded(0) == []
    assert code_of(admit, driver.state, 1, 0, reference(), xxh(0)) is ErrorCode.ROUND_CLOSED


# Evaluation


def test_a_record_waits_for_its_evaluation_and_another_one_is_a_conflict():
    driver = committed(1, expects_evaluation=True)
    assert driver.state.last.state is RoundState.COMMITTED
    (keep,) = driver.evaluate(best=True)
    assert (keep.record.metrics, keep.record.evaluation_examples, keep.record.best) == ({"accuracy": 0.5}, 7, True)
    assert driver.state.last.state is RoundState.COMMITTED
    driver.keep()
    assert driver.state.last.state is RoundState.EVALUATED
    assert driver.evaluate(best=True, term=2) == []
    assert code_of(driver.evaluate, best=True, metrics={"accuracy": 0.6}) is ErrorCode.ROUND_CONFLICT


@pytest.mark.parametrize(
    ("round_number", "changes", "code"),
    [(2, {}, ErrorCode.WRONG_ROUND), (0, {}, ErrorCode.ROUND_CONFLICT), (1, {"digest": sha(9)}, ErrorCode.WRONG_BASE)],
)
def test_only_the_committed_model_is_evaluated(round_number, changes, code):
    assert code_of(committed(1, expects_evaluation=True).evaluate, round_number, **changes) is code


@pytest.mark.parametrize("closed", [True, False])
def test_a_round_without_evaluation_is_not_evaluated_even_while_its_record_is_being_written(closed):
    assert code_of(committed(1, closed=closed).evaluate) is ErrorCode.ROUND_CONFLICT


def test_the_next_round_waits_for_the_record_and_only_a_valid_one_cancels_the_evaluation():
    driver = committed(1, expects_evaluation=True)
    assert code_of(driver.open, 2, base=ModelReference(round=1, digest=sha(9))) is ErrorCode.WRONG_BASE
    assert driver.state.last.state is RoundState.COMMITTED
    (keep,) = driver.open(2)
    assert "no evaluation arrived" in keep.record.evaluation_problem
    assert driver.current is None
    driver.keep()
    driver.open(2)
    assert driver.asked(StartAttempt)


# Restarts and views


def test_a_restart_changes_only_the_boot_id_in_the_durable_state():
    before = committed(1).state
    after = restarted(before)
    assert (after.last, after.term, after.job_uid) == (before.last, before.term, before.job_uid)
    assert code_of(admit, after, 2, 0, reference(boot_id=BOOT), xxh(0)) is ErrorCode.WRONG_BOOT


def test_the_view_of_a_round_of_10_000_contributors_is_small_enough_for_the_operator():
    record = committed(1).state.last.record
    metrics = {"loss": 0.12345678901234567, "accuracy": 0.9123456789012345}
    contribution = record.contributors[0].model_copy(
        update={
            "client": 9999,
            "name": "hospitals-9999",
            "metrics": metrics,
            "epochs": [{"epoch": 1, **metrics}] * MAX_EPOCH_METRICS,
            "labels": (1234, 5678),
            "machine": "x86_64 with AVX512_SKX, OpenBLAS 0.3.27 SkylakeX, 2 threads",
        }
    )
    large = record.model_copy(update={"contributors": [contribution] * MAX_PARTICIPANTS})
    answer = committed_view(BOOT, large, RoundState.COMMITTED).model_dump_json(by_alias=True)
    assert len(answer) < MAX_ANSWER_BYTES * 0.6
