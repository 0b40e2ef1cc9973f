"""Grow the trees of one round at the aggregator, level by level, from the sites' summed histograms.

`next_round` is a generator: it yields a query, and receives the total of the sites' answers. A node's histogram has
integers of the shape ``(cells, 2)``. It gives the node's best split. There is one tree for each output. Its root is
node 1, and n has the children 2n, 2n + 1.

Only the smaller child is asked for. If a root with 1,000 rows splits into 100 and 900, the sites sum the 100, and the
other histogram is the root's less that one. The units of the integers are those that fitted the last round. If the
sites report that they are too small, the round begins again with larger ones.

The units follow from the number of rows and the magnitude, which bounds the gradients. The *excess* counts the rows
whose gradient exceeds that bound.
"""

import math
from collections.abc import Generator
from dataclasses import replace
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._steps.queries import MAX_QUERIES
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError, Query
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import bins_of_forest
from fedjob_workloads._trees.boosting.forest import NODE_FIELDS, Forest
from fedjob_workloads._trees.boosting.questions import MAX_ASKED, MAX_VALUES, Histograms, NodeId
from fedjob_workloads._trees.boosting.splits import BestSplit, NodeSums, Splitter
from fedjob_workloads._trees.boosting.start import find_magnitude, prepare_first_round, row_bits_for
from fedjob_workloads._trees.boosting.units import Units, weights_magnitude
from fedjob_workloads._trees.parameters import TreeParameters

RESERVED_QUERIES: Final = 50
"""The queries of a round that are set aside for finding edges and units."""
CHANGED: Final = "the sites' answers within one round do not agree, so a site's rows have changed; run the job again"


class _UnitsExceeded(Exception):  # noqa: N818 - no error
    """The sites have more rows or larger errors than in the last round."""

    def __init__(self, rows: int, excess: int) -> None:
        self.rows = rows
        self.excess = excess


class _PendingNode(NamedTuple):
    """A node whose histogram is needed."""

    node_id: NodeId
    parent_histogram: Array | None
    """``None`` for a root. The array is overwritten with the histogram of the sibling."""


def next_round(forest: Forest, preparation: Preparation, parameters: TreeParameters) -> Generator[Query, Array, Forest]:
    """Return the forest with one more tree for each output."""
    if forest.rounds:
        bins = int(forest.edge_counts.max()) + 1
        if bins > parameters.bins:
            raise AlgorithmError(
                f"the earlier trees have {bins} bins, the job {parameters.bins}; raise model.parameters.bins"
            )
        last_root = forest.starts[-2]  # the last entry is the end of all trees
        rows = int(forest.rows[last_root])
    else:
        forest, rows = yield from prepare_first_round(forest, preparation, parameters)
    classes = len(preparation.classes)
    magnitude = weights_magnitude(preparation) if classes else int(forest.magnitude[0])
    for _ in range(2):  # the second attempt has freshly measured units, and fails only if rows change meanwhile
        units = Units(classes, row_bits_for(rows), magnitude)
        try:
            return (yield from _Growth(forest, units, parameters).grown())
        except _UnitsExceeded as exceeded:
            rows = exceeded.rows
            has_larger_errors = bool(exceeded.excess)
        if has_larger_errors:
            magnitude, rows = yield from find_magnitude(forest.base_margin)
    raise AlgorithmError(CHANGED)


