"""Numba kernels of built-in models, which import this module for large problems only. Compiled at the first call.

There are two sets for the CPU: the full-batch gradient of logistic regression, and the patches and pooling of the
convolutional network. Both only save time; the models' NumPy code defines the results.
"""

import math
from typing import Any, Final

import numba
import numpy as np

from fedjob_client.trainer import Array

ZERO: Final = np.float32(0)
ONE: Final = np.float32(1)

# Logistic regression. These kernels read the data once where NumPy reads it several times.
# `fedjob_client._models.logistic` is the reference.

BLOCK: Final = 512
"""Examples per block: its scores (2 KiB) and a column of it stay in the first-level cache."""
LOG2_E: Final = np.float32(1 / math.log(2))
LN2_HIGH: Final = np.float32(355 / 512)
"""ln 2 to nine bits, so that its product with a small integer is exact."""
LN2_LOW: Final = np.float32(math.log(2) - 355 / 512)
TAYLOR: Final = tuple(np.float32(1 / math.factorial(power)) for power in range(8))
T0, T1, T2, T3, T4, T5, T6, T7 = TAYLOR
LOWEST: Final = np.float32(-87.0)
"""Lower bound of arguments: exp of less is not a normal float32."""
BIAS: Final = np.int32(127)
"""The offset of the exponent in the bits of a float32."""
MANTISSA_BITS: Final = np.int32(23)
HALF: Final = np.float32(0.5)

# Sums may be reordered for vectorisation, always in the same way on one type of CPU.
REORDER: Final = {"reassoc", "contract", "nsz"}


@numba.njit(nogil=True, cache=True)
def _exp_of_minus_abs(scores: Array, powers: Array, out: Array) -> None:
    """Write exp(-|scores|) to ``out``, with an error below 2e-7: exp(v) = 2^k · exp(r), |r| <= ln(2)/2."""
    bits = powers.view(np.int32)
    for i in range(scores.size):
        v = max(-abs(scores[i]), LOWEST)
        k = np.floor(v * LOG2_E + HALF)
        bits[i] = (np.int32(k) + BIAS) << MANTISSA_BITS  # makes powers[i] the float 2^k
        r = (v - k * LN2_HIGH) - k * LN2_LOW
        out[i] = T0 + r * (T1 + r * (T2 + r * (T3 + r * (T4 + r * (T5 + r * (T6 + r * T7))))))
    for i in range(scores.size):
        out[i] *= powers[i]


@numba.njit(nogil=True, cache=True, fastmath=REORDER)
def _scores(columns: Array, begin: int, w: Array, b: np.float32, out: Array) -> None:
    """Write ``x · w + b`` for the block of examples from ``begin``."""
    for i in range(out.size):
        out[i] = b
    for j in range(columns.shape[0]):
        weight = w[j]
        column = columns[j, begin : begin + out.size]
        for i in range(out.size):
            out[i] += weight * column[i]


@numba.njit(nogil=True, cache=True, fastmath=REORDER)
def _errors(scores: Array, tails: Array, y: Array) -> tuple[float, float, int]:
    """Replace the scores by ``p - y``; return the sums of losses, errors and correct answers.

    With ``tail = exp(-|score|)``, a loss is ``log(1 + tail) + max(score, 0) - y · score``. The factors ``1 + tail`` are
    multiplied, so that a block needs only one logarithm.
    """
    product = 1.0
    linear = 0.0
    total = 0.0
    right = 0
    for i in range(scores.size):
        score = scores[i]
        tail = tails[i]
        label = y[i]
        product *= np.float64(ONE + tail)  # at most 2^512
        linear += np.float64(max(score, ZERO) - label * score)
        right += (score > ZERO) == (label > HALF)
        probability = (ONE if score > ZERO else tail) / (ONE + tail)
        error = probability - label
        scores[i] = error
        total += np.float64(error)
    return np.log(product) + linear, total, right


