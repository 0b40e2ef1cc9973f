"""Whole jobs with `gpus: 2` on a machine without a GPU, and with clients whose memory is measured."""

import shutil
from pathlib import Path

import psutil
import pytest

from fedjob._engine.client_memory import measured_needs
from fedjob._local.machine import Machine
from tests.support.builders import a_job
from tests.support.packings import completed
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.silence import is_pulse
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def test_a_kill_ends_a_client_s_ranks_and_leaves_the_digest(tmp_path):
    shutil.copy(Path(__file__).with_name("split_trainers.py"), tmp_path)
    spec = {
        "rounds": 6,
        "model": {"name": "own"},
        "data": {"name": "digits"},
        "training": {"batchSize": 16, "learningRate": 0.01},
        "clientGroups": [{"name": "clients", "replicas": 1, "gpus": 2, "trainer": "split_trainers:Digits"}],
    }
    file = write_manifest(tmp_path, manifest("job", **spec))
    undisturbed = completed(file, "undisturbed")
    with live_run(file, tmp_path / "killed") as run:
        run.wait_until(lambda: run.folder.committed() >= 1, "round 1", 240)
        client = run.programs()["client-0"]
        (rank,) = [child for child in client.children() if not is_pulse(child)]
        client.kill()
        assert run.folder.committed() < spec["rounds"]
        wait_until(lambda: not rank.is_running() or rank.status() == psutil.STATUS_ZOMBIE, "the end of the rank")
        assert run.finish(240) == 0, run.output
    assert run.folder.digests() == undisturbed.digests()
    assert undisturbed.status().condition("GpusUsed") is None


WIDE = """
import pathlib, torch
from fedjob_client.torch import TorchTrainer

class Own(TorchTrainer):
    def make_model(self):
        # Few weights, but 100 MB of activations for each layer.
        wide = torch.nn.Upsample(size=800_000)
        pool = torch.nn.AdaptiveAvgPool1d(10)
        layers = torch.nn.Linear(64, 8), torch.nn.Unflatten(1, (1, 8)), wide, torch.nn.Tanh(), pool, torch.nn.Flatten()
        return torch.nn.Sequential(*layers)

    def fit(self, config):
        from fedjob_protocol._user_code.workspace import with_users_paths
        pathlib.Path(with_users_paths(__file__)).with_name("trained").touch()
"""


def test_the_measure_has_the_activations_and_does_not_run_an_own_loop(tmp_path):
    (tmp_path / "wide.py").write_text(WIDE)
    job = a_job().clients(10, trainer="wide:Own").having(training={"batchSize": 32}).build()
    name, machine = job.spec.client_groups[0].name, Machine(cores=2, memory_bytes=4 * 10**9)
    need = measured_needs(job, {name: 10}, machine, tmp_path, str(tmp_path))[name]
    assert 200e6 < need.peak_bytes - need.resting_bytes < 600e6
    assert not (tmp_path / "trained").exists()


HEAVY = """
import torch
from fedjob_client.torch import TorchTrainer

class Own(TorchTrainer):
    def make_model(self):
        return torch.nn.Sequential(torch.nn.Linear(64, 200_000), torch.nn.Linear(200_000, 10))  # 60 MB
"""


def test_the_measure_has_the_second_trainer_and_model_of_a_training_alone(tmp_path):
    def need(**training):
        job = a_job().clients(10, trainer="heavy:Own").having(training=training).build()
        name, machine = job.spec.client_groups[0].name, Machine(cores=2, memory_bytes=4 * 10**9)
        return measured_needs(job, {name: 10}, machine, tmp_path, str(tmp_path))[name]

    (tmp_path / "heavy.py").write_text(HEAVY)
    usual, alone = need(batchSize=2), need(batchSize=2, localBaseline=True)
    assert alone.resting_bytes - usual.resting_bytes > 50e6
    assert alone.peak_bytes - usual.peak_bytes > 3 * 55e6
