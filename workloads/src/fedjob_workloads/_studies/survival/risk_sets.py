"""Record which of a site's rows are at risk at which event, and sum over that relation in both directions.

Cox's likelihood needs a sum over the rows at risk for each event, and a sum over these events for each row. Events on
the days 2, 5 and 5 give two slots and three cells.

A row is at risk in a range of slots. A running sum that subtracts the rows which leave would lose all digits when
hazards differ widely. So each range is split at a multiple of a power of two into two *runs*, as in a disjoint sparse
table. In *blocks* of four, the slots 2 to 5 are a run from 2 to the end of its block, and one from 5 back to the
beginning of the next. Cumulative sums within the blocks then serve all such rows at once, and only add.
"""

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.survival.times import Times
from fedjob_workloads._tables.formula.tree import FormulaError

_FORWARD: Final = 1
_BACKWARD: Final = -1


class Timeline(NamedTuple):
    """The slots, sorted by stratum and then by time. Each array has the shape ``(slots,)``."""

    strata: Any
    times: Floats
    events: Any
    """The number of events in each slot."""
    tolerance: float
    """The distance up to which two times count as tied."""

    @property
    def cells(self) -> Any:
        """The slot of each *cell*. Every slot has one; after them, those with tied events have a second for these."""
        return np.concatenate([np.arange(len(self.times)), np.flatnonzero(self.events > 1)])

    def slots_up_to(self, strata: Any, times: Floats) -> Any:
        """Return the number of slots up to and including each row's stratum and time."""
        edges, ranks = np.unique(self.times - self.tolerance, return_inverse=True)
        # With ranks for times, a stratum and a time become one integer that sorts as the pair does.
        width = len(edges) + 1
        slot_keys = self.strata * width + ranks
        row_keys = strata * width + np.searchsorted(edges, times, "right")
        return np.searchsorted(slot_keys, row_keys)


def timeline_of(strata: Any, times: Floats, events: Any, tolerance: float) -> Timeline:
    """Sort events into slots. As with R's ``timefix``, a series of nearly tied times becomes the first of them."""
    ordered = np.unique(times)
    distinct = ordered[np.diff(ordered, prepend=-np.inf) > tolerance]
    ranks = np.searchsorted(distinct, times, "right") - 1
    # A stratum and the rank of a time become one integer, which sorts as the pair does.
    width = len(distinct) + 1
    keys, slots = np.unique(strata * width + ranks, return_inverse=True)
    return Timeline(
        strata=keys // width,
        times=distinct[keys % width],
        events=np.bincount(slots, events).astype(np.int64),
        tolerance=tolerance,
    )


def untied(timeline: Timeline) -> Timeline:
    """Return a timeline with the same slots, and a single event in each."""
    return Timeline(timeline.strata, timeline.times, np.ones_like(timeline.events), timeline.tolerance)


class _Runs(NamedTuple):
    """The runs of some rows, all with the same width of blocks and the same direction."""

    rows: Any
    cells: slice
    """The whole blocks in which these runs lie."""
    positions: Any
    """The cell at which each row's run begins, counted within `cells`."""
    width: int
    direction: int

    def accumulated(self, values: Any, direction: int) -> Any:
        """Return the cumulative sums within each block."""
        blocks = values.reshape(-1, self.width)
        sums = blocks[:, ::direction].cumsum(axis=1)
        return sums[:, ::direction].ravel()


class RiskSets:
    """A site's rows in the cells of a timeline."""

    def __init__(self, timeline: Timeline, strata: Any, times: Times) -> None:
        # Each row is at risk from its first slot to its last.
        first = timeline.slots_up_to(strata, times.start)
        last = timeline.slots_up_to(strata, times.stop) - 1
        self.timeline = timeline
        self.has_event = times.has_event
        self.is_compared = first <= last
        """For each row, whether it is at risk at any event."""
        if not self.is_compared[self.has_event].all():
            raise FormulaError("a row with an event starts and stops at nearly the same time; correct or round them")
        self.event_slots = last[self.has_event]
        self._size = len(timeline.cells)

        # In its last slot, a tied event moves to the second cell.
        has_ties = timeline.events > 1
        tied_rows = np.flatnonzero(self.has_event)[has_ties[self.event_slots]]
        second_cells = len(timeline.times) - 1 + np.cumsum(has_ties)  # by slot; they follow all first cells
        self._runs = list(_runs(tied_rows, second_cells[last[tied_rows]], width=1, direction=_FORWARD))
        last[tied_rows] -= 1

        # The highest bit in which the ends of a range differ gives the width that puts them into neighbouring blocks.
        # For 2 and 5, or 010 and 101, it is the third: the level is 3, and the width 4. An empty range gets -1.
        levels = np.where(first <= last, _bit_lengths(first ^ last), -1)
        for level in range(levels.max(initial=-1) + 1):
            rows = np.flatnonzero(levels == level)
            width = 1 << max(level - 1, 0)
            self._runs += _runs(rows, first[rows], width, _FORWARD)
            if level > 0:  # otherwise the range is a single slot
                self._runs += _runs(rows, last[rows], width, _BACKWARD)

    def by_cell(self, by_row: Floats) -> Floats:
        """Return for each cell the sum over its rows, from ``(rows,)`` to ``(cells,)``."""
        sums = np.zeros(2 * self._size)  # the last block may reach beyond the last cell
        for runs in self._runs:
            part = sums[runs.cells]
            at_beginnings = np.bincount(runs.positions, weights=by_row[runs.rows], minlength=len(part))
            part += runs.accumulated(at_beginnings, runs.direction)
        return sums[: self._size]

    def by_row(self, by_cell: Floats) -> Floats:
        """Return for each row the sum over its cells, from ``(cells,)`` to ``(rows,)``."""
        sums = np.zeros(len(self.has_event))
        padded = np.concatenate([by_cell, np.zeros(self._size)])
        for runs in self._runs:
            # Summing against the direction brings the total of each run to the cell at which it begins.
            sums[runs.rows] += runs.accumulated(padded[runs.cells], -runs.direction)[runs.positions]
        return sums


def spans(timeline: Timeline, strata: Any, *, after: Any = -np.inf, until: Any = np.inf) -> RiskSets:
    """Return the slots of each row's stratum that lie after one time, up to and including another.

    Such a *span* is a row's follow-up, or all the time after it. Sums over spans have one entry for each slot.
    """
    start, stop, _ = np.broadcast_arrays(after, until, strata)
    return RiskSets(untied(timeline), strata, Times(start, stop, has_event=np.zeros(len(strata), dtype=bool)))


def _bit_lengths(integers: Any) -> Any:
    _, exponents = np.frexp(integers)
    return exponents


def _runs(rows: Any, cells: Any, width: int, direction: int) -> Iterator[_Runs]:
    if len(rows):
        begin = cells.min() // width * width
        end = (cells.max() // width + 1) * width
        yield _Runs(rows, slice(begin, end), cells - begin, width, direction)
