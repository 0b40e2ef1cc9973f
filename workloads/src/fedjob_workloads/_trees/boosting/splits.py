"""At the aggregator: the best split of a node, from its summed histogram."""

from typing import Final, NamedTuple

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array, as_words
from fedjob_workloads._trees.boosting.bins import Bins, Split
from fedjob_workloads._trees.boosting.running import compiled
from fedjob_workloads._trees.boosting.units import Units
from fedjob_workloads._trees.parameters import TreeParameters

MIN_CURVATURE: Final = 1e-3
"""Of a leaf, in rows of the largest weight. Without a penalty, less would give it a huge value."""
NOISE: Final = 1e-13
"""A gain below this share of a node's score may be an error of rounding."""


class Sums(NamedTuple):
    """The two integers of a cell or a node."""

    gradient: int
    packed: int


class Found(NamedTuple):
    """A split, with what it gains and the sums of its sides."""

    split: Split
    gain: float
    left: Sums
    right: Sums


class Splitter:
    """Judges nodes by the second-order estimate of the loss, as XGBoost does."""

    def __init__(self, bins: Bins, units: Units, parameters: TreeParameters) -> None:
        self._bins, self._units, self._parameters = bins, units, parameters
        self._gradient, self._curvature = units.gradient, units.curvature
        self._l2 = parameters.l2 / units.curvature
        self._least = MIN_CURVATURE * 2.0**units.magnitude / units.curvature if units.classes else 0.0
        is_level = np.repeat(bins.levels > 0, bins.sizes)
        is_level[bins.starts[1:] - 1] = False
        self._levels = np.flatnonzero(is_level)
        self._columns = np.repeat(np.arange(len(bins.sizes)), bins.sizes)[self._levels]

    def cover(self, sums: Sums) -> float:
        """Return the sum of a node's curvatures."""
        return (sums.packed >> self._units.row_bits) * self._curvature

    def value(self, sums: Sums) -> float:
        """Return what a node adds to the margin as a leaf."""
        step = -sums.gradient * self._gradient / (self.cover(sums) + self._parameters.l2)
        return self._parameters.learning_rate * step

    def best(self, cells: Array, sums: Sums) -> Found | None:
        """Return the split that gains most, if any gains. Of equal ones it is the first."""
        units, order = self._units, None
        if len(self._levels):
            order = self._order(cells)
            cells = cells.take(order, axis=0)
        limits = (self._l2, self._parameters.min_leaf_rows, self._least)
        score, column, cut, gaps_go_left, *sides = compiled().best_split(
            cells, self._bins.starts, *sums, units.row_bits, *limits
        )
        unsplit = float(sums.gradient) * sums.gradient / ((sums.packed >> units.row_bits) + self._l2)
        if column < 0 or score - unsplit <= NOISE * unsplit:
            return None
        left, right = Sums(*sides), Sums(sums.gradient - sides[0], sums.packed - sides[1])
        first, gap = self._bins.starts[column], self._bins.starts[column + 1] - 1
        # Gaps and levels that no row of the node has follow the majority.
        is_left_larger = units.rows(left.packed) >= units.rows(right.packed)
        split = Split(column, cut, bool(gaps_go_left) if cells[gap, 1] else is_left_larger)
        if order is not None and self._bins.levels[column]:
            goes_right = np.empty(gap - first, bool)
            is_after = np.arange(gap - first) >= cut
            goes_right[order[first:gap] - first] = np.where(cells[first:gap, 1] != 0, is_after, not is_left_larger)
            split = split._replace(cut=0, words=as_words(goes_right))
        return Found(split, (score - unsplit) * self._gradient / self._curvature * self._gradient, left, right)

    def _order(self, cells: Array) -> Array:
        """Sort each column's levels by their value as a leaf, so that they can be cut as numbers are."""
        own, order = cells.take(self._levels, axis=0), np.arange(len(cells))
        ratios = own[:, 0] / (np.maximum(own[:, 1] >> self._units.row_bits, 1) + self._l2)
        order[self._levels] = self._levels[np.lexsort((ratios, self._columns))]
        return order
