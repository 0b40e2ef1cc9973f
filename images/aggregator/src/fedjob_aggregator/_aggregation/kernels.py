"""The two inner loops of aggregation in Numba: find an update's largest value, and add the update to the sums.

Importing this module compiles them or loads them from the cache, which takes a second. Imported only by
`fedjob_aggregator._aggregation.accumulator`, after ``NUMBA_CACHE_DIR`` is set.

Both loops release the interpreter's lock and vectorise: the scan is an integer maximum instead of a test for NaN with a
boolean, and the fold has no reduction (measured: either would cost more than half of the speed).
"""

import numpy as np
import numpy.typing as npt
from numba import float32, int64, njit, types, uint32, void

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
