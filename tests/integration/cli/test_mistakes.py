"""A mistake in the user's code or data: one message that names the line, before anything is retried."""

import json

import pytest

from tests.integration.steering import invoke
from tests.support.runs import fedjob, manifest, write_manifest

CODE = """
import os
import numpy as np
from fedjob_client.trainer import Update


class Raises:
    def __init__(self):
        raise ValueError("no column plan")


class Late:
    def init(self, seed):
        return {"w": np.zeros(3, np.float32)}

    def train(self, params, config):
        return {}["label"]


class Fine(Late):
    def train(self, params, config):
        return Update(params={"w": params["w"] + 1}, num_examples=5, metrics={"loss": 0.5})

    def evaluate(self, params, config):
        return {"sum": float(params["w"].sum())}


class Uncounted(Fine):
    @property
    def num_examples(self):
        raise KeyError("label")


class Dies(Fine):
    def __init__(self):
        os._exit(3)


class Unmeasured(Fine):
    def evaluate(self, params, config):
        raise TypeError("no path")
"""


def write_job(folder, trainer):
    """Write a job of three clients with a trainer beside the manifest."""
    (folder / "mine.py").write_text(CODE)
    groups = [{"name": "clients", "replicas": 3, "trainer": trainer}]
    return write_manifest(folder, manifest("j", rounds=2, model={"name": "own"}, clientGroups=groups))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("trainer", "message"),
    [
        ("mine:Raises", "its constructor failed: ValueError: no column plan (mine.py, line 9)"),
        ("mine:Late", "KeyError: 'label' (mine.py, line 17)"),
        ("mine:Uncounted", "counting the training examples failed: KeyError: 'label' (mine.py, line 31)"),
        ("mine:Dies", "Failed: 3 clients are lost; client 0: Crashed: exit code 3 (given up)"),
        ("nime:Late", "there is no module nime"),
    ],
)
def test_a_mistake_ends_the_run_with_one_message(tmp_path, trainer, message):
    done = fedjob("run", write_job(tmp_path, trainer), "--dir", tmp_path / "run", cwd=tmp_path)
    assert done.returncode == 1, done.stdout + done.stderr
    assert done.stdout.count(message) == 1, done.stdout
    assert "trying again" not in done.stdout
    assert "model:" not in done.stdout, "nothing has been trained"


def test_an_evaluation_that_raises_ends_a_run_with_an_objective(tmp_path):
    file = write_job(tmp_path, "mine:Unmeasured")
    wanted = ("--set", "spec.objective={metric: accuracy, mode: Max}")
    done = fedjob("run", file, "--dir", tmp_path / "run", *wanted, cwd=tmp_path)
    assert done.returncode == 1, done.stdout
    assert "the evaluator: TypeError: no path (mine.py, line 41); it has no data: set spec.eval" in done.stdout


@pytest.mark.slow
def test_validate_imports_the_trainer_if_its_module_is_there(tmp_path):
    assert "not with" not in invoke("validate", write_job(tmp_path, "mine:Fine"), cwd=tmp_path).stdout
    missing = invoke("validate", write_job(tmp_path, "nime:Fine"), cwd=tmp_path)
    assert missing.exit_code == 0
    assert (
        "cannot be used with `fedjob run`: spec.clientGroups[0].trainer: trainer nime:Fine: there is no module nime"
        in missing.stdout
    )
    wrong = invoke("validate", write_job(tmp_path, "mine:Fin"), cwd=tmp_path)
    assert wrong.exit_code == 2
    assert "spec.clientGroups[0].trainer: trainer mine:Fin: mine has no class Fin" in wrong.stderr


@pytest.mark.slow
def test_try_calls_the_trainer_once_in_the_terminal(tmp_path):
    done = fedjob("try", write_job(tmp_path, "mine:Fine"), "--client", "2", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[0] == "init: 1 arrays, 3 values"
    assert "train: 5 examples" in done.stdout
    assert "evaluate, on this client's own examples: sum 3" in done.stdout

    broken = fedjob("try", write_job(tmp_path, "mine:Late"), cwd=tmp_path)
    assert broken.returncode == 1
    assert 'return {}["label"]' in broken.stderr, "the line itself, as in any traceback"

    assert fedjob("try", write_job(tmp_path, "mine:Fine"), "--client", "3", cwd=tmp_path).returncode == 2


@pytest.mark.slow
def test_columns_of_very_different_scale_fail_the_job_until_it_reads_a_table(tmp_path):
    lines = [f"{number % 50},{number * 37 % 9000},{number % 2}" for number in range(200)]
    (tmp_path / "shops.csv").write_text("\n".join(["age,spend,left", *lines]))
    file = write_manifest(
        tmp_path,
        manifest(
            "shops",
            rounds=1,
            model={"name": "logistic"},
            data={"name": "csv", "path": "shops.csv", "partition": {"scheme": "IID"}},
            clientGroups=[{"name": "clients", "replicas": 2}],
        ),
    )
    done = fedjob("run", file, "--dir", tmp_path / "run", cwd=tmp_path)
    status = json.loads((tmp_path / "run" / "job.json").read_text())["status"]
    assert (done.returncode, status["reason"], status["rounds"]["committed"]) == (1, "Unscaled", 0)
    assert "set data.name to table" in status["message"]
    assert "column 'spend'" in status["message"]
    assert "parameters.scale" not in status["message"], "one divisor would make the other columns too small"
    checked = fedjob("check", file, cwd=tmp_path)
    assert (checked.returncode, "Traceback" in checked.stderr) == (1, False)
    assert "set data.name to table" in checked.stderr
    as_table = ["--set", "spec.data.name=table", "--set", "spec.data.parameters.label=left"]
    done = fedjob("run", file, "--dir", tmp_path / "table", *as_table, cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
