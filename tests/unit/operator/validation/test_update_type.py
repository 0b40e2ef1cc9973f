"""Rounded updates are refused for algorithms that need exact numbers."""

import pytest

from fedjob_operator._validation.tables import table_problems
from tests.unit.operator.api_samples import spec


def refusals(name, update_type="Int8"):
    job = spec(training={"updateType": update_type}, strategy={"name": name})
    return [each.message for each in table_problems(job) if each.path == "spec.training.updateType"]


@pytest.mark.parametrize(("name", "cause"), [("Newton", "exact sums"), ("Scaffold", "would drift")])
def test_it_is_refused_with_the_cause(name, cause):
    assert [cause in text for text in refusals(name)] == [True]


@pytest.mark.parametrize("name", ["FedAvg", "FedAdam", "FedNova", "Median"])
def test_other_strategies_take_it(name):
    assert refusals(name) == []


@pytest.mark.parametrize("name", ["Median", "TrimmedMean", "Krum", "MultiKrum"])
def test_a_robust_strategy_needs_more_than_two_bits(name):
    assert ["use Int4" in text for text in refusals(name, "Int2")] == [True]
    assert refusals(name, "Int4") == []


@pytest.mark.parametrize("name", ["FedAvg", "FedAdam", "FedNova"])
def test_a_mean_takes_two_bits(name):
    assert refusals(name, "Int2") == []
