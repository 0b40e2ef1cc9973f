"""The bins of all inputs, and their cells in a histogram."""

from typing import Final, NamedTuple

import numpy as np

from fedjob_protocol._trees.forest import Array, as_bits, offsets

LOWEST: Final = np.finfo(np.float32).min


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
        self._edge_starts = offsets(edge_counts)

    def equals(self, other: "Bins") -> bool:
        """Tell whether each value has the same cell in both."""
        return all(np.array_equal(vars(self)[name], vars(other)[name]) for name in ("levels", "edge_counts", "edges"))

    def edges_of(self, column: int) -> Array:
        """Return the lowest value of each bin but the first."""
        return self.edges[self._edge_starts[column] : self._edge_starts[column + 1]]

    def threshold(self, split: Split) -> float:
        """Return the value from which numbers go right."""
        if split.words:
            return 0.0
        return float(self.edges_of(split.column)[split.cut - 1] if split.cut else LOWEST)

    def cut(self, column: int, threshold: np.float32) -> int | None:
        """Return the first bin that goes right, or ``None`` if the threshold divides a bin."""
        edges = self.edges_of(column)
        cut = int(edges.searchsorted(threshold, side="right"))
        return cut if threshold == (edges[cut - 1] if cut else LOWEST) else None

    def goes_left(self, split: Split) -> Array:
        """Return 1 or 0 for each bin of the split's column."""
        sides = np.zeros(self.sizes[split.column], np.uint8)
        if split.words:
            sides[:-1] = 1 - as_bits(split.words)[: len(sides) - 1]
        else:
            sides[: split.cut] = 1
        sides[-1] = split.gaps_go_left
        return sides
