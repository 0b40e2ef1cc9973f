"""Turn a linear predictor into a mean or a risk.

The predictor of a Cox model includes the logarithm of the baseline's cumulative hazard here. With a baseline survival
of 0.8 and a hazard ratio of 2, it is log(0.223 * 2), and the risk is 1 - 0.8², or 0.36.
"""

from collections.abc import Callable, Mapping
from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._schemas.study_settings import COX, NEGATIVE_BINOMIAL


def logistic(predictors: Floats) -> Floats:
    """Return the probabilities for some log odds."""
    return np.asarray(np.exp(-np.logaddexp(0, -predictors)))


def _risk_by_time(predictors: Floats) -> Floats:
    return np.asarray(-np.expm1(-np.exp(np.minimum(predictors, 50))))


INVERSE_LINKS: Final[Mapping[str, Callable[[Floats], Floats]]] = {
    "linear": np.positive,
    "logistic": logistic,
    "poisson": np.exp,
    NEGATIVE_BINOMIAL: np.exp,
    COX: _risk_by_time,
}
