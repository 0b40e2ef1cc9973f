"""Rounds with empty clients, odd tensors, many arrays, and traits that contradict the class."""

import gc
import weakref

import numpy as np
import pytest

from fedjob_client.testing import simulate
from fedjob_client.trainer import Update
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.tensors import MAX_TENSORS
from fedjob_protocol._steps.loading import load, with_traits
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, Mean, State, Sum, Totals, Traits


class AddsOne:
    def __init__(self, examples):
        self.examples = examples

    def init(self, seed):
        return {"empty": np.zeros((0, 2)), "scalar": np.zeros(())}

    def train(self, params, config):
        delta = {name: np.ones_like(tensor) for name, tensor in params.items()}
        return Update(delta=delta, num_examples=self.examples, step_sizes=dict.fromkeys(params, 0.5))


class AtServer(Algorithm):
    traits = Traits(has_site_code=False)

    def ask(self, state):
        return {"update": Mean()}

    def update(self, state, totals):
        return state.replace(model={name: tensor + totals["update"][name] for name, tensor in state.model.items()})


class Unanswered(AtServer):
    def ask(self, state):
        return {"sites": Sum()}


class Uncalled(Unanswered):
    def contribute(self, state, site):
        site.train()
        return {"sites": 1}


class Counting(Uncalled):
    traits = Traits()

    def update(self, state, totals):
        return state.with_arrays(sites=totals["sites"], weights=[*totals.weights.values()])


@pytest.mark.parametrize("name", ["FedAvg", "Median", "Scaffold", "FedNova", f"{__name__}:AtServer"])
def test_empty_clients_and_tensors_do_not_change_a_model(name):
    sites = [AddsOne(examples) for examples in (3, 0, 1, 2)]
    model = simulate(load(StrategySettings(name=name)), sites, rounds=2).state.model
    assert (model["scalar"].tolist(), model["empty"].shape) == (2, (0, 2))


def test_the_sums_of_an_empty_client_count_as_in_a_job():
    arrays = simulate(Counting(), [AddsOne(3), AddsOne(0)], rounds=1).state.arrays
    assert (arrays["sites"], arrays["weights"].tolist()) == (2, [3, 0])


def test_an_algorithm_without_site_code_gets_only_plain_updates():
    with pytest.raises(Refusal, match="no site calls contribute"):
        with_traits(StrategySettings(name=f"{__name__}:Uncalled"))
    with pytest.raises(AlgorithmError, match="remove the channel 'sites'"):
        RoundStep(Unanswered(), State(), {})


def finished(**fields):
    step = RoundStep(AtServer(), State(model={"w": np.zeros(2)}, **fields), {})
    return step.finish(Totals({"update": {"w": np.ones(2)}}, {0: 1}, 1))


def test_a_state_that_could_not_be_read_again_is_not_committed():
    with pytest.raises(AlgorithmError, match="stack them"):
        finished(arrays={str(number): 0 for number in range(MAX_TENSORS + 1)})


def test_the_model_of_a_round_is_freed_without_the_garbage_collector():
    gc.disable()
    try:
        tensor = weakref.ref(finished().state.model["w"])
        assert tensor() is None
    finally:
        gc.enable()
