"""Read a curve of survival or of cumulative incidence at the parameter ``times``, as ``summary(survfit, times =)``.

A curve keeps its value until the next event. It has none after the last row has ended, so one task counts the rows at
risk at these times. The life table has the groups and the times of the events.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import Memory, Task
from fedjob_workloads._studies.schemas.survival import ProbabilityAt
from fedjob_workloads._studies.survival.disclosure import group_flags, shared_times
from fedjob_workloads._studies.survival.kaplan_meier import rounded
from fedjob_workloads._studies.survival.life_table import LifeTable

AT_STATED_TIMES: Final = "stated-times"


class StepCurve(NamedTuple):
    """A probability before the first event and after each of the ``times``, so with one more value than these."""

    times: Floats
    estimates: Floats
    errors: Floats
    """NaN where there is none."""
    is_final: bool
    """True if all rows at risk have had an event, so that the last value holds for ever."""

    def figures(self, position: int) -> dict[str, Any]:
        """Return a value with its error, and an interval that is symmetric on the log scale, as that of ``survfit``."""
        estimate = self.estimates[position]
        error = self.errors[position]
        spread = np.exp(critical_value(degrees=None) * error / estimate) if estimate > 0 else np.nan
        return {
            "estimate": rounded(estimate),
            "standard_error": rounded(error),
            "low": rounded(estimate / spread),
            "high": rounded(np.minimum(estimate * spread, 1)),
        }


@dataclass(frozen=True)
class StatedTimes(Task):
    """The task whose memory has the rows ``at-risk``, as ``(groups, stated times)``."""

    table: LifeTable

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        shape = (len(self.table.levels) or 1, len(self.table.view.parameters.times))
        return {"at-risk": sent.exits.sum(shape, about="the rows of each group that are at risk at the stated times")}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        view = self.table.view
        times = shared_times(frame, view.outcome)
        groups = group_flags(frame, self.table.levels)
        edges = np.subtract(view.parameters.times, self.table.timeline.tolerance)
        at_risk = [groups[:, (times.start < edge) & (edge <= times.stop)].sum(axis=1) for edge in edges]
        return {"at-risk": np.transpose(at_risk)}

    def read(self, curve: StepCurve, group: int) -> Iterator[ProbabilityAt]:
        """Yield the values of a group's curve, once the task is done."""
        view = self.table.view
        level = self.table.levels[group] if self.table.levels else None
        for time, at_risk in zip(view.parameters.times, view.memory(AT_STATED_TIMES)["at-risk"][group], strict=True):
            position = int(np.searchsorted(curve.times, time + self.table.timeline.tolerance, "right"))
            has_ended = curve.is_final and position == len(curve.times)
            figures = curve.figures(position) if at_risk or has_ended else {}
            yield ProbabilityAt(group=level, time=time, at_risk=int(at_risk), **figures)
