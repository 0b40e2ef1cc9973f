"""Softmax regression: P(y = c) ∝ exp(x · w_c + b_c), cross-entropy; and the output layer that networks share.

Gradient of the mean over n with ``D = (P - onehot(y)) / n``: ``XᵀD`` for w, column sums of D for b.
Parameters ``w`` (features, classes) and ``b`` (classes,), float32.
"""

from abc import abstractmethod

import numpy as np
from typing_extensions import override

from fedjob_client._models.model import Model, Shapes, Sums
from fedjob_client.errors import DataError
from fedjob_client.trainer import Array, Params
from fedjob_protocol.declaration import ModelTraits, built_in


class SoftmaxModel(Model):
    """A classifier with softmax outputs."""

    @abstractmethod
    def scores(self, params: Params, x: Array) -> Array:
        """Return the inputs of the softmax, ``(n, classes)``."""

    @override
    def score(self, params: Params, x: Array, y: Array) -> Sums:
        _, sums = softmax_delta(self.scores(params, x), y)
        return sums

    @override
    def outputs(self, params: Params, x: Array) -> Array:
        scores = self.scores(params, x)
        exponentials = np.exp(scores - scores.max(axis=1, keepdims=True))
        return np.asarray(exponentials / exponentials.sum(axis=1, keepdims=True))


@built_in("softmax")
class SoftmaxRegression(SoftmaxModel):
    """A linear classifier for any number of classes in float32, with cross-entropy as its loss."""

    traits = ModelTraits(title="Multinomial logistic regression")

    @override
    def shapes(self, example: tuple[int, ...], classes: int | None) -> Shapes:
        classes = known_classes(classes)
        return {"w": (*example, classes), "b": (classes,)}

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        delta, sums = softmax_delta(self.scores(params, x), y)
        np.matmul(x.T, delta, out=out["w"])
        np.sum(delta, axis=0, out=out["b"])
        return sums

    @override
    def scores(self, params: Params, x: Array) -> Array:
        return np.asarray(x @ params["w"] + params["b"])


def known_classes(classes: int | None) -> int:
    """Return the number of classes; raise `DataError` if the data set has values instead."""
    if classes is None:
        raise DataError("model: a classifier needs class labels; this data set has values, use the model linear")
    return classes


def softmax_delta(scores: Array, y: Array) -> tuple[Array, Sums]:
    """Compute the derivative of the mean cross-entropy with respect to the scores.

    Args:
        scores: ``(n, classes)``; overwritten by the result.
        y: Classes ``(n,)``.

    Returns:
        ``(P - onehot(y)) / n``, and the sums of the metrics.
    """
    rows = np.arange(len(y))
    correct = int((scores.argmax(axis=1) == y).sum())
    scores -= scores.max(axis=1, keepdims=True)  # changes no probability, and keeps exp from overflowing
    label_scores = scores[rows, y]
    np.exp(scores, out=scores)
    total = scores.sum(axis=1)
    loss = float((np.log(total) - label_scores).sum(dtype=np.float64))
    scores /= (total * len(y))[:, np.newaxis]
    scores[rows, y] -= np.float32(1 / len(y))
    return scores, Sums(loss, correct)
