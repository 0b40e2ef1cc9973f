"""At the aggregator: the queries from which the trees of one round grow, level by level."""

from collections.abc import Generator
from dataclasses import replace
from typing import Any, Final

import numpy as np

from fedjob_protocol._steps.queries import MAX_QUERIES
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError, Query
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import Split, bins_of_forest
from fedjob_workloads._trees.boosting.forest import NODE_FIELDS, Forest
from fedjob_workloads._trees.boosting.questions import MAX_ASKED, MAX_VALUES, Histograms, Place
from fedjob_workloads._trees.boosting.splits import Found, Splitter, Sums
from fedjob_workloads._trees.boosting.start import find_magnitude, row_bits_for, started
from fedjob_workloads._trees.boosting.units import Units, weights_magnitude
from fedjob_workloads._trees.parameters import TreeParameters

RESERVED_QUERIES: Final = 50
"""For edges and units."""
CHANGED: Final = "the sites' answers within one round do not agree, so a site's rows have changed; run the job again"


class _UnitsExceeded(Exception):  # noqa: N818 - no error
    """The sites have more rows or larger errors than in the last round."""

    def __init__(self, rows: int, excess: int) -> None:
        self.rows, self.excess = rows, excess


def next_round(forest: Forest, preparation: Preparation, parameters: TreeParameters) -> Generator[Query, Array, Forest]:
    """Return the forest with one more tree for each output."""
    if not forest.rounds:
        forest, rows = yield from started(forest, preparation, parameters)
    elif (bins := int(forest.edge_counts.max()) + 1) > parameters.bins:
        raise AlgorithmError(
            f"the earlier trees have {bins} bins, the job {parameters.bins}; raise model.parameters.bins"
        )
    else:
        rows = int(forest.rows[forest.starts[-2]])
    classes = len(preparation.classes)
    magnitude = weights_magnitude(preparation) if classes else int(forest.magnitude[0])
    for _ in range(2):
        try:
            return (yield from _Growth(forest, Units(classes, row_bits_for(rows), magnitude), parameters).grown())
        except _UnitsExceeded as found:
            rows, excess = found.rows, found.excess
        if excess:
            magnitude, rows = yield from find_magnitude(forest.base_margin)
    raise AlgorithmError(CHANGED)


class _Growth:
    """One attempt with fixed units. A level that exceeds one query is grown part by part, each down to its leaves."""

    def __init__(self, forest: Forest, units: Units, parameters: TreeParameters) -> None:
        self._forest, self._units, self._parameters = forest, units, parameters
        self._bins = bins_of_forest(forest)
        self._splitter = Splitter(self._bins, units, parameters)
        self._sums: dict[Place, Sums] = {}
        self._found: dict[Place, Found] = {}
        self._batch = min((MAX_VALUES - 2) // (2 * self._bins.cells), MAX_ASKED)
        asked = [forest.outputs << max(level - 1, 0) for level in range(parameters.depth)]
        if not self._batch or sum(-(-nodes // self._batch) for nodes in asked) > MAX_QUERIES - RESERVED_QUERIES:
            size = f"{forest.outputs} trees of depth {parameters.depth} with {self._bins.cells:,} bins in all columns"
            remedy = "lower model.parameters.depth or bins, or list columns in data.parameters.ignore"
            raise AlgorithmError(f"{size} need more queries than a round may have; {remedy}")

    def grown(self) -> Generator[Query, Array, Forest]:
        yield from self._descend([((output, 1), None) for output in range(self._forest.outputs)])
        nodes: list[tuple[float, ...]] = []
        sets: list[int] = []
        for place in sorted(self._sums):  # tree by tree, breadth first
            sums, found = self._sums[place], self._found.get(place)
            split = found.split if found else Split(-1, 0, gaps_go_left=False)
            threshold, gain = (self._bins.threshold(split), found.gain) if found else (0.0, 0.0)
            amounts = (self._splitter.value(sums), gain, self._units.rows(sums.packed), self._splitter.cover(sums))
            nodes.append((split.column, threshold, split.gaps_go_left, *amounts))
            sets += split.words
        parts: dict[str, Any] = dict(zip(NODE_FIELDS, np.array(nodes).T, strict=True))
        parts |= {"sizes": np.bincount([output for output, _ in self._sums]), "sets": sets}
        return replace(self._forest, magnitude=np.array([self._units.magnitude])).with_nodes(parts)

    def _descend(self, wanted: list[tuple[Place, Array | None]]) -> Generator[Query, Array, None]:
        """Grow below some nodes and their siblings. Each comes with the histogram of its parent, which is used up."""
        for begin in range(0, len(wanted), self._batch):
            batch, below = wanted[begin : begin + self._batch], []
            histograms = yield from self._ask([place for place, _ in batch])
            for ((output, node), parent), cells in zip(batch, histograms, strict=True):
                below += self._split((output, node), cells)
                if parent is not None:
                    below += self._split((output, node ^ 1), np.subtract(parent, cells, out=parent))
            yield from self._descend(below)

    def _ask(self, nodes: list[Place]) -> Generator[Query, Array, Array]:
        above = {(output, node >> up) for output, node in nodes for up in range(1, node.bit_length())}
        total = yield Histograms(
            units=self._units,
            bins=self._bins,
            base_margin=self._forest.base_margin,
            is_first=not self._forest.rounds,
            splits={place: self._found[place].split for place in sorted(above)},
            nodes=nodes,
        ).query()
        rows, excess = total[-1].tolist()
        if excess or row_bits_for(rows) > self._units.row_bits:
            raise _UnitsExceeded(rows, excess)
        histograms = np.array(total[:-1]).reshape(len(nodes), -1, 2)
        for place, own in zip(nodes, histograms[:, : self._bins.starts[1]].sum(axis=1).tolist(), strict=True):
            sums = Sums(*own)
            if self._sums.setdefault(place, sums) != sums or (place[1] == 1 and self._units.rows(sums.packed) != rows):
                raise AlgorithmError(CHANGED)
        if rows < self._parameters.min_leaf_rows:
            found = f"the sites have {rows} training rows, and a leaf needs {self._parameters.min_leaf_rows}"
            raise AlgorithmError(f"{found}; lower model.parameters.minLeafRows")
        return histograms

    def _split(self, place: Place, cells: Array) -> list[tuple[Place, Array | None]]:
        """Split a node if that gains; return its smaller child if a child may be split too."""
        if not self._may_split(place) or (found := self._splitter.best(cells, self._sums[place])) is None:
            return []
        left, right = (place[0], 2 * place[1]), (place[0], 2 * place[1] + 1)
        self._found[place], self._sums[left], self._sums[right] = found, found.left, found.right
        if not (self._may_split(left) or self._may_split(right)):
            return []
        return [(left if self._units.rows(found.left.packed) <= self._units.rows(found.right.packed) else right, cells)]

    def _may_split(self, place: Place) -> bool:
        has_rows = self._units.rows(self._sums[place].packed) >= 2 * self._parameters.min_leaf_rows
        return has_rows and place[1].bit_length() <= self._parameters.depth
