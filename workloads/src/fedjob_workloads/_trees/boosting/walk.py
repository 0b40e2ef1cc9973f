"""The way of rows through finished trees. Few rows take it with NumPy, and so need not wait for Numba."""

from typing import Final, NamedTuple

import numpy as np

from fedjob_workloads._trees.boosting.forest import WORD, Array, Forest
from fedjob_workloads._trees.boosting.running import compiled, each, shares, worthwhile

MANY_ROWS: Final = 2000
MANY_LEAVES: Final = 300_000
"""Rows times trees."""


class Links(NamedTuple):
    """Trees in which every step is the same: a leaf is a split that sends all rows to itself."""

    links: Array
    """For each node: its left child, its column, 1 if gaps go right, its column's levels, and its first word."""
    thresholds: Array
    """NaN unless a number is split."""
    values: Array
    sets: Array
    roots: Array
    depths: Array


def add_leaves(forest: Forest, first_tree: int, x: Array, out: Array, threads: int) -> None:
    """Add each row's leaves to its margins, from the first tree of some round on."""
    trees = _linked(forest, first_tree)
    if not (leaves := len(x) * len(trees.roots)):
        return
    if len(x) < MANY_ROWS and leaves < MANY_LEAVES:
        for tree, values in enumerate(trees.values[_leaves(trees, x)]):
            out[:, tree % forest.outputs] += values
        return
    kernels, threads = compiled(), worthwhile(threads, leaves)

    def walk(rows: slice) -> None:
        kernels.walk(x[rows], *trees, out[rows], np.empty(kernels.BLOCK, np.uint32))

    each(walk, shares(len(x), threads), threads)


def _linked(forest: Forest, first_tree: int) -> Links:
    nodes = slice(forest.starts[first_tree], forest.starts[-1])
    roots, columns = forest.starts[first_tree:-1] - nodes.start, forest.columns[nodes]
    is_split, levels = columns >= 0, np.append(forest.levels, 0)[columns]
    lefts = np.where(
        is_split, np.repeat(roots, forest.sizes[first_tree:]) + forest.lefts[nodes], np.arange(len(columns))
    )
    gaps_go_right = is_split & (forest.gaps_go_left[nodes] == 0)
    links = np.column_stack([lefts, columns * is_split, gaps_go_right, levels, forest.set_starts[nodes]])
    thresholds = np.where(is_split & (levels == 0), forest.thresholds[nodes], np.float32(np.nan))
    parents, depths = np.arange(len(columns)), np.zeros(len(roots), np.int64)
    parents[lefts[is_split]] = parents[lefts[is_split] + 1] = np.flatnonzero(is_split)
    deepest = roots + forest.sizes[first_tree:] - 1
    while (is_below := deepest != roots).any():
        deepest, depths = parents[deepest], depths + is_below
    return Links(links.astype(np.uint32), thresholds, forest.values[nodes], forest.sets, roots, depths)


def _leaves(trees: Links, x: Array) -> Array:
    """Return the leaf of each tree and row."""
    nodes, rows = np.repeat(trees.roots[:, None], len(x), axis=1), np.arange(len(x))
    for _ in range(trees.depths.max()):
        lefts, columns, gaps_go_right, levels, words = trees.links.T[:, nodes]
        values = x[rows, columns]
        steps = np.where(np.isnan(values), gaps_go_right, values >= trees.thresholds[nodes])
        is_level = (values >= 0) & (values < levels)
        word, bit = np.divmod(values[is_level].astype(np.int64), WORD)
        steps[is_level] = trees.sets[words[is_level] + word] >> bit & 1
        nodes = lefts + steps
    return nodes
