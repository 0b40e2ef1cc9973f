"""Logistic regression for two classes: P(y = 1) = sigmoid(s) with s = x · w + b, cross-entropy.

Loss of an example ``log(1 + exp(s)) - y s``; gradient of the mean over n: ``1/n · Xᵀ(p - y)`` for w and
``1/n · Σ(p - y)`` for b. Parameters ``w`` (features,) and ``b`` (1,), float32.
"""

from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client._models.family import Glm
from fedjob_client._models.model import Sums
from fedjob_client.trainer import Array, Params
from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod, built_in

KERNEL_WORK: Final = 500_000_000
"""Features times examples times epochs from which the fused kernel pays for importing Numba (about half a second)."""


@built_in("logistic")
class LogisticRegression(Glm):
    """Logistic regression for two classes in float32, with cross-entropy as its loss."""

    traits = ModelTraits(
        title="Logistic regression",
        is_binary=True,
        link=Link.LOGIT,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.RANDOM_INTERCEPT,
            StudyMethod.POOLING,
        ),
        ratio="odds ratio",
        predictor="log odds",
    )
    dtype = np.dtype(np.float32)
    is_classifier = True

    @override
    def mean(self, predictors: Array) -> Array:
        return _probability(predictors, np.exp(-np.abs(predictors)))

    @override
    def likelihood(self, predictors: Array, y: Array) -> tuple[Array, Array, Array]:
        signs = 2.0 * y - 1
        odds = np.exp(-np.abs(predictors))  # of the less likely class, so at most 1
        wrong_margin = np.maximum(-signs * predictors, 0)  # |s| if the less likely class is the true one, else 0
        larger_probability = 1 / (1 + odds)
        loss = np.log1p(odds) + wrong_margin
        # |y - p| is the larger probability if the prediction is wrong, and otherwise `odds` times that.
        score = signs * np.maximum(odds, wrong_margin > 0) * larger_probability
        information = odds * larger_probability * larger_probability  # p (1 - p)
        return loss, score, information

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        error, sums = _errors(_scores(params, x), y)
        error /= np.float32(len(y))
        np.matmul(error, x, out=out["w"])
        out["b"][0] = error.sum()
        return sums

    @override
    def score(self, params: Params, x: Array, y: Array) -> Sums:
        _, sums = _errors(_scores(params, x), y)
        return sums

    @override
    def outputs(self, params: Params, x: Array) -> Array:
        probability = self.mean(_scores(params, x))
        return np.column_stack([1 - probability, probability])


class FusedGradient:
    """The gradient over one set of examples by `fedjob_client._models.kernels`, which read them only once.

    Agrees with `LogisticRegression.gradient` within 1e-5 times the largest feature.

    Args:
        x: Features ``(n, features)`` float32; copied.
        y: Labels ``(n,)``.
    """

    def __init__(self, x: Array, y: Array) -> None:
        self._columns = np.ascontiguousarray(x.T)
        self._labels = y.astype(np.float32)

    def __call__(self, params: Params, out: Params) -> Sums:
        """Do the same as `LogisticRegression.gradient` over all examples."""
        from fedjob_client._models import kernels  # noqa: PLC0415 - Numba takes half a second to import

        examples = len(self._labels)
        weights = np.ascontiguousarray(params["w"])
        products = np.zeros(len(weights))
        loss, errors, correct = kernels.logistic(self._columns, self._labels, weights, params["b"][0], products)
        out["w"][...] = products / examples
        out["b"][0] = errors / examples
        return Sums(float(loss), int(correct))


def kernel_pays(elements: int, epochs: int) -> bool:
    """Return whether `FusedGradient` is faster. Depends on sizes only, so that equal jobs compute in the same way."""
    return elements * epochs >= KERNEL_WORK


def _scores(params: Params, x: Array) -> Array:
    score = x @ params["w"]
    score += params["b"]
    return np.asarray(score)


def _probability(score: Array, tail: Array) -> Array:
    """Return ``sigmoid(score)`` from ``tail = exp(-|score|)``, which never overflows."""
    return np.asarray(np.where(score > 0, np.float32(1), tail) / (1 + tail))


def _errors(score: Array, y: Array) -> tuple[Array, Sums]:
    """Return ``p - y``, and the sums of the metrics."""
    tail = np.exp(-np.abs(score))
    error = _probability(score, tail)
    losses = np.log(1 + tail)  # log(1 + exp(s)) = log(1 + tail) + max(s, 0)
    losses += np.maximum(score, 0)
    losses -= np.where(y == 1, score, np.float32(0))
    correct = int(((score > 0) == y).sum())
    error -= y
    return error, Sums(float(losses.sum(dtype=np.float64)), correct)
