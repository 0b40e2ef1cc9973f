"""Linear regression: ``y ≈ x · w + b``, mean squared error.

Loss of an example ``(x · w + b - y)²``; gradient of the mean over n: ``2/n · Xᵀe`` for w and ``2/n · Σe`` for b with
``e = X w + b - y``. Parameters ``w`` (features,) and ``b`` (1,), float64.
"""

from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client._models.family import Glm
from fedjob_client._models.model import Sums
from fedjob_client.trainer import Array, Params
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod, built_in

GRAM_MAX_FEATURES: Final = 1024
"""Largest number of features for which a Gram matrix is built; it takes 8 MiB."""
GRAM_FEATURES_PER_EPOCH: Final = 8
"""Building the Gram matrix costs about as much as one plain epoch for each 8 features (measured at 10 and 100)."""


@built_in("linear")
class LinearRegression(Glm):
    """Linear regression in float64, with the mean squared error as its loss."""

    traits = ModelTraits(
        title="Linear regression",
        outcome=Outcome.VALUES,
        link=Link.IDENTITY,
        has_identity_link=True,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.RANDOM_INTERCEPT,
            StudyMethod.POOLING,
        ),
        has_dispersion=True,
        learning_rate=0.01,
    )

    @override
    def mean(self, predictors: Array) -> Array:
        return predictors

    @override
    def likelihood(self, predictors: Array, y: Array) -> tuple[Array, Array, Array]:
        """Return each row's loss, score and information with respect to its predictor, for a variance of 1."""
        residuals = y - predictors
        return residuals**2 / 2, residuals, np.ones(len(y))

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        error = x @ params["w"]
        error += params["b"]
        error -= y
        np.matmul(error, x, out=out["w"])
        out["w"] *= 2 / len(y)
        out["b"][0] = 2 / len(y) * error.sum()
        return Sums(float(error @ error))


class Gram:
    """Everything that full-batch gradient descent on a linear regression needs of its data.

    With ``Z = [X 1]``: ``matrix = ZᵀZ/n``, ``cross = Zᵀy/n``, ``power = yᵀy/n``. The gradient of the mean squared error
    is ``2 (matrix · [w b] - cross)`` and the loss ``[w b]ᵀ matrix [w b] - 2 crossᵀ [w b] + power``. So the iterates are
    those of the plain loop, but an epoch costs features² instead of examples · features.

    Both ways use float64 with different orders of summation. Their iterates agree within 1e-9 of the largest weight for
    features of order 1 to 10, as the tests check. The loss is a difference, so its error is about 1e-15 · power.

    Args:
        x: Features ``(n, d)`` float64.
        y: Values ``(n,)`` float64.
    """

    def __init__(self, x: Array, y: Array) -> None:
        examples, features = x.shape
        matrix = np.empty((features + 1, features + 1))
        matrix[:-1, :-1] = x.T @ x
        matrix[-1, :-1] = matrix[:-1, -1] = x.sum(axis=0)
        matrix[-1, -1] = examples
        self._matrix = matrix / examples
        self._cross = np.append(y @ x, y.sum()) / examples
        self._power = float(y @ y) / examples
        self._examples = examples

    def __call__(self, params: Params, out: Params) -> Sums:
        """Do the same as `LinearRegression.gradient` over all examples."""
        weights = np.append(params["w"], params["b"])
        product = self._matrix @ weights
        loss = float(weights @ product) - 2 * float(self._cross @ weights) + self._power
        half_gradient = product - self._cross
        np.multiply(half_gradient[:-1], 2, out=out["w"])
        out["b"][0] = 2 * half_gradient[-1]
        return Sums(max(loss, 0.0) * self._examples)  # rounding can make the loss of a perfect fit negative


def gram_pays(features: int, epochs: int) -> bool:
    """Return whether `Gram` is faster. Depends on sizes only, so that equal jobs compute in the same way."""
    return features <= min(GRAM_MAX_FEATURES, GRAM_FEATURES_PER_EPOCH * epochs)
