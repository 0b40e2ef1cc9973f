"""Compute gradients of the regressions on a GPU, and train with them.

Examples are copied through page-locked memory on a separate stream, so that conversion to float32, copies and kernels
overlap.

A *piece* is the examples of one copy.

**Bound.** With u = 2⁻²⁴, n examples, d features and r the examples that a thread sums in float32 (at most 64 with one
score and up to 32 features, else the threads of a block, at most 128), each component differs from the exact gradient
of the mean loss by at most ``K · u · 1/n · Σ |x_ij| m_i`` with ``K = d + r + 16``. There m_i bounds the terms of an
example's derivative: ``2 (|y_i| + Σ|x_ik w_k| + |b|)`` for linear, ``1 + Σ|x_ik w_kc| + |b_c|`` (its largest over the
classes) for logistic and softmax regression. It includes the rounding of x, y and the parameters to float32.

Optimizers run on the CPU; a step copies the parameters to the GPU, and the gradient back.
"""

import itertools
import math
from collections.abc import Callable
from typing import Any, Final

import numpy as np
from numba import cuda

from fedjob_client._cuda.kernels import (
    METRICS,
    Shape,
    gradient_kernel,
    max_tiles,
    reduction_kernel,
    rows_per_tile,
)
from fedjob_client._gpu import named
from fedjob_client._models.model import Model, Sums
from fedjob_client.data.dataset import Split
from fedjob_client.errors import DataError, GpuOutOfMemoryError, GpuUnavailableError
from fedjob_client.trainer import Array, Params

PIECE_BYTES: Final = 32 * 2**20
"""Memory for the examples that are copied at a time: enough for the full speed of the bus."""
SMALL_OUTPUTS: Final = 64
"""With at most this many outputs, more threads, or *lanes*, share the tiles of each output."""


class _Memory:
    """Memory for ``rows`` examples: a buffer on the device, or a page-locked stage for copying one piece to it."""

    def __init__(self, make_array: Callable[..., Any], shape: Shape, rows: int, label_type: Any) -> None:
        size = (shape.features, rows) if shape.is_narrow else (rows, shape.features)
        self.examples = make_array(size, dtype=np.float32)
        """``(features, n)`` if the shape is narrow, else ``(n, features)``."""
        self.labels = make_array(rows, dtype=label_type)
        self.filled = cuda.event()
        self.used = cuda.event()


