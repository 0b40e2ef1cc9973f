"""A client's second model: it changes nothing else, and is the same in every process."""

import shutil
from dataclasses import replace

import numpy as np
import pytest

from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.baseline_files import LoneModel, LoneModels, read_alone
from fedjob_client.errors import DataError, SettingsError, TrainerError
from tests.support.hosted import a_host_config
from tests.support.lone_clients import Clients, assert_same_everywhere
from tests.unit.client.baseline import trainers

PERSONAL = {"name": "mlp", "parameters": {"hiddenSizes": [4]}, "exclude": ["b*"]}


def two(trainer=None, **values):
    return a_host_config(trainer, **{"hosts": 2} | values)


@pytest.mark.costly
@pytest.mark.parametrize(
    "values",
    [
        {},
        pytest.param({"model": PERSONAL}, marks=pytest.mark.slow),
        pytest.param({"trainer": trainers.Momentum}, marks=pytest.mark.slow),
        {"trainer": trainers.Declared},
        pytest.param(
            {"trainer": trainers.Momentum, "model": {"name": "own", "exclude": ["b"]}}, marks=pytest.mark.slow
        ),
    ],
    ids=["built in", "personal layers", "inferred state", "declared state", "state and personal layers"],
)
def test_it_changes_no_federated_bit_and_depends_on_no_process(values, tmp_path):
    found = assert_same_everywhere(two(**values), tmp_path)
    assert [baseline.rounds for baseline in found.baselines.values()] == [3, 3]
    assert found.lone_bits[0] != found.lone_bits[1]


@pytest.mark.parametrize("values", [{}, {"model": PERSONAL}, {"trainer": trainers.Momentum}])
def test_the_model_is_that_of_a_job_with_one_client_and_without_the_proximal_term(values, tmp_path):
    together = Clients(two(baseline={}, **values), tmp_path / "two").run(proximalMu=0.5)
    single = Clients(two(hosts=1, **values), tmp_path / "one").run()
    for name, array in single.model.params.items():
        np.testing.assert_array_equal(together.alone[0][name], array)
    assert ("b1" in together.alone[0]) == ("model" in values)
    compared = together.baselines[0].metrics["loss"]
    assert (compared.federated, compared.alone) == (together.views[0].metrics["loss"], single.views[0].metrics["loss"])


def test_a_client_that_begins_later_starts_from_the_initial_model_and_counts_only_its_rounds(tmp_path):
    config = two(baseline={}, model=PERSONAL | {"exclude": []})
    late = Clients(config, tmp_path / "late").run(skips={(1, 1), (3, 1)})
    assert [baseline.rounds for baseline in late.baselines.values()] == [3, 1]
    plain = Clients(config.model_copy(update={"baseline": None}), tmp_path / "plain")
    first = plain.initial()
    update = plain.train(1, replace(first, round=1))
    for name, array in first.params.items():
        np.testing.assert_array_equal(late.alone[1][name], array + update[name])


def test_an_existing_model_cannot_be_made_up_after_round_1(tmp_path):
    found = Clients(two(baseline={"hasOrigin": True}), tmp_path).run(skips={(1, 1)}).baselines
    assert (found[0].rounds, found[1].metrics) == (3, {})
    assert "lacks the model of initFrom" in found[1].problem


def test_a_divergence_alone_ends_only_the_comparison(tmp_path):
    found = Clients(two(trainers.FailsAlone, baseline={}), tmp_path / "own").run()
    assert found.models == Clients(two(trainers.FailsAlone), tmp_path / "plain").run().models
    assert found.baselines[0].problem == "its training alone diverged in round 2; its log has the cause"
    with pytest.raises(DataError, match="client 0 has no model of its own: its training alone diverged"):
        read_alone(tmp_path / "own/job-1", 0)


def test_a_trainer_that_changes_a_global_is_refused_in_every_attempt(tmp_path):
    clients = Clients(two(trainers.SharesSteps, baseline={}), tmp_path)
    model = clients.initial()
    for _ in range(2):
        with pytest.raises(TrainerError, match=r"train changes \S+SharesSteps\.steps, which .* keep that in self"):
            clients.train(0, model)


def test_a_lost_or_damaged_model_is_never_compared(tmp_path):
    clients = Clients(two(baseline={}), tmp_path)
    model, folder = clients.run(2).model, tmp_path / "job-1/client-0/alone"
    assert sorted(file.name for file in folder.iterdir()) == ["model-1.safetensors", "model-2.safetensors"]
    (folder / "model-2.safetensors").write_bytes(b"damaged")
    assert "could not be evaluated" in clients.evaluate(0, model).baseline.problem
    with pytest.raises(DataError, match=r"cannot read the model trained alone from .*model-2"):
        clients.train(0, model)
    shutil.rmtree(folder)
    assert "lost its state" in clients.evaluate(0, model).baseline.problem


def test_the_model_of_other_data_under_the_same_job_is_absent(tmp_path):
    LoneModels(tmp_path, "one").store(1, LoneModel(params={"w": np.ones(2)}, rounds=1))
    assert (LoneModels(tmp_path, "one").latest().rounds, LoneModels(tmp_path, "other").latest()) == (1, None)


def test_it_needs_a_state_folder():
    clients = Clients(two(baseline={}), None)
    with pytest.raises(SettingsError, match="--state-dir"):
        clients.train(0, clients.initial())


@pytest.mark.parametrize(
    ("trainer", "expected"),
    [
        (None, {"loss": True, "accuracy": True}),
        (trainers.Estimator, {"loss": True, "accuracy": True}),
        (trainers.Momentum, {"loss": False, "skill": False}),
        (trainers.ByExample, {"loss": True, "worst": False}),
    ],
)
def test_only_a_mean_of_known_values_has_intervals(trainer, expected, tmp_path):
    baseline = Clients(two(trainer, baseline={}, hosts=1), tmp_path).run(1).baselines[0]
    assert {name: each.alone_interval is not None for name, each in baseline.metrics.items()} == expected
    assert (baseline.confusion is not None) == ("accuracy" in expected)


@pytest.mark.parametrize(
    ("allowed", "names", "has_matrix"), [(["loss"], {"loss"}, False), (["accuracy", "confusion"], {"accuracy"}, True)]
)
def test_a_policy_limits_the_figures(allowed, names, has_matrix, tmp_path):
    clients = Clients(two(baseline={}, hosts=1), tmp_path, site=SitePolicy(report={"metrics": allowed}))
    baseline = clients.run(1).baselines[0]
    assert (baseline.metrics.keys(), baseline.confusion is not None) == (names, has_matrix)


def test_few_held_out_examples_are_not_compared(tmp_path):
    config = two(baseline={}, hosts=1, data={"partition": None, "maxTestSamples": 4})
    assert Clients(config, tmp_path).run(1).baselines[0].problem == "it has fewer than 5 held-out examples"