@numba.njit(nogil=True, cache=True, fastmath=REORDER)
def _add_products(columns: Array, begin: int, errors: Array, gradient: Array) -> None:
    """Add ``Xᵀ errors`` of a block to the gradient."""
    for j in range(columns.shape[0]):
        column = columns[j, begin : begin + errors.size]
        dot = ZERO
        for i in range(errors.size):
            dot += column[i] * errors[i]
        gradient[j] += np.float64(dot)


@numba.njit(nogil=True, cache=True)
def logistic(columns: Array, y: Array, w: Array, b: np.float32, gradient: Array) -> tuple[float, float, int]:
    """Sum over all examples what the gradient and the metrics need.

    Args:
        columns: Features by column, C order: ``(features, n)`` float32.
        y: Labels 0 and 1, ``(n,)`` float32.
        w: Weights ``(features,)`` float32.
        b: Intercept.
        gradient: Zeros in float64, to which ``Xᵀ(p - y)`` is added.

    Returns:
        The sum of the losses, ``Σ(p - y)``, the number of correct answers. Sums are float32 within blocks and float64
        across them: the result is within 1e-5 · n · max|X| of the exact one.
    """
    scores = np.empty(BLOCK, dtype=np.float32)
    tails = np.empty(BLOCK, dtype=np.float32)
    powers = np.empty(BLOCK, dtype=np.float32)
    loss = 0.0
    errors = 0.0
    right = 0
    for begin in range(0, y.size, BLOCK):
        size = min(BLOCK, y.size - begin)
        block = scores[:size]
        tail = tails[:size]
        _scores(columns, begin, w, b, block)
        _exp_of_minus_abs(block, powers[:size], tail)
        block_loss, block_errors, block_right = _errors(block, tail, y[begin : begin + size])
        _add_products(columns, begin, block, gradient)
        loss += block_loss
        errors += block_errors
        right += block_right
    return loss, errors, right


# The convolutional network: everything around its matrix products. `fedjob_client._models.cnn` is the reference.
#
# All arrays are float32 in C order unless it says otherwise. A kernel has k x k pixels, and ``r = k // 2`` pixels of
# zeros surround a padded image.
#
# The second convolution is the sum of k matrix products, one for each row of the kernel. ``rows[y, image, x]`` holds
# the k pixels around x in row y, with their channels end to end. The product for the kernel's row dy reads the view
# ``rows[dy:]``. So each pixel is copied k times, where whole patches would need k · k copies.

DEAD: Final = np.uint8(4)
"""The argmax of a pooled value that relu set to 0: no gradient flows back through it."""


@numba.njit(nogil=True, cache=True)
def columns(planes: Array, k: int, out: Array) -> None:
    """Patches by column: ``out[(dy, dx, channel), (image, y, x)]`` from padded planes ``(n, channels, …, …)``."""
    n, channels, padded_height, padded_width = planes.shape
    height = padded_height - k + 1
    width = padded_width - k + 1
    for dy in range(k):
        for dx in range(k):
            for channel in range(channels):
                row = (dy * k + dx) * channels + channel
                for i in range(n):
                    for y in range(height):
                        begin = (i * height + y) * width
                        for x in range(width):
                            out[row, begin + x] = planes[i, channel, y + dy, x + dx]


@numba.njit(nogil=True, cache=True)
def _pooled(first: float, second: float, third: float, fourth: float, bias: float) -> tuple[Any, Any]:
    """Return the largest of four pixels after bias and relu, and its argmax: 0 to 3, the first at ties, or `DEAD`."""
    top = first
    argmax = np.uint8(0)
    argmax = np.uint8(1) if second > top else argmax
    top = max(top, second)
    argmax = np.uint8(2) if third > top else argmax
    top = max(top, third)
    argmax = np.uint8(3) if fourth > top else argmax
    top = max(top, fourth) + bias
    return max(top, ZERO), argmax if top > ZERO else DEAD


