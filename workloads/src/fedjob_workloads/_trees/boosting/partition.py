"""At a site: its rows in the order of a growing tree's nodes, so that each level costs one pass."""

from collections.abc import Iterable, Mapping
from itertools import groupby

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import Bins, Split
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.boosting.questions import Place
from fedjob_workloads._trees.boosting.running import compiled, each, worthwhile


class Partition:
    """The rows of each node are a slice. It follows any splits, and repeats no work for those that it has."""

    def __init__(self, bins: Bins, by_column: Array, outputs: int) -> None:
        self.bins, self._by_column = bins, by_column
        self._all = np.arange(by_column.shape[1], dtype=np.uint32)
        self._rows = np.empty((outputs, len(self._all)), np.uint32)
        self._scratch = np.empty_like(self._rows)
        self._spans: dict[Place, tuple[int, int]] = {}
        self._splits: dict[Place, Split] = {}
        self.reset()

    def reset(self) -> None:
        """Begin new trees. Rows that rise are read fastest."""
        self._rows[:] = self._all
        self._spans = {(output, 1): (0, len(self._all)) for output in range(len(self._rows))}
        self._splits = {}

    def follow(self, splits: Mapping[Place, Split], threads: int) -> None:
        """Divide the rows by splits whose parents are among them."""
        if any(self._splits.get(place, split) != split for place, split in splits.items()):
            self.reset()
        divide = compiled().divide

        def apply(place: Place) -> None:
            (output, node), split, (begin, end) = place, splits[place], self._spans[place]
            column, scratch = self._by_column[split.column], self._scratch[output, begin:end]
            middle = begin + divide(self.rows_of(place), column, self.bins.goes_left(split), scratch)
            self._spans[output, 2 * node], self._spans[output, 2 * node + 1] = (begin, middle), (middle, end)
            self._splits[place] = split

        for _, level in groupby(sorted(splits.keys() - self._splits.keys(), key=_level), _level):
            places = list(level)
            each(apply, places, min(len(places), worthwhile(threads, self._count(places) // 8)))

    def add_last_round(self, forest: Forest, margins: Array, threads: int) -> bool:
        """Add the leaves of the forest's last trees to margins of the shape ``(outputs, rows)``, and begin new trees.

        Returns:
            False, with the margins unchanged, if a threshold of theirs is no edge.
        """
        if (found := self._last_round(forest)) is None:
            return False
        splits, leaves = found
        # The last splits need not move rows.
        twigs = {(output, node // 2) for output, node in leaves if node > 1 and (output, node ^ 1) in leaves}
        self.follow({place: split for place, split in splits.items() if place not in twigs}, threads)
        add_leaves = compiled().add_leaves

        def add(place: Place) -> None:
            output, node = place
            if split := splits.get(place):
                sides = (leaves[output, 2 * node], leaves[output, 2 * node + 1])
            else:
                split, sides = Split(0, 0, gaps_go_left=False), (leaves[place], leaves[place])
            column = self._by_column[split.column]
            add_leaves(self.rows_of(place), column, self.bins.goes_left(split), *sides, margins[output])

        single = [(output, node) for output, node in leaves if (output, node // 2) not in twigs]
        each(add, [*twigs, *single], worthwhile(threads, margins.size // 8))
        self.reset()
        return True

    def _last_round(self, forest: Forest) -> tuple[dict[Place, Split], dict[Place, float]] | None:
        splits, leaves, first = {}, {}, forest.starts[-forest.outputs - 1]
        arrays = (
            forest.columns,
            forest.thresholds,
            forest.gaps_go_left,
            forest.values,
            forest.set_starts,
            forest.set_starts[1:],
        )
        stored = zip(*(array[first:].tolist() for array in arrays), strict=False)
        for output in range(forest.outputs):
            numbers = [1]  # grows in the order in which nodes are stored
            for node, (column, threshold, gaps_go_left, value, begin, end) in zip(numbers, stored, strict=False):
                if column < 0:
                    leaves[output, node] = value
                    continue
                if (cut := 0 if end > begin else self.bins.cut(column, threshold)) is None:
                    return None
                words = tuple(forest.sets[begin:end].tolist()) if end > begin else ()
                splits[output, node] = Split(column, cut, bool(gaps_go_left), words)
                numbers.extend((2 * node, 2 * node + 1))
        return splits, leaves

    def rows_of(self, place: Place) -> Array:
        """Return the rows of a node."""
        begin, end = self._spans[place]
        return self._rows[place[0], begin:end]

    def _count(self, places: Iterable[Place]) -> int:
        return sum(end - begin for begin, end in map(self._spans.__getitem__, places))


def _level(place: Place) -> int:
    return place[1].bit_length()
