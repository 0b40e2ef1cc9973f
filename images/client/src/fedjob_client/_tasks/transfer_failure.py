"""Decide when a transfer is given up, and what the coordinator is told. Pure.

A client retries downloads and uploads until shortly before the round's deadline. The remaining time is for reporting
the cause to the aggregator, so that the job's status shows it instead of a missed deadline.
"""

from typing import Final

from fedjob_protocol._codes.errors import INVALID_CONTENT, ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import Destination

REPORT_SECONDS: Final = 2.0
"""The time that is kept for reporting a failure; at most a fifth of the round's."""
ATTEMPT_IS_OVER: Final = frozenset(
    {
        ErrorCode.ALREADY_REPORTED,
        ErrorCode.NOT_A_PARTICIPANT,
        ErrorCode.NOT_LEADER,
        ErrorCode.ROUND_CLOSED,
        ErrorCode.STALE_ATTEMPT,
        ErrorCode.STALE_TERM,
        ErrorCode.WRONG_BOOT,
        ErrorCode.WRONG_JOB,
        ErrorCode.WRONG_ROUND,
    }
)
"""Refusals by which the aggregator says that it does not wait for this client. Any other failure is reported."""


def last_moment(deadline: float, target: Destination) -> float:
    """Return when to give a transfer up. A report of the cause counts only while the round is open."""
    return deadline - min(REPORT_SECONDS, target.deadline_seconds / 5)


def upload_failure(code: str | None, message: str) -> tuple[Reason, str]:
    """Return reason and message for an upload that is given up."""
    message = f"{code}: {message}" if code else message
    if code == ErrorCode.NON_FINITE:
        return Reason.NON_FINITE_UPDATE, message
    if code in INVALID_CONTENT | ATTEMPT_IS_OVER:
        return Reason.UPDATE_REFUSED, message
    return Reason.TRANSFER_FAILED, message
