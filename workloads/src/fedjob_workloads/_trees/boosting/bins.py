"""The bins of all inputs, and their cells in a histogram."""

from bisect import bisect_right
from functools import lru_cache
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array, as_bits, offsets
from fedjob_workloads._trees.boosting.forest import Forest

LOWEST: Final = float(np.finfo(np.float32).min)
_KNOWN: Final["WeakKeyDictionary[Forest, Bins]"] = WeakKeyDictionary()


class Split(NamedTuple):
    """A split in terms of bins."""

    column: int
    cut: int
    """For a number, the first bin that goes right. With 0, only gaps can go left."""
    gaps_go_left: bool
    words: tuple[int, ...] = ()
    """For a category, the set that goes right."""


class Bins:
    """A number has a bin more than edges, and a category one for each level. Both have a last one for gaps."""

    def __init__(self, levels: Array, edge_counts: Array, edges: Array) -> None:
        self.levels, self.edge_counts, self.edges = levels, edge_counts, edges
        self.sizes = np.where(levels > 0, levels, edge_counts + 1) + 1
        self.starts = offsets(self.sizes)
        self.cells = int(self.starts[-1])
        self._edge_starts: list[int] = offsets(edge_counts).tolist()
        self._sizes: list[int] = self.sizes.tolist()

    def equals(self, other: "Bins") -> bool:
        """Tell whether each value has the same cell in both."""
        names = ("levels", "edge_counts", "edges")
        return other is self or all(np.array_equal(getattr(self, name), getattr(other, name)) for name in names)

    def edges_of(self, column: int) -> Array:
        """Return the lowest value of each bin but the first."""
        return self.edges[self._edge_starts[column] : self._edge_starts[column + 1]]

    def threshold(self, split: Split) -> float:
        """Return the value from which numbers go right."""
        if split.words:
            return 0.0
        return float(self.edges_of(split.column)[split.cut - 1] if split.cut else LOWEST)

    def cut(self, column: int, threshold: float) -> int | None:
        """Return the first bin that goes right, or ``None`` if the threshold divides a bin."""
        first, edges = self._edge_starts[column], self.edges.data
        end = bisect_right(edges, threshold, first, self._edge_starts[column + 1])
        return end - first if threshold == (edges[end - 1] if end > first else LOWEST) else None

    def goes_left(self, split: Split) -> Array:
        """Return 1 or 0 for each bin of the split's column. The array is shared, so it must not be changed."""
        return _sides(self._sizes[split.column], *split[1:])


def bins_of_forest(forest: Forest) -> Bins:
    """Return the bins of a forest that has its edges. Each query of a round needs them."""
    if (bins := _KNOWN.get(forest)) is None:
        bins = _KNOWN[forest] = Bins(forest.levels, forest.edge_counts, forest.edges)
    return bins


@lru_cache(2048)
def _sides(size: int, cut: int, gaps_go_left: int, words: tuple[int, ...]) -> Array:
    sides = np.zeros(size, np.uint8)
    if words:
        sides[:-1] = 1 - as_bits(words)[: size - 1]
    else:
        sides[:cut] = 1
    sides[-1] = gaps_go_left
    return sides
