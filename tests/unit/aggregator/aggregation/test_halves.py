"""Rounding to 16 bits and subtracting give the same bits in NumPy, in Numba and by their definition."""

import numpy as np
import pytest

from fedjob_aggregator._aggregation import kernels
from fedjob_aggregator._aggregation.downloads import Checksummer
from fedjob_protocol._numerics import halves
from fedjob_protocol._numerics.tensors import HALF_TYPES, DType, encode

EVERY_PATTERN = np.arange(1 << 16, dtype=np.uint16)
both_types = pytest.mark.parametrize("dtype", HALF_TYPES)
both_kernels = pytest.mark.parametrize("loops", [halves, kernels], ids=["numpy", "numba"])


def rounded(loops, values, dtype):
    out = np.empty(values.size, dtype.numpy)
    loops.halve(values, out)
    return out


@pytest.mark.costly
@both_types
@both_kernels
def test_each_value_rounds_to_its_nearest_neighbour_and_a_tie_to_the_even_one(loops, dtype):
    grid = halves.widened(EVERY_PATTERN[: 1 << 15].view(dtype.numpy))
    grid = grid[np.isfinite(grid)].astype(np.float64)
    below = np.arange(grid.size, dtype=np.uint16)  # the pattern after the last is infinity
    ties = (grid + np.append(np.diff(grid), grid[-1] - grid[-2]) / 2).astype(np.float32)
    cases = [
        (grid.astype(np.float32), below),
        (np.nextafter(ties, np.float32(0)), below),
        (ties, below + below % 2),
        (np.nextafter(ties, np.float32(np.inf)), below + 1),
    ]
    for values, expected in cases:
        assert np.array_equal(rounded(loops, values, dtype).view(np.uint16), expected)
        assert np.array_equal(rounded(loops, -values, dtype).view(np.uint16), expected | 0x8000)


@both_kernels
def test_a_value_beyond_float16_becomes_infinite(loops):
    values = np.array([1e5, -1e20, 3e38], np.float32)
    assert rounded(loops, values, DType.F16).tolist() == [np.inf, -np.inf, np.inf]


@pytest.mark.costly
@both_types
@both_kernels
def test_the_difference_is_that_to_the_rounded_base(loops, dtype):
    weights = EVERY_PATTERN.view(dtype.numpy)
    base = np.random.default_rng(0).lognormal(0, 4, weights.size).astype(np.float32)
    with np.errstate(all="ignore"):
        expected = halves.widened(weights) - halves.widened(rounded(halves, base, dtype))
    assert np.array_equal(loops.difference(weights, base), expected, equal_nan=True)


@both_types
@pytest.mark.parametrize("values", [[], [0.5, 2.0], [-3.0, 2.0], [-1.0, 4.0], [-1.0, np.inf], [-np.inf, 1.0]])
def test_the_largest_half_is_found_whatever_its_sign(dtype, values):
    array = rounded(halves, np.array(values, np.float32), dtype)
    assert halves.largest_half(array) == max(map(abs, values), default=0)


def test_bfloat16_takes_part_in_no_arithmetic():
    with pytest.raises(TypeError):
        np.zeros(2, DType.BF16.numpy) + 1


@pytest.mark.parametrize(
    ("dtype", "value", "overflow"), [(DType.F16, 65519, None), (DType.F16, -65520, "w"), (DType.BF16, 1e6, None)]
)
def test_a_checkpoint_names_a_tensor_that_its_type_cannot_hold(dtype, value, overflow):
    file = memoryview(encode({"w": np.array([1, value], np.float32)}))
    checksummer = Checksummer(8, {"w": dtype}, kernels)
    checksummer.feed(file[:-8])
    checksummer.feed(file[-8:])
    assert checksummer.overflow == overflow
