"""Curves as R's ``survfit`` gives and prints them, and the test of ``survdiff``."""

import math
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol._schemas.study_result import HypothesisTest, SurvivalCurve, SurvivalPoint
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test
from fedjob_workloads._studies.rounds.task import Memory

_NEARLY_HALF: Final = 2.0**-26


def curve(group: str | None, times: Floats, counts: Memory, most_points: int) -> SurvivalCurve:
    """Return the curve of one row of a `LifeTable`. Its medians are from all points, also if only some are kept."""
    has_event = counts["events"] > 0
    times, events, at_risk = times[has_event], counts["events"][has_event], counts["at-risk"][has_event]
    survival = np.cumprod(1 - events / at_risk)
    log_error = np.sqrt(np.cumsum(events / (at_risk * np.where(at_risk > events, at_risk - events, np.nan))))
    spread = np.exp(critical_value(None) * log_error)
    low, high = survival / spread, np.minimum(survival * spread, 1)
    kept = np.linspace(0, len(times) - 1, min(len(times), most_points)).round().astype(int)
    points = (
        SurvivalPoint(
            time=plain_time(times[at]),
            survival=_share(survival[at]) or 0.0,
            standard_error=_share(survival[at] * log_error[at]),
            low=_share(low[at]),
            high=_share(high[at]),
            at_risk=int(at_risk[at]),
            events=int(since),
        )
        for at, since in zip(kept, np.diff(np.cumsum(events)[kept], prepend=0), strict=True)
    )
    return SurvivalCurve(
        group=group,
        events=int(events.sum()),
        time_at_risk=float(counts["time-at-risk"]),
        median=_median(times, survival),
        median_low=_median(times, low),
        median_high=_median(times, high),
        points=tuple(points),
        at_risk=tuple(map(int, counts["at-ticks"])),
    )


def log_rank(name: str, events: Floats, at_risk: Floats) -> HypothesisTest | None:
    """Compare groups, given counts by group and time; ``None`` if no two are at risk at the same event."""
    all_events, all_at_risk = events.sum(axis=0), at_risk.sum(axis=0)
    shares = at_risk / np.maximum(all_at_risk, 1)
    weighted = shares * (all_events * (all_at_risk - all_events) / np.maximum(all_at_risk - 1, 1))
    variances, axes = np.linalg.eigh(np.diag(weighted.sum(axis=1)) - weighted @ shares.T)
    is_informative = variances > 1e-12 * all_events.sum()
    if not is_informative.any():
        return None
    excess = (events.sum(axis=1) - shares @ all_events) @ axes[:, is_informative]
    return chi_squared_test(name, "LogRank", float((excess**2 / variances[is_informative]).sum()), len(excess))


def plain_time(time: float) -> float:
    """Remove the rounding error of a multiple, as in 3 * 0.1."""
    return float(f"{time:.15g}")


def _share(value: float) -> float | None:
    """Ten digits leave room for more points."""
    return None if math.isnan(value) else float(f"{value:.10g}")


def _median(times: Floats, values: Any) -> float | None:
    """Return the first time at or below one half; the middle, if the curve rests at one half and then falls."""
    reached = np.flatnonzero(values < 0.5 + _NEARLY_HALF)
    if not len(reached):
        return None
    first = reached[0]
    lower = np.flatnonzero(values < values[first])
    rests = values[first] > 0.5 - _NEARLY_HALF and len(lower)
    return plain_time((times[first] + times[lower[0]]) / 2 if rests else times[first])
