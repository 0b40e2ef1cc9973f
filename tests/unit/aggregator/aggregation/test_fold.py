"""The fold matches an arbitrary-precision reference exactly, for any order and block size."""

import math

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from hypothesis.extra import numpy as hnp

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_aggregator._aggregation.elements import VerifiedUpload, pieces
from fedjob_aggregator._storage.staging import Sink
from fedjob_protocol._numerics.accumulator import BLOCK_ELEMENTS, INFINITY_BITS, Accumulator, NumpyKernels
from fedjob_protocol._numerics.fixed_point import LARGEST, SUM_LIMIT, fitting, quantized
from fedjob_protocol._numerics.tensors import TensorSchema, decode, read_header
from fedjob_protocol._steps.lazy_arrays import flat_begins, narrowed
from fedjob_protocol.algorithms import AlgorithmError
from tests.support import exact_mean

KERNELS = NumpyKernels()
FLOATS = st.floats(width=32, allow_nan=False, allow_infinity=False)
MODERATE = st.floats(width=32, min_value=-1000, max_value=1000)
UPDATES = st.lists(
    st.tuples(hnp.arrays(np.float32, 7, elements=MODERATE), st.integers(0, 10**6)), min_size=1, max_size=6
)
SCALES = st.integers(0, 40)


def fits(updates, scale_bits):
    return all(np.abs(delta).max() <= fitting(weight, len(updates), scale_bits) for delta, weight in updates)


def folded(updates, scale_bits, base, *, blocks=(7,)):
    schema = TensorSchema.of_arrays({"t": base})
    accumulator = Accumulator(schema)
    for delta, weight in updates:
        begin = 0
        for length in blocks:
            limit = fitting(weight, len(updates), scale_bits)
            part = delta[begin : begin + length]
            accumulator.fold(KERNELS, begin, part, scale_bits=scale_bits, weight=weight, limit=limit)
            begin += length
    return accumulator


def next_values(accumulator, begin, base, **scale):
    """Return base + mean for some elements of the single tensor."""
    mean = accumulator.quotients(begin, base.size, **scale)
    return narrowed(TensorSchema.of_arrays({"t": base}).tensors[0], mean + base)


@pytest.mark.costly
@given(UPDATES, SCALES, st.randoms(use_true_random=False))
def test_sums_are_exact_in_any_order_and_in_any_blocks(updates, scale_bits, random):
    if not fits(updates, scale_bits):
        return
    expected = exact_mean.weighted_sum(updates, scale_bits)
    base = np.zeros(7, np.float32)
    shuffled = random.sample(updates, len(updates))
    for order, blocks in ((updates, (7,)), (shuffled, (1, 2, 4)), (shuffled, (6, 1))):
        assert folded(order, scale_bits, base, blocks=blocks)._sums.tolist() == expected


@pytest.mark.costly
@given(UPDATES, SCALES, hnp.arrays(st.sampled_from([np.dtype("<f4"), np.dtype("<f8")]), 7, elements=MODERATE))
def test_the_mean_has_the_bits_of_the_reference_and_is_near_the_float64_mean(updates, scale_bits, base):
    total = sum(weight for _, weight in updates)
    if total == 0:
        return
    accumulator = folded(updates, scale_bits, base)
    mean = np.concatenate(
        [
            next_values(accumulator, begin, base[begin:end], total_weight=total, scale_bits=scale_bits)
            for begin, end in ((0, 3), (3, 7))
        ]
    )
    expected = exact_mean.mean(base, exact_mean.weighted_sum(updates, scale_bits), total, scale_bits)
    assert mean.dtype == base.dtype
    assert mean.tobytes() == expected.tobytes()
    plain = base.astype(np.float64) + sum(d.astype(np.float64) * w for d, w in updates) / total
    largest = max(float(np.abs(base).max()), *(float(np.abs(d).max()) for d, _ in updates))
    assert np.abs(mean - plain).max() <= 2.0**-scale_bits + 1e-6 * largest


@pytest.mark.costly
@given(
    st.lists(
        st.tuples(
            st.lists(st.integers(-40, 20).map(lambda power: 2.0**power), min_size=7, max_size=7),
            st.integers(1, 10**9),
        ),
        min_size=1,
        max_size=5,
    ),
    st.integers(20, 40),
)
def test_tensors_of_all_magnitudes_have_the_mean_of_the_reference(magnitudes, scale_bits):
    """One tensor spans 1e-12 to 1e6, the numbers of examples 1 to 1e9: some values do not fit into 64 bits."""
    updates = [(np.array(values, np.float32), weight) for values, weight in magnitudes]
    total, base = sum(weight for _, weight in updates), np.zeros(7, np.float64)
    accumulator = folded(updates, scale_bits, base, blocks=(3, 4))
    mean = next_values(accumulator, 0, base, total_weight=total, scale_bits=scale_bits)
    expected = exact_mean.mean(base, exact_mean.weighted_sum(updates, scale_bits), total, scale_bits)
    assert mean.tobytes() == expected.tobytes()


