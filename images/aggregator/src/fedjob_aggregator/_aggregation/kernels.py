"""The inner loops of aggregation in Numba: scan an update, add it to the sums, and convert weights of 16 bits.

Importing this module compiles the first two or loads them from the cache, which takes a second. The others wait for
their first use, since most jobs have no 16 bits. Imported only by
`fedjob_aggregator._aggregation.accumulator`, after ``NUMBA_CACHE_DIR`` is set.

All loops release the interpreter's lock and vectorise: the scan is an integer maximum instead of a test for NaN with a
boolean, and the fold has no reduction (measured: either would cost more than half of the speed).
"""

import numpy as np
import numpy.typing as npt
from numba import float32, int64, njit, types, uint32, void

from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._numerics.tensors import DType

_VALUES = types.Array(float32, 1, "C", readonly=True)
_SUMS = types.Array(int64, 1, "C")


@njit(uint32(_VALUES), cache=True, nogil=True)
def scan(values: npt.NDArray[np.float32]) -> np.uint32:  # pragma: no cover - compiled
    """Return the bits of the largest float32, without its sign; infinity and then NaN are the largest."""
    # Without the sign bit, floats have the same order as their bits read as integers.
    bits = values.view(np.uint32)
    top = np.uint32(0)
    for index in range(bits.size):
        top = max(top, np.uint32(bits[index] & np.uint32(0x7FFFFFFF)))
    return top


@njit(void(_SUMS, _VALUES, int64, int64), cache=True, nogil=True)
def fold(
    sums: npt.NDArray[np.int64], values: npt.NDArray[np.float32], scale_bits: int, weight: int
) -> None:  # pragma: no cover - compiled
    """Add weight * rint(value * 2^scaleBits) to every sum; exact unless a value is too large for 64-bit sums."""
    scale = np.float64(int64(1) << scale_bits)
    for index in range(values.size):
        sums[index] += np.int64(np.rint(np.float64(values[index]) * scale)) * weight


def halve(values: npt.NDArray[np.float32], out: AnyArray) -> None:
    """Do the same as `halves.halve`."""
    _halve(values, out.view(np.uint16), out.dtype == DType.BF16.numpy)


def difference(weights: AnyArray, base: npt.NDArray[np.float32]) -> npt.NDArray[np.float32]:
    """Do the same as `halves.difference`, for flat arrays and a base in float32."""
    steps = np.empty(base.size, np.float32)
    _subtract(weights.view(np.uint16), base, steps, weights.dtype == DType.BF16.numpy)
    return steps


@njit()
def _to_bfloat16(bits: np.uint32) -> np.uint16:  # pragma: no cover - compiled
    return np.uint16(np.uint32(bits + 0x7FFF + ((bits >> 16) & 1)) >> 16)


@njit()
def _from_bfloat16(bits: np.uint16) -> np.float32:  # pragma: no cover - compiled
    return np.uint32(bits << 16).view(np.float32)


@njit()
def _to_float16(bits: np.uint32) -> np.uint16:  # pragma: no cover - compiled
    """Round a finite float32. Numba has no float16 on processors."""
    size = np.uint32(bits & 0x7FFFFFFF)
    # The exponent's bias is 112 less, and 13 bits of the fraction go. A size that is too large becomes infinite.
    normal = min(np.uint32(np.uint32(size - (112 << 23) + 0xFFF + ((size >> 13) & 1)) >> 13), np.uint32(0x7C00))
    # Beside 0.5, floats are 2^-24 apart, like the subnormal float16. So this addition rounds to them.
    beside_half = np.float32(np.uint32(size).view(np.float32) + np.float32(0.5))
    subnormal = np.uint32(np.float32(beside_half).view(np.uint32) - 0x3F000000)
    return np.uint16(((bits >> 16) & 0x8000) | (subnormal if size < (113 << 23) else normal))


@njit()
def _from_float16(bits: np.uint16) -> np.float32:  # pragma: no cover - compiled
    size = np.uint32(bits & 0x7FFF)
    normal = np.uint32((size << 13) + ((224 << 23) if size >= 0x7C00 else (112 << 23)))
    subnormal = np.float32(np.float32(size) * np.float32(2.0**-24)).view(np.uint32)
    return np.uint32(((bits & 0x8000) << 16) | (subnormal if size < 0x400 else normal)).view(np.float32)


@njit(cache=True, nogil=True)
def _halve(
    values: npt.NDArray[np.float32],
    out: npt.NDArray[np.uint16],
    is_bfloat16: bool,  # noqa: FBT001 - for Numba
) -> None:  # pragma: no cover - compiled
    bits = values.view(np.uint32)
    if is_bfloat16:
        for index in range(bits.size):
            out[index] = _to_bfloat16(bits[index])
    else:
        for index in range(bits.size):
            out[index] = _to_float16(bits[index])


@njit(cache=True, nogil=True)
def _subtract(
    weights: npt.NDArray[np.uint16],
    base: npt.NDArray[np.float32],
    out: npt.NDArray[np.float32],
    is_bfloat16: bool,  # noqa: FBT001 - for Numba
) -> None:  # pragma: no cover - compiled
    bits = base.view(np.uint32)
    if is_bfloat16:
        for index in range(bits.size):
            out[index] = _from_bfloat16(weights[index]) - _from_bfloat16(_to_bfloat16(bits[index]))
    else:
        for index in range(bits.size):
            out[index] = _from_float16(weights[index]) - _from_float16(_to_float16(bits[index]))
