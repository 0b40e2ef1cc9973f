"""Results that are kept to save work never reach another state or other parameters."""

from datetime import date

import pytest

from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._steps.loading import load
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.algorithms import State
from fedjob_protocol.algorithms._interface import derived


def test_a_derived_value_belongs_to_one_state():
    def names(state):
        return sorted(state.arrays)

    state = State(arrays={"a": 1})
    assert derived(state, names) is derived(state, names)
    assert derived(state.with_arrays(b=2), names) == ["a", "b"]
    assert state == State(arrays={"a": 1})


def test_a_loaded_algorithm_has_nothing_from_an_earlier_one():
    settings = StrategySettings(name="FedNova")
    vars(load(settings))["left_over"] = 1
    assert not hasattr(load(settings), "left_over")


@pytest.mark.parametrize("wrong", [1, date(2020, 1, 1)])
def test_a_parameter_of_another_type_is_refused_after_a_valid_one(wrong):
    load(StrategySettings(name="Study", parameters={"formula": "y ~ x", "robust": True}))
    with pytest.raises(Refusal, match="robust"):
        load(StrategySettings(name="Study", parameters={"formula": "y ~ x", "robust": wrong}))
