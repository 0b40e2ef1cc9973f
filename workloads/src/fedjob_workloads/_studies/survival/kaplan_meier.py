"""Compute Kaplan-Meier curves as R's ``survfit`` does, and the log-rank test of its ``survdiff``.

The aggregator calls these at the end of a study, with the pooled numbers of events and of rows at risk at each time.
Survival is the running product of the shares that have no event::

    time  at risk  events  survival
    2     5        1       4/5       = 0.8
    6     3        2       0.8 · 1/3 = 0.267

The median is 6, the first time at or below one half. By Greenwood's formula, each time adds d / (n (n - d)) to the
variance of the logarithm, for d events among n rows. The intervals are symmetric on that scale.
"""

import math
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.schemas.result import SurvivalCurve, SurvivalPoint

_NEARLY_HALF: Final = 2.0**-26
"""The distance from 0.5 within which a survival counts as exactly one half."""


def survival_curve(group: str | None, times: Floats, counts: Memory, most_points: int) -> SurvivalCurve:
    """Return the curve of one group. Its medians are from all times, also if only ``most_points`` are kept.

    ``counts`` has the group's ``events`` and ``at-risk`` at each of the ``times``. Its ``time-at-risk``, and its rows
    ``at-ticks`` of the axis, are passed on.
    """
    has_event = counts["events"] > 0
    times = times[has_event]
    events = counts["events"][has_event]
    at_risk = counts["at-risk"][has_event]
    survival, log_error = survival_at_events(counts)
    z = critical_value(degrees=None)  # 1.96, of the normal distribution
    spread = np.exp(z * log_error)
    low = survival / spread
    high = np.minimum(survival * spread, 1)
    kept = np.linspace(0, len(times) - 1, min(len(times), most_points)).round().astype(int)
    events_since_last_kept = np.diff(np.cumsum(events)[kept], prepend=0)
    points = (
        SurvivalPoint(
            time=plain_time(times[position]),
            survival=rounded(survival[position]) or 0.0,
            standard_error=rounded(survival[position] * log_error[position]),
            low=rounded(low[position]),
            high=rounded(high[position]),
            at_risk=int(at_risk[position]),
            events=int(new_events),
        )
        for position, new_events in zip(kept, events_since_last_kept, strict=True)
    )
    return SurvivalCurve(
        group=group,
        events=int(events.sum()),
        time_at_risk=float(counts["time-at-risk"]),
        median=median_of(times, survival),
        median_low=median_of(times, low),
        median_high=median_of(times, high),
        points=tuple(points),
        at_risk=tuple(map(int, counts["at-ticks"])),
    )


def survival_at_events(counts: Memory) -> tuple[Floats, Floats]:
    """Return one group's survival at each of its events, and the error of its logarithm; weighted, if the rows are."""
    has_event = counts["events"] > 0
    events = counts["events"][has_event]
    at_risk = counts["at-risk"][has_event]
    has_survivors = at_risk > events  # a survival of 0 has no interval
    hazards = events / at_risk
    if "weighted-events" in counts:
        hazards = counts["weighted-events"][has_event] / counts["weighted-at-risk"][has_event]
    if "log-variance" in counts:
        log_variance = np.where(has_survivors, counts["log-variance"][has_event], np.nan)
    else:
        log_variance = np.cumsum(events / (at_risk * np.where(has_survivors, at_risk - events, np.nan)))
    return np.cumprod(np.where(has_survivors, 1 - hazards, 0), dtype=np.float64), np.sqrt(log_variance)


def log_rank(name: str, events: Floats, at_risk: Floats) -> HypothesisTest | None:
    """Compare groups, given counts as ``(groups, times)``; ``None`` if no two are at risk at the same event.

    If the groups do not differ, each expects its share of a time's events. The test weighs the excess of the observed
    over the expected events by its hypergeometric covariance.
    """
    return excess_test(name, *log_rank_sums(events, at_risk), events.sum())


def log_rank_sums(events: Floats, at_risk: Floats) -> tuple[Floats, Floats]:
    """Return each group's excess of events, and their covariance. Both add up over strata."""
    all_events = events.sum(axis=0)
    all_at_risk = at_risk.sum(axis=0)
    shares = at_risk / np.maximum(all_at_risk, 1)
    time_weights = all_events * (all_at_risk - all_events) / np.maximum(all_at_risk - 1, 1)
    weighted_shares = shares * time_weights
    covariance = np.diag(weighted_shares.sum(axis=1)) - weighted_shares @ shares.T
    expected = shares @ all_events
    return events.sum(axis=1) - expected, covariance


def excess_test(name: str, excess: Floats, covariance: Floats, size: float) -> HypothesisTest | None:
    """Test the groups' excesses. The ``size`` of the counts tells a variance from a rounding error."""
    # The excesses add up to 0, so at least one axis has no variance.
    variances, axes = np.linalg.eigh(covariance)
    is_informative = variances > 1e-12 * size
    if not is_informative.any():
        return None
    excess = excess @ axes[:, is_informative]
    statistic = float((excess**2 / variances[is_informative]).sum())
    return chi_squared_test(name, "LogRank", statistic, degrees=len(excess))


def plain_time(time: float) -> float:
    """Remove the rounding error of a multiple, as in 3 * 0.1."""
    return float(f"{time:.15g}")


def rounded(value: float) -> float | None:
    """Round a probability to ten digits, which leaves room for more points in the results."""
    return None if math.isnan(value) else float(f"{value:.10g}")


def median_of(times: Floats, values: Any) -> float | None:
    """Return the first time at or below one half; the middle, if the curve rests at one half and then falls."""
    reached = np.flatnonzero(values < 0.5 + _NEARLY_HALF)
    if not len(reached):
        return None
    first = reached[0]
    lower = np.flatnonzero(values < values[first])
    rests_at_half = values[first] > 0.5 - _NEARLY_HALF
    if rests_at_half and len(lower):
        return plain_time((times[first] + times[lower[0]]) / 2)
    return plain_time(times[first])
