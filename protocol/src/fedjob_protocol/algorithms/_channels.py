"""The kinds of answers that an algorithm can ask for, and their totals."""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final, TypeAlias

Shape: TypeAlias = int | tuple[int, ...]
UPDATE: Final = "update"
"""The usual name of the channel that carries the change of the model."""


@dataclass(frozen=True)
class Mean:
    """Asks for a mean with the job's weights. Values travel as float32, and are added as multiples of 2^-30.

    Without a shape, each site sends one array for each tensor of the model, by name.
    """

    shape: Shape | None = None
    _: KW_ONLY
    about: str = ""
    """Says to the site's owner what the values are."""


@dataclass(frozen=True)
class Sum:
    """Asks for a sum without weights. Values travel as float64, and are added exactly. By default it is one number."""

    shape: Shape = ()
    _: KW_ONLY
    about: str = ""
    """Says to the site's owner what the values are."""


@dataclass(frozen=True)
class Each:
    """Asks for each site's own array, in float64. It needs the trait ``reads_each_site``, and cannot be masked.

    With the shape ``None``, each site sends one array for each tensor of the model, as for a robust strategy.
    """

    shape: Shape | None = ()
    _: KW_ONLY
    about: str = ""
    """Says to the site's owner what the values are."""


Channel: TypeAlias = Mean | Sum | Each


@dataclass(frozen=True)
class Query:
    """A question within a round, with the trait ``has_queries``. Each site answers with an array of int64.

    The arrays are added modulo 2^64, so the algorithm has to choose units in which the total fits.
    """

    shape: Shape
    """Of the answer."""
    arrays: Mapping[str, Any] = field(default_factory=dict)
    """Finite numbers, which every site receives as float64. With the round's state, they are all that an answer may
    depend on: a site that has restarted has not seen the earlier queries."""
    _: KW_ONLY
    about: str = ""
    """Says to the site's owner what the values are."""


@dataclass(frozen=True)
class Totals:
    """The combined answers of one step."""

    values: Mapping[str, Any]
    weights: Mapping[int, int]
    """The clients whose answers count, by index, each with its weight in a `Mean`."""
    num_clients: int
    """The number of clients in the job, including those that did not take part in this step."""

    def __getitem__(self, channel: str) -> Any:
        """Return a total: an array, arrays by tensor name, or for `Each` arrays by client index."""
        return self.values[channel]
