"""The edges of the bins, from summed counts.

The bits of a float32 become a *key* with the same order. A *range* is all keys with some prefix. Sites count their rows
in the 16 parts of some ranges, and the parts with many rows are the next ranges. Eight steps reach single values, at
any scale and whatever the outliers.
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


class _Counted(NamedTuple):
    """Ranges that have rows."""

    columns: Array
    lowest: Array
    highest: Array
    rows: Array


def sorted_keys(values: Array) -> Array:
    """At a site: return the keys of a column of float32, without its gaps."""
    return np.sort(_keys(values[~np.isnan(values)]))


def count_parts(keys: Array, prefixes: Array, shift: int) -> Array:
    """At a site: return the rows in each part of some ranges."""
    borders = (prefixes[:, None] * PARTS + np.arange(PARTS + 1)) << shift
    below = keys.searchsorted(np.maximum(borders - 1, 0).astype(np.uint32), side="right")
    return np.diff(below * (borders > 0))


def find_edges(levels: Array, parameters: TreeParameters) -> Generator[Query, Array, list[Array]]:
    """Return the edges of each input."""
    columns = np.flatnonzero(levels == 0)
    prefixes, found = np.zeros(len(columns), np.int64), []
    rows, closed = np.zeros(len(levels), np.int64), np.zeros(len(levels), np.int64)
    for shift in SHIFTS:
        counts = np.empty((len(columns), PARTS), np.int64)
        for begin in range(0, len(columns), MAX_VALUES // PARTS):
            some = slice(begin, begin + MAX_VALUES // PARTS)
            counts[some] = yield Ranges(shift, columns[some], prefixes[some]).query()
        ranges, parts = np.nonzero(counts)
        columns, prefixes, counts = columns[ranges], prefixes[ranges] * PARTS + parts, counts[ranges, parts]
        if shift == SHIFTS[0]:
            np.add.at(rows, columns, counts)
        has_few_values = closed + np.bincount(columns, minlength=len(levels)) <= parameters.bins
        is_open = has_few_values[columns] | (counts * most_ranges(parameters) > rows[columns])
        # A closer look at fewer rows than a leaf has would tell their values, and hardly improve a split.
        is_open &= (counts >= max(parameters.min_leaf_rows, 2)) & (shift > 0)
        lowest = prefixes[~is_open] << shift
        found.append(_Counted(columns[~is_open], lowest, lowest + (1 << shift) - 1, counts[~is_open]))
        closed += np.bincount(columns[~is_open], minlength=len(levels))
        columns, prefixes = columns[is_open], prefixes[is_open]
    counted = _Counted(*map(np.concatenate, zip(*found, strict=True)))
    order = np.split(np.lexsort((counted.lowest, counted.columns)), np.cumsum(closed)[:-1])
    return [_edges(_Counted(*(each[own] for each in counted)), parameters.bins) for own in order]


def _edges(ranges: _Counted, bins: int) -> Array:
    """Put each edge halfway between two ranges of a column."""
    first = _first_ranges(ranges.rows, bins)
    below, above = _values(ranges.highest[first - 1]), _values(ranges.lowest[first])
    middle = ((below.astype(np.float64) + above) / 2).astype(np.float32)
    return np.unique(np.where(middle > below, middle, above))


def _first_ranges(rows: Array, bins: int) -> Array:
    """Return the ranges at which a new bin begins: bins are even, but a frequent value has one to itself."""
    if len(rows) <= bins:
        return np.arange(1, len(rows))
    descending = np.sort(rows)[::-1][:bins]
    sizes = (rows.sum() - np.cumsum(descending) + descending) / (bins - np.arange(bins))
    size = sizes[np.argmax(descending <= sizes)]  # of a bin, once the larger ranges have theirs
    frequent, borders = np.flatnonzero(rows > size), np.append(0, np.cumsum(np.minimum(rows, size)))
    own, middles = np.union1d(frequent, frequent + 1), (borders[1:] + borders[:-1]) / 2
    for extra, count in [*((own, count) for count in range(bins, bins // 2, -1)), (own[:0], bins)]:
        first = np.union1d(extra, middles.searchsorted(np.arange(1, count) * (borders[-1] / count)))
        first = first[(first > 0) & (first < len(rows))]
        if len(first) < bins:
            break
    return first


def _keys(values: Array) -> Array:
    bits = (values + np.float32(0)).view(np.uint32)  # the sum turns -0 into 0
    return np.asarray(bits ^ ((bits.view(np.int32) >> 31).view(np.uint32) | _SIGN))


def _values(keys: Array) -> Array:
    keys = np.clip(keys, *_keys(np.array([LOWEST, -LOWEST], np.float32)).tolist()).astype(np.uint32)
    return np.where(keys >= _SIGN, keys ^ _SIGN, ~keys).view(np.float32)
