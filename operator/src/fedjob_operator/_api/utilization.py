"""The part of the status that says how the clients' time was spent."""

from typing import Annotated, Final

from pydantic import Field

from fedjob_operator._api.types import Counter, RoundNumber
from fedjob_protocol.wire import Answer, Identifier, Number

MAX_WAITS: Final = 16
MAX_POD_SECONDS: Final = 1e18
MAX_PARTICIPATION: Final = 110_000
"""Length of `status.participation` for the most clients, even if their counts cannot be compressed."""

Seconds = Annotated[Number, Field(ge=0, le=MAX_POD_SECONDS)]


class Wait(Answer):
    """The time that one cause has taken from training."""

    cause: Identifier
    """SlowerClients, NotSelected, DiscardedUpdates, Evaluation, Transfers, SecureAggregation, Aggregation,
    FailedAttempts, MissingPods or SilentClients."""
    seconds: Seconds
    """Seconds, summed over the pods."""


class Utilization(Answer):
    """The use of the time of the clients' pods, from the initial model to the last commit. A worker counts once."""

    busy: Number | None = Field(default=None, ge=0, le=1)
    """Share of the time that went into training for committed updates; unset if that is unknown."""
    cause: Identifier | None = None
    """The largest cause of waiting."""
    training_seconds: Seconds = 0.0
    """Seconds of that training, summed over the pods."""
    waits: tuple[Wait, ...] = Field(default=(), max_length=MAX_WAITS)
    """The other time by its cause, longest first."""
    rounds: RoundNumber = 0
    """Number of rounds in these figures."""
    unknown_rounds: RoundNumber = 0
    """Number of rounds that are left out, because a client did not report its time."""
    suspended_seconds: Counter = 0
    """The part of `status.suspendedSeconds` that these figures have allowed for."""
