"""The convolutional network for large trainings: BLAS products, Numba kernels around them, several threads.

A batch is always divided into the same parts, and their sums are added in the same order, so the number of threads does
not change the result. It agrees with `fedjob_client._models.cnn.Cnn` within 1e-5 of the largest gradient of each array.

That class is the definition, and needs no compilation; this one is several times faster, without PyTorch.

The network is: convolution (``w1``, ``b1``), pooling, convolution (``w2``, ``b2``), pooling, hidden layer (``w3``). The
first convolution is one product with a matrix of patches, the *columns*. The second is a sum of products, one for each
row of its kernel, with the *rows*: for each pixel, its horizontal neighbours with all their channels. A *delta* is the
derivative of the loss with respect to a layer's outputs.
"""

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import ClassVar, Final

import numpy as np
from typing_extensions import override

from fedjob_client._models import kernels
from fedjob_client._models.cnn import Cnn, CnnParameters
from fedjob_client.trainer import Array, Params

PARTS: Final = 8
"""Parts of a batch, and the largest number of threads that convolutions use."""
CHUNK: Final = 2
"""Images that are convolved at a time; their patches fit into the second-level cache."""
COLUMNS: Final = 4
"""Parts of the hidden layer's weights."""


@dataclass(frozen=True, slots=True)
class Sizes:
    """Sizes of an image in the layers of the network."""

    height: int
    width: int
    channels: int
    side: int
    """Side of the square kernels."""
    first: int
    """Output channels of the first convolution."""
    second: int
    """Output channels of the second convolution."""

    @property
    def edge(self) -> int:
        """Width of the padding."""
        return self.side // 2

    @property
    def middle(self) -> tuple[int, int]:
        """Height and width after the first pooling."""
        return self.height // 2, self.width // 2

    @property
    def last(self) -> tuple[int, int]:
        """Height and width after the second pooling."""
        return self.height // 4, self.width // 4


class _Activations:
    """Activations of a batch, for the backward pass."""

    def __init__(self, sizes: Sizes, count: int) -> None:
        height, width = sizes.middle
        edge = sizes.edge
        self.sizes = sizes
        self.middle = _zeros(count, height + 2 * edge, width + 2 * edge, sizes.first)
        """The output of the first pooling, padded with zeros."""
        self.first_argmaxes = np.empty((count, height, width, sizes.first), dtype=np.uint8)
        self.last = _zeros(count, *sizes.last, sizes.second)
        """The output of the second pooling."""
        self.second_argmaxes = np.empty((count, *sizes.last, sizes.second), dtype=np.uint8)
        self.delta = np.empty_like(self.features)
        """The derivative with respect to `features`."""

    @property
    def features(self) -> Array:
        """Return the input of the hidden layer."""
        return self.last.reshape(len(self.last), -1)


class _Workspace:
    """Temporary arrays of one thread for a chunk of images. Backwards, the two outputs hold their derivatives."""

    def __init__(self, sizes: Sizes, images: int) -> None:
        height, width = sizes.middle
        side = sizes.side
        edge = sizes.edge
        first = sizes.first
        second = sizes.second
        pixels = images * sizes.height * sizes.width
        self._planes = _zeros(images, sizes.channels, sizes.height + 2 * edge, sizes.width + 2 * edge)
        self.columns = np.empty((side * side * sizes.channels, pixels), dtype=np.float32)
        self.first_output = np.empty((images, sizes.height, sizes.width, first), dtype=np.float32)
        self.rows = _zeros(height + 2 * edge, images, width, side * first)
        self.shifted_rows = _shifted(self.rows, side)
        self.products = np.empty((side, height * images * width, second), dtype=np.float32)
        self.second_output = np.empty((height, images, width, second), dtype=np.float32)
        self.delta_rows = _zeros(height + 2 * edge, images, width, side * second)
        self.shifted_delta_rows = _shifted(self.delta_rows, side)
        self.delta_products = np.empty((side, height * images * width, first), dtype=np.float32)
        self.delta_middle = np.empty((height, images, width, first), dtype=np.float32)
        self.w1_gradient = np.empty((side * side * sizes.channels, first), dtype=np.float32)
        self.w2_gradient = np.empty((side, side * first, second), dtype=np.float32)
        self._interior = slice(edge, edge + sizes.height), slice(edge, edge + sizes.width)

    def padded(self, x: Array) -> Array:
        """Return images as planes ``(n, channels, …, …)``, padded with zeros."""
        self._planes[:, :, *self._interior] = x.transpose(0, 3, 1, 2)
        return self._planes


