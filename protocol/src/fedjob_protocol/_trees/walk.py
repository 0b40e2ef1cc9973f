"""The way of rows through finished trees."""

from typing import TYPE_CHECKING

import numpy as np

from fedjob_protocol._trees.forest import WORD, Array

if TYPE_CHECKING:
    from fedjob_protocol._trees.forest import Forest


def add_leaves(forest: "Forest", first_tree: int, x: Array, out: Array, threads: int) -> None:  # noqa: ARG001
    """Add each row's leaves to its margins, from one tree on."""
    for tree in range(first_tree, len(forest.sizes)):
        out[:, tree % forest.outputs] += forest.values[_leaves(forest, forest.starts[tree], x)]


def _leaves(forest: "Forest", root: int, x: Array) -> Array:
    nodes, rows = np.full(len(x), root), np.arange(len(x))
    while len(rows := rows[forest.columns[nodes[rows]] >= 0]):
        at = nodes[rows]
        values, levels = x[rows, forest.columns[at]], forest.levels[forest.columns[at]]
        goes_right = (values >= forest.thresholds[at]) & (levels == 0)
        known = np.flatnonzero((values >= 0) & (values < levels))
        word, bit = np.divmod(values[known].astype(np.int64), WORD)
        goes_right[known] = forest.sets[forest.set_starts[at[known]] + word] >> bit & 1
        nodes[rows] = root + forest.lefts[at] + np.where(np.isnan(values), 1 - forest.gaps_go_left[at], goes_right)
    return nodes
