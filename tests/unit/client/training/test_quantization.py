"""Rounding an update to Float16: its size, its error, and the tensors that it spares."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._training.encoding import arrays_of, encode_update, header_of
from fedjob_client._training.quantization import narrow_tensors, narrowed
from fedjob_client.errors import SettingsError
from fedjob_protocol._numerics.packed_arrays import decode_packed
from fedjob_protocol._numerics.quantization import BLOCK
from fedjob_protocol._numerics.tensors import DType, encode
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.training import TrainingConfig

NORMAL = np.random.default_rng(0).standard_normal((600, BLOCK), np.float32)
FLOAT16 = TrainingConfig(update_type="Float16")


def sent(values):
    return narrowed(encode_update({"w": values}, 1, TrainingReport()), {"w": values}, frozenset("w"))


def received(values):
    return arrays_of(sent(values), DType.F32)["w"]


def test_it_takes_half_of_the_bytes():
    assert 0.5 < sent(NORMAL).size / NORMAL.nbytes < 0.5025


def test_the_error_follows_the_block_however_small_or_large_it_is():
    values = NORMAL * np.logspace(-25, 37, len(NORMAL), dtype=np.float32)[:, None]
    assert (np.abs(received(values) - values).max(axis=1) <= 2**-11 * np.abs(values).max(axis=1)).all()


def test_zeros_stay_zeros():
    values = np.where(NORMAL > 0, NORMAL, 0)
    values[:3] = 0
    assert not received(values)[values == 0].any()


@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf])
def test_a_value_that_is_not_finite_is_not_hidden(value):
    values = NORMAL[:2].copy()
    values[1, 7] = value
    assert not np.isfinite(received(values)[1, 7])


def test_statistics_short_vectors_and_float64_are_spared():
    long = NORMAL.reshape(-1)
    rounded = {"matrix": NORMAL, "flat": long, "zeros": np.zeros_like(long)}
    spared = {"norm.running_var": NORMAL, "own.moment": NORMAL, "7": long[:2048], "8": long[:2048].reshape(1, -1, 1, 1)}
    spared |= {"variances": long * long, "exact": NORMAL.astype(float), "small": NORMAL[:5, :5]}
    trainer = SimpleNamespace(statistic_tensors=["own.*"])
    assert narrow_tensors(trainer, rounded | spared, FLOAT16, Traits()) == rounded.keys()


@pytest.mark.parametrize(
    ("base", "traits", "cause"),
    [
        ({"w": NORMAL[0]}, Traits(), "has no effect"),
        ({"w": NORMAL}, Traits(keeps_memory=True), "exact numbers"),
        ({"w": NORMAL}, Traits(trains=False), "exact numbers"),
        ({"__scales__": NORMAL}, Traits(), "reserved name"),
    ],
)
def test_a_useless_or_harmful_setting_is_refused(base, traits, cause):
    with pytest.raises(SettingsError, match=cause):
        narrow_tensors(None, base, FLOAT16, traits)


def test_channels_with_a_shape_of_their_own_stay_exact():
    exact = {"sum": NORMAL.astype(float) / 3}
    update = encode_update({"update/w": NORMAL, "w": NORMAL} | exact, 1, TrainingReport())
    update = narrowed(update, {"w": NORMAL}, frozenset("w"))
    assert [spec.name for spec in header_of(update).schema.tensors if spec.dtype is DType.F16] == ["update/w"]
    np.testing.assert_equal(arrays_of(update, DType.F64), exact)
    np.testing.assert_equal(arrays_of(update, DType.F32)["w"], NORMAL)


@pytest.mark.parametrize("first_size", [512, 513, 700, 1023])
def test_arrays_in_one_vector_are_rounded_like_separate_ones(first_size):
    random = np.random.default_rng(0)
    arrays = {"a": random.random(first_size, np.float32), "b": np.logspace(-9, 9, 300_100, dtype=np.float32)}
    packed, _ = decode_packed(encode(arrays))
    names = frozenset(arrays)
    together, apart = (narrowed(encode_update(each, 1, TrainingReport()), arrays, names) for each in (packed, arrays))
    assert together.digest == apart.digest