class CompiledCnn(Cnn):
    """The model ``cnn``, several times faster for large trainings."""

    block_images: ClassVar[int] = 256

    def __init__(self, settings: CnnParameters, threads: int = 1) -> None:
        super().__init__(settings)
        ignore_errors = partial(np.seterr, all="ignore")  # the result is checked as a whole
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="cnn", initializer=ignore_errors)
        self._workspaces: dict[tuple[Sizes, int, int], _Workspace] = {}

    def _run(self, function: Callable[..., None], *arguments: Sequence[object]) -> None:
        """Call a function in the threads, with arguments as for `map`; raise the first exception."""
        list(self._pool.map(function, *arguments))

    @override
    def _convolved(self, params: Params, x: Array) -> tuple[Array, _Activations]:
        count, height, width, channels = x.shape
        side, _, first, second = params["w2"].shape
        sizes = Sizes(height=height, width=width, channels=channels, side=side, first=first, second=second)
        batch = _Activations(sizes, count)
        self._run(partial(self._forward, params, x, batch), _chunks(count))
        return batch.features, batch

    def _forward(self, params: Params, x: Array, batch: _Activations, chunks: list[slice]) -> None:
        """Apply both convolutions and poolings to one part of a batch."""
        sizes = batch.sizes
        w1 = params["w1"].reshape(-1, sizes.first)
        w2 = params["w2"].reshape(sizes.side, -1, sizes.second)
        for chunk in chunks:
            work = self._workspace(sizes, chunk.stop - chunk.start)
            kernels.columns(work.padded(x[chunk]), sizes.side, work.columns)
            np.matmul(work.columns.T, w1, out=work.first_output.reshape(-1, sizes.first))
            middle = batch.middle[chunk]
            kernels.pool_first(work.first_output, params["b1"], sizes.edge, middle, batch.first_argmaxes[chunk])
            kernels.rows(middle, sizes.side, work.rows)
            np.matmul(work.shifted_rows, w2, out=work.products)
            kernels.add_rows(work.products.reshape(sizes.side, -1), work.second_output.reshape(-1))
            kernels.pool_second(work.second_output, params["b2"], batch.last[chunk], batch.second_argmaxes[chunk])

    @override
    def _hidden(self, params: Params, features: Array) -> Array:
        weights = params["w3"]
        hidden = np.empty((len(features), weights.shape[1]), dtype=np.float32)

        def part(columns: slice) -> None:
            np.matmul(features, weights[:, columns], out=hidden[:, columns])

        self._run(part, _parts(weights.shape[1], COLUMNS))
        hidden += params["b3"]
        return np.maximum(hidden, 0, out=hidden)

    def _through_hidden(self, params: Params, batch: _Activations, delta: Array, out: Params) -> None:
        """Write the gradient of the hidden layer's weights to ``out``, and that of its inputs to ``batch.delta``."""
        features = batch.features
        weights = params["w3"]

        def part(rows: slice) -> None:
            np.matmul(features[:, rows].T, delta, out=out["w3"][rows])
            np.matmul(delta, weights[rows].T, out=batch.delta[:, rows])

        self._run(part, _parts(len(weights), COLUMNS))

    @override
    def _back(self, params: Params, x: Array, layers: _Activations, delta: Array, out: Params) -> None:
        self._through_hidden(params, layers, delta, out)
        # The derivative with respect to a convolution's input is a convolution with the flipped kernels.
        flipped = np.ascontiguousarray(params["w2"][::-1, ::-1].transpose(0, 1, 3, 2))
        names = ("w1", "b1", "w2", "b2")
        parts = _chunks(len(x))
        part_gradients = [{name: np.zeros_like(out[name]) for name in names} for _ in parts]
        self._run(partial(self._through_convolutions, x, layers, flipped), parts, part_gradients)
        for name in names:  # in the order of the parts, whichever thread has finished first
            out[name][...] = part_gradients[0][name]
            for gradient in part_gradients[1:]:
                out[name] += gradient[name]

    def _through_convolutions(
        self, x: Array, batch: _Activations, flipped: Array, chunks: list[slice], gradient: Params
    ) -> None:
        """Add the gradient of both convolutions for one part of a batch to ``gradient``."""
        sizes = batch.sizes
        side = sizes.side
        first = sizes.first
        second = sizes.second
        w1 = gradient["w1"].reshape(-1, first)
        w2 = gradient["w2"].reshape(side, -1, second)
        flipped = flipped.reshape(side, -1, first)
        for chunk in chunks:
            work = self._workspace(sizes, chunk.stop - chunk.start)
            # The second convolution: its bias and weights, and then its input.
            delta = batch.delta[chunk].reshape(-1, *sizes.last, second)
            argmaxes = batch.second_argmaxes[chunk]
            kernels.unpool_second(delta, argmaxes, side, work.second_output, work.delta_rows, gradient["b2"])
            kernels.rows(batch.middle[chunk], side, work.rows)
            output_delta = work.second_output.reshape(-1, second)
            np.matmul(work.shifted_rows.transpose(0, 2, 1), output_delta, out=work.w2_gradient)
            w2 += work.w2_gradient
            np.matmul(work.shifted_delta_rows, flipped, out=work.delta_products)
            kernels.add_rows(work.delta_products.reshape(side, -1), work.delta_middle.reshape(-1))
            # The first convolution: its bias and weights.
            kernels.unpool_first(work.delta_middle, batch.first_argmaxes[chunk], work.first_output, gradient["b1"])
            kernels.columns(work.padded(x[chunk]), side, work.columns)
            np.matmul(work.columns, work.first_output.reshape(-1, first), out=work.w1_gradient)
            w1 += work.w1_gradient

    def _workspace(self, sizes: Sizes, images: int) -> _Workspace:
        """Return reused memory of this thread."""
        key = (sizes, images, threading.get_ident())
        if key not in self._workspaces:
            self._workspaces[key] = _Workspace(sizes, images)
        return self._workspaces[key]


def _zeros(*shape: int) -> Array:
    return np.zeros(shape, dtype=np.float32)


def _shifted(rows: Array, side: int) -> Array:
    """Return a view of the rows that each row of the kernel meets: ``(k, height · n · width, length)``."""
    height, images, width, length = rows.shape
    row_stride, _, pixel_stride, value_stride = rows.strides
    shape = (side, (height - side + 1) * images * width, length)
    return np.lib.stride_tricks.as_strided(rows, shape, (row_stride, pixel_stride, value_stride))


def _parts(count: int, parts: int) -> list[slice]:
    """Divide a range into parts whose sizes differ by at most one; none is empty."""
    ends = [count * part // parts for part in range(parts + 1)]
    return [slice(begin, end) for begin, end in pairwise(ends) if begin < end]


def _chunks(count: int) -> list[list[slice]]:
    """Return the chunks of each part of a batch."""
    return [
        [slice(begin, min(begin + CHUNK, part.stop)) for begin in range(part.start, part.stop, CHUNK)]
        for part in _parts(count, PARTS)
    ]
