"""``fedjob try`` on jobs of many clients: state that leaks between them, and too few examples."""

import json

import pytest

from fedjob import FedjobWarning, Job, ProgramError
from fedjob._local.machine import Machine
from fedjob_client._checks.trial import SET_ORDER
from tests.support.runs import fedjob, manifest, write_manifest

pytestmark = pytest.mark.slow

CODE = """
import os
import time
import numpy as np
from fedjob_client.trainer import Update

VELOCITY = {"w": 0.0}
MODEL = np.zeros(3, np.float32)
POOL = np.arange(1.0, 13.0).reshape(4, 3)
CACHE = {}


class Fine:
    def __init__(self, context):
        self.index, self.calls = context.index, 0

    def init(self, seed):
        return {"w": np.random.default_rng().random(3, np.float32)}

    def train(self, params, config):
        self.calls += 1
        step = self.step() + self.calls + np.random.default_rng(config.seed).random()
        return Update(params={"w": params["w"] + step}, num_examples=5, metrics={"time": time.time()})

    def step(self):
        return CACHE.setdefault(self.index, self.index) + np.random.rand() + sum(map(hash, "ab")) % 7


class ThreeThreads(Fine):
    def __init__(self, context):
        super().__init__(context)
        assert context.threads == 3


class Global(Fine):
    def step(self):
        VELOCITY["w"] = 0.9 * VELOCITY["w"] + 1
        return VELOCITY["w"]


class OnlyGlobal(Global):
    calls = property(lambda self: 0, lambda self, value: None)


class Counting(Fine):
    seen = 0

    def step(self):
        Counting.seen += 1
        return self.seen


class SharedModel(Fine):
    def __init__(self, context):
        super().__init__(context)
        self.model = MODEL

    def step(self):
        self.model += 1
        return self.model


class Scaling(Fine):
    def __init__(self, context):
        super().__init__(context)
        np.divide(POOL, 2, out=POOL)

    def step(self):
        return POOL[self.index]


class Once(Fine):
    def step(self):
        is_first = CACHE.setdefault("first", self.index) == self.index
        return (VELOCITY if is_first else {})["w"]


class Noisy(Fine):
    def step(self):
        return np.random.default_rng().random()


class Picky(Fine):
    def step(self):
        return [1][self.index]


class Dying(Fine):
    def step(self):
        return os._exit(1) if self.index else 1
"""


def write_job(folder, trainer, **group):
    (folder / "mine.py").write_text(CODE)
    groups = [{"name": "clients", "replicas": 3, "trainer": f"mine:{trainer}", **group}]
    return write_manifest(folder, manifest("j", rounds=2, model={"name": "own"}, clientGroups=groups))


@pytest.mark.parametrize(
    ("trainer", "name"), [("Global", "VELOCITY"), ("Counting", "Counting.seen"), ("SharedModel", "MODEL")]
)
def test_state_in_a_global_is_an_error_also_for_one_client(tmp_path, trainer, name):
    done = fedjob("try", write_job(tmp_path, trainer, replicas=1), cwd=tmp_path)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 1
    assert line.startswith(f"fedjob: the trainer's state cannot be stored: a training changes mine.{name},")


@pytest.mark.parametrize(
    ("trainer", "found"),
    [("Scaling", "gives another update (changed: mine.POOL)"), ("Once", "fails with KeyError: 'w' (mine.py")],
)
def test_a_leak_is_an_error_if_clients_share_a_process(tmp_path, trainer, found):
    done = fedjob("try", write_job(tmp_path, trainer, clientsPerPod=2), cwd=tmp_path)
    assert done.returncode == 1, done.stdout + done.stderr
    (line,) = done.stderr.splitlines()
    assert line.startswith(f"fedjob: trainer mine:{trainer} shares state between the clients of a process")
    assert f"after client 1, client 0 {found}" in line
    assert line.endswith("or set clientsPerPod: 1 (group clients has 2)")


