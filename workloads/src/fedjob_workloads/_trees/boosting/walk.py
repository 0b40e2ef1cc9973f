"""Walk rows down finished trees, and add the values of the leaves that they reach to their margins.

`Forest.margins` calls this for evaluations and predictions. At a split, a row takes the *step* 0 to the left child or
1 to the right one, which is stored next to it. Many rows are walked by a compiled kernel. Few are walked with NumPy,
with the same result, and so need not wait for Numba to start.
"""

from typing import Final, NamedTuple

import numpy as np

from fedjob_workloads._trees.boosting.arrays import WORD, Array
from fedjob_workloads._trees.boosting.running import compiled, even_slices, map_in_threads, useful_threads

MANY_ROWS: Final = 2000
MANY_LEAVES: Final = 300_000
"""The product of rows and trees from which the compiled kernel is used, as it is from `MANY_ROWS` rows."""


class LinkedTrees(NamedTuple):
    """Trees in which every step is the same: a leaf is a split that sends all rows to itself."""

    links: Array
    """``(nodes, 5)``: left child, column, the step of missing values, the column's levels, and first word in `sets`."""
    thresholds: Array
    """``(nodes,)``: the value from which a number goes right. It is NaN for leaves and for splits of categories."""
    values: Array
    """``(nodes,)``: the amount that a leaf adds to the margin."""
    sets: Array
    """The levels that go right at the splits of categories, as words of 32 bits."""
    roots: Array
    """``(trees,)``: the first node of each tree."""
    depths: Array
    """``(trees,)``: the steps after which every row has reached a leaf."""


def add_leaves(trees: LinkedTrees, x: Array, out: Array, threads: int) -> None:
    """Add the leaves of the rows ``x``, ``(rows, inputs)``, to the margins ``out``, ``(rows, outputs)``."""
    leaves = len(x) * len(trees.roots)
    if not leaves:
        return
    if len(x) < MANY_ROWS and leaves < MANY_LEAVES:
        outputs = out.shape[1]
        for tree, values in enumerate(trees.values[_leaves(trees, x)]):
            out[:, tree % outputs] += values  # each round has one tree for each output, in their order
        return
    kernels = compiled()
    threads = useful_threads(threads, leaves)

    def walk(rows: slice) -> None:
        scratch = np.empty(kernels.BLOCK, np.uint32)
        kernels.walk(x[rows], *trees, out[rows], scratch)

    map_in_threads(walk, even_slices(len(x), threads), threads)


def _leaves(trees: LinkedTrees, x: Array) -> Array:
    """Return the leaf that each row reaches in each tree, as ``(trees, rows)``."""
    nodes = np.repeat(trees.roots[:, None], len(x), axis=1)
    rows = np.arange(len(x))
    for _ in range(trees.depths.max()):
        lefts, columns, missing_go_right, levels, first_words = trees.links.T[:, nodes]
        values = x[rows, columns]
        steps = np.where(np.isnan(values), missing_go_right, values >= trees.thresholds[nodes])
        is_level = (values >= 0) & (values < levels)  # never for a number, which has 0 levels
        word, bit = np.divmod(values[is_level].astype(np.int64), WORD)
        steps[is_level] = trees.sets[first_words[is_level] + word] >> bit & 1
        nodes = lefts + steps
    return nodes
