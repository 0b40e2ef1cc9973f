"""The units in which the gradients and losses of boosted trees become integers, chosen so that no total overflows.

Sums of integers are the same in any order. The aggregator chooses the units of a round, and the sites round to them. A
cell of a histogram has two int64. One is the sum of the gradients. The other is *packed*: it has the sum of the
curvatures in its high bits, and the number of rows in its low ones.

Take a million rows, which need 20 bits, and two classes. A gradient is at most 1, so with the unit 2⁻⁴² the total stays
below 2⁶². A curvature is at most 1/4. It has 63 - 2 · 20 = 23 bits, and so the unit 2⁻²⁵.
"""

import math
from dataclasses import dataclass
from typing import Final

from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._trees.boosting.arrays import Array

MAX_ROW_BITS: Final = 26
"""The most bits for the number of rows, so that 11 bits are left for each row's curvature."""
MAGNITUDES: Final = range(-900, 200, 4)
"""The powers of two by which errors are counted. The last is far above all labels, which are within float32."""
_LIMB: Final = 2.0**25
"""The base of the two *limbs*, high and low, in which the kernels sum a loss. Their sums are exact in float64."""
_MOST_BITS: Final = 50
"""The most bits of one row's integer, since the kernels round it within a float64."""
_LOSS_BITS: Final = 11
"""A row's loss of a classification counts up to two to this power, times its weight."""


@dataclass(frozen=True, slots=True)
class Units:
    """The powers of two of one round."""

    classes: int
    """The number of classes, or 0 if the trees predict a number."""
    row_bits: int
    """All sites have fewer rows than two to this power."""
    magnitude: int
    """No gradient is larger than two to this power."""

    @property
    def is_regression(self) -> bool:
        """True if the trees predict a number."""
        return not self.classes

    @property
    def gradient(self) -> float:
        """The value of 1 in a sum of gradients."""
        bits_per_row = min(62 - self.row_bits, _MOST_BITS)
        return math.ldexp(1.0, self.magnitude - bits_per_row)

    @property
    def curvature(self) -> float:
        """The value of 1 in a sum of curvatures. In a regression, each row's curvature is exactly 1."""
        if self.is_regression:
            return 1.0
        # A curvature is at most 2⁻² of the largest gradient for two classes, and 2⁻¹ of it for more.
        largest = self.magnitude - (2 if self.classes == 2 else 1)
        bits_per_row = min(63 - 2 * self.row_bits, _MOST_BITS)  # the count and the summing each take `row_bits`
        return math.ldexp(1.0, largest - bits_per_row)

    def rows(self, packed: int) -> int:
        """Return the rows of a cell."""
        return packed & ((1 << self.row_bits) - 1)


def weights_magnitude(preparation: Preparation) -> int:
    """Return the magnitude of a classification, whose gradients are at most the weights of the classes."""
    return math.ceil(math.log2(max(preparation.class_weights or (1.0,))))


def loss_factor(classes: int, magnitude: int) -> float:
    """Return the factor that brings a row's loss, or the error of a number, below 1."""
    return math.ldexp(1.0, -magnitude - (_LOSS_BITS if classes else 0))


def total_loss(classes: int, magnitude: int, limbs: Array) -> float:
    """Return the log loss or the squared error, from the sums of the two limbs of the rows' scaled losses."""
    high, low = limbs
    scaled_loss = float(high + low / _LIMB) / _LIMB
    factor = loss_factor(classes, magnitude)
    if classes:
        return scaled_loss / factor
    return scaled_loss / factor / factor  # a regression scales each error before it squares it
