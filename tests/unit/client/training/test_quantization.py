"""Rounding an update to 16 or 8 bits: its size, its error, and the tensors that it spares."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._training.encoding import arrays_of, encode_update, header_of
from fedjob_client._training.quantization import narrow_tensors, narrowed
from fedjob_client.errors import SettingsError
from fedjob_client.testing import simulate
from fedjob_client.trainer import Update
from fedjob_protocol._numerics.quantization import BLOCK
from fedjob_protocol._numerics.tensors import DType
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.strategies._fedavg import FedAvg
from fedjob_protocol.strategies._fednova import FedNova
from fedjob_protocol.training import TrainingConfig

KINDS = pytest.mark.parametrize("kind", ["Float16", "Int8"])
NORMAL = np.random.default_rng(0).standard_normal((600, BLOCK), np.float32)
INT8 = TrainingConfig(update_type="Int8")


def sent(values, kind="Int8", seed=0):
    update, config = encode_update({"w": values}, 1, TrainingReport()), TrainingConfig(update_type=kind, seed=seed)
    return narrowed(update, {"w": values}, frozenset("w"), config)


def received(*arguments):
    return arrays_of(sent(*arguments), DType.F32)["w"]


@pytest.mark.parametrize(("kind", "share"), [("Float16", 0.5), ("Int8", 0.25)])
def test_it_takes_half_or_a_quarter_of_the_bytes(kind, share):
    assert share < sent(NORMAL, kind).size / NORMAL.nbytes < share + 0.0025


@pytest.mark.parametrize(("kind", "step"), [("Float16", 2**-11), ("Int8", 1.0001 / 127)])
def test_the_error_follows_the_block_however_small_or_large_it_is(kind, step):
    values = NORMAL * np.logspace(-25, 37, len(NORMAL), dtype=np.float32)[:, None]
    assert (np.abs(received(values, kind) - values).max(axis=1) <= step * np.abs(values).max(axis=1)).all()


def test_steps_far_below_the_largest_of_their_block_survive_on_average():
    values = np.full(NORMAL.shape, 0.001, np.float32)
    values[:, 0] = 1
    assert received(values)[:, 1:].mean() == pytest.approx(0.001, rel=0.02)


@KINDS
def test_zeros_stay_zeros(kind):
    values = np.where(NORMAL > 0, NORMAL, 0)
    values[:3] = 0
    assert not received(values, kind)[values == 0].any()


@KINDS
@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf])
def test_a_value_that_is_not_finite_is_not_hidden(kind, value):
    values = NORMAL[:2].copy()
    values[1, 7] = value
    assert not np.isfinite(received(values, kind)[1, 7])


def test_the_bytes_depend_on_the_update_and_the_seed_alone():
    values = np.arange(-700, 700, dtype=np.float32).reshape(2, -1) / 1024
    assert (
        sent(values, "Int8", 1).digest == "xxh3-128:ddbff48cfcf73948c965afd08c1ecca4" != sent(values, "Int8", 2).digest
    )


def test_statistics_short_vectors_and_float64_are_spared():
    long = NORMAL.reshape(-1)
    rounded = {"matrix": NORMAL, "flat": long, "zeros": np.zeros_like(long)}
    spared = {"norm.running_var": NORMAL, "own.moment": NORMAL, "7": long[:2048], "8": long[:2048].reshape(1, -1, 1, 1)}
    spared |= {"variances": long * long, "exact": NORMAL.astype(float), "small": NORMAL[:5, :5]}
    trainer = SimpleNamespace(statistic_tensors=["own.*"])
    assert narrow_tensors(trainer, rounded | spared, INT8, Traits()) == rounded.keys()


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
        narrow_tensors(None, base, INT8, traits)


def test_channels_with_a_shape_of_their_own_stay_exact():
    exact = {"sum": NORMAL.astype(float) / 3}
    update = encode_update({"update/w": NORMAL, "w": NORMAL} | exact, 1, TrainingReport())
    update = narrowed(update, {"w": NORMAL}, frozenset("w"), INT8)
    assert [spec.name for spec in header_of(update).schema.tensors if spec.dtype is DType.I8] == ["update/w"]
    np.testing.assert_equal(arrays_of(update, DType.F64), exact)
    np.testing.assert_equal(arrays_of(update, DType.F32)["w"], NORMAL)


class Halfway:
    def init(self, seed):
        return {"w": np.zeros((4, BLOCK), np.float32)}

    def train(self, params, config):
        return Update(delta={"w": (NORMAL[:4] - params["w"]) / 2}, num_examples=1, step_sizes={"w": 0.5})


@pytest.mark.parametrize("algorithm", [FedAvg(), FedNova()])
def test_a_simulation_rounds_too_and_converges(algorithm):
    def error(rounds):
        end = simulate(algorithm, [Halfway(), Halfway()], rounds=rounds, training={"updateType": "Int8"})
        return np.abs(end.state.model["w"] - NORMAL[:4] * (1 - 0.5**rounds)).max()

    assert 1e-3 < error(1) < 0.02
    assert error(25) < 1e-6