class _Growth:
    """One attempt with fixed units. A level that exceeds one query is grown part by part, each down to its leaves."""

    def __init__(self, forest: Forest, units: Units, parameters: TreeParameters) -> None:
        self._forest = forest
        self._units = units
        self._parameters = parameters
        self._bins = bins_of_forest(forest)
        self._splitter = Splitter(self._bins, units, parameters)
        self._sums: dict[NodeId, NodeSums] = {}
        self._best_splits: dict[NodeId, BestSplit] = {}
        # An answer has two integers for each cell of each node, and two more for the rows and the excess.
        self._nodes_per_query = min((MAX_VALUES - 2) // (2 * self._bins.cells), MAX_ASKED)
        if not self._nodes_per_query or self._most_queries() > MAX_QUERIES - RESERVED_QUERIES:
            size = f"{forest.outputs} trees of depth {parameters.depth} with {self._bins.cells:,} bins in all columns"
            remedy = "lower model.parameters.depth or bins, or list columns in data.parameters.ignore"
            raise AlgorithmError(f"{size} need more queries than a round may have; {remedy}")

    def grown(self) -> Generator[Query, Array, Forest]:
        """Yield the queries, and return the forest with the new trees."""
        roots = [_PendingNode((output, 1), parent_histogram=None) for output in range(self._forest.outputs)]
        yield from self._descend(roots)
        nodes = [self._node_fields(node_id) for node_id in sorted(self._sums)]  # tree by tree, breadth first
        tensors: dict[str, Any] = dict(zip(NODE_FIELDS, np.array(nodes).T, strict=True))
        tensors["sizes"] = np.bincount([output for output, _ in self._sums])
        splits = [self._best_splits[node_id].split for node_id in sorted(self._best_splits)]
        tensors["sets"] = [word for split in splits for word in split.words]
        return replace(self._forest, magnitude=np.array([self._units.magnitude])).with_nodes(tensors)

    def _most_queries(self) -> int:
        """Count the queries of full trees, which ask for each root and then for half the nodes of each level."""
        nodes_by_level = [self._forest.outputs << max(level - 1, 0) for level in range(self._parameters.depth)]
        return sum(math.ceil(nodes / self._nodes_per_query) for nodes in nodes_by_level)

    def _node_fields(self, node_id: NodeId) -> tuple[float, ...]:
        """Return a node's entry in each of `NODE_FIELDS`."""
        sums = self._sums[node_id]
        value = self._splitter.value(sums)
        cover = self._splitter.cover(sums)
        rows = self._rows(node_id)
        best = self._best_splits.get(node_id)
        column = -1  # these four are the entries of a leaf
        threshold = 0.0
        missing_go_left = False
        gain = 0.0
        if best is not None:
            column = best.split.column
            threshold = self._bins.threshold(best.split)
            missing_go_left = best.split.missing_go_left
            gain = best.gain
        return column, threshold, missing_go_left, value, gain, rows, cover

    def _descend(self, pending: list[_PendingNode]) -> Generator[Query, Array, None]:
        """Grow the subtrees of some nodes and of their siblings."""
        for begin in range(0, len(pending), self._nodes_per_query):
            batch = pending[begin : begin + self._nodes_per_query]
            next_level = []
            histograms = yield from self._ask([node_id for node_id, _ in batch])
            for (node_id, parent_histogram), histogram in zip(batch, histograms, strict=True):
                next_level += self._split(node_id, histogram)
                if parent_histogram is not None:
                    output, node = node_id
                    sibling = (output, node ^ 1)  # 2n and 2n + 1 differ in the last bit
                    next_level += self._split(sibling, np.subtract(parent_histogram, histogram, out=parent_histogram))
            yield from self._descend(next_level)

    def _ask(self, nodes: list[NodeId]) -> Generator[Query, Array, Array]:
        """Return the pooled histograms of some nodes, as ``(nodes, cells, 2)``."""
        # Halving a node's number gives its parent: 11 has the ancestors 5, 2 and 1.
        ancestors = {(output, node >> up) for output, node in nodes for up in range(1, node.bit_length())}
        total = yield Histograms(
            units=self._units,
            bins=self._bins,
            base_margin=self._forest.base_margin,
            is_first=not self._forest.rounds,
            splits={node_id: self._best_splits[node_id].split for node_id in sorted(ancestors)},
            nodes=nodes,
        ).query()
        rows, excess = total[-1].tolist()
        if excess or row_bits_for(rows) > self._units.row_bits:
            raise _UnitsExceeded(rows, excess)
        histograms = np.array(total[:-1]).reshape(len(nodes), -1, 2)
        first_column = histograms[:, : self._bins.starts[1]]  # the bins of any column have each row once
        for node_id, sums in zip(nodes, first_column.sum(axis=1).tolist(), strict=True):
            self._record_sums(node_id, NodeSums(*sums), rows)
        if rows < self._parameters.min_leaf_rows:
            problem = f"the sites have {rows} training rows, and a leaf needs {self._parameters.min_leaf_rows}"
            raise AlgorithmError(f"{problem}; lower model.parameters.minLeafRows")
        return histograms

    def _record_sums(self, node_id: NodeId, sums: NodeSums, all_rows: int) -> None:
        """Keep the sums of a root. Those of any other node must be what its parent's split has predicted."""
        expected = self._sums.setdefault(node_id, sums)
        _, node = node_id
        is_root = node == 1
        has_wrong_total = is_root and self._rows(node_id) != all_rows
        if sums != expected or has_wrong_total:
            raise AlgorithmError(CHANGED)

    def _split(self, node_id: NodeId, histogram: Array) -> list[_PendingNode]:
        """Split a node if that gains; return its smaller child if a child may be split too."""
        if not self._may_split(node_id):
            return []
        best = self._splitter.best(histogram, self._sums[node_id])
        if best is None:
            return []
        output, node = node_id
        left = (output, 2 * node)
        right = (output, 2 * node + 1)
        self._best_splits[node_id] = best
        self._sums[left] = best.left
        self._sums[right] = best.right
        if not self._may_split(left) and not self._may_split(right):
            return []
        smaller_child = min(left, right, key=self._rows)
        return [_PendingNode(smaller_child, parent_histogram=histogram)]

    def _may_split(self, node_id: NodeId) -> bool:
        _, node = node_id
        level = node.bit_length()  # 1 for the root
        return level <= self._parameters.depth and self._rows(node_id) >= 2 * self._parameters.min_leaf_rows

    def _rows(self, node_id: NodeId) -> int:
        return self._units.rows(self._sums[node_id].packed)
