"""The little that jobs which lack GPUs know of each other.

Each such job's decision describes it as a `Contender`. The operator collects them, and shows each the `Offer` that
follows from all. Nothing here is stored: a new operator collects them again.
"""

from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class Shortage:
    """The pods that keep a job from training, and the GPUs that it cannot use meanwhile."""

    missing: int | None
    """Fewest pods with GPUs that have to find room; ``None`` if room alone would not help."""
    held: int
    """GPUs of its pods."""
    spare: int
    """GPUs that it may give up: all that it holds, or none."""
    is_quota: bool = False
    """True if only its namespace's quota refuses the pods."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """The job that comes first, and the GPUs that it would have if the others gave way."""

    receiver: str
    """Unique id of the job."""
    gpus: int
    namespace: str | None = None
    """Set if only the jobs of this namespace can help."""
    until: datetime | None = None
    """End of the trial, once the receiver has it in its status."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contender:
    """A job that cannot train for lack of GPUs, or that takes part in a trial."""

    uid: str
    namespace: str
    rank: tuple[bool, bool, datetime, str]
    """The lowest comes first."""
    shortage: Shortage | None
    since: datetime
    """Time at which the shortage last changed."""
    is_settled: bool
    """True if the shortage has lasted long enough to act on it."""
    tried_gpus: int = 0
    """The job gets no trial with so few GPUs, since one has failed."""
    trial: Offer | None = None
    """The trial in which it is the receiver."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contention:
    """A contender's view of all."""

    own: Contender
    """The job as its last decision has described it."""
    offer: Offer | None = None
