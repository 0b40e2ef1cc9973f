"""Train the built-in dense models with differential privacy for records.

An example's gradient of a layer is the outer product of its input a and its error d, and d for the bias. So its squared
norm is ``(|a|² + 1) |d|²``, and no gradient is stored: Goodfellow, "Efficient Per-Example Gradient Computations",
arXiv 1510.01799.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.mechanism import Mechanism, clipping_factors, warn_of_clipping
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.logistic import LogisticRegression
from fedjob_client._models.mlp import Mlp
from fedjob_client._models.model import GradientDescent, Model, flat
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import Array, Params, TrainConfig, Update

ROWS: Final = 2048
"""Examples that are computed at a time."""
UNDERFLOW: Final = 1e-300
"""Added to |d|², which may have been rounded to 0. With a huge input, the gradient would otherwise escape clipping."""


class Layer(NamedTuple):
    """A dense layer, with one row per example."""

    suffix: str
    """The ending of the layer's tensor names, as in ``w1`` and ``b1``."""
    inputs: Array
    errors: Array
    """Derivatives of the example's loss by the layer's outputs."""


def _linear(model: LinearRegression, params: Params, x: Array, y: Array) -> Iterator[Layer]:
    residuals = model.outputs(params, x) - y
    yield Layer(suffix="", inputs=x, errors=2 * residuals[:, np.newaxis])


def _logistic(model: LogisticRegression, params: Params, x: Array, y: Array) -> Iterator[Layer]:
    probability_of_one = model.outputs(params, x)[:, 1:]
    yield Layer(suffix="", inputs=x, errors=probability_of_one - y[:, np.newaxis])


def _softmax(model: SoftmaxRegression, params: Params, x: Array, y: Array) -> Iterator[Layer]:
    yield Layer(suffix="", inputs=x, errors=_class_errors(model.scores(params, x), y))


def _mlp(model: Mlp, params: Params, x: Array, y: Array) -> Iterator[Layer]:
    activations, scores = model.forward(params, x)
    errors = _class_errors(scores, y)
    for number, inputs in reversed(list(enumerate(activations, start=1))):
        yield Layer(str(number), inputs, errors)
        if number > 1:
            errors = errors @ params[f"w{number}"].T * (inputs > 0)  # back through the weights and the ReLU


def _class_errors(scores: Array, y: Array) -> Array:
    """Return the derivative of the cross-entropy by the scores: their softmax, minus 1 at the true class."""
    errors: Array = np.exp(scores - scores.max(axis=1, keepdims=True))
    errors /= errors.sum(axis=1, keepdims=True)
    errors[np.arange(len(y)), y] -= 1
    return errors


LAYERS: Final[Mapping[str, Callable[[Any, Params, Array, Array], Iterator[Layer]]]] = {
    "linear": _linear,
    "logistic": _logistic,
    "softmax": _softmax,
    "mlp": _mlp,
}
"""The function that yields the layers of each model, by its name."""


def clipped_sum(name: str, model: Model, params: Params, x: Array, y: Array, weights: Array, limit: float) -> Array:
    """Return the sum of the examples' gradients, each weighted and then clipped, in the order of ``params``."""
    # `flat` returns a copy as one vector, and views of it by name. So adding to `parts` fills `total`.
    _, params_in_float64 = flat(params, np.dtype(np.float64))
    total, parts = flat(params, np.dtype(np.float64))
    total.fill(0)
    for begin in range(0, len(y), ROWS):
        rows = slice(begin, begin + ROWS)
        unweighted = LAYERS[name](model, params_in_float64, x[rows].astype(np.float64), y[rows])
        layers = [layer._replace(errors=layer.errors * weights[rows, np.newaxis]) for layer in unweighted]
        squares = [(_squares(layer.inputs) + 1) * (_squares(layer.errors) + UNDERFLOW) for layer in layers]
        factors = clipping_factors(np.sum(squares, axis=0), limit)[:, np.newaxis]
        for suffix, inputs, errors in layers:
            is_usable = factors > 0  # a gradient that is not finite has the factor 0, and 0 times infinity is NaN
            scaled = np.where(is_usable, errors * factors, 0)
            weight_gradient = np.where(is_usable, inputs, 0).T @ scaled
            parts[f"w{suffix}"] += weight_gradient.reshape(parts[f"w{suffix}"].shape)
            parts[f"b{suffix}"] += scaled.sum(axis=0)
    return total


def _squares(rows: Array) -> Array:
    """Return the squared norm of each row."""
    return np.asarray(np.einsum("ij,ij->i", rows, rows))


def train_dense(
    name: str, trainer: BuiltinTrainer, params: Params, config: TrainConfig, begin: Callable[[int], Mechanism]
) -> Update:
    """Train a built-in model with DP-SGD.

    ``begin`` takes the number of examples, charges the privacy budget, and returns the mechanism that draws the
    batches and adds the noise. It is called only once the settings are checked.
    """
    model, examples, class_weights = trainer.problem(params)
    if class_weights and (not model.is_classifier or len(class_weights) != trainer.dataset.num_classes):
        raise UnsupportedError("data.parameters.classWeights: the model does not have one for each class")
    if class_weights and len(set(class_weights)) > 1:
        warn_of_clipping(max(class_weights))
    weights = np.array(class_weights)[examples.y] if class_weights else np.ones(len(examples))
    descent = GradientDescent(params, model, config)

    def total(rows: Array, limit: float) -> Array:
        return clipped_sum(name, model, descent.params, examples.x[rows], examples.y[rows], weights[rows], limit)

    ends = np.cumsum([array.size for array in params.values()])[:-1]
    with np.errstate(all="ignore"):
        mechanism = begin(len(examples))
        for gradient in mechanism.gradients(total):
            for array, part in zip(descent.gradient.values(), np.split(gradient, ends), strict=True):
                array[...] = part.reshape(array.shape)
            descent.step()
    return Update(params=descent.params, num_examples=len(examples))
