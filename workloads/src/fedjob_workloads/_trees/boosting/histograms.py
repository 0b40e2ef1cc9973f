"""At a site: the sums of some rows' gradients in every bin."""

from collections.abc import Sequence

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array, offsets
from fedjob_workloads._trees.boosting.bins import Bins
from fedjob_workloads._trees.boosting.running import compiled, each, shares, worthwhile


class Histogrammer:
    """Keeps the bins row by row, since a histogram reads all bins of few rows.

    The kernel adds to a table with a fixed stride, four columns at a time. A column with more bins shifts the rest.
    """

    def __init__(self, bins: Bins, by_column: Array) -> None:
        stride, (columns, rows) = compiled().STRIDE, by_column.shape
        shifts, width = offsets(np.maximum(bins.sizes - stride, 0)), -(-columns // 4) * 4
        self._slots = np.empty((rows, width), np.min_scalar_type(max(shifts[-1], (shifts[:-1] + bins.sizes - 1).max())))
        self._slots[:, :columns] = by_column.T
        self._slots[:, columns:] = 0
        if shifts[-1]:
            self._slots += np.pad(shifts[:-1], (0, width - columns), constant_values=shifts[-1]).astype(
                self._slots.dtype
            )
        firsts = stride * np.arange(columns) + shifts[:-1]
        self._cells = np.repeat(firsts - bins.starts[:-1], bins.sizes) + np.arange(bins.cells)
        """The place in the table of each cell of an answer."""
        self._size = stride * width + int(shifts[-1])

    def fill(self, nodes: Sequence[tuple[Array, Array]], out: Array, threads: int) -> None:
        """Write a histogram to ``out`` for each node, which is the pairs of all rows and the numbers of its own."""
        kernels, total = compiled(), sum(len(rows) for _, rows in nodes)
        threads, starts = worthwhile(threads, total), offsets(np.array([len(rows) for _, rows in nodes])).tolist()

        def add(share: slice) -> list[tuple[int, Array]]:
            """Take a share of all nodes' rows. Return the sums for a node that began in an earlier share."""
            table, rests = np.zeros((self._size, 2), np.int64), []
            for at, (pairs, rows) in enumerate(nodes):
                begin = share.start - starts[at]
                if len(own := rows[max(begin, 0) : max(share.stop - starts[at], 0)]):
                    cells = np.empty_like(out[at]) if begin > 0 else out[at]
                    kernels.add_rows(self._slots, pairs, own, table, self._cells, cells)
                    rests += [(at, cells)] if begin > 0 else []
            return rests

        out[[not len(rows) for _, rows in nodes]] = 0
        for rests in each(add, shares(total, threads), threads):
            for at, cells in rests:
                out[at] += cells
