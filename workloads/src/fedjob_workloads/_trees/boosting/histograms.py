"""Compute a site's histograms: for each node of a tree, the sums of its rows' gradients in every bin of every column.

This is the inner loop of boosting, and runs for each level of each tree. Rows in the bins 0, 1 and 0 with the gradients
5, 7 and -2 give the sums 3 and 7 for that column. In an answer, the bins of all columns follow each other as cells, so
a histogram has the shape ``(cells, 2)``.

The kernel first adds to a *table* in which the columns are a fixed *stride* apart, four columns at a time. A column
with more bins than the stride *shifts* all later ones. A row's *slot* in a column is its bin plus that shift.
"""

from collections.abc import Sequence

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array, offsets
from fedjob_workloads._trees.boosting.bins import Bins
from fedjob_workloads._trees.boosting.running import compiled, even_slices, map_in_threads, useful_threads


class Histogrammer:
    """Sums histograms from the bin of each value, which ``by_column`` gives as ``(columns, rows)``.

    It stores them row by row instead, since a node reads all columns of only some rows.
    """

    def __init__(self, bins: Bins, by_column: Array) -> None:
        stride = compiled().STRIDE
        columns, rows = by_column.shape
        padding = -columns % 4  # the unused columns that complete the last four
        shifts = offsets(np.maximum(bins.sizes - stride, 0))  # running totals, from 0
        column_shifts = shifts[:-1]
        total_shift = shifts[-1]

        highest_slot = max(total_shift, (column_shifts + bins.sizes - 1).max())
        self._slots = np.empty((rows, columns + padding), np.min_scalar_type(highest_slot))
        self._slots[:, :columns] = by_column.T
        self._slots[:, columns:] = 0
        if total_shift:
            padded_shifts = np.pad(column_shifts, (0, padding), constant_values=total_shift)
            self._slots += padded_shifts.astype(self._slots.dtype)

        starts_in_table = stride * np.arange(columns) + column_shifts
        self._cells = np.repeat(starts_in_table - bins.starts[:-1], bins.sizes) + np.arange(bins.cells)
        """The place in the table of each cell of an answer."""
        self._table_size = stride * (columns + padding) + int(total_shift)

    def fill(self, nodes: Sequence[tuple[Array, Array]], out: Array, threads: int) -> None:
        """Write a histogram to ``out`` for each node, given as the pairs of all rows and the numbers of its own."""
        kernels = compiled()
        sizes = [len(rows) for _, rows in nodes]
        starts = offsets(np.array(sizes)).tolist()
        total = sum(sizes)
        threads = useful_threads(threads, total)

        def add(share: slice) -> list[tuple[int, Array]]:
            """Sum a thread's share of all nodes' rows. Return the part of a node that another thread has begun."""
            table = np.zeros((self._table_size, 2), np.int64)
            remainders = []
            for node, (pairs, rows) in enumerate(nodes):
                begin = max(share.start - starts[node], 0)
                end = max(share.stop - starts[node], 0)
                rows_in_share = rows[begin:end]
                if not len(rows_in_share):
                    continue
                histogram = out[node]
                if begin > 0:  # another thread writes to out[node]
                    histogram = np.empty_like(histogram)
                    remainders.append((node, histogram))
                kernels.add_rows(self._slots, pairs, rows_in_share, table, self._cells, histogram)
            return remainders

        out[[size == 0 for size in sizes]] = 0  # no thread writes the histogram of a node without rows
        for remainders in map_in_threads(add, even_slices(total, threads), threads):
            for node, histogram in remainders:
                out[node] += histogram
