"""A job evaluates round 0 without any effect on its training. With no rounds, it does nothing else."""

import pytest

from fedjob import open as open_run
from fedjob._local.folder import RunFolder
from fedjob._results.report import read_report
from fedjob._results.tracking import scalars
from fedjob_operator._api.v1alpha1 import FederatedJob
from tests.support.runs import Folder, fedjob, manifest, write_manifest

OWN = """
import numpy as np
from fedjob_client.trainer import Update

class Counting:
    # Its evaluation changes what its training reads.
    def __init__(self, context):
        self.calls = 0
        self.random = np.random.default_rng(context.index)

    def init(self, seed):
        return {"w": np.zeros(2, np.float32)}

    def train(self, params, config):
        step = self.calls + self.random.random() + np.random.random()
        return Update(params={"w": params["w"] + np.float32(step)}, num_examples=20, metrics={"loss": 1.0})

    def evaluate(self, params, config):
        self.calls += 1
        self.num_test_examples = 20
        return {"loss": 1 + float(params["w"][0]) / 100, "noise": self.random.random() + np.random.random()}

class Blind(Counting):
    def evaluate(self, params, config):
        raise ValueError("no held-out data")
"""
SCRIPT = """
import numpy as np
from fedjob_client import script

model, calls, random = {"w": np.zeros(2, np.float32)}, [], np.random.default_rng(0)

def validate():
    calls.append(random.random() + np.random.random())
    return {"loss": 1 + float(model["w"][0]) / 100, "num_examples": 20}

for epoch in script.rounds(model, keep=[calls, random], evaluate=validate):
    model["w"] += len(calls) + random.random() + np.random.random()
    epoch.report(num_examples=20)
"""
CLIENTS = {"name": "clients", "replicas": 3}
BUILT_IN = {
    "model": {"name": "mlp"},
    "data": {"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 300},
    "clientGroups": [CLIENTS],
}
BY_CLIENTS = {"evaluation": {"modes": ["Clients"]}}
MASKED = {"privacy": {"secureAggregation": {}}, **BY_CLIENTS}


def own(trainer):
    return {"model": {"name": "own"}, "clientGroups": [CLIENTS | {"trainer": trainer}], **BY_CLIENTS}


JOBS = {
    "evaluator": BUILT_IN,
    "masked": BUILT_IN | MASKED,
    "class": own("own:Counting"),
    "script": own("train.py"),
    "masked script": own("train.py") | MASKED,
    "script at the evaluator": own("train.py") | {"evaluation": {}},
    "workers": BUILT_IN | BY_CLIENTS | {"clientGroups": [CLIENTS | {"replicas": 6, "clientsPerPod": 3}]},
    "in turns": BUILT_IN | BY_CLIENTS | {"clientPods": "PerRound", "roundPolicy": {"clientsPerRound": 2}},
}
INITIAL = ("--set", "spec.evaluation.initialModel=true")


def run(home, name, spec, rounds, *arguments, exit_code=0):
    (home / "own.py").write_text(OWN)
    (home / "train.py").write_text(SCRIPT)
    file = write_manifest(home, manifest("job", rounds=rounds, **spec))
    done = fedjob("run", file, "--dir", name, *arguments, cwd=home)
    assert done.returncode == exit_code, done.stdout + done.stderr
    folder = Folder(home / name)
    return folder, done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("kind", JOBS)
def test_the_evaluation_of_round_0_changes_no_model(kind, tmp_path):
    plain, _ = run(tmp_path, "plain", JOBS[kind], 2)
    assert plain.rounds()[0].metrics is None
    evaluated, _ = run(tmp_path, "evaluated", JOBS[kind], 2, *INITIAL)
    initial = evaluated.rounds()[0]
    assert (initial.metrics["loss"] > 0, initial.evaluation_problem) == (True, None)
    assert evaluated.digests() == plain.digests()

    raised, _ = run(tmp_path, "raised", JOBS[kind], 0)
    assert (raised.status().phase, raised.committed()) == ("Complete", 0)
    assert raised.rounds()[0].metrics["loss"] == initial.metrics["loss"]
    run(tmp_path, "raised", JOBS[kind], 2, "--resume")
    assert raised.digests() == plain.digests()


@pytest.mark.slow
def test_round_0_is_shown_but_is_never_the_best_and_stops_nothing(tmp_path):
    # The loss is 1 at first, and only rises.
    spec = own("train.py") | {"objective": {"metric": "loss", "mode": "Min"}, "stop": {"target": 1}}
    folder, output = run(tmp_path, "job", spec, 2, *INITIAL)
    status = folder.status()
    assert (status.reason, status.best.round) == ("RoundsCompleted", 1)
    assert [record.best for record in folder.rounds()] == [False, True, False]
    assert [(metric.name, metric.value) for metric in status.initial_metrics] == [("loss", 1)]
    assert "round 0/2  loss 1.0000  the initial model" in output
    described = fedjob("describe", folder.path, cwd=tmp_path).stdout
    assert ["initial:", "loss", "1.0000"] in map(str.split, described.splitlines())
    assert [row["round"] for row in open_run(folder.path).rounds()] == [0, 1, 2]
    assert [entry.round for entry in read_report(RunFolder(folder.path)).history] == [0, 1, 2]

    curves = dict(scalars(FederatedJob.from_document(folder.document()), folder.rounds()[0]))
    assert curves["metrics/loss"] == curves["evaluation/clients-2/loss"] == 1
    assert "round/updates" not in curves


@pytest.mark.slow
def test_a_job_that_only_evaluates_fails_without_metrics(tmp_path):
    folder, _ = run(tmp_path, "job", own("own:Blind"), 0, exit_code=1)
    status = folder.status()
    assert status.reason == "EvaluationFailed"
    assert status.message.startswith("the initial model has no metrics: no client evaluated it")
    assert "no held-out data" in status.message
