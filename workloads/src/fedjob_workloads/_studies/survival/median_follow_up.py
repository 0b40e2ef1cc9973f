"""The median follow-up by the *reverse* Kaplan-Meier method, in which censoring is the event and events are censored.

It is exact if the study knows the exits (Schemper and Smith, Controlled Clinical Trials 17, 1996). A life table alone
only tells between which two of its times a row was censored: with 10 rows at risk and one event on day 30, and 6 at
risk on day 45, three were censored in between. Moving all of them to either end gives two curves, whose medians enclose
the exact one.
"""

from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.schemas.survival import MedianFollowUp
from fedjob_workloads._studies.survival.causes import CAUSES, CENSORED
from fedjob_workloads._studies.survival.exits import Exits
from fedjob_workloads._studies.survival.kaplan_meier import median_of, plain_time

_ROUNDING: Final = 2.0**-26


def exact_follow_up(exits: Exits) -> MedianFollowUp:
    """Return the median of R's ``survfit(Surv(time, censored) ~ 1)``."""
    timeline = exits.timeline
    times, positions = np.unique(timeline.times, return_inverse=True)
    ended = np.bincount(positions, timeline.events)
    censored = np.bincount(positions, timeline.events * (timeline.strata % CAUSES == CENSORED))
    at_risk = np.cumsum(ended[::-1])[::-1]
    median = median_of(times, np.cumprod(1 - censored / at_risk))
    return MedianFollowUp(median=median, at_least=median, at_most=median)


def bounded_follow_up(event_times: Floats, counts: Memory, grid: float | None) -> MedianFollowUp:
    """Return the bounds that follow from the memory of a life table with all rows."""
    is_new = np.array([not np.isclose(event_times, tick, _ROUNDING, _ROUNDING).any() for tick in counts["ticks"]])
    times = np.concatenate([event_times, counts["ticks"][is_new]])
    at_risk = np.concatenate([counts["at-risk"].sum(axis=0), counts["at-ticks"].sum(axis=0)[is_new]])
    events = np.concatenate([counts["events"].sum(axis=0), np.zeros(is_new.sum())])
    times, at_risk, events = np.stack([times, at_risk, events])[:, np.argsort(times)]
    censored = at_risk - events - np.append(at_risk[1:], 0)

    # The events of a time are at risk of censoring at that very time, but not after it.
    lowest = np.cumprod(1 - censored / np.maximum(at_risk - events, 1))
    highest = np.cumprod(1 - censored / np.maximum(at_risk, 1))
    ends = times[1:] - (grid or 0.0)
    at_least = _first(times[lowest < 0.5 + _ROUNDING])
    at_most = _first(ends[highest[:-1] < 0.5 - _ROUNDING])
    return MedianFollowUp(median=at_least if at_least == at_most else None, at_least=at_least, at_most=at_most)


def _first(times: Floats) -> float | None:
    return plain_time(times[0]) if len(times) else None
