"""Pool the life table for survival curves in one round: the events and the rows at risk, as ``(groups, times)``.

The rows at risk are those that have started before a time, less those that have stopped before it. With the stops 2, 4
and 6, they are 3 at time 2 and 1 at time 6.

A plot also shows the rows at risk at its *ticks*, such as 0, 100, 200. No sum tells beforehand how long rows are
followed after the last event. So the sites count for five *axes* with ever wider ticks, and the aggregator keeps the
narrowest that covers all rows.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.disclosure import curve_groups, shared_times
from fedjob_workloads._studies.survival.risk_sets import Timeline
from fedjob_workloads._studies.survival.times import Times, exact_times
from fedjob_workloads._tables.formula.functions import Levels

MAX_TICKS: Final = 9
_AXES: Final = 5


@dataclass(frozen=True)
class LifeTable(Task):
    """The task whose memory has a row of each sum for each group, and the ``ticks``."""

    view: View
    timeline: Timeline
    levels: Levels
    """The groups, which are levels of the parameter ``by``. Without any, all rows are one group."""

    @cached_property
    def times(self) -> Floats:
        """The times with an event in any stratum."""
        return np.unique(self.timeline.times)

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        groups = len(self.levels) or 1
        return {
            "events": sent.curves.sum((groups, len(self.times)), about="the events of each group at each time"),
            "at-risk": sent.curves.sum(
                (groups, len(self.times)), about="the rows of each group that are at risk at these times"
            ),
            "at-ticks": sent.curves.sum(
                (groups, *self._axes.shape), about="the rows of each group that are at risk at round times"
            ),
            "time-at-risk": sent.curves.sum(groups, about="the sum of each group's times at risk"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        times = shared_times(frame, self.view.outcome)
        groups = curve_groups(frame, self.levels)
        exact = exact_times(frame, times.has_event)
        lengths = exact.stop - np.maximum(exact.start, 0)  # a row without a start has minus infinity
        by_group = []
        for group in range(len(self.levels) or 1):
            rows = groups == group
            group_times = Times(times.start[rows], times.stop[rows], times.has_event[rows])
            by_group.append({**self._counts(group_times), "time-at-risk": lengths[rows].sum()})
        return {name: np.array([counts[name] for counts in by_group]) for name in by_group[0]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        is_followed = totals["at-ticks"].any(axis=0)  # (axes, ticks): whether any row is still at risk
        covering_axes = [axis for axis in range(_AXES) if not is_followed[axis, -1]]
        axis = min(covering_axes, default=_AXES - 1)
        ticks = self._axes[axis]
        last_event = self.times[-1]
        is_needed = is_followed[axis] | (ticks <= last_event)
        count = np.flatnonzero(is_needed)[-1] + 1
        return {**totals, DONE: 1, "ticks": ticks[:count], "at-ticks": totals["at-ticks"][:, axis, :count]}

    def _counts(self, times: Times) -> dict[str, Any]:
        starts = np.sort(times.start)
        stops = np.sort(times.stop)
        # Times within the tolerance are tied, so each is compared with a point just before it.
        tolerance = self.timeline.tolerance
        edges = self.times - tolerance
        ticks = self._axes - tolerance
        slots = np.searchsorted(edges, times.stop[times.has_event], "right")  # each event's time, counted from 1
        return {
            "events": np.bincount(slots, minlength=len(edges) + 1)[1:],
            "at-risk": np.searchsorted(starts, edges) - np.searchsorted(stops, edges),
            # The tick at 0 counts the rows that start there.
            "at-ticks": np.searchsorted(starts, np.maximum(ticks, tolerance)) - np.searchsorted(stops, ticks),
        }

    @cached_property
    def _axes(self) -> Floats:
        """``(axes, ticks)``: multiples of 1, 2 or 5 times a power of ten, in units of ``timeGrid`` if that is set."""
        grid = self.view.parameters.time_grid or 0.0
        last_event = self.times[-1] or 1.0
        least_step = max(last_event / (MAX_TICKS - 1), grid, self.timeline.tolerance)
        unit = grid if grid > self.timeline.tolerance else 1.0
        lowest_power = math.floor(math.log10(least_step / unit))
        powers = range(lowest_power, lowest_power + 3)
        steps = [unit * digit * 10.0**power for power in powers for digit in (1, 2, 5)]
        wide_steps = [step for step in steps if step >= least_step]
        return np.outer(wide_steps[:_AXES], np.arange(MAX_TICKS))
