"""The interface of strategies: the built-in ones, and those that other packages offer.

A strategy computes the change of the model from the updates of a round. It sees no files and no network, and must not
depend on the order of updates, on time or on randomness, so that a repeated round gives the same model. There are two
kinds:

- A `MeanStrategy` starts from the exact weighted mean of the updates. Memory does not grow with the number of clients.
- A `RobustStrategy` looks at all updates. They are kept on disk and processed piece by piece.

A built-in strategy is a class in this package with the decorator ``@built_in``; see CONTRIBUTING.md. Other packages use
entry points in the group ``fedjob.strategies``: the name in the manifest, and a function that makes the strategy from
``spec.strategy.parameters``, or raises `ValueError` with a message for the user. See ``examples/12-own-strategy``.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol, TypeAlias

from fedjob_protocol._numerics.array_types import Floats as Floats  # noqa: PLC0414 - a public name
from fedjob_protocol._numerics.array_types import Values as Values  # noqa: PLC0414 - a public name
from fedjob_protocol.aggregator_api import Verdict


class MeanStrategy(ABC):
    """Compute the change of the model from the weighted mean of the updates, element by element.

    Its state consists of named arrays of the model's size. They are kept next to the checkpoint, whose digest covers
    theirs. The methods are called for one slice of consecutive elements at a time, and must not change their arguments.
    """

    clip_norm: float | None = None
    """Largest L2 norm of an update; longer ones are scaled down to it. ``None``: no limit."""

    @property
    def initial_state(self) -> Mapping[str, float]:
        """Initial value of each array of the state, by name (letters, digits, ``-``, ``_``, ``.``). Default: none."""
        return {}

    def round_factor(self, round_number: int) -> float:  # noqa: ARG002 - for those with a schedule
        """Return the factor of `change` in a round, counted from 1. Default: 1."""
        return 1.0

    def advance(self, name: str, before: Floats, mean: Floats) -> Floats:  # noqa: ARG002 - for those with a state
        """Return the next values of an array of the state from its current ones and the mean of the updates."""
        raise KeyError(name)

    @abstractmethod
    def change(self, mean: Floats, state: Mapping[str, Floats]) -> Floats:
        """Return the values to add to the model.

        Args:
            mean: The weighted mean of the updates.
            state: The next values of each array, rounded to the model's type.
        """

    def change_of(self, tensor: str, mean: Floats, state: Mapping[str, Floats]) -> Floats:  # noqa: ARG002 - for subclasses
        """Return the change, given also the name of the tensor that the elements belong to. Default: `change`."""
        return self.change(mean, state)


class Updates(Protocol):
    """All updates of a round, as a `RobustStrategy` sees them; in the order of the clients' indices."""

    @property
    def clients(self) -> Sequence[int]:
        """Index of each client."""

    @property
    def examples(self) -> Sequence[int]:
        """Weight of each update: its number of examples, up to the limit; 1 with weighting Uniform."""

    @property
    def squared_distances(self) -> Floats:
        """Squared L2 distance of each pair of updates, a symmetric matrix. Reads all updates once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """Reason why an update was rejected or adjusted."""

    verdict: Verdict
    evidence: Mapping[str, float]
    """Finite numbers; ``limit`` is the value that would have passed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The updates to combine."""

    kept: tuple[int, ...]
    """Positions among the updates, at least one."""
    findings: Mapping[int, Finding] = field(default_factory=dict)
    """Remarks by position, on updates that are kept or not."""


class RobustStrategy(ABC):
    """Compute the change of the model from all updates, each of which counts the same by default."""

    @property
    def least_updates(self) -> int:
        """Minimum updates of a round, by default 1; a job whose rounds could end with fewer is refused."""
        return 1

    def select(self, updates: Updates) -> Selection:
        """Select the updates to combine, by default all. Break ties by position."""
        return Selection(kept=tuple(range(len(updates.clients))))

    @abstractmethod
    def combine(self, values: Values) -> Floats:
        """Return the change of some consecutive elements.

        Args:
            values: Of shape (updates, elements): the selected updates, in the order of their clients' indices.
        """

    def combine_weighted(self, values: Values, examples: Sequence[int]) -> Floats:  # noqa: ARG002 - for subclasses
        """Return the change, given also `Updates.examples` of the selected updates. Default: `combine`."""
        return self.combine(values)

    def combine_of(self, tensor: str, values: Values, examples: Sequence[int]) -> Floats:  # noqa: ARG002 - for subclasses
        """Return the change, given also the name of the tensor. Default: `combine_weighted`."""
        return self.combine_weighted(values, examples)

    def review(self, distances: Floats) -> Mapping[int, Finding]:  # noqa: ARG002 - for those that have remarks
        """Return remarks on the selected updates, by position among them; none by default.

        Args:
            distances: L2 distance of each selected update from the combined change.
        """
        return {}


Strategy: TypeAlias = MeanStrategy | RobustStrategy
