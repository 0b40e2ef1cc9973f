"""Which rows are at risk at which event, and sums in both directions."""

from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np

from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.survival.times import Times


class Timeline(NamedTuple):
    """A *slot* for each stratum and time with an event, in this order."""

    strata: Any
    times: Floats
    events: Any
    tolerance: float

    @property
    def cells(self) -> Any:
        """The slot of each *cell*. Every slot has one; after them, those with tied events have a second for these."""
        return np.concatenate([np.arange(len(self.times)), np.flatnonzero(self.events > 1)])

    def passed(self, strata: Any, times: Floats) -> Any:
        """Return the number of slots up to and including each stratum and time."""
        edges, ranks = np.unique(self.times - self.tolerance, return_inverse=True)
        width = len(edges) + 1
        return np.searchsorted(self.strata * width + ranks, strata * width + np.searchsorted(edges, times, "right"))


def timeline_of(strata: Any, times: Floats, events: Any, tolerance: float) -> Timeline:
    """Sort events into slots. As with R's ``timefix``, a run of nearly tied times becomes the first of them."""
    ordered = np.unique(times)
    firsts = ordered[np.diff(ordered, prepend=-np.inf) > tolerance]
    width = len(firsts) + 1
    keys, slots = np.unique(strata * width + np.searchsorted(firsts, times, "right") - 1, return_inverse=True)
    return Timeline(keys // width, firsts[keys % width], np.bincount(slots, events).astype(np.int64), tolerance)


class _Runs(NamedTuple):
    """Rows that are in each cell from their own to the end of its block, or back to the beginning."""

    rows: Any
    cells: slice
    positions: Any
    width: int
    direction: int

    def accumulated(self, values: Any, direction: int) -> Any:
        return values.reshape(-1, self.width)[:, ::direction].cumsum(axis=1)[:, ::direction].ravel()


class RiskSets:
    """The rows in the cells of a timeline. At its own time, a tied event is only in the second cell.

    A running sum that subtracts the rows which leave would lose all digits when hazards differ widely. So each row's
    range is split at a power of two into two runs, as in a disjoint sparse table, and sums only add.
    """

    def __init__(self, timeline: Timeline, strata: Any, times: Times) -> None:
        first, last = timeline.passed(strata, times.start), timeline.passed(strata, times.stop) - 1
        self.timeline, self.has_event, self.is_compared = timeline, times.has_event, first <= last
        if not self.is_compared[self.has_event].all():
            raise FormulaError("a row with an event starts and stops at nearly the same time; correct or round them")
        self.event_slots = last[self.has_event]
        tied = np.flatnonzero(self.has_event)[timeline.events[self.event_slots] > 1]
        second_cells = len(timeline.times) - 1 + np.cumsum(timeline.events > 1)
        self._runs = [*_runs(tied, second_cells[last[tied]], 1, 1)]
        last[tied] -= 1
        levels = np.where(first <= last, np.frexp(first ^ last)[1], -1)
        for level in range(levels.max() + 1):
            rows, width = np.flatnonzero(levels == level), 1 << max(level - 1, 0)
            self._runs += _runs(rows, first[rows], width, 1)
            self._runs += _runs(rows, last[rows], width, -1) if level else ()
        self._size = len(timeline.cells)

    def by_cell(self, by_row: Floats) -> Floats:
        """Return for each cell the sum over its rows."""
        sums = np.zeros(2 * self._size)  # the last block may reach beyond the last cell
        for runs in self._runs:
            part = sums[runs.cells]
            part += runs.accumulated(np.bincount(runs.positions, by_row[runs.rows], len(part)), runs.direction)
        return sums[: self._size]

    def by_row(self, by_cell: Floats) -> Floats:
        """Return for each row the sum over its cells."""
        sums, padded = np.zeros(len(self.has_event)), np.concatenate([by_cell, np.zeros(self._size)])
        for runs in self._runs:
            sums[runs.rows] += runs.accumulated(padded[runs.cells], -runs.direction)[runs.positions]
        return sums


def _runs(rows: Any, cells: Any, width: int, direction: int) -> Iterator[_Runs]:
    if len(rows):
        begin, end = cells.min() // width * width, (cells.max() // width + 1) * width
        yield _Runs(rows, slice(begin, end), cells - begin, width, direction)
