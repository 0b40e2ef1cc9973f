"""Jobs with hosts whose programs are killed, or in which one client of many fails."""

import pytest

from fedjob_protocol._numerics.seeds import training_seed
from tests.integration.cli.test_run_standbys import kill_leader, leader_of, records
from tests.support.packings import completed, packed_job
from tests.support.runs import Folder, fedjob, live_run

slow = pytest.mark.slow
TRAINER = """
import os
import pathlib
import signal
import time

import numpy as np

from fedjob_client.trainer import Update
from fedjob_protocol._user_code.workspace import with_users_paths

HERE = pathlib.Path(with_users_paths(__file__)).parent

class Steered:
    def __init__(self, context):
        self.index, self.num_examples = context.index, 10 + context.index % 3
        self.momentum = np.zeros(4)

    def init(self, seed):
        return {"w": np.zeros(4, np.float32)}

    def train(self, params, config):
        self.momentum = self.momentum / 2 + np.random.default_rng(config.seed).normal(size=4) - params["w"]
        def told(word, once=False):
            file = HERE / f"{word}-{config.round}-{self.index}"
            return file.exists() and not (once and file.unlink())
        if told("stall", once=True):
            time.sleep(600)
        if told("raise") or told("stumble", once=True):
            raise ValueError("a bad batch")
        if told("die"):
            os.kill(os.getpid(), signal.SIGKILL)
        while told("hold"):
            (HERE / "held").touch()
            time.sleep(0.01)
        return Update(delta={"w": self.momentum * (np.nan if told("nan") else 1)}, num_examples=self.num_examples)
"""
"""Keeps a state. A file ``WORD-ROUND-INDEX`` disturbs one training."""
ONCE = {"maxAttempts": 1, "onQuorumLoss": "Fail"}
EARLY = sorted(range(250), key=lambda index: training_seed(seed=5, round_number=1, index=index))[9]
"""The tenth client of round 1, which a host reaches long before a deadline."""


def steered(folder, *orders, clients=20, per_pod=14, **spec):
    (folder / "steered.py").write_text(TRAINER, encoding="utf-8")
    for order in orders:
        (folder / order).touch()
    return packed_job(folder, clients, per_pod, "steered:Steered", data=None, **spec)


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    return completed(steered(tmp_path_factory.mktemp("undisturbed"), per_pod=250), "run").digests()


def await_hold(run, folder):
    """Wait until a host is stuck in round 2, after it has uploaded the sum of the clients before."""
    run.wait_until((folder / "held").exists, "the held training")
    run.wait_until(lambda: run.folder.status().current_round.reported > 6, "a partial sum of the held host")


@pytest.mark.slow
@pytest.mark.parametrize("program", ["client-0", pytest.param("aggregator", marks=slow)])
def test_a_kill_in_the_middle_of_a_round_changes_no_bit(tmp_path, undisturbed, program):
    with live_run(steered(tmp_path, "hold-2-5"), tmp_path / "run") as run:
        await_hold(run, tmp_path)
        killed = run.programs()[program]
        killed.kill()
        killed.wait()
        (tmp_path / "hold-2-5").unlink()
        assert run.finish() == 0, run.output
    assert run.folder.digests() == undisturbed


@slow
def test_a_standby_takes_over_in_the_middle_of_a_round(tmp_path, undisturbed):
    with live_run(steered(tmp_path, "hold-2-5", aggregator={"replicas": 3}), tmp_path / "run") as run:
        await_hold(run, tmp_path)
        kill_leader(run, wipe=True)
        (tmp_path / "hold-2-5").unlink()
        assert run.finish() == 0, run.output
    assert [record.digest for record in records(run.folder, leader_of(run.folder))] == undisturbed


@slow
def test_a_killed_run_resumes_with_other_hosts(tmp_path, undisturbed):
    with live_run(steered(tmp_path, "hold-2-5"), tmp_path / "run") as run:
        await_hold(run, tmp_path)  # the end of the block kills the run
    (tmp_path / "hold-2-5").unlink()
    assert completed(steered(tmp_path, per_pod=7), "run", "--resume").digests() == undisturbed
    assert run.folder.log("client-7")


@slow
@pytest.mark.parametrize("word", ["stumble", "stall"])
def test_a_round_that_needs_more_attempts_changes_no_bit(tmp_path, undisturbed, word):
    """The host keeps its sum after an exception. One that hangs is replaced."""
    policy = {"deadlineSeconds": 10, "maxAttempts": 5}
    run = completed(steered(tmp_path, f"{word}-2-5", roundPolicy=policy), "run")
    assert run.rounds()[2].attempt > 1
    assert run.digests() == undisturbed


@slow
def test_clients_that_fail_are_left_out_and_named(tmp_path):
    spec = {"rounds": 2, "roundPolicy": {"minReports": 200}}
    file = steered(tmp_path, "raise-1-137", "nan-1-42", clients=250, per_pod=250, **spec)
    _, first, second = completed(file, "run").rounds()
    assert (len(first.contributors), len(second.contributors)) == (248, 250)
    failures = {item.client: item for item in first.failed}
    assert {client: item.reason for client, item in failures.items()} == {42: "NonFiniteUpdate", 137: "TrainerError"}
    assert "ValueError: a bad batch" in failures[137].message


@slow
@pytest.mark.parametrize(
    ("word", "policy", "expected"),
    [
        ("raise", {}, ["ValueError: a bad batch (steered.py, line"]),
        ("hold", {"deadlineSeconds": 10}, [f"busy with client {EARLY} ", "fedjob logs"]),
        ("die", {}, ["SIGKILL", f"working for client {EARLY};", "clientsPerPod"]),
    ],
)
def test_the_client_that_fails_a_job_is_named_with_the_next_step(tmp_path, word, policy, expected):
    file = steered(tmp_path, f"{word}-1-{EARLY}", clients=250, per_pod=250, roundPolicy=ONCE | policy)
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    output = " ".join((done.stdout + done.stderr).split())
    assert done.returncode == 1, output
    assert f"client {EARLY}" in Folder(tmp_path / "run").status().message
    assert [text for text in expected if text not in output] == [], output
