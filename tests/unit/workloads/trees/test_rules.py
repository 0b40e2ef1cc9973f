"""The model trees brings its algorithm, and refuses the settings that it would ignore."""

import pytest

from fedjob_operator._api.resolve import algorithm_name, evaluation_modes, strategy_settings, traits
from fedjob_operator._api.status_models import BestModel
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._core.steps.divergence import watched
from tests.support.builders import a_job, chain_digest, record
from tests.unit.operator.validation.test_privacy_rules import (
    AGE,
    CLIENTS,
    RECORDS,
    SUMS,
    UNIFORM,
    clients,
    problems,
    table,
)

TREES = {"model": {"name": "trees", "parameters": {"depth": 3}}, "data": {"name": "table"}}


@pytest.mark.parametrize("strategy", [{}, {"name": "FedAvg"}, {"name": "Boosting"}])
def test_the_model_selects_its_algorithm_with_its_parameters(strategy):
    assert problems(**TREES, strategy=strategy) == []
    written = a_job().having(**TREES, strategy=strategy, evaluation={}).accepted().build()
    job = FederatedJob.from_document(dump(written))  # with all defaults, as from the API server
    settings = strategy_settings(job.spec)
    assert (settings.name, settings.parameters) == ("Boosting", {"depth": 3})
    assert client_config(job, role=PodRole.CLIENT, index=0).site_algorithm == settings
    assert (traits(job.spec).has_queries, evaluation_modes(job.spec)) == (True, ("Clients",))
    assert problems(**dump(job.spec)) == []


def test_a_trainer_and_a_strategy_of_the_user_keep_the_names_that_trees_have():
    own = {"model": {"name": "trees", "parameters": {"depth": "any"}}, **clients(3, trainer="own:Net")}
    assert problems(**own, training={"epochs": 3}) == []
    assert algorithm_name(a_job().having(**own).build().spec) == "FedAvg"
    assert problems(strategy={"name": "own:Class", "parameters": {"depth": 99, "learningRate": 2}}) == []


@pytest.mark.parametrize(
    ("fields", "path", "remedy"),
    [
        ({"strategy": {"name": "Median"}}, "strategy.name", "remove spec.strategy"),
        ({"strategy": {"name": "own:Class"}}, "strategy.name", "remove spec.strategy"),
        ({"model": {"name": "logistic"}, "strategy": {"name": "Boosting"}}, "strategy.name", "model.name to trees"),
        ({"strategy": {"name": "Boosting"}, **clients(3, trainer="own:Net")}, "strategy.name", "name no trainer"),
        ({"strategy": {"name": "Boosting", "parameters": {"bins": 9}}}, "strategy.parameters.bins", "move it to"),
        ({"strategy": {"parameters": {"clipNorm": 1}}}, "strategy.parameters.clipNorm", "remove it"),
        ({"strategy": UNIFORM}, "strategy.weighting", "remove it"),
        ({"strategy": {"maxExamples": 5}}, "strategy.maxExamples", "remove it"),
        ({"model": {"name": "trees", "parameters": {"maxDepth": 3}}}, "model.parameters.maxDepth", "did you mean"),
        ({"model": {"name": "trees", "parameters": {"eta": 0.3}}}, "model.parameters.eta", "set learningRate"),
        ({"model": {"name": "trees", "exclude": ["values"]}}, "model.exclude", "remove it"),
        ({"training": {"learningRate": 0.3}}, "training.learningRate", "set spec.model.parameters.learningRate"),
        ({"training": {"learningRateSchedule": {"name": "Cosine"}}}, "training.learningRateSchedule", "constant"),
        ({"training": {"epochs": 50}}, "training.epochs", "spec.rounds"),
        ({"training": {"batchSize": 8}}, "training.batchSize", "remove it"),
        ({"training": {"optimizer": {"name": "Adam"}}}, "training.optimizer", "remove it"),
        ({"training": {"parameters": {"depth": 3}}}, "training.parameters", "spec.model.parameters"),
        ({"training": {"localSteps": 2}}, "training.localSteps", "remove it"),
        ({"training": {"localBaseline": True}}, "training.localBaseline", "remove it"),
        ({"training": {"updateType": "Int8"}}, "training.updateType", "remove it"),
        ({"training": {"mixedPrecision": "Float16"}}, "training.mixedPrecision", "remove it"),
        ({"training": {"gradientAccumulation": 2}}, "training.gradientAccumulation", "remove it"),
        ({"training": {"vectorize": True}}, "training.vectorize", "remove"),
        (clients(3, gpus=1), "clientGroups[0]", "another model"),
        (clients(3, device="GPU"), "clientGroups[0]", "another model"),
        (table({}, "trees", (), classWeights="Balanced") | {"privacy": None}, "data.parameters.classWeights", "remove"),
        ({"objective": {"metric": "auc", "mode": "Min"}}, "objective.mode", "to Max"),
        ({"objective": {"metric": "rmse", "mode": "Max"}}, "objective.mode", "to Min"),
        ({"evaluation": {"gpus": 1}}, "evaluation.gpus", "remove gpus"),
        ({"roundPolicy": {"clientsPerRound": 1}}, "roundPolicy.clientsPerRound", "all clients"),
        (clients(3, maxReplicas=4), "clientGroups", "all clients"),
        (
            {"data": {"name": "csv", "path": "a.csv", "partition": {"scheme": "IID"}}},
            "clientGroups[0].data",
            "set spec.data.name to table",
        ),
        (table(RECORDS, "trees", positive=[1]), "strategy.name", "another model"),
        (table(SUMS, "trees"), "data.parameters.classes", "list the label in numeric"),
    ],
)
def test_a_setting_without_an_effect_is_refused_once_with_its_remedy(fields, path, remedy):
    (problem,) = problems(**TREES | clients(3) | fields)
    assert problem.startswith(f"spec.{path}: ")
    assert remedy in problem
    assert "FedAvg" not in problem


@pytest.mark.parametrize(
    "fields",
    [
        {"data": {"name": "images", "path": "folder"}},
        table(CLIENTS, "trees", positive=[1]) | {"strategy": UNIFORM, "evaluation": {"modes": []}},
    ],
)
def test_pictures_and_noise_for_clients_are_refused(fields):
    assert any("the model trees" in problem for problem in problems(**TREES | fields))


@pytest.mark.parametrize(
    "fields",
    [
        {"training": {"epochs": 1, "learningRate": 0.1, "localBaseline": False, "vectorize": False}},
        {"objective": {"metric": "auc", "mode": "Max"}, "stop": {"patienceRounds": 5}, "serve": {"replicas": 1}},
        {"evaluation": {"periodRounds": 10}},
        table(SUMS, "trees", classes=["no", "yes"]),
        table(SUMS, "trees", columns=[AGE], numeric=["Ill"]),
    ],
)
def test_other_settings_are_accepted(fields):
    assert problems(**TREES | clients(3) | fields) == []


def test_trees_end_with_their_best_model_and_never_restart_from_it():
    best = BestModel(round=3, value=0.5, digest=chain_digest(3))
    other = a_job().rounds(9).evaluated().objective("loss", "Min").committed(9).with_status(best=best)
    job = other.having(**TREES).build()
    assert resulting_model(job).round == 3
    assert watched(job.spec, None, record(9, 0, metrics={"loss": 0.5})) is None
