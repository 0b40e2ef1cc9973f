"""What an algorithm can use at a site."""

from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass, field
from typing import Any, Protocol


@dataclass(frozen=True, slots=True, kw_only=True)
class Training:
    """The result of a local training."""

    update: Mapping[str, Any]
    """The change of each tensor of the model."""
    examples: int
    metrics: Mapping[str, float] = field(default_factory=dict)
    step_sizes: Mapping[str, float] = field(default_factory=dict)
    """With the trait ``needs_sgd``, for each tensor that the optimizer has moved: how far a constant gradient of 1
    would have moved it. Without momentum, that is the learning rate times the number of steps."""


class Rows(Protocol):
    """A site's training rows."""

    def __len__(self) -> int:
        """Return their number."""

    def derivatives(self, model: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return loss, score and information of the job's regression."""


class Site(Protocol):
    """One client during one step."""

    @property
    def table(self) -> Rows:
        """Its rows, if the job's data set is ``table``."""

    @property
    def min_cell(self) -> int:
        """The fewest rows that a group may have, by the site's policy. It is 1 for a client that the job starts."""

    @property
    def memory(self) -> MutableMapping[str, Any]:
        """Arrays by name that stay at this client, with the trait ``keeps_memory``. It is empty at first.

        Changes are kept if, and only if, this step's answer counts in its round.
        """

    def train(self, *, correction: Mapping[str, Any] | None = None) -> Training:
        """Train the round's model with the job's trainer, at most once per step.

        Args:
            correction: With the trait ``needs_sgd``: arrays by tensor name, added to the gradient in every step.
        """
