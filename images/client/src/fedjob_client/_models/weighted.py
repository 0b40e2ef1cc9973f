"""Apply ``data.parameters.classWeights`` to the gradient of any built-in classifier.

The models know no weights. So a batch is divided by class, and the gradient of each part counts with the class's weight
times its share of the batch. With 3 rows of weight 1 and 1 row of weight 3, both parts have the factor 0.75.
"""

from collections.abc import Sequence

import numpy as np

from fedjob_client._models.model import Gradient, Model, Sums
from fedjob_client.trainer import Array, Params


def weighted_gradient(model: Model, x: Array, y: Array, weights: Sequence[float]) -> Gradient:
    """Return the gradient of the mean of each example's loss times the weight of its class."""

    def gradient(params: Params, out: Params, rows: Array | None) -> Sums:
        inputs = x if rows is None else x[rows]
        labels = y if rows is None else y[rows]
        class_gradient = {name: np.empty_like(array) for name, array in out.items()}
        loss = 0.0
        correct = 0
        for array in out.values():
            array.fill(0)
        for label in np.unique(labels):
            in_class = labels == label
            sums = model.gradient(params, inputs[in_class], labels[in_class], class_gradient)
            share = float(in_class.mean())
            for name, array in class_gradient.items():
                out[name] += array * (weights[label] * share)
            loss = loss + weights[label] * sums.loss
            correct = correct + sums.correct
        return Sums(loss, correct)

    return gradient
