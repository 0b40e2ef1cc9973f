"""Count the events and the rows at risk, by group and time."""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._formula.functions import Levels
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import DisclosureError, Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.plan import Plan
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.survival.disclosure import has_small_group, shared_times
from fedjob_workloads._studies.survival.risk_sets import Timeline
from fedjob_workloads._studies.survival.times import Times, exact_times

MAX_TICKS: Final = 9
_AXES: Final = 5


@dataclass(frozen=True)
class LifeTable(Task):
    """Takes one round. Its memory has a row for each group."""

    plan: Plan
    timeline: Timeline
    levels: Levels
    """Of ``by``. Without any, all rows are one group."""

    @cached_property
    def times(self) -> Floats:
        """The times with an event in any stratum."""
        return np.unique(self.timeline.times)

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        groups = len(self.levels) or 1
        return {
            "events": Sum((groups, len(self.times)), about="the events of each group at each time"),
            "at-risk": Sum((groups, len(self.times)), about="the rows of each group that are at risk at these times"),
            "at-ticks": Sum(
                (groups, *self._axes.shape), about="the rows of each group that are at risk at round times"
            ),
            "time-at-risk": Sum(groups, about="the sum of each group's times at risk"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        times, by = shared_times(frame, self.plan.outcome), self.plan.selection.by
        groups = frame.codes(by, self.levels) if by and self.levels else np.zeros(len(frame))
        if has_small_group(frame, groups):
            raise DisclosureError(f"a survival curve has fewer than {frame.consent.min_cell} rows; join small groups")
        exact = exact_times(frame, times.has_event)
        lengths, counts = exact.stop - np.maximum(exact.start, 0), []
        for group in range(len(self.levels) or 1):
            rows = groups == group
            counts.append({**self._counts(Times(*(part[rows] for part in times))), "time-at-risk": lengths[rows].sum()})
        return {name: np.array([each[name] for each in counts]) for name in counts[0]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        is_followed = totals["at-ticks"].any(axis=0)
        axis = next((at for at in range(_AXES) if not is_followed[at, -1]), _AXES - 1)
        ticks = self._axes[axis]
        count = np.flatnonzero(is_followed[axis] | (ticks <= self.times[-1]))[-1] + 1
        return {**totals, DONE: 1, "ticks": ticks[:count], "at-ticks": totals["at-ticks"][:, axis, :count]}

    def _counts(self, times: Times) -> dict[str, Any]:
        starts, stops, tolerance = np.sort(times.start), np.sort(times.stop), self.timeline.tolerance
        edges, ticks = self.times - tolerance, self._axes - tolerance
        slots = np.searchsorted(edges, times.stop[times.has_event], "right")
        return {
            "events": np.bincount(slots, minlength=len(edges) + 1)[1:],
            "at-risk": np.searchsorted(starts, edges) - np.searchsorted(stops, edges),
            # The tick at 0 counts the rows that start there.
            "at-ticks": np.searchsorted(starts, np.maximum(ticks, tolerance)) - np.searchsorted(stops, ticks),
        }

    @cached_property
    def _axes(self) -> Floats:
        """Ever wider ticks that cover the events. No sum tells beforehand how much longer rows are followed."""
        grid = self.plan.parameters.time_grid or 0.0
        least = max((self.times[-1] or 1.0) / (MAX_TICKS - 1), grid, self.timeline.tolerance)
        unit = grid if grid > self.timeline.tolerance else 1.0
        power = math.floor(math.log10(least / unit))
        steps = (unit * digit * 10.0**each for each in range(power, power + 3) for digit in (1, 2, 5))
        return np.outer([step for step in steps if step >= least][:_AXES], np.arange(MAX_TICKS))
