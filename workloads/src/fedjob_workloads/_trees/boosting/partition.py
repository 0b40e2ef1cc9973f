"""Keep a site's rows sorted by the nodes of the growing trees, so that each level costs one pass over them.

There is one tree for each output. Its root is node 1, and the children of n are 2n and 2n + 1. The rows of a node are a
*span* of one array. If the root sends the rows 1 and 3 of five to the left, the array becomes [1, 3, 0, 2, 4]; node 2
has the span (0, 2), and node 3 has (2, 5).

Each query brings the splits above its nodes, which `Partition.follow` applies. In the next round, the same spans serve
to add the finished trees' leaves to the rows' margins.

Values are known here only by their bins. So a split's threshold has to be an edge between two bins.
"""

from collections.abc import Iterable, Mapping
from itertools import groupby
from typing import Final

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import Bins, Split
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.boosting.questions import NodeId
from fedjob_workloads._trees.boosting.running import compiled, map_in_threads, useful_threads

_CHEAPER: Final = 8
"""A pass over one column is so cheap that it takes this many times the usual rows to pay for a thread."""


class Partition:
    """The rows of each node, given their bins ``by_column`` as ``(columns, rows)``. No split is applied twice."""

    def __init__(self, bins: Bins, by_column: Array, outputs: int) -> None:
        self.bins = bins
        self._by_column = by_column
        self._all = np.arange(by_column.shape[1], dtype=np.uint32)
        self._rows = np.empty((outputs, len(self._all)), np.uint32)
        self._scratch = np.empty_like(self._rows)
        self._spans: dict[NodeId, tuple[int, int]] = {}
        self._splits: dict[NodeId, Split] = {}
        self.reset()

    def reset(self) -> None:
        """Begin new trees, with the rows in ascending order, in which they are read fastest."""
        self._rows[:] = self._all
        self._spans = {(output, 1): (0, len(self._all)) for output in range(len(self._rows))}
        self._splits = {}

    def follow(self, splits: Mapping[NodeId, Split], threads: int) -> None:
        """Divide the rows by splits whose parents are among them."""
        are_of_other_trees = any(self._splits.get(node_id, split) != split for node_id, split in splits.items())
        if are_of_other_trees:
            self.reset()
        divide = compiled().divide

        def apply(node_id: NodeId) -> None:
            output, node = node_id
            split = splits[node_id]
            begin, end = self._spans[node_id]
            column = self._by_column[split.column]
            scratch = self._scratch[output, begin:end]
            middle = begin + divide(self.rows_of(node_id), column, self.bins.goes_left(split), scratch)
            self._spans[output, 2 * node] = (begin, middle)
            self._spans[output, 2 * node + 1] = (middle, end)
            self._splits[node_id] = split

        new_splits = sorted(splits.keys() - self._splits.keys(), key=_level)
        for _, level in groupby(new_splits, _level):
            node_ids = list(level)
            level_threads = useful_threads(threads, self._count(node_ids) // _CHEAPER)
            map_in_threads(apply, node_ids, min(len(node_ids), level_threads))

    def add_last_round(self, forest: Forest, margins: Array, threads: int) -> bool:
        """Add the leaves of the forest's last trees to margins of the shape ``(outputs, rows)``, and begin new trees.

        Returns:
            False, with the margins unchanged, if a threshold of theirs is no edge.
        """
        last_round = self._last_round(forest)
        if last_round is None:
            return False
        splits, leaves = last_round
        # A split into two leaves need not move its rows. A node's sibling is node ^ 1, and its parent node // 2.
        last_splits = {(output, node // 2) for output, node in leaves if node > 1 and (output, node ^ 1) in leaves}
        self.follow({node_id: split for node_id, split in splits.items() if node_id not in last_splits}, threads)
        add_leaves = compiled().add_leaves

        def add(node_id: NodeId) -> None:
            output, node = node_id
            if split := splits.get(node_id):
                leaf_values = (leaves[output, 2 * node], leaves[output, 2 * node + 1])
            else:  # for a leaf, any split will do, with the same value on both sides
                split = Split(column=0, cut=0, missing_go_left=False)
                leaf_values = (leaves[node_id], leaves[node_id])
            column = self._by_column[split.column]
            add_leaves(self.rows_of(node_id), column, self.bins.goes_left(split), *leaf_values, margins[output])

        other_leaves = [(output, node) for output, node in leaves if (output, node // 2) not in last_splits]
        map_in_threads(add, [*last_splits, *other_leaves], useful_threads(threads, margins.size // _CHEAPER))
        self.reset()
        return True

    def _last_round(self, forest: Forest) -> tuple[dict[NodeId, Split], dict[NodeId, float]] | None:
        """Return the splits and the leaves' values of the last trees; ``None`` if a threshold is no edge of a bin."""
        splits = {}
        leaves = {}
        first = forest.starts[-forest.outputs - 1]  # the root of the last round's first tree
        arrays = (
            forest.columns,
            forest.thresholds,
            forest.gaps_go_left,
            forest.values,
            forest.set_starts,  # where each node's set of categories begins, and where it ends
            forest.set_starts[1:],
        )
        stored = zip(*(array[first:].tolist() for array in arrays), strict=False)
        for output in range(forest.outputs):
            # Nodes are stored breadth first. Each split appends its children, so the loop ends with this tree.
            numbers = [1]
            for node, (column, threshold, missing_go_left, value, begin, end) in zip(numbers, stored, strict=False):
                if column < 0:
                    leaves[output, node] = value
                    continue
                is_category = end > begin
                cut = 0 if is_category else self.bins.cut(column, threshold)
                if cut is None:
                    return None
                words = tuple(forest.sets[begin:end].tolist()) if is_category else ()
                splits[output, node] = Split(column, cut, bool(missing_go_left), words)
                numbers.extend((2 * node, 2 * node + 1))
        return splits, leaves

    def rows_of(self, node_id: NodeId) -> Array:
        """Return the rows of a node."""
        begin, end = self._spans[node_id]
        output, _ = node_id
        return self._rows[output, begin:end]

    def _count(self, node_ids: Iterable[NodeId]) -> int:
        spans = (self._spans[node_id] for node_id in node_ids)
        return sum(end - begin for begin, end in spans)


def _level(node_id: NodeId) -> int:
    _, node = node_id
    return node.bit_length()
