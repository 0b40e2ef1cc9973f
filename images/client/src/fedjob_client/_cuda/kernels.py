"""CUDA kernels of the regressions.

`_models.linear`, ``logistic`` and ``softmax`` are the reference. The functions with these names, the links, replace an
example's scores by the derivatives, and return the loss and whether the answer was correct (1 or 0). A kernel that
*gathers* reads the rows of a batch by their numbers.

The examples are cut into tiles. Each block sums one tile in its shared memory and writes the sums to its own row;
`reduction_kernel` adds the rows in a fixed order, without atomics. Tiles depend only on the numbers of examples,
features and classes, not on the GPU or its free memory. So the same gradient always has the same bits on one type of
GPU, even if the data are streamed through a smaller buffer.

Precision: products and sums within a thread are float32, over at most `ROWS_PER_THREAD` examples (narrow) or one step
of a block (wide); all other sums are float64. `fedjob_client._cuda.gradient` states the resulting error bound.

Memory: ``columns`` and ``rows`` are float32 in C order; ``labels`` float32, or int32 classes for softmax; ``order``
int32 row numbers, read only by kernels that gather; ``params`` float32 ``(features + 1, classes)``, the intercepts
last; ``partials`` float64 ``(tiles, outputs)``.
"""

import math
import sys
import threading
from dataclasses import dataclass
from functools import cache
from types import MappingProxyType
from typing import Any, Final

import numpy as np
from numba import cuda, float32, float64

from fedjob_client._gpu import is_simulated
from fedjob_client.errors import SettingsError

NARROW_FEATURES: Final = 32
"""Maximum number of features with which the weights and sums of one output fit into a thread's registers."""
ROWS_PER_THREAD: Final = 64
"""Maximum number of examples that a thread of a narrow kernel sums in float32 before it continues in float64."""
NARROW_TILES: Final = 1024
"""Enough tiles to keep every multiprocessor busy."""
PARTIAL_BYTES: Final = 32 * 2**20
"""Memory for the sums of all tiles of a wide kernel."""
WIDE_TILES: Final = 2048
MIN_WIDE_TILES: Final = 16
MAX_CLASSES: Final = 128
"""The most classes whose scores for an example fit into the shared memory of a block."""
FEW_CLASSES: Final = 32
SIMULATED_THREADS: Final = 4
"""Threads of a block in the simulator, which uses a Python thread for each."""
SIMULATED_TURN_SECONDS: Final = 1e-4
"""Switch interval of Python threads. Those of the simulator wait for each other, so a short one is much faster."""
METRICS: Final = 2
"""Outputs after the gradient: the sum of the losses, and the number of correct answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """Compile-time sizes of a model's kernels."""

    features: int
    classes: int
    """Scores per example; 1 in linear and logistic regression."""
    threads: int
    """Threads per block; a power of two."""

    @property
    def is_narrow(self) -> bool:
        """True if each thread computes whole examples in its registers."""
        return self.classes == 1 and self.features <= NARROW_FEATURES

    @property
    def parameters(self) -> int:
        """Number of weights and intercepts."""
        return (self.features + 1) * self.classes

    @property
    def outputs(self) -> int:
        """Number of values in a gradient and its metrics."""
        return self.parameters + METRICS


def shape_of(features: int, classes: int, *, threads: int | None = None) -> Shape:
    """Return the shape for a model.

    Args:
        features: Features per example.
        classes: Scores per example.
        threads: Threads per block; by default a number that suits the GPU, or the simulator.

    Raises:
        SettingsError: There are too many classes.
    """
    if classes > MAX_CLASSES:
        raise SettingsError(
            f"device is GPU, but the kernels support at most {MAX_CLASSES} classes, and the data have {classes}: "
            "remove gpus, or set device: CPU"
        )
    if threads is None and is_simulated():
        threads = SIMULATED_THREADS
    elif threads is None:
        is_narrow = classes == 1 and features <= NARROW_FEATURES
        if is_narrow:
            threads = 256
        elif classes <= FEW_CLASSES:
            threads = 128
        else:
            threads = 32
    return Shape(features=features, classes=classes, threads=threads)


