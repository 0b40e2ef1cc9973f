"""A convolutional network: twice (convolution, max-pooling, relu), one hidden layer, softmax.

The network of McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized Data",
arXiv:1602.05629, section 3: 5 x 5 convolutions with 32 and 64 channels, each followed by 2 x 2 max pooling, 512 hidden
units with relu, softmax: 1,663,370 parameters for MNIST. Convolutions keep the size of the image by padding with zeros.
Pooling halves it, and ignores an odd last row or column. Relu after the pooling is equivalent to relu before it.

Parameters, float32: ``w1`` (k, k, channels of the image, c1), ``b1`` (c1,), ``w2`` (k, k, c1, c2), ``b2`` (c2,),
``w3`` (height/4 · width/4 · c2, hidden), ``b3``, ``w4`` (hidden, classes), ``b4``, initialised as in
`fedjob_client._models.mlp`. Convolutions are matrix products of patches, ``(n, height, width, k · k · channels)``.
A ``delta`` is the derivative of the loss with respect to a layer's outputs.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar, Final

import numpy as np
from pydantic import Field, field_validator
from typing_extensions import override

from fedjob_client._models.mlp import Network, layer_shapes
from fedjob_client._models.model import Shapes, Sums
from fedjob_client._models.softmax import known_classes, softmax_delta
from fedjob_client.errors import DataError
from fedjob_client.trainer import Array, Params
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import Message

SMALLEST_SIDE: Final = 4
"""Smallest width and height in pixels: two poolings divide them by four."""


@dataclass(frozen=True, slots=True)
class Pooled:
    """Output of a convolution with its pooling and relu."""

    values: Array
    """``(n, height/2, width/2, channels)``."""
    argmaxes: Array
    """Position of the largest of four pixels, 0 to 3 row by row, the first at ties; shaped like `values`."""
    patches: Array
    """Input of the convolution."""


class CnnParameters(Message):
    """``model.parameters`` of ``cnn``."""

    channels: tuple[Annotated[int, Field(ge=1, le=1024)], Annotated[int, Field(ge=1, le=1024)]] = (32, 64)
    """Output channels of the two convolutions."""
    kernel_size: int = Field(default=5, ge=1, le=15)
    """Side of their square kernels, in pixels; odd."""
    hidden_size: int = Field(default=512, ge=1, le=65_536)
    """Width of the hidden layer."""

    @field_validator("kernel_size")
    @classmethod
    def _is_odd(cls, value: int) -> int:
        if value % 2 == 0:
            raise ValueError("expected an odd number, so that the kernel has a center")
        return value


@built_in("cnn", CnnParameters)
class Cnn(Network):
    """The convolutional network of McMahan et al. (arXiv:1602.05629), in float32, with cross-entropy as its loss.

    Two blocks of a convolution, max-pooling and ReLU lead to a hidden layer and a softmax. Examples are images ``(n,
    height, width, channels)``, from ``digits``, ``mnist``, ``cifar10``, ``npz``, or ``csv`` with ``image``.
    """

    takes_images = True
    block_images: ClassVar[int] = 64
    """Images that are computed at a time, to limit memory."""

    def __init__(self, settings: CnnParameters) -> None:
        self.settings = settings

    @override
    def shapes(self, example: tuple[int, ...], classes: int | None) -> Shapes:
        height, width, channels = _image(example)
        first_channels, second_channels = self.settings.channels
        side = self.settings.kernel_size
        hidden = self.settings.hidden_size
        return layer_shapes(
            [
                (side, side, channels, first_channels),
                (side, side, first_channels, second_channels),
                ((height // 4) * (width // 4) * second_channels, hidden),
                (hidden, known_classes(classes)),
            ]
        )

    @override
    def shape_error(self, params: Params, shape: tuple[int, ...]) -> str | None:
        height, width, channels = _image(shape)
        shapes: Shapes = {name: params[name].shape if name in params else () for name in ("w1", "w2", "w3")}
        if len(shapes["w1"]) == 4 and len(shapes["w2"]) == 4 and len(shapes["w3"]) == 2:
            _, _, model_channels, _ = shapes["w1"]
            _, _, _, second_channels = shapes["w2"]
            hidden_inputs, _ = shapes["w3"]
            if model_channels == channels and hidden_inputs == (height // 4) * (width // 4) * second_channels:
                return None
        return f"are images of {height} x {width} x {channels} (height, width, channels), the model has {shapes}"

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        loss = 0.0
        correct = 0
        part = out  # the first block writes to `out`; later ones write to a buffer, which is then added
        for block in self._blocks(len(y)):
            sums = self._gradient(params, x[block], y[block], part, len(y))
            loss += sums.loss
            correct += sums.correct
            is_first_block = block.start == 0
            if not is_first_block:
                for name, array in part.items():
                    out[name] += array
            elif block.stop < len(y):
                part = {name: np.empty_like(array) for name, array in out.items()}
        return Sums(loss, correct)

    @override
    def scores(self, params: Params, x: Array) -> Array:
        scores = np.empty((len(x), params["b4"].size), dtype=x.dtype)
        for block in self._blocks(len(x)):
            features, _ = self._convolved(params, x[block])
            scores[block] = self._hidden(params, features) @ params["w4"] + params["b4"]
        return scores

    def _blocks(self, count: int) -> Iterator[slice]:
        for begin in range(0, count, self.block_images):
            yield slice(begin, min(begin + self.block_images, count))

    def _gradient(self, params: Params, x: Array, y: Array, out: Params, examples: int) -> Sums:
        """Write the contribution of some images to the gradient of the mean loss over a batch of ``examples``."""
        features, layers = self._convolved(params, x)
        hidden = self._hidden(params, features)
        delta, sums = softmax_delta(hidden @ params["w4"] + params["b4"], y)
        delta *= self.dtype.type(len(y) / examples)
        np.matmul(hidden.T, delta, out=out["w4"])
        np.sum(delta, axis=0, out=out["b4"])
        delta = delta @ params["w4"].T
        delta *= hidden > 0
        np.sum(delta, axis=0, out=out["b3"])
        self._back(params, x, layers, delta, out)
        return sums

    def _convolved(self, params: Params, x: Array) -> tuple[Array, Any]:
        """Return the inputs of the hidden layer, and what `_back` needs of both convolutions."""
        first = _layer(x, params["w1"], params["b1"])
        second = _layer(first.values, params["w2"], params["b2"])
        return second.values.reshape(len(x), -1), (first, second)

    def _hidden(self, params: Params, features: Array) -> Array:
        return np.asarray(np.maximum(features @ params["w3"] + params["b3"], 0))

    def _back(self, params: Params, x: Array, layers: Any, delta: Array, out: Params) -> None:
        """Backpropagate the derivative with respect to the hidden layer's outputs before relu."""
        first, second = layers
        np.matmul(second.values.reshape(len(x), -1).T, delta, out=out["w3"])
        pooled_delta = (delta @ params["w3"].T).reshape(second.values.shape)
        delta = _unpooled(pooled_delta, second)
        _write_gradient(delta, second, out["w2"], out["b2"])
        pooled_delta = _input_delta(delta, params["w2"])
        delta = _unpooled(pooled_delta, first)
        _write_gradient(delta, first, out["w1"], out["b1"])


