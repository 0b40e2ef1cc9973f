"""Refusals follow from the traits of an algorithm, whatever its name is."""

import pytest

from tests.unit.operator.validation.test_privacy_rules import CLIENTS, FLOWER, RECORDS, SUMS, UNIFORM, clients, problems

TABLE = {"model": {"name": "logistic"}, "data": {"name": "table"}}
FITS = {"trains": False, "fitsRegression": True}


@pytest.mark.parametrize(
    ("traits", "fields", "path"),
    [
        ({"readsEachSite": True}, {"privacy": SUMS}, "strategy.name"),
        ({}, {"privacy": RECORDS}, "strategy.name"),
        ({}, {"privacy": CLIENTS, "strategy": UNIFORM}, "strategy.name"),
        ({"needsAllSites": True}, {"roundPolicy": {"clientsPerRound": 1}}, "roundPolicy.clientsPerRound"),
        ({"needsSgd": True}, {"training": {"optimizer": {"name": "Adam"}}}, "training.optimizer.name"),
        ({"needsSgd": True}, clients(3, **FLOWER), "clientGroups[0].trainer"),
        ({"trains": False}, {}, "clientGroups[0].data"),
        ({"trains": False}, TABLE, "model.name"),
        (FITS, TABLE | clients(3, gpus=1), "clientGroups[0]"),
        ({"trains": False}, clients(3, trainer="own:Net"), "clientGroups[0]"),
        (FITS, TABLE | {"strategy": UNIFORM}, "strategy.weighting"),
        (FITS, TABLE | {"model": {"name": "logistic", "exclude": ["b"]}}, "model.exclude"),
        ({"stopsItself": True}, {"stop": {"target": 1}, "objective": {"metric": "loss", "mode": "Min"}}, "stop"),
        ({"hasSiteCode": False, "keepsMemory": True}, {}, "strategy.traits"),
        ({}, {"strategy": {"name": "FedAvg"}}, "strategy.traits"),
    ],
)
def test_a_setting_is_refused_only_with_the_trait(traits, fields, path):
    strategy = {"name": "own:Class", **fields.get("strategy", {})}
    assert problems(**fields | {"strategy": strategy}) == []
    (problem,) = problems(**fields | {"strategy": strategy | {"traits": traits}})
    assert problem.startswith(f"spec.{path}: ")


@pytest.mark.parametrize(
    ("fields", "paths"),
    [
        ({}, []),
        ({"privacy": SUMS | {"columns": [{"name": "age"}]}}, []),
        ({"strategy": {"name": "FedAvg"}}, ["spec.model.name"]),
        ({"strategy": {"name": "Newton"}}, ["spec.model.name"]),
        ({"serve": {"replicas": 1}}, ["spec.serve.replicas"]),
    ],
)
def test_an_analysis_has_neither_model_nor_label(fields, paths):
    analysis = TABLE | {"model": {"name": "none"}, "strategy": {"name": "own:Class", "traits": {"trains": False}}}
    assert [problem.split(":")[0] for problem in problems(**analysis | fields)] == paths
