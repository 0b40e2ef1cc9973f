"""Choose the best split of a tree's node at the aggregator, from the histogram that all sites have summed.

Let G and H be the sums of a node's gradients and curvatures. As in XGBoost, its *value* as a leaf is -G / (H + l2),
times the learning rate, and its *score* is G² / (H + l2). A split *gains* the scores of its sides less that of the
node. With l2 = 1, and G = -4 and 4 on two sides that each have H = 3, the gain is 4 + 4 - 0, and the values are 1 and
-1 before the learning rate.

The histogram has the shape ``(cells, 2)``. Its sums are integers in the round's units. Each border between two bins is
tried, with the missing values on either side. The levels of a category are first sorted by their value, and then cut
like the bins of a number.
"""

from typing import Final, NamedTuple

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array, as_words
from fedjob_workloads._trees.boosting.bins import Bins, Split
from fedjob_workloads._trees.boosting.running import compiled
from fedjob_workloads._trees.boosting.units import Units
from fedjob_workloads._trees.parameters import TreeParameters

MIN_CURVATURE: Final = 1e-3
"""The least H of a leaf, as a share of the largest class weight. With l2 = 0, less would give it a huge value."""
NOISE: Final = 1e-13
"""A gain below this share of a node's score may be an error of rounding."""


class NodeSums(NamedTuple):
    """The two integers of a cell or a node."""

    gradient: int
    packed: int
    """The sum of the curvatures in the high bits, and the number of rows in the low ones."""


class BestSplit(NamedTuple):
    """A split, with what it gains and the sums of its sides."""

    split: Split
    gain: float
    left: NodeSums
    right: NodeSums


class Splitter:
    """Judges nodes by the second-order estimate of the loss, as XGBoost does."""

    def __init__(self, bins: Bins, units: Units, parameters: TreeParameters) -> None:
        self._bins = bins
        self._units = units
        self._parameters = parameters
        self._gradient_unit = units.gradient
        self._curvature_unit = units.curvature
        self._l2 = parameters.l2 / units.curvature
        self._min_curvature = 0.0
        if not units.is_regression:
            self._min_curvature = MIN_CURVATURE * 2.0**units.magnitude / units.curvature
        is_level = np.repeat(bins.levels > 0, bins.sizes)
        missing_cells = bins.starts[1:] - 1  # the last cell of each column
        is_level[missing_cells] = False
        self._level_cells = np.flatnonzero(is_level)
        """The cells that stand for a level of a category."""
        self._level_columns = np.repeat(np.arange(len(bins.sizes)), bins.sizes)[self._level_cells]
        """The column of each of these cells."""

    def cover(self, sums: NodeSums) -> float:
        """Return the sum of a node's curvatures."""
        return (sums.packed >> self._units.row_bits) * self._curvature_unit

    def value(self, sums: NodeSums) -> float:
        """Return what a node adds to its rows' raw predictions as a leaf."""
        step = -sums.gradient * self._gradient_unit / (self.cover(sums) + self._parameters.l2)
        return self._parameters.learning_rate * step

    def best(self, cells: Array, sums: NodeSums) -> BestSplit | None:
        """Return the split that gains most, if any gains. Of equal ones it is the first."""
        units = self._units
        order = None
        if len(self._level_cells):
            order = self._order(cells)
            cells = cells.take(order, axis=0)
        limits = (self._l2, self._parameters.min_leaf_rows, self._min_curvature)
        score, column, cut, missing_go_left, left_gradient, left_packed = compiled().best_split(
            cells, self._bins.starts, sums.gradient, sums.packed, units.row_bits, *limits
        )
        curvature = sums.packed >> units.row_bits
        unsplit_score = float(sums.gradient) * sums.gradient / (curvature + self._l2)
        has_no_split = column < 0
        if has_no_split or score - unsplit_score <= NOISE * unsplit_score:
            return None
        gain = (score - unsplit_score) * self._gradient_unit / self._curvature_unit * self._gradient_unit
        left = NodeSums(left_gradient, left_packed)
        right = NodeSums(sums.gradient - left_gradient, sums.packed - left_packed)

        # Missing values and levels that no row of the node has follow the majority.
        is_left_larger = units.rows(left.packed) >= units.rows(right.packed)
        first_cell = self._bins.starts[column]
        missing_cell = self._bins.starts[column + 1] - 1
        _, packed_sums = cells.T
        has_missing_values = packed_sums[missing_cell] != 0
        if not has_missing_values:
            missing_go_left = is_left_larger
        is_number = not self._bins.levels[column]
        if order is None or is_number:
            return BestSplit(Split(column, cut, bool(missing_go_left)), gain, left, right)

        sorted_levels = order[first_cell:missing_cell] - first_cell
        has_rows = packed_sums[first_cell:missing_cell] != 0
        is_after_cut = np.arange(len(sorted_levels)) >= cut
        goes_right = np.empty(len(sorted_levels), bool)
        goes_right[sorted_levels] = np.where(has_rows, is_after_cut, not is_left_larger)
        split = Split(column, cut=0, missing_go_left=bool(missing_go_left), words=as_words(goes_right))
        return BestSplit(split, gain, left, right)

    def _order(self, cells: Array) -> Array:
        """Sort each column's levels by their value as a leaf, so that they can be cut as numbers are."""
        gradients, packed_sums = cells.take(self._level_cells, axis=0).T
        curvatures = np.maximum(packed_sums >> self._units.row_bits, 1)
        ratios = gradients / (curvatures + self._l2)
        order = np.arange(len(cells))
        order[self._level_cells] = self._level_cells[np.lexsort((ratios, self._level_columns))]
        return order
