"""Relate rows to the times that lie within a *span* of each, such as its follow-up or all the time after it.

This is `RiskSets` without the special treatment of tied events, so sums have one entry for each slot.
"""

from typing import Any

import numpy as np

from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline
from fedjob_workloads._studies.survival.times import Times


def untied(timeline: Timeline) -> Timeline:
    """Return a timeline with the same slots, and a single event in each."""
    return Timeline(timeline.strata, timeline.times, np.ones_like(timeline.events), timeline.tolerance)


def spans(timeline: Timeline, strata: Any, *, after: Any = -np.inf, until: Any = np.inf) -> RiskSets:
    """Return the slots of each row's stratum that lie after one time, up to and including another."""
    start, stop, _ = np.broadcast_arrays(after, until, strata)
    return RiskSets(untied(timeline), strata, Times(start, stop, has_event=np.zeros(len(strata), dtype=bool)))
