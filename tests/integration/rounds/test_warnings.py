"""Whole jobs whose result needs care: statistics, limited or empty clients, tiny steps, a loss that is not finite."""

import json

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.support.runs import Folder, fedjob, manifest, write_manifest

TRAINERS = """
import numpy as np
from fedjob_client.trainer import Update
from fedjob_protocol._numerics.tensor_description import ModelDescription

class Steps:
    def __init__(self, context):
        own = {name: values[context.index] for name, values in context.model.parameters.items()}
        self.num_examples = self.num_test_examples = own.get("examples", 10)
        self.step, self.loss = own["step"], float(own.get("loss", 1))

    def init(self, seed):
        return {"w": np.ones(1), "spread": np.ones(1), "norm.running_var": np.ones(1)}

    def train(self, params, config):
        step = self.step * self.num_examples / self.num_examples
        delta = dict.fromkeys(params, np.full(1, step))
        return Update(delta=delta, num_examples=self.num_examples, metrics={"train_loss": self.loss})

    def evaluate(self, params, config):
        return {f"cell.{number}": 0 for number in range(100)} | {"name": "north", "recall": 0.5, "loss": self.loss}

class Described(Steps):
    def describe_tensors(self):
        return ModelDescription(statistics=("spread",))

class Declared(Steps):
    statistic_tensors = ["spr*"]

class Careless(Steps):
    def evaluate(self, params, config):
        self.num_test_examples = None
        return {"loss": 1}

    def train(self, params, config):
        self.step *= config.round == 1
        return super().train(params, config)

class Stalling(Steps):
    def train(self, params, config):
        step = 0 if config.round > 1 and self.step > 0 else self.step
        return Update(delta=dict.fromkeys(params, np.full(1, float(step))), num_examples=10)
"""


@pytest.fixture
def run(tmp_path):
    def run(parameters, *options, trainer="Steps", modes=(), rounds=2, **spec):
        (tmp_path / "steps.py").write_text(TRAINERS, encoding="utf-8")
        job = manifest(
            "steps",
            rounds=rounds,
            model={"name": "own", "parameters": parameters},
            clientGroups=[{"name": "sites", "replicas": len(parameters["step"]), "trainer": f"steps:{trainer}"}],
            evaluation={"modes": list(modes)},
            **spec,
        )
        job["spec"].pop("objective", None)
        done = fedjob("run", write_manifest(tmp_path, job), "--dir", "run", *options, cwd=tmp_path)
        assert done.returncode in (0, 1), done.stderr
        last = max(tmp_path.glob("run/aggregator/checkpoints/round-??????.safetensors"))
        return done, {name: array.item() for name, array in decode(last.read_bytes())[0].items()}

    return run


@pytest.mark.parametrize(("trainer", "statistic"), [("Steps", "norm.running_var"), ("Described", "spread")])
def test_momentum_does_not_move_statistics(run, trainer, statistic):
    _, model = run({"step": [-0.375]}, trainer=trainer, strategy={"name": "FedAvgM"})
    assert model.pop(statistic) == 0.25
    assert list(model.values()) == pytest.approx([0.25 - 0.9 * 0.375] * 2)


@pytest.mark.slow
@pytest.mark.parametrize("privacy", [{}, {"privacy": {"secureAggregation": {}}}], ids=["plain", "masked"])
def test_doubts_reach_the_status_with_and_without_masks(run, tmp_path, privacy):
    run({"step": [-0.25] * 3}, trainer="Careless", modes=["Clients"], **privacy)
    folder = Folder(tmp_path / "run")
    assert {item.reason: item.round for item in folder.status().warnings} == {
        "UnweightedEvaluation": 1,
        "ZeroUpdate": 2,
    }
    assert ["ZeroUpdate" in (item.notices or ()) for item in folder.rounds()[2].contributors] == [not privacy] * 3


@pytest.mark.parametrize("privacy", [{}, {"privacy": {"secureAggregation": {}}}], ids=["plain", "masked"])
def test_ignored_settings_fail_the_job_after_round_1(run, tmp_path, privacy):
    spec = {"data": {"name": "own", "partition": {"scheme": "IID"}}, "training": {"epochs": 2}, **privacy}
    done, _ = run({"step": [-0.25] * 3}, **spec)
    assert done.returncode == 1
    assert "did not read data.partition, training.epochs in round 1" in done.stdout + done.stderr
    assert Folder(tmp_path / "run").status().rounds.committed == 1


