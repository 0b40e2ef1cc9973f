"""At a site: its rows in the order of a growing tree's nodes, so that each level costs one pass."""

from collections.abc import Iterable, Mapping
from itertools import groupby

import numpy as np

from fedjob_protocol._trees.bins import Bins, Split
from fedjob_protocol._trees.forest import Array, Forest
from fedjob_protocol._trees.questions import Place
from fedjob_protocol._trees.running import compiled, each, shares, worthwhile


class Partition:
    """The rows of each node are a slice. It follows any splits, and repeats no work for those that it has."""

    def __init__(self, bins: Bins, by_column: Array, outputs: int) -> None:
        self.bins, self._by_column = bins, by_column
        self._by_row = np.ascontiguousarray(by_column.T)
        """A histogram reads all bins of few rows, a split one bin of many."""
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
            middle = begin + divide(self._rows_of(place), column, self.bins.goes_left(split), scratch)
            self._spans[output, 2 * node], self._spans[output, 2 * node + 1] = (begin, middle), (middle, end)
            self._splits[place] = split

        for _, level in groupby(sorted(splits.keys() - self._splits.keys(), key=_level), _level):
            places = list(level)
            each(apply, places, min(len(places), worthwhile(threads, self._count(places) // 8)))

    def histograms(self, nodes: list[Place], pairs: Array, out: Array, threads: int) -> None:
        """Add the pairs of each node's rows to ``out``, which has the shape ``(nodes, cells, 2)``."""
        add_rows, total = compiled().add_rows, self._count(nodes)
        threads = worthwhile(threads, total)
        pieces, extras = [], []
        for place, cells in zip(nodes, out, strict=True):
            rows = self._rows_of(place)
            for number, share in enumerate(shares(len(rows), max(1, -(-len(rows) * threads // max(total, 1))))):
                own = np.zeros_like(cells) if number else cells  # no two threads add to one cell
                pieces.append((pairs[place[0]], rows[share], self.bins.starts, own))
                extras += [(cells, own)] if number else []
        pieces.sort(key=lambda piece: -len(piece[1]))
        each(lambda piece: add_rows(self._by_row, *piece), pieces, threads)
        for cells, own in extras:
            np.add(cells, own, out=cells)

    def add_last_round(self, forest: Forest, margins: Array, threads: int) -> bool:
        """Add the leaves of the forest's last trees to margins of the shape ``(outputs, rows)``, and begin new trees.

        Returns:
            False, with the margins unchanged, if a threshold of theirs is no edge.
        """
        if (found := self._last_round(forest)) is None:
            return False
        splits, leaves = found
        # The last splits need not move rows: each bin of their column has a value.
        twigs = {(output, node // 2) for output, node in leaves if node > 1 and (output, node ^ 1) in leaves}
        self.follow({place: split for place, split in splits.items() if place not in twigs}, threads)
        add_by_bin = compiled().add_by_bin

        def add(place: Place) -> None:
            output, node = place
            if split := splits.get(place):
                sides = np.array([leaves[output, 2 * node + 1], leaves[output, 2 * node]])
                column, values = split.column, sides[self.bins.goes_left(split)]
            else:
                column, values = 0, np.full(self.bins.sizes[0], leaves[place])
            add_by_bin(self._rows_of(place), self._by_column[column], values, margins[output])

        single = [(output, node) for output, node in leaves if (output, node // 2) not in twigs]
        each(add, [*twigs, *single], worthwhile(threads, margins.size // 8))
        self.reset()
        return True

    def _last_round(self, forest: Forest) -> tuple[dict[Place, Split], dict[Place, float]] | None:
        splits, leaves, words = {}, {}, forest.set_starts
        for output in range(forest.outputs):
            root, numbers = int(forest.starts[output - forest.outputs - 1]), [1]
            for at, node in enumerate(numbers, root):  # the list grows in the order in which nodes are stored
                if (column := int(forest.columns[at])) < 0:
                    leaves[output, node] = float(forest.values[at])
                    continue
                if (cut := 0 if forest.levels[column] else self.bins.cut(column, forest.thresholds[at])) is None:
                    return None
                own = tuple(forest.sets[words[at] : words[at + 1]].tolist())
                splits[output, node] = Split(column, cut, bool(forest.gaps_go_left[at]), own)
                numbers.extend((2 * node, 2 * node + 1))
        return splits, leaves

    def _rows_of(self, place: Place) -> Array:
        begin, end = self._spans[place]
        return self._rows[place[0], begin:end]

    def _count(self, places: Iterable[Place]) -> int:
        return sum(end - begin for begin, end in map(self._spans.__getitem__, places))


def _level(place: Place) -> int:
    return place[1].bit_length()
