"""The interface by which one process trains many simulated clients at once, for ``training.vectorize``.

In each round the task runner creates a `Group` for the round's model. It then gives each client a turn, in which that
client's identity, seed and stored state are active, and asks for its lane: all that its training needs. Finally it
passes several lanes to `Group.train`, and gets one update for each.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from fedjob_client.trainer import Metrics, Params, TrainConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class StackedUpdates:
    """The trainings of some clients, in the order of their lanes."""

    deltas: Params
    """For each tensor of the model, the differences in float32, with the clients as the first axis."""
    examples: Sequence[int]
    epochs: Sequence[Sequence[Metrics]]
    """For each client, the metrics of its epochs. Those of the last are the training's."""
    step_sizes: Sequence[Mapping[str, float]] | None = None
    """With `TrainConfig.correction`, as for Scaffold: by client and tensor, the sum of its steps' effective rates."""
    validations: Sequence[Sequence[Metrics]] | None = None
    """For each client and epoch, further metrics that are not the training's."""


class Group(Protocol):
    """Trains clients of one round together.

    A client's update is the same, bit for bit, whichever other clients train with it, and however many.
    """

    @property
    def width(self) -> int:
        """The most lanes in one call of `train`. It depends only on the model and the settings."""

    def lane(self, trainer: Any, config: TrainConfig) -> object:
        """Return what a client's training needs. It runs in that client's turn, with its identity and its seed.

        The result must not depend on the trainer afterwards. If it has ``nbytes``, large ones train in smaller groups.
        """

    def train(self, lanes: Sequence[Any]) -> StackedUpdates:
        """Train from 1 to `width` clients. It may be called several times, and runs in no client's turn."""
