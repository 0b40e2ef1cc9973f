"""Find the edges that divide each numeric column into bins of about equal size, from summed counts alone.

The aggregator runs `find_edges` before the first tree, and the sites answer with `count_parts`. The bits of a float32
become a *key*, an integer with the same order. A *range* is all keys with some *prefix*. Sites count their rows in the
16 *parts* of some ranges, and the parts with many rows stay *open*, as the next ranges.

So each step reads one more hexadecimal digit, whose position is the *shift*. The key of 50.0 is C2480000. Its ranges
are C (from 2 to 2³³), C2 (32 to 128), C24 (48 to 52), and so on. Eight steps reach single values, at any scale and
whatever the outliers. In the end, neighbouring ranges are joined to bins.
"""

from collections.abc import Generator
from typing import Final, NamedTuple

import numpy as np

from fedjob_protocol.algorithms import Query
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import LOWEST
from fedjob_workloads._trees.boosting.questions import MAX_VALUES, PARTS, SHIFTS, Ranges, most_ranges
from fedjob_workloads._trees.parameters import TreeParameters

_SIGN: Final = np.uint32(1 << 31)


class _CountedRanges(NamedTuple):
    """Ranges that have rows: for each, its column, its lowest and highest key, and its number of rows."""

    columns: Array
    lowest: Array
    highest: Array
    rows: Array

    def take(self, positions: Array) -> "_CountedRanges":
        return _CountedRanges(*(array[positions] for array in self))


def sorted_keys(values: Array) -> Array:
    """At a site: return the keys of a column of float32, without its missing values."""
    return np.sort(_keys(values[~np.isnan(values)]))


def count_parts(keys: Array, prefixes: Array, shift: int) -> Array:
    """At a site: return the number of rows in each part of some ranges, as ``(ranges, 16)``."""
    borders = (prefixes[:, None] * PARTS + np.arange(PARTS + 1)) << shift
    # The last border may be 2³², which no uint32 holds. So count the keys up to each border less 1.
    last_keys = np.maximum(borders - 1, 0).astype(np.uint32)
    below = keys.searchsorted(last_keys, side="right")
    return np.diff(below * (borders > 0))  # no key is below the border 0


def find_edges(levels: Array, parameters: TreeParameters) -> Generator[Query, Array, list[Array]]:
    """Yield the queries, and return the edges of each input. ``levels`` is 0 for the inputs that are numbers."""
    inputs = len(levels)
    columns = np.flatnonzero(levels == 0)  # this and `prefixes` have an entry for each open range
    prefixes = np.zeros(len(columns), np.int64)
    rows_by_input = np.zeros(inputs, np.int64)
    closed_by_input = np.zeros(inputs, np.int64)
    closed_ranges = []
    for shift in SHIFTS:
        counts = yield from _ask_counts(shift, columns, prefixes)
        ranges, parts = np.nonzero(counts)
        columns = columns[ranges]
        prefixes = prefixes[ranges] * PARTS + parts
        rows = counts[ranges, parts]
        if shift == SHIFTS[0]:  # the first step sees all rows
            np.add.at(rows_by_input, columns, rows)

        # A range is divided if each of its column's ranges could still get a bin, or if it fills over half a bin.
        has_few_values = closed_by_input + np.bincount(columns, minlength=inputs) <= parameters.bins
        is_large = rows * most_ranges(parameters) > rows_by_input[columns]
        # A closer look at fewer rows than a leaf has would tell their values, and hardly improve a split.
        may_divide = (rows >= max(parameters.min_leaf_rows, 2)) & (shift > 0)
        is_open = (has_few_values[columns] | is_large) & may_divide

        lowest = prefixes[~is_open] << shift
        highest = lowest + (1 << shift) - 1
        closed_ranges.append(_CountedRanges(columns[~is_open], lowest, highest, rows[~is_open]))
        closed_by_input += np.bincount(columns[~is_open], minlength=inputs)
        columns = columns[is_open]
        prefixes = prefixes[is_open]

    all_ranges = _CountedRanges(*map(np.concatenate, zip(*closed_ranges, strict=True)))
    order = np.lexsort((all_ranges.lowest, all_ranges.columns))
    order_by_input = np.split(order, np.cumsum(closed_by_input)[:-1])
    return [_edges(all_ranges.take(positions), parameters.bins) for positions in order_by_input]


