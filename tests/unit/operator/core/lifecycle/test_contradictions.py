"""Mismatches between the aggregator's folder and the status: wrong job, behind, ahead or diverged."""

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.actions import OpenRound
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import BOOT, a_job, chain_digest, digest_of, only, pod, seen, settled


def ready(committed, **fields):
    return seen().aggregator(committed=committed, **fields).ready(0, 1, 2)


@pytest.mark.parametrize(
    ("job", "committed", "why"),
    [
        pytest.param(a_job().in_round(3, 0, 1, 2), 1, "the last round is 1 in", id="behind"),
        pytest.param(a_job().committed(0), -1, "folder is empty", id="empty"),
        pytest.param(a_job().in_round(1, 0, 1, 2), 2, "the last round is 2 in", id="ahead"),
        pytest.param(a_job().accepted(), 0, "the last round is 0 in", id="a round never intended"),
    ],
)
def test_no_round_is_repeated_or_skipped_silently(job, committed, why):
    written, _ = settled(job, ready(committed))
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.CHECKPOINT_LOST)
    assert why in written.status.message


def test_a_diverged_history_is_detected():
    written, _ = settled(a_job().rounds(3).committed(1), ready(1, digest=digest_of("another")))
    assert written.status.reason == Reason.CHECKPOINT_LOST
    assert chain_digest(1) in written.status.message


def test_the_folder_of_another_job_is_refused():
    written, _ = settled(a_job().accepted(), ready(-1, job_uid="another-uid"))
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.FOREIGN_VOLUME)
    assert "another-uid" in written.status.message


def test_the_folder_may_match_the_status_or_be_one_round_ahead():
    for committed in (1, 2):
        written, _ = settled(a_job().rounds(3).in_round(2, 0, 1, 2), ready(committed))
        assert written.status.phase is Phase.RUNNING


@pytest.mark.parametrize("reason", [Reason.FOREIGN_VOLUME, Reason.CHECKPOINT_LOST])
def test_an_aggregator_folder_error_fails_the_job_even_after_a_restart(reason):
    end = Cause(reason=reason, message="the folder is another's")
    for phase in (PodPhase.EXITED, PodPhase.STARTING):
        written, _ = settled(a_job().accepted(), seen().pod(pod(PodRole.AGGREGATOR, phase=phase, exit=end)))
        assert (written.status.phase, written.status.reason) == (Phase.FAILED, reason)
        assert written.status.message == "the folder is another's"
    ready = seen().pod(pod(PodRole.AGGREGATOR, exit=end))
    assert settled(a_job().accepted(), ready)[0].status.phase is Phase.STARTING


def test_an_aggregator_crash_does_not_fail_the_job():
    written, _ = settled(a_job().accepted(), seen().exited(PodRole.AGGREGATOR))
    assert written.status.phase is Phase.STARTING


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (ErrorCode.WRONG_JOB, Reason.FOREIGN_VOLUME),
        (ErrorCode.WRONG_BASE, Reason.CHECKPOINT_LOST),
        (ErrorCode.WRONG_ROUND, Reason.CHECKPOINT_LOST),
        pytest.param(ErrorCode.BAD_REQUEST, Reason.INVALID_SPEC, id="a strategy that its image does not have"),
    ],
)
def test_a_round_that_the_aggregator_cannot_have_fails_the_job(code, reason):
    job = a_job().in_round(1, 0, 1, 2, boot_id=BOOT)
    refused = only(settled(job, ready(0))[1], OpenRound)
    written, _ = settled(job, ready(0).failing(refused, code, "the error message"))
    assert written.status.phase is Phase.FAILED
    assert (written.status.reason, written.status.message) == (reason, "the error message")
