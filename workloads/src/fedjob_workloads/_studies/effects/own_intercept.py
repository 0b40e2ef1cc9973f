"""The intercept that a site fits for itself under ``strata(.site)``, and its share in the error of a prediction.

Write a row's linear predictor as a + (x - m) b. The *centre* m has the site's means of the p columns, with the weights
of the fit. The information then has no entry that joins a with the coefficients b, and for a itself it is W, the sum of
those weights. So a has the variance 1 / W, times the dispersion. For robust errors, a row moves a by its score over W.
The results are those of the model with ``.site``.
"""

from dataclasses import dataclass

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.effects.contrasts import Fitted
from fedjob_workloads._studies.regression.glm import site_intercept


@dataclass(frozen=True)
class OwnIntercept:
    """The figures of one site, none of which it sends."""

    value: float
    """The intercept of the columns before they are centred."""
    centre: Floats
    variance: float
    covariance: Floats
    """That of a with each coefficient. It is zero unless the errors are robust."""


def own_intercept(fitted: Fitted, outcome: Outcome, frame: Frame) -> OwnIntercept | None:
    """Return a site's intercept; ``None`` if it is infinite, as without events."""
    design = fitted.design
    predictors = design.predictors(frame, fitted.coefficients)
    value = site_intercept(frame, outcome, predictors)
    if value is None:
        return None
    _, scores, weights = frame.family(outcome.model).likelihood(predictors + value, outcome.values(frame))
    information = max(float(weights.sum()), 1e-300)
    centre = np.sum([weights[rows] @ x for rows, x in design.blocks(frame)], axis=0) / information
    if not fitted.is_robust:
        deviation = fitted.estimates.residual_deviation
        dispersion = 1.0 if deviation is None else deviation**2
        return OwnIntercept(value, centre, dispersion / information, np.zeros(len(design)))

    of_cluster = scores if frame.clusters is None else np.bincount(frame.clusters, scores)[frame.clusters]
    products = scores * of_cluster / information
    with_columns = np.sum([products[rows] @ (x - centre) for rows, x in design.blocks(frame)], axis=0)
    return OwnIntercept(value, centre, products.sum() / information, fitted.memory["covariance"] @ with_columns)
