"""The calibration curve of the regression that gives the slope. It needs no further sum of any outcome.

With the intercept -0.2 and the slope 0.8, log odds of 1 stand for 0.6. So a predicted risk of 73 % is drawn against
65 %. The curve is straight on the model's scale, and so cannot show a misfit in only some range of risks.
"""

import math
from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_workloads._studies.prediction.assessment import Assessment
from fedjob_workloads._studies.regression.links import link_of
from fedjob_workloads._studies.schemas.validation import RecalibratedRisk

_POINTS: Final = 21
_DEVIATIONS: Final = 2
"""The curve spans this many standard deviations of the predictors on either side of their mean."""


def calibration_curve(assessment: Assessment) -> tuple[RecalibratedRisk, ...]:
    """Return the points from the lowest prediction up; none if a fit has failed."""
    slope = assessment.estimates("slope")
    if slope is None:
        return ()
    outcome = assessment.view.outcome
    mean, deviation = assessment.spread
    predictors = _grid(mean, deviation)
    if outcome.family.has_baseline_hazard:  # two separate fits have no common covariance, so there is no band
        level = assessment.memory("level").get("estimate")
        if level is None:
            return ()
        lines = [predictors, predictors + slope.values[0] * (predictors - mean) + level]
    else:
        x = np.column_stack([np.ones(_POINTS), predictors])
        fitted = predictors + x @ slope.values
        variances = np.maximum((x @ slope.covariance * x).sum(axis=1), 0)
        margins = critical_value(degrees=None) * np.sqrt(variances)
        lines = [predictors, fitted, fitted - margins, fitted + margins]
    with np.errstate(over="ignore"):
        points = link_of(outcome.model).inverse(np.column_stack(lines))
    if not np.isfinite(points).all():
        return ()
    names = RecalibratedRisk.model_fields
    return tuple(RecalibratedRisk(**dict(zip(names, point, strict=False))) for point in points.tolist())


def _grid(mean: float, deviation: float) -> Floats:
    """Return predictors between round ends, since their exact mean could give a count that Table 1 hides."""
    decimals = -math.floor(math.log10(deviation / 2))
    reach = _DEVIATIONS * deviation
    return np.linspace(round(mean - reach, decimals), round(mean + reach, decimals), _POINTS)
