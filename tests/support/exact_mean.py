"""The weighted mean of `_numerics.fixed_point` in Python's unbounded integers, to compare the aggregator with."""

import numpy as np

from fedjob_protocol._numerics.fixed_point import divisor, quantized


def weighted_sum(updates, scale_bits):
    """Return the exact sum of n * rint(x * 2^scaleBits) for each element of one tensor; updates are (delta, n)."""
    sums = [0] * updates[0][0].size
    for delta, weight in updates:
        for index, value in enumerate(delta.reshape(-1).tolist()):
            sums[index] += weight * quantized(value, scale_bits)
    return sums


def mean(base, sums, total_weight, scale_bits):
    """Return the next value of one tensor."""
    quotients = [float(value) / divisor(total_weight, scale_bits) for value in sums]
    result = base.reshape(-1).astype(np.float64) + np.array(quotients, dtype=np.float64)
    return result.astype(base.dtype).reshape(base.shape)
