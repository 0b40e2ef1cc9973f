"""The built-in model ``poisson``: a regression for counts, with the expected value ``m = exp(x · w + b)``.

The loss of a row is half its deviance, ``y log(y / m) - (y - m)``. With respect to the linear predictor, its score is
``y - m`` and its information ``m``. For example, y = 3 and m = 2 give 0.216, 1 and 2. All arrays are ``(rows,)``.
"""

from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client._models.family import Glm
from fedjob_client.trainer import Array
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod, built_in

LARGEST_PREDICTOR: Final = 45.0
"""A cap on the linear predictor, so that the sums do not overflow when a step of Newton's method goes too far. The
capped loss is still so high that the method halves that step."""


@built_in("poisson")
class PoissonRegression(Glm):
    """Regression of counts with the log link, in float64.

    It is trained on half the deviance, and evaluated by the mean squared error.
    """

    traits = ModelTraits(
        title="Poisson regression",
        outcome=Outcome.VALUES,
        minimum=0,
        is_count=True,
        link=Link.LOG,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.POOLING,
        ),
        ratio="rate ratio",
        predictor="log rate",
        learning_rate=0.01,
    )

    @override
    def mean(self, predictors: Array) -> Array:
        return np.asarray(np.exp(np.minimum(predictors, LARGEST_PREDICTOR)))

    @override
    def likelihood(self, predictors: Array, y: Array) -> tuple[Array, Array, Array]:
        mean = self.mean(predictors)
        log_y = np.log(np.where(y > 0, y, 1))  # 0 log 0 counts as 0
        log_ratio = log_y - np.minimum(predictors, LARGEST_PREDICTOR)
        score = y - mean
        loss = y * log_ratio - score
        return loss, score, mean
