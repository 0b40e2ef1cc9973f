"""State machine of a round, as a table that aggregator and operator share.

A round goes open -> committing -> committed -> evaluated; a masked sum has masking and unmasking after open. All
transitions are in this file; any other is a bug.

Under secure aggregation, each party at last reveals the seed of its self mask, so that the sum can be read.
"""

from enum import StrEnum
from types import MappingProxyType
from typing import Final

from fedjob_protocol._codes.errors import LocalProtocolError


class RoundState(StrEnum):
    """State of a round."""

    OPEN = "Open"
    """Updates are received, verified and added to the round's sums."""
    MASKING = "Masking"
    """Secure aggregation: the roster is fixed, and its parties upload their masked inputs."""
    UNMASKING = "Unmasking"
    """Secure aggregation: all inputs are added; the round waits for the seeds of the self masks."""
    COMMITTING = "Committing"
    """Closed with enough reports; the checkpoint is being written, and retried while storage fails."""
    COMMITTED = "Committed"
    """The checkpoint is durable; the round waits for its evaluation."""
    EVALUATED = "Evaluated"
    """The complete record is in the round log; the next round may open."""
    ABANDONED = "Abandoned"
    """This attempt ended below ``minReports``; a higher attempt may follow."""


class RoundEvent(StrEnum):
    """Event that changes the state of a round."""

    REPORT = "Report"
    """An update was added to the sums, or a participant failed, and the round stays open."""
    CLOSE = "Close"
    """Enough reports: at ``clientsPerRound``, when all participants reported or failed, or at the deadline."""
    GIVE_UP = "GiveUp"
    """Below ``minReports`` when all participants reported or failed, or at the deadline."""
    FIX_ROSTER = "FixRoster"
    """Secure aggregation: enough parties are ready, by the rules of Close."""
    ALL_MASKED = "AllMasked"
    """Secure aggregation: the last masked input was added."""
    UNMASK = "Unmask"
    """Secure aggregation: the seeds of all parties have arrived."""
    DROP_OUT = "DropOut"
    """Secure aggregation: a party of the roster failed, or the phase's deadline passed."""
    COMMIT_FAILED = "CommitFailed"
    """Writing the checkpoint failed and is retried."""
    CANNOT_COMMIT = "CannotCommit"
    """The strategy cannot compute a model from these updates; nothing was committed."""
    COMMITTED = "Committed"
    """The checkpoint is durable."""
    EVALUATED = "Evaluated"
    """Metrics were posted, none are expected, or the evaluation was abandoned."""
    REOPEN = "Reopen"
    """A higher attempt of the same round."""


TRANSITIONS: Final = MappingProxyType(
    {
        (RoundState.OPEN, RoundEvent.REPORT): RoundState.OPEN,
        (RoundState.OPEN, RoundEvent.CLOSE): RoundState.COMMITTING,
        (RoundState.OPEN, RoundEvent.GIVE_UP): RoundState.ABANDONED,
        # A higher attempt replaces an open one with the same participants.
        (RoundState.OPEN, RoundEvent.REOPEN): RoundState.OPEN,
        (RoundState.OPEN, RoundEvent.FIX_ROSTER): RoundState.MASKING,
        (RoundState.MASKING, RoundEvent.ALL_MASKED): RoundState.UNMASKING,
        (RoundState.MASKING, RoundEvent.DROP_OUT): RoundState.ABANDONED,
        (RoundState.MASKING, RoundEvent.REOPEN): RoundState.OPEN,
        (RoundState.UNMASKING, RoundEvent.UNMASK): RoundState.COMMITTING,
        (RoundState.UNMASKING, RoundEvent.DROP_OUT): RoundState.ABANDONED,
        (RoundState.UNMASKING, RoundEvent.REOPEN): RoundState.OPEN,
        (RoundState.COMMITTING, RoundEvent.COMMIT_FAILED): RoundState.COMMITTING,
        (RoundState.COMMITTING, RoundEvent.CANNOT_COMMIT): RoundState.ABANDONED,
        (RoundState.COMMITTING, RoundEvent.COMMITTED): RoundState.COMMITTED,
        (RoundState.COMMITTED, RoundEvent.EVALUATED): RoundState.EVALUATED,
        # Posting an evaluation is idempotent.
        (RoundState.EVALUATED, RoundEvent.EVALUATED): RoundState.EVALUATED,
        (RoundState.ABANDONED, RoundEvent.REOPEN): RoundState.OPEN,
    }
)

WITH_ROSTER: Final = frozenset({RoundState.MASKING, RoundState.UNMASKING})
"""The states of a secure sum in which its roster, the list of its parties, is fixed."""

DURABLE: Final = frozenset({RoundState.COMMITTED, RoundState.EVALUATED})
"""States whose model survives any crash."""


def advance(state: RoundState, event: RoundEvent) -> RoundState:
    """Return the state after an event.

    Raises:
        LocalProtocolError: The table has no such transition.
    """
    try:
        return TRANSITIONS[state, event]
    except KeyError:
        raise LocalProtocolError(f"round machine: {event} is impossible in state {state}") from None
