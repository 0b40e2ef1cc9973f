"""Estimate the *cumulative incidence*, the probability that one cause has occurred by a time, as R's ``survfit`` does.

Each time adds the cause's share of the rows at risk, times the probability of being *free* of all causes until then
(Aalen and Johansen, Scandinavian Journal of Statistics 5, 1978)::

    time  at risk  relapses  deaths  free before  incidence of relapse
    2     5        0         1       1            0
    6     4        2         0       0.8          0.8 · 2/4 = 0.4

One minus Kaplan-Meier would be 0.5, as if the dead could relapse. The variance is by the delta method, with multinomial
counts at each time. Without delayed entry, that equals the infinitesimal jackknife of ``survfit``.
"""

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.survival.stated_times import StepCurve


def before(values: Floats, first: float) -> Floats:
    """Return the values of step functions just before each time, which is the last axis."""
    return np.insert(values, 0, first, axis=-1)[..., :-1]


def cumulative_incidence(times: Floats, own: Floats, other: Floats, at_risk: Floats) -> StepCurve:
    """Return one group's curve, given its events of this cause and of the other, and its rows at risk at each time."""
    has_event = own + other > 0
    times, own, other, at_risk = np.stack([times, own, other, at_risk])[:, has_event]
    ended = own + other
    free = np.cumprod(1 - ended / at_risk, dtype=np.float64)
    free_before = before(free, 1.0)
    steps = free_before * own / at_risk
    incidence = np.cumsum(steps)

    # A time's counts act on its own step, and through the share that stays free on all later ones.
    variance_of_log_free = before(np.cumsum(ended / (at_risk * np.maximum(at_risk - ended, 1))), 0.0)
    covariance_with_log_free = before(np.cumsum(steps * (variance_of_log_free - 1 / at_risk)), 0.0)
    step_variances = steps * (free_before - steps) / at_risk + steps**2 * variance_of_log_free
    variance = np.cumsum(step_variances + 2 * steps * covariance_with_log_free)
    errors = np.sqrt(np.maximum(variance, 0))
    return StepCurve(times, np.insert(incidence, 0, 0), np.insert(errors, 0, 0), is_final=not free.all())
