"""``training.localSteps`` with built-in models, and where it is refused."""

from itertools import repeat

import numpy as np
import pytest

from fedjob_client._differential.mechanism import Mechanism
from fedjob_client._instrumentation.watched_settings import unread_training
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.model import GradientDescent, descend
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.builtin import _step_size
from fedjob_client.data.dataset import random_generator
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.trainer import TrainConfig
from fedjob_operator._validation.rules import _unsupported
from fedjob_protocol._numerics.seeds import pass_seed
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig
from tests.unit.operator.api_samples import spec
from tests.unit.operator.validation.test_privacy_rules import FLOWER, RECORDS, clients

X = np.random.default_rng(0).normal(size=(10, 3))
Y = X @ [1.0, -2.0, 0.5]


def trained(**settings):
    model, config = LinearRegression(), TrainConfig(round=1, seed=7, job_seed=5, **settings)
    start = {name: np.zeros(shape) for name, shape in model.shapes((3,), None).items()}

    def gradient(params, out, rows):
        return model.gradient(params, *((X, Y) if rows is None else (X[rows], Y[rows])), out)

    return descend(model, gradient, GradientDescent(start, model, config), len(Y), config, None)


@pytest.mark.parametrize(("steps", "size"), [(1, 4), (2, 4), (3, 4), (7, 4), (5, 10)])
def test_the_steps_are_those_of_a_plain_loop(steps, size):
    w, b, batches = np.zeros(3), 0.0, []
    ends_within_pass = size < 10 and steps % 3
    seeds = (pass_seed(seed=5, number=number) for number in range(steps))
    generators = map(random_generator, seeds) if ends_within_pass else repeat(random_generator(7))
    for _ in range(steps):
        if not batches:
            batches, errors = np.split(next(generators).permutation(10), range(size, 10, size)), []
        rows = batches.pop(0)
        errors += [*(error := X[rows] @ w + b - Y[rows])]
        w, b = w - 0.2 * error @ X[rows] / len(rows), b - 0.2 * error.mean()
    params, metrics = trained(local_steps=steps, batch_size=size)
    assert [*params["w"].ravel(), *params["b"].ravel()] == pytest.approx([*w, b])
    assert metrics["loss"] == pytest.approx(np.mean(np.square(errors)))


def rows_of_round(number, **settings):
    model, config = LinearRegression(), TrainConfig(round=number, seed=number, batch_size=2, **settings)
    start = {name: np.zeros(shape) for name, shape in model.shapes((3,), None).items()}
    seen = []

    def gradient(params, out, rows):
        seen.extend(rows.tolist())
        return model.gradient(params, X[rows], Y[rows], out)

    descend(model, gradient, GradientDescent(start, model, config), len(Y), config, None)
    return seen


@pytest.mark.parametrize("steps", [1, 2, 3, 7])
def test_a_round_continues_the_pass_over_the_data(steps):
    rows = [row for number in range(1, 11) for row in rows_of_round(number, local_steps=steps)]
    passes = np.reshape(rows, (2 * steps, 10))
    assert (np.sort(passes) == np.arange(10)).all()
    assert (passes[0] != passes[1]).any()


def test_the_seed_of_the_job_orders_a_pass():
    assert rows_of_round(1, local_steps=4, job_seed=1) != rows_of_round(1, local_steps=4, job_seed=2)


def test_the_steps_of_whole_epochs_give_their_bits():
    (first, metrics), (second, others) = trained(local_steps=6, batch_size=4), trained(epochs=2, batch_size=4)
    assert metrics == others
    assert all(np.array_equal(first[name], second[name]) for name in first)


@pytest.mark.parametrize("examples", [3, 1000])
def test_fednova_and_scaffold_get_the_size_of_these_steps(examples):
    assert _step_size(TrainConfig(round=1, local_steps=7), examples) == pytest.approx(0.7)


def test_it_is_absent_by_default_and_has_to_be_read():
    assert "localSteps" not in TrainingConfig().model_dump_json(by_alias=True)
    assert unread_training(TrainConfig(round=1, local_steps=5), {"epochs"}) == ["local_steps"]


def refusals(training=None, **fields):
    problems = _unsupported(spec(training={"localSteps": 5, **(training or {})}, **fields), None)
    return [str(each) for each in problems if "localSteps" in str(each)]


TABLE = {"model": {"name": "logistic"}, "data": {"name": "table", "path": "a.csv"}}


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"training": {"epochs": 2}}, "takes the place of epochs"),
        (clients(3, **FLOWER), "Flower"),
        ({"privacy": RECORDS}, "for records"),
        (TABLE | {"strategy": {"name": "Newton"}}, "Newton has no optimizer"),
        (TABLE | {"strategy": {"name": "Study", "parameters": {"formula": "y ~ x"}}}, "a study"),
    ],
)
def test_a_manifest_is_refused_with_the_cause(fields, cause):
    assert [cause in text for text in refusals(**fields)] == [True]


@pytest.mark.parametrize("name", ["FedAvg", "FedNova", "Scaffold"])
def test_strategies_that_train_take_it(name):
    assert refusals(strategy={"name": name}) == []


def test_a_client_s_private_training_refuses_it_too():
    settings = spec(privacy=RECORDS).privacy.differential
    with pytest.raises(SettingsError, match="needs whole epochs"):
        Mechanism(settings, 100, TrainConfig(round=1, local_steps=5))


def test_a_site_has_to_allow_the_steps():
    about = {"jobUid": "uid", "jobName": "job", "name": "site", "model": {"name": "mlp"}, "data": {"name": "digits"}}
    job = ClientConfig.model_validate({**about, "epochs": 1, "localSteps": 50})
    for limits, problem in ({}, "does not allow"), ({"epochsPerRound": 99}, "does not"), ({"stepsPerRound": 49}, "50"):
        with pytest.raises(RefusedError, match=f"limits.stepsPerRound: .*{problem}"):
            permitted(SitePolicy.model_validate({"limits": limits}), job)
    assert permitted(SitePolicy.model_validate({"limits": {"stepsPerRound": 50}}), job).local_steps == 50
