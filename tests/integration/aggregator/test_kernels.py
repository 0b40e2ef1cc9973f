"""The compiled loops against NumPy and the reference, on the same cases."""

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from hypothesis.extra import numpy as hnp

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_protocol._numerics.accumulator import INFINITY_BITS, NumpyKernels
from tests.support.exact_mean import weighted_sum

NUMPY = NumpyKernels()
VALUES = hnp.arrays(np.float32, st.integers(0, 300), elements=st.floats(width=32, min_value=-4096, max_value=4096))
TIES = np.array([0.5, 1.5, -0.5, -2.5, 2.0**-149, -0.0, 2.0**31, -(2.0**31)], np.float32)


@pytest.fixture(scope="module")
def numba():
    choice = KernelChoice()
    choice.prepare(1 << 20)
    choice._warming.join()
    assert not isinstance(choice.current, NumpyKernels)
    return choice.current


@settings(max_examples=200, deadline=None)
@example(TIES, 0, 1, 0)
@example(TIES, 1, 1, 0)
@example(TIES, 30, 1, 0)
@given(VALUES, st.integers(0, 30), st.integers(0, 2**20), st.integers(-(2**60), 2**60))
def test_the_compiled_fold_has_the_bits_of_numpy_and_of_the_reference(numba, values, scale_bits, weight, start):
    values.flags.writeable = False
    sums = np.full(values.size, start, np.int64), np.full(values.size, start, np.int64)
    numba.fold(sums[0], values, scale_bits, weight)
    NUMPY.fold(sums[1], values, scale_bits, weight)
    expected = [start + value for value in weighted_sum([(values, weight)], scale_bits)]
    assert sums[0].tolist() == sums[1].tolist() == expected


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(hnp.arrays(np.float32, st.integers(0, 300), elements=st.floats(width=32)))
def test_the_compiled_scan_finds_what_numpy_finds(numba, values):
    assert numba.scan(values) == NUMPY.scan(values)
    assert (numba.scan(values) < INFINITY_BITS) == bool(np.isfinite(values).all())
