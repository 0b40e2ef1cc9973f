"""Batches, clipping and noise."""

from functools import partial

import numpy as np
import pytest

from fedjob_client._differential import mechanism
from fedjob_client._differential.dense import clipped_sum
from fedjob_client._differential.mechanism import GRID_BITS, Mechanism, poisson_batch, warn_of_clipping
from fedjob_client._differential.support import loop_for
from fedjob_client._models.model import flat
from fedjob_client._training.wrappers import prepare
from fedjob_client.builtin import make_model
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._privacy.noise import SecretRandom, grid_sensitivity
from fedjob_protocol._privacy.settings import Differential
from tests.unit.client.differential.jobs import privacy, private_config, started, train_once, vector_of
from tests.unit.client.differential.test_refusals import a_table_job

DENSE = ["linear", "logistic", "softmax", "mlp"]
KEY = bytes(range(32))


@pytest.fixture
def fixed_key(monkeypatch):
    monkeypatch.setattr(mechanism, "SecretRandom", partial(SecretRandom, key=KEY))


def a_mechanism(examples, batch_size, epochs=1, **changes):
    settings = Differential.model_validate(privacy(**changes)["differential"])
    return Mechanism(settings, examples, TrainConfig(round=1, batch_size=batch_size, epochs=epochs, seed=5))


def a_problem(name):
    model, draw = make_model(name, {"hiddenSizes": [6, 5]} if name == "mlp" else {}), np.random.default_rng(3)
    classes = 2 if name == "logistic" else 3
    params = {key: draw.normal(size=shape).astype(model.dtype) for key, shape in model.shapes((4,), classes).items()}
    y = draw.integers(0, classes, 30) if model.is_classifier else draw.normal(size=30)
    return model, dict(sorted(params.items())), draw.normal(size=(30, 4)).astype(model.dtype), y


@pytest.mark.parametrize("name", DENSE)
def test_each_gradient_is_weighted_and_then_clipped(name):
    model, params, x, y = a_problem(name)
    weights, (vector, out), gradients = np.linspace(0.5, 2, 30), flat(params, model.dtype), []
    for row in range(30):
        model.gradient(params, x[row : row + 1], y[row : row + 1], out)
        gradients.append(vector * weights[row])
    limit = float(np.median(np.linalg.norm(gradients, axis=1)))
    expected = sum(each * min(1, limit / np.linalg.norm(each)) for each in gradients if each.any())
    assert clipped_sum(name, model, params, x, y, weights, limit) == pytest.approx(expected, abs=1e-4 * limit)


def test_without_noise_class_weights_and_penalties_give_the_plain_training(tmp_path, monkeypatch, caplog):
    warn_of_clipping.cache_clear()
    monkeypatch.setattr(mechanism, "discrete_gaussian", lambda _sigma, size, _source: np.zeros(size, np.int64))
    job, model = a_table_job(tmp_path)
    prepare(job.trainer, model.preparation.model_copy(update={"class_weights": (0.5, 6.0)}))
    optimizer = {"name": "SGD", "parameters": {"weightDecay": 0.3}}
    config = TrainConfig(round=1, epochs=4, batch_size=100, learning_rate=0.2, proximal_mu=0.5, optimizer=optimizer)
    loop = loop_for(job.config, job.context, job.trainer)
    found = loop(model.params, config, lambda count: a_mechanism(count, 100, 4, clipNorm=100)).params
    for name, expected in job.trainer.train(model.params, config).params.items():
        assert found[name] == pytest.approx(expected, abs=1e-5)
    assert found["b"][1] > 0.3
    assert "clipping can undo class weights; use at least 6 times" in caplog.text


@pytest.mark.usefixtures("fixed_key")
@pytest.mark.parametrize("name", DENSE)
@pytest.mark.parametrize("value", [1e4, -1e18, 3e38, np.inf, np.nan])
def test_an_extreme_row_moves_the_noisy_sum_by_at_most_the_sensitivity(name, value):
    model, params, x, y = a_problem(name)
    x[0] = value

    def noisy_sum(first):
        def total(rows, limit):
            rows = rows[first:]
            return clipped_sum(name, model, params, x[rows], y[rows], np.ones(len(rows)), limit)

        with np.errstate(all="ignore"):
            (gradient,) = a_mechanism(30, 30, clipNorm=0.5).gradients(total)
        return gradient * 30

    moved = noisy_sum(0) - noisy_sum(1)
    assert np.linalg.norm(moved) <= 0.5 * grid_sensitivity(1, GRID_BITS, moved.size) / 2**GRID_BITS
    assert np.isfinite(value) or not moved.any()


def test_a_huge_input_cannot_hide_behind_an_error_whose_square_is_zero():
    model, params = make_model("linear"), {"w": np.zeros(1), "b": np.zeros(1)}
    total = clipped_sum("linear", model, params, np.array([[1e154]]), np.array([5e-163]), np.ones(1), 1e-9)
    assert 0 < np.linalg.norm(total) <= 1e-9


def test_each_row_joins_a_batch_independently():
    source = SecretRandom(key=KEY)
    chosen = np.array([np.isin(np.arange(200), poisson_batch(200, 0.25, source)) for _ in range(4000)])
    assert np.abs(chosen.mean(axis=0) - 0.25).max() < 0.03
    assert chosen.sum(axis=1).var() == pytest.approx(200 * 0.25 * 0.75, rel=0.1)


@pytest.mark.usefixtures("fixed_key")
def test_empty_batches_get_the_same_noise_divided_by_the_expected_size():
    sizes = []

    def total(rows, _limit):
        sizes.append(len(rows))
        return np.zeros(2000)

    gradients = list(a_mechanism(41, 2, epochs=4, clipNorm=3).gradients(total))
    assert (len(sizes), min(sizes)) == (84, 0)
    assert [each.std() for each in gradients] == pytest.approx([2 * 3 / 2] * 84, rel=0.07)


def test_equal_seeds_give_different_batches():
    def batches():
        found = []
        list(a_mechanism(1000, 500).gradients(lambda rows, _: found.append(rows.tolist()) or np.zeros(1)))
        return found

    assert batches() != batches()


def test_equal_seeds_give_independent_noise_of_the_promised_size(tmp_path):
    job = started(private_config(model={"name": "mlp"}), tmp_path)
    first, second = (vector_of(train_once(job, seed=1, batchSize=5000, learningRate=1)) for _ in range(2))
    assert (first - second).std() == pytest.approx(2**0.5 * 2 / 1437, rel=0.07)


def test_an_update_tells_no_metrics(tmp_path):
    report = train_once(started(private_config(), tmp_path), epochs=2).report
    assert report.model_dump(exclude_defaults=True).keys() == {"train_seconds", "machine", "spending"}
