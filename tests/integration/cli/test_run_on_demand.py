"""`clientPods: PerRound` on one machine: clients are processes only while they are selected."""

import pytest

from tests.integration.steering import held_job
from tests.support.cohorts import cohorts, study
from tests.support.packings import completed, packed_job, results
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest

JOB = {
    "rounds": 3,
    "seed": 5,
    "model": {"name": "softmax"},
    "data": {"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 300},
    "clientGroups": [{"name": "clients", "replicas": 4}],
    "roundPolicy": {"clientsPerRound": 2},
}
TRAINER = """
import numpy as np
from fedjob_client.trainer import Update

class Counting:
    def __init__(self, context):
        self.data, self.trainings, self.evaluations = context.load_data(), 0, 0

    def init(self, seed):
        return {"w": np.zeros(self.data.train.x.shape[1])}

    def train(self, params, config):
        self.trainings += 1
        step = self.data.train.x.mean(axis=0, dtype=float) * self.trainings + self.evaluations
        return Update(delta={"w": step}, num_examples=len(self.data.train.x))

    def evaluate(self, params, config):
        self.evaluations += 1
        return {"trainings": self.trainings, "evaluations": self.evaluations, "sum": float(params["w"].sum())}
"""
IN_TURNS = {"rounds": 2, "roundPolicy": {"clientsPerRound": 1}, "evaluation": {"modes": ["Clients"]}}


def run(folder, name, **fields):
    file = write_manifest(folder, manifest(name, **JOB, **fields))
    done = fedjob("run", file, "--dir", folder / name, cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder / name)


@pytest.mark.slow
def test_on_demand_clients_train_the_same_model(tmp_path):
    on_demand = run(tmp_path, "on-demand", clientPods="PerRound")
    always = run(tmp_path, "always")
    assert on_demand.status().model.digest == always.status().model.digest
    assert [record.metrics for record in on_demand.rounds()] == [record.metrics for record in always.rounds()]


def test_unselected_clients_have_no_process(tmp_path):
    (tmp_path / "hold-1").touch()
    file = held_job(tmp_path, {"replicas": 4}, roundPolicy=JOB["roundPolicy"], clientPods="PerRound")
    with live_run(file, tmp_path / "run") as run:

        def clients():
            return {name for name in run.programs() if name.startswith("client-")}

        def selected():
            now = run.folder.status().current_round
            return set(now.selected) if now and now.number == 1 else set()

        run.wait_until(lambda: run.folder.committed() >= 0, "the initial model")
        run.wait_until(selected, "that clients are selected")
        chosen = selected()
        assert len(chosen) == 2
        run.wait_until(lambda: clients() == {f"client-{index}" for index in chosen}, "only the selected ones")
        (tmp_path / "hold-1").unlink()
        assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert {item.client for item in records[1].contributors} == chosen


def same_in_turns(file):
    """Assert that both lifetimes of pods give the same results and warnings; return the rounds."""
    always, turns = (completed(file, pods, "--set", f"spec.clientPods={pods}") for pods in ("PerJob", "PerRound"))
    assert results(turns) == results(always)
    assert (turns.status().survey, turns.status().warnings) == (always.status().survey, always.status().warnings)
    assert turns.rounds()[-1].results == always.rounds()[-1].results
    return turns.rounds()


@pytest.mark.slow
def test_a_trainer_with_state_reads_tables_that_need_a_second_question(tmp_path):
    (tmp_path / "counting.py").write_text(TRAINER)
    sites = cohorts()
    sites["north"]["ward"] = [f"bed {row}" for row in range(100)]  # so the others have to leave it out, too
    job = study(tmp_path, sites, "own", strategy={"name": "FedAvg"}, **IN_TURNS)
    for group in job["spec"]["clientGroups"]:
        group["trainer"] = "counting:Counting"
    first, *_, last = same_in_turns(write_manifest(tmp_path, job))
    assert any("ward" in line for line in (*first.survey.notes, *first.survey.warnings))
    assert (len(last.client_evaluations), sum(item.metrics["trainings"] for item in last.client_evaluations)) == (3, 2)


@pytest.mark.slow
def test_hosts_evaluate_their_personal_layers(tmp_path):
    spec = {"model": {"name": "mlp", "exclude": ["w2", "b2"]}, "evaluation": {"modes": ["Clients"]}}
    last = same_in_turns(packed_job(tmp_path, 4, 2, **IN_TURNS | spec))[-1]
    assert len(last.client_evaluations) == 4


@pytest.mark.slow
def test_hosts_evaluate_before_the_evaluator(tmp_path):
    spec = {"evaluation": {"modes": ["Evaluator", "Clients"]}}
    last = same_in_turns(packed_job(tmp_path, 4, 2, **IN_TURNS | spec))[-1]
    assert len(last.client_evaluations) == 4
    assert {"accuracy", "clients/accuracy"} <= last.metrics.keys()


@pytest.mark.slow
def test_an_own_analysis_has_the_same_results(tmp_path):
    (tmp_path / "mine.py").write_bytes((ROOT / "tests/support/analyses.py").read_bytes())
    job = study(tmp_path, cohorts("cox"), "cox", strategy={"name": "mine:Survival"})
    job["spec"]["model"] = {"name": "none"}
    assert same_in_turns(write_manifest(tmp_path, job))[-1].results


@pytest.mark.slow
def test_newton_gives_the_same_fit(tmp_path):
    last = same_in_turns(write_manifest(tmp_path, study(tmp_path, cohorts("linear"), "linear")))[-1]
    assert (last.fit.state, len(last.client_evaluations)) == ("Converged", 3)
