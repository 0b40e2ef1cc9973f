"""The user's class: its name, its parameters, its traits and its exceptions."""

import os
import re
import sys
from dataclasses import dataclass
from importlib.metadata import EntryPoint

import numpy as np
import pytest
import yaml
from pydantic import BaseModel

from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol._steps.loading import load, with_traits
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.algorithms import AlgorithmError, Analysis, DisclosureError, State, Sum, Totals, Traits
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy
from fedjob_protocol.wire import Message


class Bare(MeanStrategy):
    def change(self, mean, state):
        return mean


class Plain(Bare):
    def __init__(self, step_size: float, layers: "tuple[str, ...]" = ()):
        self.step_size, self.layers = step_size, layers


@dataclass(frozen=True)
class Data(Bare):
    step_size: float
    layers: tuple[str, ...] = ()


class Model(BaseModel, Bare):
    step_size: float
    layers: tuple[str, ...] = ()


class Aliased(Message, Bare):
    step_size: float
    layers: tuple[str, ...] = ()


class Largest(RobustStrategy):
    def __init__(self, options=None):
        self.options = options

    def combine(self, values):
        return values.max(axis=0).astype(float)


class Count(Analysis):
    def __init__(self, action=None):
        self.action = action

    def ask(self, state):
        return {"rows": Sum()}

    def contribute(self, state, site):
        return {"rows": len(site.table)}

    def update(self, state, totals):
        return self.action(state)


@pytest.fixture(autouse=True)
def _offered(monkeypatch):
    names = ("Bare", "Plain", "Data", "Model", "Aliased", "Largest", "Count")
    entries = {name: EntryPoint(name, f"{__name__}:{name}", "fedjob.strategies") for name in names}
    monkeypatch.setattr("fedjob_protocol._steps.loading.offered", lambda: entries)


@pytest.mark.parametrize("prefix", ["", f"{__name__}:"])
@pytest.mark.parametrize("kind", ["Plain", "Data", "Model", "Aliased"])
def test_parameters_are_checked_keyword_arguments(prefix, kind):
    for spelling in ("stepSize", "step_size"):
        strategy = load(StrategySettings(name=prefix + kind, parameters={spelling: 2, "layers": ["head"]}))
        assert (strategy.step_size, strategy.layers) == (2.0, ("head",))
    for parameters, message in (
        ({}, "step_?[sS]ize: (missing|Field required)"),
        ({"stepSize": "fast"}, "step_?[sS]ize: Input should be a valid number"),
        ({"stepSize": 1, "layer": []}, "'layer' is not one of its parameters; it has .*step_?[sS]ize, layers"),
        ({"stepSize": 1, "step_size": 2}, "two spellings"),
    ):
        with pytest.raises(Refusal, match=message):
            load(StrategySettings(name=prefix + kind, parameters=parameters))


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("absent_module:Mine", "there is no module absent_module"),
        (f"{__name__}:Mine", "has no class Mine"),
        ("json:loads", "has no class loads"),
        ("fractions:Fraction", "must extend Algorithm"),
        ("fedjob_protocol.strategies._fedavg:FedProx", "mu only with the name FedProx"),
        ("Bare", "'rate' is not one of its parameters; it has none"),
    ],
)
def test_a_wrong_class_is_refused(name, message):
    with pytest.raises(Refusal, match=message):
        load(StrategySettings(name=name, parameters={"rate": 1}))


def test_an_entry_point_gets_keywords_and_no_traits():
    settings = StrategySettings(name="Largest", parameters={"options": 1})
    assert load(settings).options == 1
    assert with_traits(settings) == settings


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("Count", "traits: {trains: false, needsAllSites: true, stopsItself: true}"),
        (f"{__name__}:Largest", "traits: {hasSiteCode: false, readsEachSite: true}"),
    ],
)
def test_wrong_traits_are_refused_with_the_line_to_paste(name, line):
    for declared in (None, Traits()):
        with pytest.raises(Refusal, match=re.escape(line)):
            load(StrategySettings(name=name, traits=declared))
    pasted = StrategySettings(name=name, **yaml.safe_load(line))
    assert with_traits(StrategySettings(name=name)) == pasted
    assert name.endswith(type(load(pasted)).__name__)


def refuse(state):
    raise DisclosureError("too few")


@pytest.mark.parametrize("action", [lambda _: np.load("absent.npy"), lambda _: sys.exit(1), refuse, lambda _: 1 / 0])
def test_any_exception_of_the_algorithm_is_final_and_has_its_line(action):
    with pytest.raises(AlgorithmError, match=r"Count raised .* \(test_algorithm_loading.py, line \d+\)"):
        RoundStep(Count(action), State(), {}).finish(Totals({}, {}, 1))


def test_a_checkpoint_that_cannot_be_read_is_not_blamed_on_the_algorithm():
    unreadable = Tensors(TensorSchema.of_arrays({"absent.bin": np.zeros(1)}), os.open)
    with pytest.raises(FileNotFoundError):
        RoundStep(Count(lambda state: state.model["absent.bin"]), State(model=unreadable), {}).finish(Totals({}, {}, 1))
