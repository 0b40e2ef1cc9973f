"""Fixed-point arithmetic of the sums, and the definition of the weighted mean.

A value x is represented by the integer q = rint(x * 2^scaleBits), ties to even, and weighted by an integer n. A round
sums n * q over its updates in int64. No sum can overflow if every update keeps n * |q| <= 2^62 / participants, a bound
that does not depend on the other updates. The few values beyond it, such as variances of features that are not scaled,
are summed in unbounded integers.

Federated averaging (McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized Data", 2017,
algorithm 1, last line) with deltas instead of models: w_{t+1} = w_t + sum_k (n_k / n) * delta_k. The sum, the divisor
n * 2^scaleBits, their quotient and w_{t+1} are each rounded to float64, and w_{t+1} then to the model's type.

For example, with scaleBits = 2, the deltas 0.3 and 1.0 become 1 and 4. With the weights 3 and 1 their sum is 7, in any
order, and the mean is 7 / (4 * 2^2). Clients send deltas because small numbers keep their precision in float32.
"""

import math
from typing import Final

SUM_TYPE: Final = "<i8"
"""The NumPy type of a sum in an upload."""
SUM_BYTES: Final = 8
SUM_LIMIT: Final = 1 << 62
"""Largest sum of a round: half of int64's range, so that one more addition is always safe."""
LARGEST: Final = 2.0**64
"""Largest absolute value of an update: beyond it the training has diverged."""
MAX_LARGE: Final = 16_384
"""Maximum number of values of an update that do not fit into the sums of 64 bits."""


def factor(scale_bits: int) -> float:
    """Return 2^scaleBits; a float32 multiplied by it is exact in float64."""
    return float(1 << scale_bits)


def quantized(value: float, scale_bits: int) -> int:
    """Return the integer for a finite value; Python's `round` goes to even, as ``rint`` does."""
    return round(value * factor(scale_bits))


def fitting(weight: int, participants: int, scale_bits: int) -> float:
    """Return the largest absolute value of an update that fits into the sums, whatever the other updates are.

    Args:
        weight: Weight of the update.
        participants: Maximum number of updates that the round can have.
        scale_bits: Fixed-point scale of the round.
    """
    if weight == 0:
        return math.inf
    largest_integer = SUM_LIMIT // participants // weight
    largest_float = float(largest_integer)
    if largest_float > largest_integer:  # the conversion has rounded up
        largest_float = math.nextafter(largest_float, 0)
    return largest_float / factor(scale_bits)


def divisor(total_weight: int, scale_bits: int) -> float:
    """Return total weight * 2^scaleBits, by which a sum is divided, rounded once to float64."""
    return float(total_weight << scale_bits)
