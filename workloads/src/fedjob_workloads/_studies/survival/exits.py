"""Find the exits of all sites: each time at which rows end, with their number by stratum and by cause.

A *cause* is censoring, the studied event or a competing one. The exact median follow-up, the cumulative incidence and
Fine and Gray's weights need these times. They are found like those of the events, under the same consent or on the same
grid: the task only treats each cause within a stratum as a stratum of its own.
"""

from dataclasses import dataclass
from typing import Any, ClassVar, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import SumKind
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.survival.causes import CAUSES, CENSORED, causes_of
from fedjob_workloads._studies.survival.event_times import EventTimes
from fedjob_workloads._studies.survival.risk_sets import Timeline, timeline_of
from fedjob_workloads._studies.survival.times import Times, tolerance_at

EXITS: Final = "exits"
TOO_MANY_EXITS: Final = "the rows end at too many different times; set timeGrid, or widen it"


@dataclass(frozen=True)
class Exits:
    """The exits of all sites, or of one."""

    timeline: Timeline
    """Its strata are ``stratum * CAUSES + cause``."""

    def of(self, *causes: int) -> Timeline:
        """Return the timeline of the exits with some causes, in the model's strata."""
        codes, times, counts, tolerance = self.timeline
        chosen = np.isin(codes % CAUSES, causes)
        return timeline_of(codes[chosen] // CAUSES, times[chosen], counts[chosen], tolerance)


def local_exits(strata: Any, times: Times, causes: Any) -> Exits:
    """Return the exits of one site, for a model that compares only its own rows."""
    tolerance = tolerance_at(float(times.distinct.mean()))
    return Exits(timeline_of(strata * CAUSES + causes, times.stop, np.ones(len(causes)), tolerance))


@dataclass(frozen=True)
class ExitTimes(EventTimes):
    """The task that finds the exits."""

    name: ClassVar[str] = EXITS
    max_strata: ClassVar[int] = EventTimes.max_strata // CAUSES
    kind: ClassVar[SumKind] = sent.exits
    about: ClassVar[str] = "the number of rows that end at each time, censored or by each cause"

    @property
    def exits(self) -> Exits | None:
        """The result, once the task is done; ``None`` if the times are too many."""
        return None if self.timeline is None else Exits(self.timeline)

    @override
    def _entries(self, frame: Frame, times: Times) -> tuple[Any, Floats]:
        causes = causes_of(self.view, frame)
        is_counted = times.start < times.stop
        if self.view.formula.start:  # a patient may go on in another row, so no figure uses these ends
            is_counted &= causes != CENSORED
        strata = self.strata(frame) if self.view.parameters.competing else 0  # only models need them
        codes = strata * CAUSES + causes
        return codes[is_counted], times.stop[is_counted]