def test_a_leak_is_a_warning_if_each_client_has_a_process(tmp_path):
    file = write_job(tmp_path, "Scaling")
    done = fedjob("try", file, "--client", "2", "-o", "json", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert "warning: trainer mine:Scaling shares state" in done.stderr
    assert json.loads(done.stdout)["isolation"] == "Leaks"
    with pytest.warns(FedjobWarning, match="after client 1, client 0 .* keep clientsPerPod at 1"):
        Job.from_yaml(file).try_client()


def test_a_leak_is_an_error_if_a_run_would_pack_the_clients(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob._engine.trial.this_machine", lambda: Machine(cores=2, memory_bytes=10**9))
    with pytest.raises(ProgramError, match=r"shares state.*a run on this machine would choose 50"):
        Job.from_yaml(write_job(tmp_path, "Scaling", replicas=100)).try_client()


@pytest.mark.parametrize(
    ("trainer", "line"),
    [
        ("Fine", "isolation: clients 0 and 1 give the same updates in both orders"),
        ("Noisy", "note: not checked whether clients share state: the same training gives different updates"),
        ("Picky", "note: not checked whether clients share state: client 1 failed: IndexError"),
        ("Dying", "note: not checked whether clients share state: a process with two clients ended"),
    ],
)
def test_other_trainers_are_not_accused(tmp_path, trainer, line):
    done = fedjob("try", write_job(tmp_path, trainer, clientsPerPod=2), cwd=tmp_path)
    uses_hash = trainer == "Fine"
    assert (done.returncode, done.stderr) == (0, f"warning: {SET_ORDER}\n" if uses_hash else "")
    assert done.stdout.splitlines()[-1].startswith(line)


def test_each_step_has_the_threads_of_a_run(tmp_path):
    done = fedjob("check", write_job(tmp_path, "ThreeThreads", clientsPerPod=2), cwd=tmp_path, FEDJOB_THREADS="3")
    assert done.returncode == 0, done.stderr
    assert "isolation: clients 0 and 1 give the same updates" in done.stdout


def test_a_single_client_is_not_checked(tmp_path):
    assert "isolation" not in Job.from_yaml(write_job(tmp_path, "Scaling", replicas=1)).try_client()


def test_state_in_a_global_fails_a_group_that_is_declared_stateless(tmp_path):
    done = fedjob("try", write_job(tmp_path, "OnlyGlobal", stateless=True), cwd=tmp_path)
    assert done.returncode == 1
    assert "a training changes mine.VELOCITY" in done.stderr


def digits(folder, clients, *, data=(), **spec):
    groups = [{"name": "clients", "replicas": clients}]
    data = {"name": "digits", "partition": {"scheme": "IID"}, **dict(data)}
    return write_manifest(
        folder, manifest("j", rounds=1, model={"name": "mlp"}, data=data, clientGroups=groups, **spec)
    )


@pytest.mark.parametrize("command", ["try", "run"])
def test_more_clients_than_examples_are_refused_before_any_training(tmp_path, command):
    done = fedjob(command, digits(tmp_path, 10_000), cwd=tmp_path)
    assert done.returncode == 1
    message = "1437 examples cannot be divided among 10000 clients; use at most 1437 clients"
    assert (done.stdout + done.stderr).count(message) == 1


def test_a_trial_keeps_the_limit_of_the_job(tmp_path):
    with pytest.raises(ProgramError, match="5 examples cannot be divided among 10 clients"):
        Job.from_yaml(digits(tmp_path, 10, data={"maxTrainSamples": 5})).try_client()


@pytest.mark.parametrize(
    ("clients", "partition"), [(10, {"scheme": "Shards"}), (100, {"scheme": "Dirichlet", "alpha": 0.5})]
)
def test_the_few_examples_of_a_trial_leave_no_client_without_one(tmp_path, clients, partition):
    found = Job.from_yaml(
        digits(tmp_path, clients, data={"partition": partition}, training={"batchSize": 1})
    ).try_client()
    assert found["examples"] > 0
    assert "isolation" not in found, "a built-in trainer needs no check"


def test_too_few_held_out_examples_matter_only_if_the_clients_evaluate(tmp_path):
    assert "evaluation" not in Job.from_yaml(digits(tmp_path, 1000)).try_client()
    with pytest.raises(ProgramError, match="360 held-out examples cannot be divided among 1000 clients"):
        Job.from_yaml(digits(tmp_path, 1000, evaluation={"modes": ["Clients"]})).try_client()
