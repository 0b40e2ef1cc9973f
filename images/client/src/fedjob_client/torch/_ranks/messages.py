"""Messages between a client and the ranks that train on its further GPUs.

A training is one `Begin`, a `Part` for each batch, an `EndEpoch` after each epoch, and an `End`. Gradients and
weights travel through ``torch.distributed`` instead.
"""

from dataclasses import dataclass
from typing import Any

from fedjob_protocol.training import Precision


@dataclass(frozen=True, slots=True, kw_only=True)
class Begin:
    """Starts a training. The rank answers ``None`` once it is ready to meet the others."""

    trainer: bytes
    """The pickled trainer, without its data."""
    rank: int
    ranks: int
    device: Any
    file: str
    """Path of the process group's file store."""
    seed: int
    precision: Precision | None
    privacy_source: str | None
    """The library that adds noise for privacy in the client, if any. The rank then ignores `seed` for a secret one."""
    default_type: Any
    import_path: list[str]
    environment: dict[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """A rank's share of a batch, of which it computes the gradient."""

    part: Any
    """The rows; ``None`` if the batch has none for this rank."""
    weight: float
    """The factor for their mean loss."""
    is_last: bool
    """True if an optimizer step follows, so that the ranks average their gradients."""
    has_metrics: bool
    """False if the part is repeated after an overflow of Float16, since its metrics have been counted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EndEpoch:
    """Asks for the metrics since the last such message, and their number of examples."""


@dataclass(frozen=True, slots=True, kw_only=True)
class End:
    """Ends a training. The rank answers ``None`` once it has left the group."""