@given(FLOATS, st.integers(0, 2**53), st.integers(1, 100_000), st.integers(0, 52))
def test_values_that_fit_cannot_overflow_together(value, weight, participants, scale_bits):
    product = participants * weight * quantized(abs(value), scale_bits)
    if abs(value) <= fitting(weight, participants, scale_bits):
        assert product <= SUM_LIMIT < np.iinfo(np.int64).max
    else:
        assert product > SUM_LIMIT * (1 - 2**-50) - 2 * participants * weight


@pytest.mark.costly
@given(hnp.arrays(np.float32, st.integers(0, 50), elements=FLOATS))
def test_the_scan_finds_the_largest_absolute_value(values):
    bits = np.array(KERNELS.scan(values), np.uint32).view(np.float32)
    assert float(bits) == max((abs(float(value)) for value in values), default=0.0)


@pytest.mark.parametrize("value", [math.inf, -math.inf, math.nan, -math.nan])
@pytest.mark.parametrize("position", [0, 1, BLOCK_ELEMENTS, 2 * BLOCK_ELEMENTS])
def test_the_scan_finds_a_value_that_is_not_finite_anywhere(value, position):
    values = np.ones(2 * BLOCK_ELEMENTS + 1, np.float32)
    values[position] = value
    values.flags.writeable = False
    assert KERNELS.scan(values) >= INFINITY_BITS


def test_ties_go_to_even():
    values = np.array([0.5, 1.5, 2.5, -0.5, -1.5], np.float32)
    sums = np.zeros(5, np.int64)
    KERNELS.fold(sums, values, 0, 1)
    assert sums.tolist() == [0, 2, 2, 0, -2] == [quantized(float(value), 0) for value in values]


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
def test_no_accepted_update_makes_a_finite_base_infinite(dtype):
    """The largest mean of accepted updates is 2^64, less than half a step at the largest number of either type."""
    base = np.full(2, np.finfo(dtype).max, dtype)
    largest = np.array([LARGEST, -LARGEST], np.float32)
    accumulator = folded([(largest, 1)], 0, base, blocks=(2,))
    assert np.isfinite(next_values(accumulator, 0, base, total_weight=1, scale_bits=0)).all()


def test_a_non_finite_mean_is_rejected_by_name():
    base = np.array([np.inf], np.float32)
    accumulator = folded([(np.ones(1, np.float32), 1)], 0, base, blocks=(1,))
    with pytest.raises(AlgorithmError, match="'t' is not finite in F32"):
        next_values(accumulator, 0, base, total_weight=1, scale_bits=0)


def model(*names):
    return {name: np.full((2, index + 1), index, np.float32) for index, name in enumerate(names)}


@settings(max_examples=30)
@given(st.permutations(["a", "b", "c", "d"]))
@example(["a", "b", "c", "d"])
def test_an_update_is_folded_correctly_in_any_tensor_order(order):
    arrays = model("a", "b", "c", "d")
    header, position, data = {}, 0, b""
    for name in order:
        end = position + arrays[name].nbytes
        header[name] = (
            f'"{name}":{{"dtype":"F32","shape":{list(arrays[name].shape)},"data_offsets":[{position},{end}]}}'
        )
        position, data = end, data + arrays[name].tobytes()
    text = ("{" + ",".join(header.values()) + "}").encode()
    text += b" " * (-len(text) % 8)
    file = len(text).to_bytes(8, "little") + text + data
    assert decode(file)[0].keys() == arrays.keys()
    schema = TensorSchema.of_arrays(arrays)
    accumulator, begins = Accumulator(schema), flat_begins(schema)
    upload = VerifiedUpload(header=read_header(file), staged=Sink(len(file), memoryview(file)))
    taken = list(pieces(upload, begins))
    for begin, values in taken:
        accumulator.fold(KERNELS, begin, values, scale_bits=0, weight=1)
    assert len(taken) == 1 or order != sorted(order), "neighbours are folded together"
    for name, array in arrays.items():
        sums = accumulator._sums[begins[name] : begins[name] + array.size]
        assert sums.tolist() == array.reshape(-1).astype(int).tolist()


def test_small_models_never_compile():
    choice = KernelChoice()
    choice.prepare((1 << 20) - 1)
    assert choice._warming is None
    assert isinstance(choice.current, NumpyKernels)