@numba.njit(nogil=True, cache=True)
def pool_first(z: Array, bias: Array, r: int, out: Array, argmaxes: Array) -> None:
    """Pool ``z`` (n, height, width, c) into the middle of padded ``out``; ``argmaxes`` (n, height/2, width/2, c)."""
    n, height, width, channels = argmaxes.shape
    for i in range(n):
        for y in range(height):
            above = z[i, 2 * y]
            below = z[i, 2 * y + 1]
            for x in range(width):
                for j in range(channels):
                    out[i, y + r, x + r, j], argmaxes[i, y, x, j] = _pooled(
                        above[2 * x, j], above[2 * x + 1, j], below[2 * x, j], below[2 * x + 1, j], bias[j]
                    )


@numba.njit(nogil=True, cache=True)
def rows(a: Array, k: int, out: Array) -> None:
    """``out[y, image, x, (dx, channel)]`` from padded images; its first and last r rows are zero and stay so."""
    height, n, width, length = out.shape
    channels = length // k
    r = k // 2
    for y in range(r, height - r):
        for i in range(n):
            for x in range(width):
                for dx in range(k):
                    for j in range(channels):
                        out[y, i, x, dx * channels + j] = a[i, y, x + dx, j]


@numba.njit(nogil=True, cache=True)
def add_rows(parts: Array, out: Array) -> None:
    """Sum the k products ``parts`` (k, …) in their order."""
    for i in range(out.size):
        out[i] = parts[0, i]
    for part in range(1, parts.shape[0]):
        for i in range(out.size):
            out[i] += parts[part, i]


@numba.njit(nogil=True, cache=True)
def pool_second(z: Array, bias: Array, out: Array, argmaxes: Array) -> None:
    """Pool ``z`` (height, n, width, c) to ``out`` and ``argmaxes`` (n, height/2, width/2, c)."""
    n, height, width, channels = argmaxes.shape
    for i in range(n):
        for y in range(height):
            above = z[2 * y, i]
            below = z[2 * y + 1, i]
            for x in range(width):
                for j in range(channels):
                    out[i, y, x, j], argmaxes[i, y, x, j] = _pooled(
                        above[2 * x, j], above[2 * x + 1, j], below[2 * x, j], below[2 * x + 1, j], bias[j]
                    )


@numba.njit(nogil=True, cache=True)
def unpool_second(delta: Array, argmaxes: Array, k: int, out: Array, out_rows: Array, bias: Array) -> None:
    """Pass the derivative ``delta`` back through `pool_second`, and add it to the gradient of the ``bias``.

    Each value goes to the pixel that was the largest of its four. ``out_rows`` gets the same in the layout of `rows`.
    ``out`` (height, n, width, c) and ``out_rows`` (height + 2r, n, width, k · c) are overwritten.
    """
    _, n, width, channels = out.shape
    _, half_height, half_width, _ = argmaxes.shape
    r = k // 2
    out[:] = ZERO
    out_rows[:] = ZERO
    for i in range(n):
        for y in range(half_height):
            for x in range(half_width):
                for j in range(channels):
                    argmax = argmaxes[i, y, x, j]
                    if argmax < DEAD:
                        value = delta[i, y, x, j]
                        row = 2 * y + (argmax >> 1)
                        column = 2 * x + (argmax & 1)
                        bias[j] += value
                        out[row, i, column, j] = value
                        # The pixel is neighbour dx of the one at column + r - dx, if that lies within the image.
                        for dx in range(max(0, column + r - width + 1), min(k, column + r + 1)):
                            out_rows[row + r, i, column + r - dx, dx * channels + j] = value


@numba.njit(nogil=True, cache=True)
def unpool_first(delta: Array, argmaxes: Array, out: Array, bias: Array) -> None:
    """Undo `pool_first` from ``delta`` (height/2, n, width/2, c) to ``out`` (n, height, width, c); add to the bias."""
    n, half_height, half_width, channels = argmaxes.shape
    out[:] = ZERO
    for i in range(n):
        for y in range(half_height):
            for x in range(half_width):
                for j in range(channels):
                    argmax = argmaxes[i, y, x, j]
                    if argmax < DEAD:
                        value = delta[y, i, x, j]
                        bias[j] += value
                        out[i, 2 * y + (argmax >> 1), 2 * x + (argmax & 1), j] = value
