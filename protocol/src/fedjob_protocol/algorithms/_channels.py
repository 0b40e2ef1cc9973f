"""The kinds of answers that an algorithm can ask for, and their totals.

A *channel* is one named value that every site sends in a step. `Algorithm.ask` returns the channels, and their kind
says how the engine combines them. For example, with ``{"rows": Sum()}``, sites that send 30 and 12 give `Totals` in
which ``totals["rows"]`` is 42. A `Query` is a further exchange within a round, without a commit.
"""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final, TypeAlias

Shape: TypeAlias = int | tuple[int, ...]
UPDATE: Final = "update"
"""The usual name of the channel that carries the change of the model."""


@dataclass(frozen=True)
class Mean:
    """A channel for a mean with the job's weights. Values are sent as float32, and are added as multiples of 2^-30.

    Without a shape, each site sends one array for each tensor of the model, by name.
    """

    shape: Shape | None = None
    _: KW_ONLY
    about: str = ""
    """Description of the values, which is shown to the site's owner."""


@dataclass(frozen=True)
class Sum:
    """A channel for an unweighted sum, by default of one number. Values are sent as float64, and added exactly."""

    shape: Shape = ()
    _: KW_ONLY
    about: str = ""
    """Description of the values, which is shown to the site's owner."""


@dataclass(frozen=True)
class Each:
    """A channel for each site's individual array, in float64.

    It needs the trait ``reads_each_site``, and cannot be used with secure aggregation.

    With the shape ``None``, each site sends one array for each tensor of the model, as for a robust strategy.
    """

    shape: Shape | None = ()
    _: KW_ONLY
    about: str = ""
    """Description of the values, which is shown to the site's owner."""


Channel: TypeAlias = Mean | Sum | Each


@dataclass(frozen=True)
class Query:
    """A question within a round, with the trait ``has_queries``. Each site answers with an array of int64.

    The arrays are added modulo 2^64, so the algorithm has to choose units in which the total fits.
    """

    shape: Shape
    """Shape of each site's answer."""
    arrays: Mapping[str, Any] = field(default_factory=dict)
    """Finite numbers, which every site receives as float64. With the round's state, they are all that an answer may
    depend on: a site that has restarted has not seen the earlier queries."""
    _: KW_ONLY
    about: str = ""
    """Description of the values, which is shown to the site's owner."""


@dataclass(frozen=True)
class Totals:
    """The combined answers of one step. ``totals[name]`` is the total of the channel with that name."""

    values: Mapping[str, Any]
    weights: Mapping[int, int]
    """The clients whose answers count, by index, each with its weight in a `Mean`."""
    num_clients: int
    """The number of clients in the job, including those that did not take part in this step."""

    def __getitem__(self, channel: str) -> Any:
        """Return a total: an array, arrays by tensor name, or for `Each` arrays by client index."""
        return self.values[channel]
