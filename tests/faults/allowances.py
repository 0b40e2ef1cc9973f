"""The only differences allowed between a fault run and an undisturbed run, by fault class."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

WRITES_SHARE: Final = 0.2
"""Allowed relative difference in write count from the undisturbed run, for any fault."""
STATUS_BYTES: Final = 16 << 10
"""Largest status of the small jobs that the harness runs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Allowance:
    """The deviations allowed for one fault class."""

    writes: int = 0
    """Allowed difference in writes beyond `WRITES_SHARE`, for claims, attempts and replaced pods."""
    same_reporters: bool = True
    """Whether every round must have the same reporters, and so the same digest, as without the fault."""
    end: tuple[str, str] | None = None
    """Expected final phase and reason, if they differ from the undisturbed run's."""
    status_bytes: int = STATUS_BYTES
    """Maximum status size."""


BUSY: Final = 6
"""On a busy machine, clients become ready one by one, each causing a write."""
CLAIM: Final = 6
"""A claim, repeated requests for the objects that pods need, an Event, and one in-flight request."""
REFUSED: Final = 8
"""Number of rejected writes, which also count."""

ALLOWANCES: Final[Mapping[str, Allowance]] = {
    # A claim, the wait for its programs, and a new attempt at the round. Client readiness adds up to one write per
    # client.
    "operator killed": Allowance(writes=14),
    # A new attempt; the wait for it.
    "aggregator killed": Allowance(writes=10),
    # Each client that leaves or returns causes a write.
    "client killed": Allowance(writes=14),
    # One more attempt for each time that its pod dies.
    "client lost": Allowance(writes=20, same_reporters=False),
    "client stopped or slow": Allowance(writes=10, same_reporters=False),
    "upload sent wrongly": Allowance(writes=8),
    "upload sent late": Allowance(writes=8, same_reporters=False),
    # Each further commit failure causes a write, at most one every 0.1 s.
    "disk refuses": Allowance(writes=20),
    # The operator is killed there, too.
    "disk loses what is not needed": Allowance(writes=14),
    "disk loses what is committed": Allowance(writes=15, end=("Failed", "CheckpointLost")),
    "disk of another job": Allowance(writes=15, end=("Failed", "ForeignVolume")),
    # On an API server
    "undisturbed": Allowance(),
    "operator killed at a write": Allowance(writes=BUSY + CLAIM),
    "operator killed at a call": Allowance(writes=BUSY + CLAIM),
    # A participant is missing for up to a minute, and the status reports the wait.
    "watches frozen": Allowance(writes=BUSY + 10),
    "watches cut": Allowance(writes=BUSY),
    "watches answered with 410": Allowance(writes=BUSY),
    "events repeated": Allowance(writes=BUSY),
    "events lost": Allowance(writes=BUSY),
    # Unanswered writes are retried as often as needed.
    "server away": Allowance(writes=BUSY + REFUSED),
    "writes refused with 409": Allowance(writes=BUSY + REFUSED),
    "answers 429": Allowance(writes=BUSY),
    "answers 500": Allowance(writes=BUSY + REFUSED),
    # Version conflicts, retried with backoff, and a claim.
    "stale answers": Allowance(writes=BUSY + CLAIM + REFUSED),
    "operator killed beside a second one": Allowance(writes=BUSY + CLAIM),
    "two operators with one Lease": Allowance(writes=BUSY),
    # Each claims the job, and again 15, 30 and 90 s later if it still runs, as on a busy machine.
    "two operators with a Lease each": Allowance(writes=BUSY + 5 * CLAIM),
    "two operators split the pods": Allowance(writes=BUSY + 5 * CLAIM),
    "paused operator wakes up": Allowance(writes=BUSY + CLAIM),
}
"""Allowances by fault class."""
