"""Algorithms run on trainers without processes."""

import numpy as np
import pytest

from fedjob_client.errors import SettingsError
from fedjob_client.testing import simulate
from fedjob_client.trainer import Update
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.strategies._fedavg import FedAvg, FedAvgM
from fedjob_protocol.strategies._krum import Krum
from fedjob_protocol.strategies._trimmed_mean import Median
from fedjob_workloads._tables.newton.strategy import Newton
from tests.support.analyses import Survival
from tests.support.cohorts import cohorts


class Walker:
    def __init__(self, step, examples=1):
        self.step, self.num_examples = step, examples

    def init(self, seed):
        return {"w": np.zeros(1)}

    def train(self, params, config):
        return Update(params={"w": params["w"] + self.step}, num_examples=self.num_examples)


WALKERS = [Walker(1, 4), Walker(2), Walker(3), Walker(7), Walker(48), Walker(999, 0)]


@pytest.mark.parametrize(
    ("strategy", "options", "expected"),
    [
        (FedAvg(), {}, 2 * 8),
        (FedAvg(), {"weighting": "Uniform"}, 2 * 61 / 5),
        (FedAvg(), {"participants": lambda number: [number]}, 2 + 3),
        (FedAvg(clip_norm=2), {}, 2 * 1.5),
        (FedAvgM(momentum=0.5), {}, 8 + 12),
        (Median(), {}, 2 * 3),
        (Krum(byzantine=1), {}, 2 * 2),
    ],
)
def test_two_rounds_give_the_model_of_the_strategy(strategy, options, expected):
    state = simulate(strategy, WALKERS, rounds=2, **options).state
    assert (state.round, state.model["w"].item()) == (2, pytest.approx(expected))


def test_an_algorithm_that_has_not_ended_is_an_error():
    with pytest.raises(AlgorithmError, match="no result after 2 rounds"):
        simulate(Newton(), cohorts(), model="logistic", rounds=2)


@pytest.mark.parametrize(("algorithm", "model"), [(FedAvg(), "none"), (Survival(), "logistic")])
def test_the_model_has_to_fit_the_algorithm(algorithm, model):
    with pytest.raises(SettingsError, match=f"model: {model}, but the algorithm"):
        simulate(algorithm, cohorts(), model=model)
