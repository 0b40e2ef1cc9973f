"""A multi-layer perceptron: hidden layers with relu, a softmax output, cross-entropy.

Layer l computes ``A_l = relu(A_{l-1} W_l + b_l)``, the last one ``A W + b`` without relu. Backwards, from
``D = (P - onehot(y)) / n``: ``A_{l-1}ᵀ D`` for W_l, column sums of D for b_l, then ``D Wₗᵀ`` where A_{l-1} > 0.
Parameters ``w1`` (features, hidden), ``b1`` (hidden,), ``w2``, …, float32.

Initial weights are uniform in ±sqrt(6 / inputs) (He et al., arXiv:1502.01852, equation 10), biases are 0.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Annotated

import numpy as np
from pydantic import Field
from typing_extensions import override

from fedjob_client._models.model import Shapes, Sums
from fedjob_client._models.softmax import SoftmaxModel, known_classes, softmax_delta
from fedjob_client.trainer import Array, Params
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import Message


class MlpParameters(Message):
    """``model.parameters`` of ``mlp``."""

    hidden_sizes: Annotated[tuple[Annotated[int, Field(ge=1, le=65_536)], ...], Field(min_length=1, max_length=16)] = (
        64,
    )
    """Widths of the hidden layers."""

    @property
    def layer_width(self) -> int:
        """Width of the widest layer, which a site limits."""
        return max(self.hidden_sizes)


class Network(SoftmaxModel):
    """A classifier with the weights ``w1``, ``w2``, … and the biases ``b1``, ``b2``, …."""

    @override
    def init(self, generator: np.random.Generator, example: tuple[int, ...], classes: int | None) -> Params:
        params = super().init(generator, example, classes)
        for name, array in params.items():
            if name.startswith("w"):
                inputs = np.prod(array.shape[:-1])
                bound = np.sqrt(6 / inputs)
                array[...] = generator.uniform(-bound, bound, size=array.shape)
        return params


def layer_shapes(weights: Sequence[tuple[int, ...]]) -> Shapes:
    """Return the shapes of all parameters from those of the weights, whose last axis are the outputs."""
    shapes: Shapes = {}
    for layer, shape in enumerate(weights, start=1):
        shapes |= {f"w{layer}": shape, f"b{layer}": shape[-1:]}
    return shapes


@built_in("mlp", MlpParameters)
class Mlp(Network):
    """A multi-layer perceptron with ReLU in float32, with cross-entropy as its loss."""

    first_weights = "w1"

    def __init__(self, settings: MlpParameters) -> None:
        self._hidden_sizes = settings.hidden_sizes

    @override
    def shapes(self, example: tuple[int, ...], classes: int | None) -> Shapes:
        widths = (*example, *self._hidden_sizes, known_classes(classes))
        return layer_shapes(list(pairwise(widths)))

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        activations, scores = self.forward(params, x)
        delta, sums = softmax_delta(scores, y)
        for layer in range(len(activations), 0, -1):
            inputs = activations[layer - 1]
            np.matmul(inputs.T, delta, out=out[f"w{layer}"])
            np.sum(delta, axis=0, out=out[f"b{layer}"])
            if layer > 1:
                delta = delta @ params[f"w{layer}"].T
                delta *= inputs > 0
        return sums

    @override
    def scores(self, params: Params, x: Array) -> Array:
        _, scores = self.forward(params, x)
        return scores

    @staticmethod
    def forward(params: Params, x: Array) -> tuple[list[Array], Array]:
        """Return the inputs of every layer, and the scores."""
        activations = [x]
        layers = len(params) // 2  # each has weights and biases
        for layer in range(1, layers):
            hidden = activations[-1] @ params[f"w{layer}"]
            hidden += params[f"b{layer}"]
            np.maximum(hidden, 0, out=hidden)
            activations.append(hidden)
        scores = activations[-1] @ params[f"w{layers}"]
        scores += params[f"b{layers}"]
        return activations, scores
