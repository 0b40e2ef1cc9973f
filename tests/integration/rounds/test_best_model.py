"""The result of a run whose best round is not its last, and `fedjob try` with the evaluator's data."""

import hashlib
import json
import shlex

import numpy as np
import pytest
from click.testing import CliRunner

from fedjob.__main__ import cli
from tests.support.runs import Folder, fedjob, manifest, write_manifest

pytestmark = pytest.mark.slow

CODE = """
import numpy as np
from fedjob_client.trainer import Update


class Walk:
    def __init__(self, context):
        self.data = context.load_data()

    def init(self, seed):
        return {"w": np.zeros(1, np.float32)}

    def train(self, params, config):
        return Update(params={"w": params["w"] + 1}, num_examples=len(self.data.train))

    def evaluate(self, params, config):
        return {"distance": float(abs(params["w"][0] - self.data.test.y[0]))}
"""


def a_project(folder, **changes):
    """Write a job that passes its goal in round 2, and whose client has no held-out examples."""
    (folder / "walk.py").write_text(CODE, encoding="utf-8")
    np.savez(folder / "a.npz", x_train=np.zeros((4, 1)), y_train=np.zeros(4))
    np.savez(folder / "held.npz", x_test=np.zeros((1, 1)), y_test=[2.0])
    spec = {
        "model": {"name": "walk"},
        "data": {"name": "npz"},
        "clientGroups": [{"name": "a", "replicas": 1, "trainer": "walk:Walk", "data": {"path": "a.npz"}}],
        "evaluation": {"data": {"path": "held.npz"}},
        "objective": {"metric": "distance", "mode": "Min"},
        "stop": {"patienceRounds": 1},
    }
    return write_manifest(folder, manifest("walk", rounds=9, **spec | changes))


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    folder = tmp_path_factory.mktemp("best")
    done = fedjob("run", a_project(folder), cwd=folder)
    assert done.returncode == 0, done.stderr
    return folder, done.stdout.splitlines()


def call(*arguments):
    done = CliRunner().invoke(cli, arguments)
    assert done.exit_code == 0, done.output
    return done


def test_the_suggested_command_exports_the_best_model(finished, monkeypatch):
    folder, lines = finished
    monkeypatch.chdir(folder)
    assert "best: round 2 is the result; --checkpoint final selects round 3" in lines
    (command,) = [line for line in lines if "model pull" in line]
    done = call(*shlex.split(command)[1:])
    assert "(round 2, safetensors)" in done.stdout
    assert not done.stderr
    digest = hashlib.sha256((folder / "walk-round-2.safetensors").read_bytes()).hexdigest()
    assert f"digest: sha256:{digest}\n" in done.stdout


def test_every_command_takes_the_best_model_unless_it_is_asked_for_the_last(finished, monkeypatch):
    monkeypatch.chdir(finished[0])
    status = Folder(finished[0] / "runs" / "walk").status()
    for command in (("model", "pull", "runs/walk", "--format", "npz"), ("model", "show", "runs/walk")):
        assert status.best.digest in call(*command).stdout
    report = json.loads(call("report", "runs/walk", "-o", "json").stdout)
    assert (report["round"], report["digest"]) == (2, status.best.digest)
    assert status.model.digest in call("model", "pull", "runs/walk", "--checkpoint", "final").stdout


def test_a_trial_evaluates_on_the_evaluators_data_if_the_client_has_none(tmp_path):
    done = fedjob("try", a_project(tmp_path), cwd=tmp_path)
    assert "evaluate, on the evaluator's examples: distance 1" in done.stdout, done.stderr


def test_a_trial_says_that_the_evaluators_data_cannot_be_read(tmp_path):
    done = fedjob("try", a_project(tmp_path, evaluation={"data": {"path": "a.npz"}}), cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert "which cannot be read here: DataError: a.npz: has no array y_test" in done.stdout


SCRIPT = """
import os, pathlib, signal, sys
import numpy as np
from fedjob_client import script

notes = pathlib.Path(sys.argv[1])
model = {"w": np.zeros(1, np.float32)}


def evaluate():
    number = round(float(model["w"][0]))
    if (notes / f"kill-{number}").exists():
        (notes / f"kill-{number}").unlink()
        os.kill(os.getpid(), signal.SIGKILL)
    if (notes / f"break-{number}").exists():
        raise OSError("the share is away")
    return {"loss": 1.0 + abs(number - float(sys.argv[2])), "num_examples": 4}


for step in script.rounds(model, evaluate=evaluate):
    model["w"] += 1
    step.report(num_examples=4)
"""


def run_script(folder, *options, goal, **spec):
    (folder / "count.py").write_text(SCRIPT, encoding="utf-8")
    group = {"name": "a", "replicas": 1, "trainer": "count.py", "args": [str(folder), str(goal)]}
    document = manifest("count", clientGroups=[group], evaluation={"modes": ["Clients"]}, **spec)
    document["spec"] |= {"model": {"name": "count"}, "data": None}
    return fedjob("run", write_manifest(folder, document), *options, cwd=folder)


def test_the_lowest_loss_is_kept_through_a_kill_and_an_objective_takes_it_up_later(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "kill-2").touch()
    done = run_script(tmp_path, goal=2, rounds=5)
    assert "best: round 2 had the lowest loss; --checkpoint best selects it" in done.stdout, done.stderr
    assert "(round 5, safetensors)" in call("model", "pull", "runs/count").stdout
    assert "(round 2, safetensors)" in call("model", "pull", "runs/count", "--checkpoint", "best").stdout
    assert "(lowest loss: 1" in call("describe", "runs/count").stdout

    chosen = {"objective": {"metric": "loss", "mode": "Min"}}
    (tmp_path / "break-7").touch()
    done = run_script(tmp_path, "--resume", goal=2, rounds=8, **chosen)
    assert "spec.objective needs the metrics of round 7" in done.stdout + done.stderr
    assert Folder(tmp_path / "runs/count").status().reason == "EvaluationFailed"
    (tmp_path / "break-7").unlink()
    done = fedjob("resume", "runs/count", cwd=tmp_path)
    assert "best: round 2 is the result; --checkpoint final selects round 8" in done.stdout, done.stderr
    assert [record.metrics["loss"] for record in Folder(tmp_path / "runs/count").rounds()[6:]] == [5, 6, 7]

    done = run_script(tmp_path, "--resume", goal=30, rounds=10, **chosen)
    assert done.returncode == 0, done.stderr
    assert "in round 10, compared from round 9 on)" in call("describe", "runs/count").stdout
    report = json.loads(call("report", "runs/count", "-o", "json").stdout)
    assert report["round"] == 10
    assert "compared with the rounds from 9 on" in json.dumps(report)