def rows_per_tile(shape: Shape, examples: int) -> int:
    """Return the number of examples in each tile but the last: whole steps of a block."""
    steps = math.ceil(examples / shape.threads)  # a block processes one example per thread in each step
    if shape.is_narrow:
        steps_per_tile = min(math.ceil(steps / NARROW_TILES), ROWS_PER_THREAD)
    else:
        steps_per_tile = math.ceil(steps / _max_wide_tiles(shape))
    return steps_per_tile * shape.threads


def max_tiles(shape: Shape, examples: int) -> int:
    """Return an upper bound of the tiles for up to ``examples`` examples."""
    steps = math.ceil(examples / shape.threads)
    if shape.is_narrow:
        tiles_for_all = math.ceil(examples / rows_per_tile(shape, examples))
        return min(steps, max(NARROW_TILES, tiles_for_all))  # fewer examples may have smaller tiles, and so more
    return min(steps, _max_wide_tiles(shape))


def _max_wide_tiles(shape: Shape) -> int:
    return min(max(PARTIAL_BYTES // (8 * shape.outputs), MIN_WIDE_TILES), WIDE_TILES)


def share_arrays_once() -> None:
    """Add a lock to the simulator's arrays in shared memory.

    The simulator of Numba 0.68 creates an array at its first use without a lock: two threads could get different ones.
    """
    from numba.cuda.simulator.kernelapi import FakeCUDAShared  # noqa: PLC0415 - exists in the simulator only
    from numba.np.numpy_support import as_dtype  # noqa: PLC0415 - Numba takes half a second to import

    lock = threading.Lock()

    def array(self: Any, shape: Any, dtype: Any) -> Any:
        caller = sys._getframe(1)  # noqa: SLF001 - the simulator identifies arrays by their line
        call_site = caller.f_code.co_filename, caller.f_lineno
        with lock:
            if call_site not in self._allocations:
                self._allocations[call_site] = np.empty(shape, as_dtype(dtype))
            return self._allocations[call_site]

    FakeCUDAShared.array = array


ZERO: Final = np.float32(0)
HALF: Final = np.float32(0.5)
ONE: Final = np.float32(1)


def linear(scores: Any, label: Any) -> Any:
    """Compute ``e²`` with ``e = score - y``. The factor 2 of the derivative is applied at the end."""
    error = scores[0] - label
    scores[0] = error
    return error * error, 0


def logistic(scores: Any, label: Any) -> Any:
    """Compute ``log(1 + exp(s)) - y s`` by ``exp(-|s|)``, which never overflows, and ``sigmoid(s) - y``."""
    score = scores[0]
    tail = np.float32(math.exp(-abs(score)))
    loss = np.float32(math.log1p(tail)) + max(score, ZERO) - label * score
    right = 1 if (score > ZERO) == (label > HALF) else 0
    scores[0] = (ONE if score > ZERO else tail) / (ONE + tail) - label
    return loss, right


def softmax(scores: Any, label: Any) -> Any:
    """Compute ``log Σ exp(s - max) - (s_y - max)``, and ``softmax(s) - onehot(y)``."""
    best = 0
    for c in range(1, scores.shape[0]):
        if scores[c] > scores[best]:
            best = c
    top = scores[best]
    label_score = scores[label] - top
    total = ZERO
    for c in range(scores.shape[0]):
        scores[c] = np.float32(math.exp(scores[c] - top))
        total += scores[c]
    for c in range(scores.shape[0]):
        scores[c] /= total
    scores[label] -= ONE
    return np.float32(math.log(total)) - label_score, 1 if best == label else 0


LINKS: Final = MappingProxyType({link.__name__: cuda.jit(device=True)(link) for link in (linear, logistic, softmax)})
"""Device functions by the name of the model."""


if is_simulated():
    share_arrays_once()
    sys.setswitchinterval(SIMULATED_TURN_SECONDS)

STAGED: Final = 32
"""Features that a wide kernel stages in shared memory at a time: 128 bytes of each example."""


@cuda.jit(device=True)
def _sum_block(shared, thread, threads):
    """Sum ``shared`` over the threads of a block into its first element, as a tree."""
    cuda.syncthreads()
    half = threads // 2
    while half > 0:
        if thread < half:
            shared[thread] += shared[thread + half]
        cuda.syncthreads()
        half //= 2


@cache
def gradient_kernel(link: str, shape: Shape, *, gathers: bool) -> Any:
    """Return the kernel for a model and a shape. It is compiled at its first launch.

    Launch it with one block of ``shape.threads`` for each tile. Arguments: columns ``(features, n)`` if the shape is
    narrow, else rows ``(n, features)``; labels, order, params, partials; the number of examples; examples per tile; the
    first row of ``partials`` to write.
    """
    make = _narrow if shape.is_narrow else _wide
    return make(LINKS[link], shape, gathers)


def _narrow(link: Any, shape: Shape, gathers: bool) -> Any:  # noqa: FBT001 - a compile-time constant
    """Use one thread per example, with coalesced reads, and weights and sums in registers."""
    features = shape.features
    threads = shape.threads
    # With few features, a thread loads several examples at once to hide the memory's latency.
    if features <= 2:
        unrolled = 4
    elif features <= 8:
        unrolled = 2
    else:
        unrolled = 1
    # Positions in `sums`, after those of the weights: the intercept, the loss, and the number of correct answers.
    bias = features
    losses = features + 1
    rights = features + 2
    # These are constants of the compiled kernel.
    outputs = shape.outputs
    parameters = shape.parameters
    kept = unrolled * features

    @cuda.jit
    def gradient(columns, labels, order, params, partials, examples, rows_per_tile, first_tile):
        thread = cuda.threadIdx.x
        begin = cuda.blockIdx.x * rows_per_tile
        end = min(begin + rows_per_tile, examples)
        weights = cuda.local.array(parameters, float32)
        sums = cuda.local.array(outputs, float32)
        read = cuda.local.array(kept, float32)  # the features of the examples that are loaded at once
        wanted = cuda.local.array(unrolled, float32)  # their labels
        scores = cuda.local.array(1, float32)
        for j in range(features + 1):
            weights[j] = params[j, 0]
        for v in range(outputs):
            sums[v] = ZERO
        position = begin + thread
        while position < end:
            for u in range(unrolled):
                at = min(position + u * threads, end - 1)  # rows after the end are not counted below
                row = order[at] if gathers else at
                wanted[u] = labels[row]
                for j in range(features):
                    read[u * features + j] = columns[j, row]
            for u in range(unrolled):
                if position + u * threads < end:
                    score = weights[bias]
                    for j in range(features):
                        score += weights[j] * read[u * features + j]
                    scores[0] = score
                    loss, right = link(scores, wanted[u])
                    delta = scores[0]  # the link has replaced the score by the loss's derivative
                    for j in range(features):
                        sums[j] += delta * read[u * features + j]
                    sums[bias] += delta
                    sums[losses] += loss
                    sums[rights] += np.float32(right)
            position += unrolled * threads
        shared = cuda.shared.array(threads, float64)
        for v in range(outputs):
            shared[thread] = float64(sums[v])
            _sum_block(shared, thread, threads)
            if thread == 0:
                partials[first_tile + cuda.blockIdx.x, v] = shared[0]
            cuda.syncthreads()

    return gradient


def _wide(link: Any, shape: Shape, gathers: bool) -> Any:  # noqa: FBT001 - a compile-time constant
    """In each step, compute scores with one thread per example, then sums with one thread per feature.

    Both have coalesced reads: the first through a staging area in shared memory, the second directly, mostly from the
    second-level cache. The intercept is a feature that is 1.
    """
    classes = shape.classes
    threads = shape.threads
    padded = STAGED + 1  # avoids bank conflicts when threads read a column

    @cuda.jit
    def gradient(rows, labels, order, params, partials, examples, rows_per_tile, first_tile):
        thread = cuda.threadIdx.x
        begin = cuda.blockIdx.x * rows_per_tile
        end = min(begin + rows_per_tile, examples)
        tile = first_tile + cuda.blockIdx.x
        features = rows.shape[1]
        staged = cuda.shared.array((threads, padded), float32)
        deltas = cuda.shared.array((threads, classes), float32)
        shared = cuda.shared.array(threads, float64)
        scores = cuda.local.array(classes, float32)
        sums = cuda.local.array(classes, float32)
        losses = 0.0
        rights = 0.0
        for base in range(begin, end, threads):
            count = min(threads, end - base)
            # The scores of this thread's example: the intercepts, plus `STAGED` features at a time.
            for c in range(classes):
                scores[c] = params[features, c]
            for first in range(0, features, STAGED):
                width = min(STAGED, features - first)
                for element in range(thread, threads * STAGED, threads):
                    r = element // STAGED
                    j = element % STAGED
                    if r < count and j < width:
                        row = order[base + r] if gathers else base + r
                        staged[r, j] = rows[row, first + j]
                cuda.syncthreads()
                if thread < count:
                    for j in range(width):
                        value = staged[thread, j]
                        for c in range(classes):
                            scores[c] += value * params[first + j, c]
                cuda.syncthreads()
            # Its loss, and the loss's derivatives by the scores, which the block shares as `deltas`.
            if thread < count:
                row = order[base + thread] if gathers else base + thread
                loss, right = link(scores, labels[row])
                losses += float64(loss)
                rights += float64(right)
                for c in range(classes):
                    deltas[thread, c] = scores[c]
            cuda.syncthreads()
            # The gradient for this thread's features, over all examples of the step.
            for j in range(thread, features + 1, threads):
                for c in range(classes):
                    sums[c] = ZERO
                for r in range(count):
                    row = order[base + r] if gathers else base + r
                    value = rows[row, j] if j < features else ONE
                    for c in range(classes):
                        sums[c] += value * deltas[r, c]
                for c in range(classes):
                    before = partials[tile, j * classes + c] if base > begin else 0.0
                    partials[tile, j * classes + c] = before + float64(sums[c])
            cuda.syncthreads()
        for metric in range(2):
            shared[thread] = losses if metric == 0 else rights
            _sum_block(shared, thread, threads)
            if thread == 0:
                partials[tile, (features + 1) * classes + metric] = shared[0]
            cuda.syncthreads()

    return gradient


@cache
def reduction_kernel(width: int, lanes: int) -> Any:
    """Return the kernel that adds the tiles, with blocks of ``(width, lanes)`` threads for ``width`` outputs each.

    Lane l adds the tiles l, l + lanes, …, then the lanes are added as a tree. Arguments: partials, the number of tiles,
    totals ``(outputs,)`` float64.
    """

    @cuda.jit
    def reduce(partials, tiles, totals):
        column = cuda.threadIdx.x
        lane = cuda.threadIdx.y
        output = cuda.blockIdx.x * width + column
        shared = cuda.shared.array((lanes, width), float64)
        total = 0.0
        if output < totals.shape[0]:
            for tile in range(lane, tiles, lanes):
                total += partials[tile, output]
        shared[lane, column] = total
        cuda.syncthreads()
        half = lanes // 2
        while half > 0:
            if lane < half:
                shared[lane, column] += shared[lane + half, column]
            cuda.syncthreads()
            half //= 2
        if lane == 0 and output < totals.shape[0]:
            totals[output] = shared[0, column]

    return reduce
