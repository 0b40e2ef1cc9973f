"""A site notices values of any channel that are too small for the sums."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._training import site as _site
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.testing import simulate
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.algorithms import Algorithm, Each, Mean, Sum, Training, Traits
from fedjob_protocol.strategies._fednova import FedNova
from fedjob_protocol.strategies._scaffold import Scaffold
from tests.unit.client.builders import a_context


def tensors(first, second):
    return {"a": np.float32([first, first / 3]), "b": np.float32([second])}


def notices(channel, value, number=1, step=0.1):
    class Sending(Algorithm):
        traits = Traits(reads_each_site=True)

        def ask(self, state):
            return {"update": Mean(), "other": channel}

        def contribute(self, state, site):
            return {"update": site.train().update, "other": value}

        def update(self, state, totals):
            return state

    training = Training(update=tensors(step, step), examples=3, metrics={}, step_sizes={})
    model = LoadedModel(digest="", round=number - 1, params=tensors(1, 1))
    site = _site.ClientSite(SimpleNamespace(), model, lambda *_: (training, TrainingReport()))
    return site.answer(Sending(), number, "cpu").report.notices


@pytest.mark.parametrize("number", [1, 30])
@pytest.mark.parametrize(
    ("channel", "value"),
    [(Mean(()), 4e-9), (Mean(2), [1e-15, 0]), (Mean(), tensors(4e-9, 1e-9)), (Sum(), 1e-40)],
)
def test_small_values_are_noticed_and_their_channel_is_logged(channel, value, number, caplog):
    _site._warn_of_rounding.cache_clear()
    assert Notice.ROUNDED in notices(channel, value, number)
    assert "the channel 'other'" in caplog.text


@pytest.mark.parametrize(
    ("channel", "value", "number", "is_lost"),
    [
        (Mean(()), 3.2e-9, 1, True),
        (Mean(()), 2e-8, 1, False),
        (Mean(()), 3.2e-9, 30, False),
        (Mean(), tensors(3.2e-9, 1e-9), 30, True),
        (Sum(), 1e-45, 1, True),
    ],
)
def test_a_channel_is_lost_if_rounding_changes_it_by_a_tenth(channel, value, number, is_lost):
    assert notices(channel, value, number) == ((Notice.ROUNDED, Notice.CHANNEL_LOST) if is_lost else (Notice.ROUNDED,))


def test_one_small_tensor_is_noticed_in_the_first_round():
    assert notices(Mean(), tensors(1e-5, 4e-9)) == (Notice.ROUNDED,)


@pytest.mark.parametrize(
    ("channel", "value"),
    [
        (Mean(()), 0),
        (Mean(()), 1e-6),
        (Mean(()), 2**-29),
        (Mean(), tensors(0.1, 1e-10)),
        (Sum(), 1e-30),
        (Sum(), 1e30),
        (Sum(0), []),
        (Each(), 1e-60),
    ],
)
def test_values_that_arrive_are_not_noticed(channel, value):
    assert notices(channel, value) is None


@pytest.mark.costly
@pytest.mark.parametrize("algorithm", [Scaffold(), FedNova()], ids=["Scaffold", "FedNova"])
def test_a_training_that_converges_is_not_noticed(algorithm, caplog):
    _site._warn_of_rounding.cache_clear()
    site = BuiltinTrainer.from_context(a_context(model="linear", data="synthetic-linear"))
    simulate(algorithm, [site, site], rounds=40, training={"batchSize": 1000, "epochs": 5, "learningRate": 0.05})
    assert "channel" not in caplog.text
