"""Exact sums of updates, for the aggregator and for hosts.

To fold an update is to round each value to a multiple of 2^-scaleBits, multiply it by the client's weight, and add it
to a 64-bit integer. Integer sums do not depend on the order of arrival, so neither does the model. All tensors share
one flat array of shape (elements,). `Accumulator.quotients` divides it into the weighted mean when the round is
committed.
"""

import math
from bisect import bisect_left
from types import ModuleType
from typing import Final, TypeAlias

import numpy as np
import numpy.typing as npt

from fedjob_protocol._numerics import halves
from fedjob_protocol._numerics.array_types import Floats, Values
from fedjob_protocol._numerics.fixed_point import divisor, factor, quantized
from fedjob_protocol._numerics.tensors import TensorSchema

BLOCK_ELEMENTS: Final = 1 << 15
"""Elements that NumPy processes at a time, so that its temporaries stay in the cache."""
INFINITY_BITS: Final = 0x7F800000
"""Bits of float32 infinity; without the sign, every number that is not finite is at least this."""
_SIGNLESS: Final = np.uint32(0x7FFFFFFF)

Sums = npt.NDArray[np.int64]


class NumpyKernels:
    """The loops in NumPy, block by block."""

    def scan(self, values: Values) -> int:
        """Return the bits of the largest absolute value; at least `INFINITY_BITS` if a value is not finite."""
        bits = values.view(np.uint32)  # without their signs, floats have the order of their bits
        largest = 0
        for begin in range(0, bits.size, BLOCK_ELEMENTS):
            magnitudes = bits[begin : begin + BLOCK_ELEMENTS] & _SIGNLESS
            largest = max(largest, int(magnitudes.max()))
        return largest

    def fold(self, sums: Sums, values: Values, scale_bits: int, weight: int) -> None:
        """Add weight * rint(value * 2^scaleBits) to every sum, in place."""
        for begin in range(0, values.size, BLOCK_ELEMENTS):
            block = slice(begin, begin + BLOCK_ELEMENTS)
            scaled = values[block] * np.float32(factor(scale_bits))  # exact, since it only changes the exponent
            integers = np.rint(scaled, out=scaled).astype(np.int64)
            integers *= weight
            sums[block] += integers

    halve = staticmethod(halves.halve)
    difference = staticmethod(halves.difference)


Kernels: TypeAlias = NumpyKernels | ModuleType
"""`NumpyKernels`, or the aggregator's module `kernels`, whose functions do the same."""


class Accumulator:
    """Exact weighted sums of the updates of a round.

    Needs 8 bytes per element, whatever the number of updates, and about 100 for each that is too large for 64 bits.
    """

    def __init__(self, schema: TensorSchema) -> None:
        self._sums = np.zeros(schema.elements, dtype=np.int64)
        self._large: dict[int, int] = {}
        """By index: the sum of the values that do not fit into 64 bits."""
        self._large_indices: list[int] | None = None
        """The sorted indices of `_large`, once they are needed."""

    @property
    def sums(self) -> Sums:
        """The sums of the values that fit into 64 bits."""
        return self._sums

    def reset(self) -> None:
        """Set all sums to zero."""
        self._sums.fill(0)
        self._large.clear()
        self._large_indices = None

    def fold(
        self, kernels: Kernels, begin: int, values: Values, *, scale_bits: int, weight: int, limit: float = math.inf
    ) -> None:
        """Add weight * rint(value * 2^scaleBits) to the sums from index ``begin`` on.

        ``limit`` is the largest absolute value that cannot overflow the sums. Larger ones go into Python's integers.
        """
        if limit < math.inf:
            large = np.flatnonzero(np.abs(values) > limit)
            self._large_indices = None
            for index, value in zip(large.tolist(), values[large].tolist(), strict=True):
                earlier_sum = self._large.get(begin + index, 0)
                self._large[begin + index] = earlier_sum + weight * quantized(value, scale_bits)
            values = values.copy()
            values[large] = 0
        kernels.fold(self._sums[begin : begin + values.size], values, scale_bits, weight)

    def add(self, begin: int, sums: Sums) -> None:
        """Add sums that were folded elsewhere, from index ``begin`` on."""
        self._sums[begin : begin + sums.size] += sums

    def quotients(self, begin: int, count: int, *, total_weight: int, scale_bits: int) -> Floats:
        """Return the mean of some consecutive elements: sum / (total weight * 2^scaleBits)."""
        quotients = self._sums[begin : begin + count].astype(np.float64)
        if self._large_indices is None:
            self._large_indices = sorted(self._large)
        first = bisect_left(self._large_indices, begin)
        end = bisect_left(self._large_indices, begin + count)
        for index in self._large_indices[first:end]:
            quotients[index - begin] = float(int(self._sums[index]) + self._large[index])
        quotients /= divisor(total_weight, scale_bits)
        return quotients


def largest_value(kernels: Kernels, values: Values) -> float:
    """Return the largest absolute value; infinity if one is not finite."""
    bits = kernels.scan(values)
    if bits >= INFINITY_BITS:
        return math.inf
    return float(np.array(bits, dtype=np.uint32).view(np.float32))