def _image(shape: tuple[int, ...]) -> tuple[int, int, int]:
    """Return height, width and channels; raise `DataError` if examples are not images, or too small."""
    if len(shape) != 3:
        raise DataError(
            f"model cnn: expected images (height, width, channels), the examples of this data set have the shape "
            f"{shape}; use softmax or mlp"
        )
    height, width, channels = shape
    if min(height, width) < SMALLEST_SIDE:
        raise DataError(
            f"model cnn: expected images of at least {SMALLEST_SIDE} x {SMALLEST_SIDE} pixels, these have "
            f"{height} x {width}; use softmax or mlp"
        )
    return height, width, channels


def _layer(x: Array, weights: Array, bias: Array) -> Pooled:
    """Apply convolution, pooling and relu."""
    side, _, _, out_channels = weights.shape
    patches = _patches(x, side)
    quads = _quads(patches @ weights.reshape(-1, out_channels))
    argmaxes = quads.argmax(axis=3)
    top = np.take_along_axis(quads, argmaxes[:, :, :, np.newaxis], axis=3)[:, :, :, 0] + bias
    return Pooled(np.maximum(top, 0), argmaxes, patches)


def _patches(x: Array, side: int) -> Array:
    """Return the pixels around each one, with zeros outside of the image: ``(n, height, width, k · k · channels)``."""
    padded = np.pad(x, ((0, 0), (side // 2, side // 2), (side // 2, side // 2), (0, 0)))
    windows = np.lib.stride_tricks.sliding_window_view(padded, (side, side), axis=(1, 2))  # (n, h, w, channels, k, k)
    return windows.transpose(0, 1, 2, 4, 5, 3).reshape(*x.shape[:3], -1)


def _quads(z: Array) -> Array:
    """Group pixels in fours: ``(n, height/2, width/2, 4, channels)``."""
    count, height, width, channels = z.shape
    even = z[:, : height // 2 * 2, : width // 2 * 2].reshape(count, height // 2, 2, width // 2, 2, channels)
    return even.transpose(0, 1, 3, 2, 4, 5).reshape(count, height // 2, width // 2, 4, channels)


def _unpooled(delta: Array, layer: Pooled) -> Array:
    """Return the derivative with respect to the convolution's output; only the largest of four pixels has one."""
    count, height, width, _ = layer.patches.shape
    _, half_height, half_width, channels = delta.shape
    quads = np.zeros((count, half_height, half_width, 4, channels), dtype=delta.dtype)
    passed = (delta * (layer.values > 0))[:, :, :, np.newaxis]
    np.put_along_axis(quads, layer.argmaxes[:, :, :, np.newaxis], passed, axis=3)
    pixels = quads.reshape(count, half_height, half_width, 2, 2, channels).transpose(0, 1, 3, 2, 4, 5)
    full = np.zeros((count, height, width, channels), dtype=delta.dtype)
    full[:, : 2 * half_height, : 2 * half_width] = pixels.reshape(count, 2 * half_height, 2 * half_width, channels)
    return full


def _write_gradient(delta: Array, layer: Pooled, weights: Array, bias: Array) -> None:
    """Write the gradient of a convolution's weights and biases."""
    flat = delta.reshape(-1, delta.shape[3])
    patches = layer.patches.reshape(len(flat), -1)
    np.matmul(patches.T, flat, out=weights.reshape(-1, weights.shape[3]))
    np.sum(flat, axis=0, out=bias)


def _input_delta(delta: Array, weights: Array) -> Array:
    """Return the derivative with respect to a convolution's input: the convolution with the flipped kernels."""
    side, _, in_channels, _ = weights.shape
    flipped = weights[::-1, ::-1].transpose(0, 1, 3, 2)
    return np.asarray(_patches(delta, side) @ flipped.reshape(-1, in_channels))