def _ask_counts(shift: int, columns: Array, prefixes: Array) -> Generator[Query, Array, Array]:
    """Return the pooled rows in the parts of some ranges, from as many queries as that takes."""
    counts = np.empty((len(columns), PARTS), np.int64)
    ranges_per_query = MAX_VALUES // PARTS
    for begin in range(0, len(columns), ranges_per_query):
        batch = slice(begin, begin + ranges_per_query)
        counts[batch] = yield Ranges(shift, columns[batch], prefixes[batch]).query()
    return counts


def _edges(ranges: _CountedRanges, bins: int) -> Array:
    """Put each edge halfway between two ranges of a column."""
    first = _first_ranges(ranges.rows, bins)
    below = _values(ranges.highest[first - 1])
    above = _values(ranges.lowest[first])
    middle = ((below.astype(np.float64) + above) / 2).astype(np.float32)
    # Between neighbouring floats, the middle may round down to the lower one, which must stay left of the edge.
    return np.unique(np.where(middle > below, middle, above))


def _first_ranges(rows: Array, bins: int) -> Array:
    """Return the ranges at which a new bin begins: bins are even, but a frequent value has one to itself."""
    if len(rows) <= bins:
        return np.arange(1, len(rows))
    bin_size = _even_bin_size(rows, bins)
    frequent = np.flatnonzero(rows > bin_size)
    around_frequent = np.union1d(frequent, frequent + 1)
    # Lay the ranges side by side, each as wide as its rows but at most one bin, and cut that line evenly.
    borders = np.append(0, np.cumsum(np.minimum(rows, bin_size)))
    middles = (borders[1:] + borders[:-1]) / 2

    def divided(even_bins: int, required: Array) -> Array:
        even_borders = np.arange(1, even_bins) * (borders[-1] / even_bins)
        first = np.union1d(required, middles.searchsorted(even_borders))
        return np.asarray(first[(first > 0) & (first < len(rows))])

    # The edges around frequent values may add bins, so give up to half of the even ones for them.
    for even_bins in range(bins, bins // 2, -1):
        first = divided(even_bins, around_frequent)
        if len(first) < bins:
            return first
    return divided(bins, np.empty(0, np.intp))


def _even_bin_size(rows: Array, bins: int) -> float:
    """Return the rows of a bin, once each larger range has its own: 10 for the rows [80, 5, 5, 5, 5] in 3 bins."""
    descending = np.sort(rows)[::-1][:bins]
    remaining_rows = rows.sum() - np.cumsum(descending) + descending
    sizes = remaining_rows / (bins - np.arange(bins))
    first_that_fits = np.argmax(descending <= sizes)
    return float(sizes[first_that_fits])


def _keys(values: Array) -> Array:
    """Return the key of each float32: flip all bits of a negative one, and only the sign of the others."""
    bits = (values + np.float32(0)).view(np.uint32)  # the sum turns -0 into 0
    ones_if_negative = (bits.view(np.int32) >> 31).view(np.uint32)
    return np.asarray(bits ^ (ones_if_negative | _SIGN))


def _values(keys: Array) -> Array:
    """Return the float32 of each key, or the nearest finite one."""
    lowest_key, highest_key = _keys(np.array([LOWEST, -LOWEST], np.float32)).tolist()
    keys = np.clip(keys, lowest_key, highest_key).astype(np.uint32)
    return np.where(keys >= _SIGN, keys ^ _SIGN, ~keys).view(np.float32)
