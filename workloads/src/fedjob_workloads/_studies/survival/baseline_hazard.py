"""The cumulative baseline hazard of a Cox model across sites, as R's ``survfit.coxph`` estimates it.

A row with the linear predictor u has the event by the time t with the probability 1 - exp(-H(t) exp(u)). H rises at
each event by one over the sum of exp(u) of the rows at risk, with Efron's method for ties. The last step of the fit has
computed these rises already, so no further sum leaves a site.
"""

from typing import NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.regression.fit import has_converged
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.rounds.view import FOLLOW_UP, View
from fedjob_workloads._studies.survival.event_times import EventTimes
from fedjob_workloads._studies.survival.risk_sets import Timeline


class BaselineHazard(NamedTuple):
    """The hazard of a row with the mean of each column and of the offset."""

    timeline: Timeline
    rises: Floats
    """The hazard at each entry of the timeline."""
    centre: float
    """That row's linear predictor in the units of the files. Subtract it from those of other rows."""

    def cumulative(self, times: Floats, stratum: int = 0) -> Floats:
        """Return H at some times. Strata count the combinations of their levels, of which the last changes fastest."""
        return accumulated(self.timeline, self.rises, times, stratum)


def accumulated(timeline: Timeline, rises: Floats, times: Floats, stratum: int) -> Floats:
    """Add up a stratum's values until each time, from ``(…, entries of the timeline)`` to ``(…, times)``."""
    is_own = timeline.strata == stratum
    totals = np.insert(rises[..., is_own], 0, 0.0, axis=-1).cumsum(axis=-1)
    return totals[..., np.searchsorted(timeline.times[is_own] - timeline.tolerance, times, "right")]


def baseline_hazard(view: View, fit: Memory) -> BaselineHazard | None:
    """Return the baseline, given the memory of a fit of all columns. With ``strata(.site)``, sites keep their own."""
    if not has_converged(fit) or "interim.hazards" not in fit:
        return None
    timeline = EventTimes(view).timeline
    assert timeline is not None
    means = np.array([column.centre / column.scale for column in view.design.columns])
    centre = means @ fit["at"] + view.memory(FOLLOW_UP)["offset"]
    return BaselineHazard(timeline, fit["interim.hazards"][: len(timeline.times)], float(centre))
