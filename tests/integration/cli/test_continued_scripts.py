"""Jobs of users' code that go on after an edit, or are refused for it."""

import json

import pytest

import fedjob as api
from tests.integration.cli.test_edits import resume, run
from tests.support.momentum import with_momentum
from tests.support.runs import fedjob

TRAINER = """
from types import SimpleNamespace
import numpy as np
from fedjob_client.trainer import Update

class Lazy:
    optimizer = None

    def __init__(self, context):
        pass

    def init(self, seed):
        return {"w": np.zeros(2)}

    def train(self, params, config):
        if self.optimizer is None:
            self.optimizer = SimpleNamespace(groups=[{"lr": 0.1}])
        pass
        return Update(delta={"w": np.full(2, self.optimizer.groups[0]["lr"])}, num_examples=4)
"""
SPEC = {
    "rounds": 1,
    "model": {"name": "own"},
    "evaluation": {"modes": []},
    "roundPolicy": {"maxAttempts": 1},
    "clientGroups": [{"name": "clients", "replicas": 1, "trainer": "lazy:Lazy"}],
}


def weight(folder):
    return api.open(folder.path).model()["w"][0]


@pytest.mark.slow
def test_an_optimizer_that_train_creates_once_needs_a_declaration_after_an_edit(tmp_path):
    file = tmp_path / "lazy.py"
    file.write_text(TRAINER)
    folder = run(tmp_path, SPEC, "run")
    resume(tmp_path, "run", "spec.rounds=2")
    file.write_text(TRAINER.replace("0.1", "0.03"))
    assert "keeps_stored_rates = True" in " ".join(resume(tmp_path, "run", "spec.rounds=3", code=1).split())
    assert folder.committed() == 2
    declared = TRAINER.replace("    optimizer = None\n", "    optimizer = None\n    keeps_stored_rates = True\n")
    file.write_text(declared.replace("pass\n        return", 'self.optimizer.groups[0]["lr"] = 0.03\n        return'))
    resume(tmp_path, "run")
    assert weight(folder) == pytest.approx(0.23)


@pytest.mark.slow
def test_an_optimizer_with_the_rate_of_the_manifest_outlasts_an_edit_of_the_code(tmp_path):
    text = TRAINER.replace("0.1", "config.learning_rate")
    (tmp_path / "lazy.py").write_text(text)
    folder = run(tmp_path, SPEC | {"rounds": 2}, "run")
    (tmp_path / "lazy.py").write_text(f"{text}# edited\n")
    resume(tmp_path, "run", "spec.rounds=3")
    assert weight(folder) == pytest.approx(0.3)


@pytest.mark.slow
def test_the_report_of_the_good_rounds_outlasts_a_failed_continuation(tmp_path):
    folder = run(tmp_path, with_momentum(tmp_path) | {"rounds": 2, "roundPolicy": {"maxAttempts": 1}}, "run")
    script = tmp_path / "momentum.py"
    script.write_text(script.read_text().replace("keep=[state]", "keep=[state, []]"))
    resume(tmp_path, "run", "spec.rounds=4", code=1)
    report = json.loads(fedjob("report", "run", "-o", "json", cwd=tmp_path).stdout)
    assert (report["round"], report["digest"]) == (2, folder.status().model.digest)
    assert "failed to continue" in report["warnings"][0]
