"""Test whether groups have the same cumulative incidence of a cause (Gray, Annals of Statistics 16, 1988, section 2).

It is a log-rank test in which rows with the other cause stay at risk. A group's *size* at a time is its rows at risk,
divided by its probability of being free of both causes: the rows that would still be followed had there been no events.
With 40 at risk and 0.8 free, the size is 50; if the incidence is 0.1, then 45 of them are *exposed* to the cause.

All counts have the shape ``(groups, times)``. The statistic equals that of ``cuminc`` in R's cmprsk, also with ties.
"""

from typing import Any

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_workloads._studies.competing.aalen_johansen import before
from fedjob_workloads._studies.survival.kaplan_meier import excess_test


def gray_test(name: str, own: Floats, other: Floats, at_risk: Floats) -> HypothesisTest | None:
    """Compare the groups, given their events of this cause and the other; ``None`` if the events allow no test."""
    own, other, at_risk = np.stack([own, other, at_risk])[:, :, at_risk.any(axis=0)]
    free = np.cumprod(1 - _ratio(own + other, at_risk), axis=1, dtype=np.float64)
    free_before = before(free, 1.0)
    sizes = _ratio(at_risk, free_before)
    exposed = sizes * (1 - before(np.cumsum(_ratio(own, sizes), axis=1), 0.0))
    events = own.sum(axis=0)
    excess = own.sum(axis=1) - _ratio(exposed, exposed.sum(axis=0)) @ events

    # Under the null hypothesis, the groups share one incidence.
    total_size = sizes.sum(axis=0)
    steps = events / total_size
    spared = 1 - np.cumsum(steps)
    hazards = _ratio(steps, before(spared, 1.0))
    own_variances = _ratio(steps, sizes) * _for_ties(events, total_size * free_before)
    other_variances = _ratio(other, sizes**2) * _for_ties(other, at_risk)

    # An event in one group moves every group's excess: at once, and later through the exposed rows.
    covariance = np.zeros((len(own), len(own)))
    for group, is_group in enumerate(np.eye(len(own))):
        at_once = sizes * (is_group[:, None] - sizes[group] / total_size)
        later = (at_once @ hazards)[:, None] - np.cumsum(at_once * hazards, axis=1)
        of_other = later * _ratio(spared, free[group])
        of_own = at_once + later - of_other
        covariance += (of_own * own_variances[group]) @ of_own.T + (of_other * other_variances[group]) @ of_other.T
    test = excess_test(name, excess, covariance, events.sum())
    return test.model_copy(update={"method": "Gray"}) if test else None


def _for_ties(events: Floats, rows: Floats) -> Floats:
    """Return the hypergeometric factor by which tied events lower a variance."""
    return 1 - _ratio(np.maximum(events - 1, 0), rows - 1)


def _ratio(numerator: Any, denominator: Any) -> Floats:
    """Divide, with 0 where a group has no rows left."""
    return np.asarray(numerator / np.where(denominator == 0, np.inf, denominator))