class Buffers:
    """Examples on the device, and the launches of the kernels over them.

    Args:
        link: ``linear``, ``logistic`` or ``softmax``.
        split: The examples.
        shape: Sizes of the kernels.
        is_streamed: Copy the examples for each gradient, piece by piece through two buffers, instead of keeping them.
    """

    def __init__(self, link: str, split: Split, shape: Shape, *, is_streamed: bool) -> None:
        self._link = link
        self._split = split
        self._shape = shape
        self._is_streamed = is_streamed
        self._compute = cuda.stream()
        self._copy = cuda.stream()
        self._partials = cuda.device_array((max_tiles(shape, len(split)), shape.outputs), dtype=np.float64)
        self._totals = cuda.device_array(shape.outputs, dtype=np.float64)
        self._params = cuda.device_array((shape.features + 1, shape.classes), dtype=np.float32)
        self._params_staged = cuda.pinned_array((shape.features + 1, shape.classes), dtype=np.float32)
        self._totals_staged = cuda.pinned_array(shape.outputs, dtype=np.float64)
        self._order = cuda.device_array(1, dtype=np.int32)
        self._order_staged = cuda.pinned_array(1, dtype=np.int32)
        label_type = np.int32 if link == "softmax" else np.float32
        self._piece = piece_rows(shape, len(split))
        sizes = (self._piece, self._piece) if is_streamed else (len(split),)
        self._buffers = [_Memory(cuda.device_array, shape, rows, label_type) for rows in sizes]
        stages = [_Memory(cuda.pinned_array, shape, self._piece, label_type) for _ in range(2)]
        self._stages = itertools.cycle(stages)
        if not is_streamed:
            for begin in range(0, len(split), self._piece):
                piece = slice(begin, min(begin + self._piece, len(split)))
                self._fill(self._buffers[0], begin, piece)
            self._copy.synchronize()
            self._stages = itertools.cycle(())  # frees the page-locked memory

    def totals(self, params: Params, rows: Array | None) -> Any:
        """Return the sums over examples without constant factors. They are valid until the next call."""
        count = len(self._split) if rows is None else len(rows)
        tile_rows = rows_per_tile(self._shape, count)
        self._params_staged[:-1] = params["w"].reshape(self._shape.features, self._shape.classes)
        self._params_staged[-1] = params["b"]
        self._params.copy_to_device(self._params_staged, stream=self._compute)
        if self._is_streamed:
            self._stream(rows, count, tile_rows)
        else:
            if rows is not None:
                self._send_order(rows)
            self._launch(self._buffers[0], slice(0, count), tile_rows, gathers=rows is not None)
        self._add_tiles(math.ceil(count / tile_rows))
        self._totals.copy_to_host(self._totals_staged, stream=self._compute)
        self._compute.synchronize()
        return self._totals_staged

    def _stream(self, rows: Array | None, count: int, tile_rows: int) -> None:
        """Copy and use the examples part by part."""
        step = max(self._piece // tile_rows, 1) * tile_rows  # whole tiles, and at least one
        for begin, buffer in zip(range(0, count, step), itertools.cycle(self._buffers), strict=False):
            part = slice(begin, min(begin + step, count))
            self._fill(buffer, 0, part if rows is None else rows[part])
            buffer.filled.wait(self._compute)
            self._launch(buffer, part, tile_rows, gathers=False)
            buffer.used.record(self._compute)

    def _launch(self, buffer: _Memory, part: slice, tile_rows: int, *, gathers: bool) -> None:
        """Sum the tiles of some examples. With ``gathers``, they are the rows of `_send_order`, else consecutive."""
        count = part.stop - part.start
        kernel = gradient_kernel(self._link, self._shape, gathers=gathers)
        num_tiles = math.ceil(count / tile_rows)
        first_tile = part.start // tile_rows
        kernel[num_tiles, self._shape.threads, self._compute](
            buffer.examples,
            buffer.labels,
            self._order,
            self._params,
            self._partials,
            count,
            tile_rows,
            first_tile,
        )

    def _add_tiles(self, tiles: int) -> None:
        outputs = self._shape.outputs
        if outputs <= SMALL_OUTPUTS:
            width = 16  # outputs per block
            lanes = 64
        else:
            width = 32
            lanes = 8
        is_simulated = self._shape.threads < 32
        if is_simulated:  # its threads are slow
            width = min(width, outputs, 8)
            lanes = 2
        reduce = reduction_kernel(width, lanes)
        num_blocks = math.ceil(outputs / width)
        reduce[num_blocks, (width, lanes), self._compute](self._partials, tiles, self._totals)

    def _send_order(self, rows: Array) -> None:
        """Copy row numbers to the device. The memory is reused, and grows with the largest batch."""
        if self._order.shape[0] < len(rows):
            self._order = cuda.device_array(len(rows), dtype=np.int32)
            self._order_staged = cuda.pinned_array(len(rows), dtype=np.int32)
        self._order_staged[: len(rows)] = rows  # not in use: `totals` waits for the stream before it returns
        self._order[: len(rows)].copy_to_device(self._order_staged[: len(rows)], stream=self._compute)

    def _fill(self, buffer: _Memory, begin: int, rows: Any) -> None:
        """Copy a piece of examples into a buffer from row ``begin`` on, after the kernels that use it."""
        stage = next(self._stages)
        stage.used.synchronize()
        x = self._split.x[rows]
        y = self._split.y[rows]
        size = len(y)
        end = begin + len(y)
        try:
            with np.errstate(over="raise"):
                staged_rows = stage.examples[:, :size].T if self._shape.is_narrow else stage.examples[:size]
                staged_rows[:] = x
                stage.labels[:size] = y
        except FloatingPointError:
            raise DataError("the data have values beyond float32, which a GPU computes in: use device CPU") from None
        buffer.used.wait(self._copy)
        if self._shape.is_narrow:
            for j in range(self._shape.features):
                buffer.examples[j, begin:end].copy_to_device(stage.examples[j, :size], stream=self._copy)
        else:
            buffer.examples[begin:end].copy_to_device(stage.examples[:size], stream=self._copy)
        buffer.labels[begin:end].copy_to_device(stage.labels[:size], stream=self._copy)
        stage.used.record(self._copy)
        buffer.filled.record(self._copy)


def piece_rows(shape: Shape, examples: int) -> int:
    """Return the number of examples to copy at a time: at least a tile."""
    row_bytes = 4 * (shape.features + 1)  # features and label
    rows = max(PIECE_BYTES // row_bytes, rows_per_tile(shape, examples))
    return min(rows, examples)


class GpuGradient:
    """Computes gradients of a model over one client's examples.

    The examples are copied to the GPU once. If they do not fit, or memory runs out later, they are streamed, which does
    not change the bits of the results (see `fedjob_client._cuda.kernels`).

    Args:
        link: ``linear``, ``logistic`` or ``softmax``.
        split: Examples as rows of features; labels are classes except for ``linear``.
        shape: Sizes of the kernels.

    Raises:
        DataError: A value exceeds float32, or a label is not a class.
        GpuOutOfMemoryError: Not even the pieces of streamed examples fit.
        GpuFailedError: A kernel or the GPU failed.
    """

    def __init__(self, link: str, split: Split, shape: Shape) -> None:
        classes = max(shape.classes, 2)
        if link != "linear" and len(split) and (split.y.min() < 0 or split.y.max() >= classes):
            raise DataError(
                f"the data have labels from {split.y.min()} to {split.y.max()}, the model {classes} classes"
            )
        self._link = link
        self._split = split
        self._shape = shape
        self._is_streamed = False
        self._buffers: Buffers | None = None

    def __call__(self, params: Params, out: Params, rows: Array | None = None) -> Sums:
        """Write the gradient of the mean loss to ``out``.

        Args:
            params: ``w`` and ``b``.
            out: Arrays like ``params``; overwritten.
            rows: Row numbers of a batch; ``None`` for all examples.

        Returns:
            Sums of the metrics at ``params``.
        """
        totals = self._totals(params, rows)
        count = len(self._split) if rows is None else len(rows)
        factor = 2.0 if self._link == "linear" else 1.0  # the kernel leaves out the 2 in the derivative of e²
        gradient = totals[:-METRICS].reshape(self._shape.features + 1, self._shape.classes) * (factor / count)
        out["w"][...] = gradient[:-1].reshape(out["w"].shape)
        out["b"][...] = gradient[-1]
        loss, correct = totals[-METRICS:]
        return Sums(float(loss), int(correct) if np.isfinite(correct) else 0)

    def _totals(self, params: Params, rows: Array | None) -> Array:
        while True:
            try:
                with named(f"training {self._link} regression on the GPU"):
                    if self._buffers is None:
                        self._buffers = Buffers(self._link, self._split, self._shape, is_streamed=self._is_streamed)
                    totals: Array = self._buffers.totals(params, rows)
                    return totals
            except GpuOutOfMemoryError as error:
                if self._is_streamed:
                    piece = piece_rows(self._shape, len(self._split))
                    needed = piece * (self._shape.features + 1) * 4 * 2  # float32, in two buffers
                    raise GpuOutOfMemoryError(
                        f"the GPU has no memory for {piece} examples at a time ({needed} bytes in addition to the "
                        "kernels); use a GPU that no other program uses, or fewer features"
                    ) from error
            self._buffers = None
            self._is_streamed = True


TRIED_EXAMPLES: Final = 5
CLOSE: Final = 1e-5


def try_out(link: str, model: Model, shape: Shape) -> None:
    """Compile the kernels, and compare a small gradient with the CPU's.

    Args:
        link: ``linear``, ``logistic`` or ``softmax``.
        model: The same model on the CPU.
        shape: Sizes of the kernels.

    Raises:
        GpuUnavailableError: The gradients differ.
    """
    x = np.arange(TRIED_EXAMPLES * shape.features).reshape(TRIED_EXAMPLES, -1) % 7 - 3  # whole numbers from -3 to 3
    tried = Split(x=x.astype(model.dtype), y=np.arange(TRIED_EXAMPLES) % max(shape.classes, 2))
    size = (shape.features, shape.classes) if link == "softmax" else (shape.features,)
    params = {"w": np.zeros(size, model.dtype), "b": np.zeros(shape.classes, model.dtype)}
    on_gpu = {name: np.empty_like(array) for name, array in params.items()}
    expected = {name: np.empty_like(array) for name, array in params.items()}
    sums = GpuGradient(link, tried, shape)(params, on_gpu)
    reference = model.gradient(params, tried.x, tried.y, expected)
    agree = all(np.allclose(on_gpu[name], expected[name], rtol=CLOSE, atol=CLOSE) for name in params)
    if not agree or not np.isclose(sums.loss, reference.loss, rtol=CLOSE) or sums.correct != reference.correct:
        raise GpuUnavailableError("the kernels' results differ between this GPU and the CPU; please report this")