@pytest.mark.parametrize("privacy", [{}, {"privacy": {"secureAggregation": {}}}], ids=["plain", "masked"])
def test_one_trainer_that_stalls_fails_the_job(run, tmp_path, privacy):
    run({"step": [-0.25, 0.25, -0.25]}, trainer="Stalling", rounds=3, **privacy)
    status = Folder(tmp_path / "run").status()
    assert (status.reason, status.rounds.committed) == ("ModelUnchanged", 1 if privacy else 2)
    assert "did not change the model in round 2" in status.message


@pytest.mark.parametrize(
    ("step", "spec", "words"),
    [(-0.375, {"strategy": {"name": "FedAvgM"}}, "'spread' below zero"), (0, {}, "the model is unchanged")],
)
def test_a_broken_or_untrained_model_is_no_result(run, step, spec, words):
    done, _ = run({"step": [step]}, **spec)
    assert done.returncode == 1
    assert words in done.stdout + done.stderr


@pytest.mark.slow
def test_declared_statistics_get_the_plain_mean(run):
    done, model = run({"step": [-0.375]}, trainer="Declared", strategy={"name": "FedAvgM"})
    assert model["w"] < 0 < model["spread"] == model["norm.running_var"] == 0.25
    assert "warning" not in done.stdout


def test_rounding_does_not_make_a_variance_negative(run):
    _, model = run({"step": [-1.000001]}, rounds=1)
    assert model["w"] < model["norm.running_var"] == 0


def test_a_far_larger_client_has_its_full_weight(run):
    done, model = run({"step": [-1, 1], "examples": [10, 990]})
    assert model["w"] == pytest.approx(1 + 2 * 0.98)
    assert "warning" not in done.stdout


@pytest.mark.parametrize(
    ("strategy", "step"), [({}, 2.5), ({"weighting": "Uniform"}, 2), ({"name": "Median"}, 2)], ids=str
)
def test_clients_without_examples_have_no_weight(run, strategy, step):
    done, model = run({"step": [9, 9, 1, 3], "examples": [0, 0, 100, 300]}, strategy=strategy)
    assert (done.returncode, model["w"]) == (0, 1 + 2 * step)
    assert "no training examples at client 0, client 1" in done.stdout


@pytest.mark.slow
def test_an_empty_file_of_a_built_in_model_changes_nothing(tmp_path):
    x = np.random.default_rng(0).normal(size=(20, 3))
    models = []
    for counts in ([20], [20, 0]):
        for count in counts:
            np.savez(tmp_path / f"{count}.npz", x_train=x[:count], y_train=(x[:count, 0] > 0).astype(int))
        groups = [{"name": f"has-{count}", "replicas": 1, "data": {"path": f"{count}.npz"}} for count in counts]
        data = {"name": "npz", "parameters": {"classes": 2}}
        job = manifest("empty", rounds=1, model={"name": "softmax"}, data=data, clientGroups=groups)
        job["spec"]["evaluation"] = {"modes": []}
        done = fedjob("run", write_manifest(tmp_path, job), "-o", "json", cwd=tmp_path)
        assert done.returncode == 0, done.stderr
        models.append(json.loads(done.stdout)["status"]["model"]["digest"])
    assert models[0] == models[1]


def test_tiny_steps_and_dropped_metrics_are_told(run, tmp_path):
    done, _ = run({"step": [2e-10]}, modes=["Clients"])
    assert done.stdout.count("rounding loses") == done.stdout.count("ignoring the metrics cell.62") == 1
    assert Folder(tmp_path / "run").rounds()[-1].metrics.items() >= {("loss", 1), ("recall", 0.5)}


@pytest.mark.parametrize(
    ("modes", "losses", "what"),
    [
        (["Clients"], ["nan"], "the metric loss"),
        (["Clients"], [1, "inf"], "the metric loss of client 1"),
        ([], ["nan"], "the training loss of every client"),
    ],
)
def test_a_final_loss_that_is_not_finite_fails_the_job(run, modes, losses, what):
    done, _ = run({"step": [1] * len(losses), "loss": losses}, modes=modes)
    assert done.returncode == 1
    assert f"{what} is not finite in the last round" in done.stdout
