"""Scaffold and FedNova with the built-in models."""

import numpy as np
import pytest

from fedjob_client import builtin
from fedjob_client.builtin import BuiltinTrainer, make_model
from fedjob_client.data.dataset import Dataset, Split, random_generator
from fedjob_client.errors import TrainerError
from fedjob_client.testing import simulate
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol.strategies._fedavg import FedAvg
from fedjob_protocol.strategies._scaffold import Scaffold
from tests.support.plain_loops import CASES, EPOCHS, SIZES, as_vector, assert_as_in_the_paper, rows_of
from tests.unit.client.builders import some_images


def trainers():
    splits = [Split(x=x, y=y) for x, y in map(rows_of, range(3))]
    return [BuiltinTrainer(make_model("linear"), Dataset.of(split, split, num_classes=None)) for split in splits]


@CASES
def test_rounds_equal_the_loop_of_the_paper(name, weighting, rounds, momentum):
    def orders(number, client):
        generator = random_generator(training_seed(seed=0, round_number=number, index=client))
        return [generator.permutation(SIZES[client]) for _ in range(EPOCHS)]

    assert_as_in_the_paper(trainers(), orders, name, weighting, rounds, momentum)


@pytest.mark.costly
@pytest.mark.parametrize("participants", [None, lambda number: {0, 1, 2} - {number % 3}], ids=["all", "two of three"])
def test_scaffold_reaches_the_pooled_optimum_where_fedavg_drifts(participants):
    x, y = map(np.concatenate, zip(*map(rows_of, range(3)), strict=True))
    pooled = np.linalg.lstsq(np.c_[x, np.ones(len(y))], y)[0]

    def error(strategy):
        training = {"epochs": 10, "batchSize": 100, "learningRate": 0.02}
        end = simulate(strategy, trainers(), rounds=50, training=training, participants=participants)
        return np.abs(as_vector(end.state.model) - pooled).max()

    assert error(Scaffold()) < 1e-5
    assert error(FedAvg()) > 0.1


@pytest.mark.parametrize("is_fast", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", ["linear", "logistic", "softmax", "mlp", "cnn"])
def test_every_model_adds_the_correction_on_every_path(name, is_fast, monkeypatch):
    monkeypatch.setattr(builtin, "COMPILED_CNN_WORK", 0 if is_fast else np.inf)
    for choice in ("gram_pays", "kernel_pays"):
        monkeypatch.setattr(builtin, choice, lambda *_: is_fast)
    trainer = BuiltinTrainer(make_model(name), some_images(classes=2))
    params = trainer.init(1)
    correction = {key: np.random.default_rng(0).normal(size=array.shape) for key, array in list(params.items())[1:]}
    plain, corrected = (
        trainer.train(params, TrainConfig(round=1, batch_size=99, correction=at)) for at in (None, correction)
    )
    assert (plain.step_sizes, corrected.step_sizes) == (None, dict.fromkeys(params, 0.1))
    for key, array in plain.params.items():
        np.testing.assert_allclose(corrected.params[key], array - 0.1 * correction.get(key, 0), atol=1e-6)


def test_adam_is_refused():
    trainer = trainers()[0]
    with pytest.raises(TrainerError, match=r"the optimizer is Adam; set spec\.training\.optimizer\.name to SGD"):
        trainer.train(trainer.init(0), TrainConfig(round=1, optimizer={"name": "Adam"}, correction={}))
