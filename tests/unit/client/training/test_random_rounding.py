"""Updates on grids: their size, their bias, and grids that follow the updates."""

from dataclasses import replace

import numpy as np
import pytest

from fedjob_client._training.encoding import arrays_of, encode_update, encode_weights, without_weights
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.random_rounding import on_grids
from fedjob_client.errors import NonFiniteError, SettingsError
from fedjob_client.testing import simulate
from fedjob_client.trainer import Update
from fedjob_protocol._numerics.grid import Grids, Spread, top_level
from fedjob_protocol._numerics.rounded_update import SPREADS
from fedjob_protocol._numerics.tensors import DType, TensorSchema
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.strategies._fedavg import FedAvg
from fedjob_protocol.strategies._fednova import FedNova

BITS = pytest.mark.parametrize("bits", [2, 4, 8])
NORMAL = np.random.default_rng(0).standard_normal((601, 499), np.float32)


def sent(values, bits=2, unit=0.0, weight=1, seed=0, secret=b""):
    grids = Grids(bits=bits, is_shared=True, units={"w": unit})
    update = encode_update({"w": values}, 1, TrainingReport())
    return on_grids(update, {"w": values}, grids, weight=weight, seed=seed, secret=secret)


def received(*arguments, **options):
    return arrays_of(sent(*arguments, **options), DType.F32)["w"]


def spread_of(update):
    return Spread(*arrays_of(update, DType.F64)[SPREADS][0])


@BITS
def test_a_value_takes_its_bits(bits):
    assert bits <= 8 * sent(NORMAL, bits).size / NORMAL.size < bits + 0.02


@BITS
@pytest.mark.parametrize("share", [0.003, -0.3, 0.999])
def test_a_value_becomes_one_of_its_two_neighbours_and_is_right_on_average(bits, share):
    values = received(np.full(NORMAL.shape, share / 4, np.float32), bits, unit=0.25)
    assert set(np.unique(values * 4)) == {np.floor(share), np.ceil(share)}
    assert values.mean() * 4 == pytest.approx(share, abs=0.003)


@BITS
def test_zeros_stay_zeros(bits):
    values = np.where(NORMAL > 0, NORMAL, 0)
    assert not received(values, bits)[values == 0].any()
    assert not received(0 * NORMAL, bits).any()


@BITS
@pytest.mark.parametrize("size", [1e-6, 1, 1e6])
@pytest.mark.parametrize("shape", ["normal", "rare rows", "heavy tails"])
def test_a_grid_from_the_same_values_cuts_little(bits, size, shape):
    rows = np.arange(1, len(NORMAL) + 1, dtype=np.float32)[:, None]
    values = size * NORMAL * {"normal": 1, "rare rows": rows % 200 == 0, "heavy tails": 1 / rows}[shape]
    assert spread_of(sent(values, bits)).cut_share <= (1 / 19 if bits == 2 else 1 / 196)


@BITS
def test_the_spread_tells_what_was_cut_off_the_weighted_values(bits):
    weighted = 3 * NORMAL.astype(float)
    kept = np.clip(weighted, -top_level(bits) / 64, top_level(bits) / 64)
    expected = [np.mean(each) for each in (weighted**2, weighted**4, kept**2, kept * (weighted - kept))]
    assert spread_of(sent(NORMAL, bits, unit=1 / 64, weight=3)) == pytest.approx(expected, rel=1e-4)


def test_a_grid_that_is_not_shared_hardly_shortens_an_update():
    update = encode_update({"w": NORMAL}, 1, TrainingReport())
    update = on_grids(update, {"w": NORMAL}, Grids(bits=2, is_shared=False, units={"w": 0.0}), weight=1, seed=0)
    assert (arrays_of(update, DType.F32)["w"] * NORMAL).mean() == pytest.approx(1, abs=0.01)


def test_the_bytes_depend_on_the_seed_and_on_a_secret():
    digests = [sent(NORMAL, **options).digest for options in ({}, {}, {"seed": 1}, {"secret": b"a"}, {"secret": b"b"})]
    assert digests[0] == digests[1]
    assert len(set(digests)) == 4


def test_the_random_numbers_of_one_update_say_nothing_of_another():
    first, second = (received(np.full(NORMAL.shape, value, np.float32), unit=1.0) for value in (0.5, 0.5001))
    assert abs(np.corrcoef(first.ravel(), second.ravel())[0, 1]) < 0.01


