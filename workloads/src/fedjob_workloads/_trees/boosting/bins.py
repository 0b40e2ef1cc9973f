"""The bins into which boosted trees divide each input, and splits in terms of these bins.

A number with the edges 40 and 60 has four bins: below 40, from 40, from 60, and missing. A category has one for each
level, and one for missing values. In a histogram, the bins of all inputs follow each other as its cells. With that
number and a category of two levels, the sizes are [4, 3], the starts are [0, 4, 7], and there are 7 cells.

While a tree grows, aggregator and sites name a split by its cut. The finished tree stores the *threshold* instead:
here, the cut 2 is the threshold 60.
"""

from bisect import bisect_right
from functools import lru_cache
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array, as_bits, offsets
from fedjob_workloads._trees.boosting.forest import Forest

LOWEST: Final = float(np.finfo(np.float32).min)
_BINS_OF_FOREST: Final["WeakKeyDictionary[Forest, Bins]"] = WeakKeyDictionary()


class Split(NamedTuple):
    """A split in terms of bins."""

    column: int
    cut: int
    """For a number, the first bin that goes right. With 0, only missing values can go left."""
    missing_go_left: bool
    words: tuple[int, ...] = ()
    """For a category, the levels that go right, as bits in words of 32."""


class Bins:
    """The bins of all inputs.

    Args:
        levels: The number of levels of each input, or 0 for a number.
        edge_counts: The number of edges of each input.
        edges: All edges, input after input.
    """

    def __init__(self, levels: Array, edge_counts: Array, edges: Array) -> None:
        self.levels = levels
        self.edge_counts = edge_counts
        self.edges = edges
        value_bins = np.where(levels > 0, levels, edge_counts + 1)
        self.sizes = value_bins + 1  # the last bin is for missing values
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
        if split.words:  # a split of categories has no threshold
            return 0.0
        if split.cut == 0:  # all numbers go right
            return LOWEST
        return float(self.edges_of(split.column)[split.cut - 1])

    def cut(self, column: int, threshold: float) -> int | None:
        """Return the first bin that goes right, or ``None`` if the threshold divides a bin."""
        edges = self.edges.data  # a memoryview gives Python's floats, which bisect compares fastest
        first = self._edge_starts[column]
        end = bisect_right(edges, threshold, first, self._edge_starts[column + 1])
        edge_below = edges[end - 1] if end > first else LOWEST
        return end - first if threshold == edge_below else None

    def goes_left(self, split: Split) -> Array:
        """Return 1 or 0 for each bin of the split's column. The array is shared, so it must not be changed."""
        return _sides(self._sizes[split.column], split.cut, split.missing_go_left, split.words)


def bins_of_forest(forest: Forest) -> Bins:
    """Return the bins of a forest that has its edges. They are cached, since each query of a round needs them."""
    if forest not in _BINS_OF_FOREST:
        _BINS_OF_FOREST[forest] = Bins(forest.levels, forest.edge_counts, forest.edges)
    return _BINS_OF_FOREST[forest]


@lru_cache(2048)
def _sides(size: int, cut: int, missing_go_left: int, words: tuple[int, ...]) -> Array:
    sides = np.zeros(size, np.uint8)
    if words:  # a split of categories
        goes_right = as_bits(words)[: size - 1]
        sides[:-1] = 1 - goes_right
    else:
        sides[:cut] = 1
    sides[-1] = missing_go_left
    return sides