def test_weights_in_16_bits_give_the_bytes_of_their_difference():
    base = LoadedModel(digest="", round=0, params={"w": NORMAL.astype("<f2"), "b": NORMAL[0].astype("<f2")})
    trained = {name: array * np.float16(1.25) for name, array in base.params.items()}
    weights = encode_weights(trained, base, 1, TrainingReport())
    grids = Grids(bits=4, is_shared=True, units={"w": 0.25})
    first, second = (
        on_grids(each, base.params, grids, weight=2, seed=0) for each in (weights, without_weights(weights))
    )
    assert first.digest == second.digest


@pytest.mark.parametrize("value", [np.nan, -np.inf, 1e30])
def test_a_value_that_no_grid_holds_is_not_hidden(value):
    values = NORMAL.copy()
    values[500, 7] = value
    with pytest.raises(NonFiniteError, match="'w' too far"):
        sent(values)


def test_statistics_short_vectors_and_float64_are_spared():
    long = NORMAL.reshape(-1)
    rounded = {"flat": long, "matrix": NORMAL}
    spared = {
        "moment": NORMAL,
        "7": long[:2048].reshape(1, -1, 1),
        "exact": NORMAL.astype(float),
        "tiny": NORMAL[:5, :5],
    }
    model = rounded | spared
    grids = Grids.first(2, TensorSchema.of_arrays(model), ["moment"], is_shared=True)
    assert grids.units.keys() == rounded.keys()
    assert Grids.read(grids.metadata(model), model) == grids
    update = encode_update({name: array.astype(np.float32) for name, array in model.items()}, 1, TrainingReport())
    arrays = arrays_of(on_grids(update, model, grids, weight=5, seed=0), DType.F32)
    assert {name for name in model if np.array_equal(arrays[name], model[name])} == spared.keys()
    with pytest.raises(SettingsError, match="has no effect"):
        on_grids(update, model, replace(grids, units={}), weight=1, seed=0)


def test_channels_with_a_shape_of_their_own_stay_exact():
    exact = {"sum": NORMAL.astype(float) / 3}
    update = encode_update({"update/w": NORMAL, "w": NORMAL} | exact, 1, TrainingReport())
    update = on_grids(update, {"w": NORMAL}, Grids(bits=2, is_shared=False, units={"w": 0.0}), weight=9, seed=0)
    np.testing.assert_equal(arrays_of(update, DType.F64), exact)
    np.testing.assert_equal(arrays_of(update, DType.F32)["w"], NORMAL)
    assert len(np.unique(arrays_of(update, DType.F32)["update/w"])) == 3


def test_the_grid_follows_the_largest_site_and_a_tensor_at_rest_gets_the_common_one():
    small, large = (spread_of(sent(NORMAL, weight=weight)) for weight in (1, 30))
    totals = {"w": Spread(*np.add(np.multiply(small, 9), large)), "frozen": Spread(0, 0, 0, 0)}
    grids = Grids(bits=2, is_shared=True, units=dict.fromkeys(totals, 0.0))
    assert grids.following(totals, 10).units == pytest.approx({"w": 57, "frozen": 57}, rel=0.02)
    assert grids.following(dict.fromkeys(totals, Spread(0, 0, 0, 0)), 10) == grids


class Halfway:
    def __init__(self, examples=1):
        self.examples = examples

    def init(self, seed):
        return {"w": np.zeros((4, 499), np.float32)}

    def train(self, params, config):
        return Update(delta={"w": (NORMAL[:4] - params["w"]) / 2}, num_examples=self.examples, step_sizes={"w": 0.5})


@pytest.mark.parametrize("kind", ["Float16", "Int8", "Int4", "Int2"])
@pytest.mark.parametrize("algorithm", [FedAvg(), FedNova()])
def test_a_simulation_rounds_too_and_converges(algorithm, kind):
    def error(rounds):
        end = simulate(algorithm, [Halfway(), Halfway(3)], rounds=rounds, training={"updateType": kind})
        return np.abs(end.state.model["w"] - NORMAL[:4] * (1 - 0.5**rounds)).max()

    assert error(1) > 1e-5
    assert error(80) < (1e-2 if kind == "Int2" else 1e-6)
