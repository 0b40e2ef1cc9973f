"""Clients that cache their data in files each train on their own, after a check and after a kill."""

import signal

import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.support.own_code import write_files
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest

CACHING = """
import os, time
from pathlib import Path
import numpy as np
from fedjob_client import script
from fedjob_client.trainer import Update

def cached(index, folder):
    cache = folder / "data/cache.txt"
    if not cache.exists():
        cache.write_text(Path(f"../sites/{index}.txt").read_text())
    return float(cache.read_text())

def note(index, number):
    with open(f"rounds-{index}.txt", "a") as file:
        file.write(str(number))

class Client:
    def __init__(self, context):
        self.index = context.index

    def init(self, seed):
        return {"w": np.zeros(1)}

    def train(self, params, config):
        note(self.index, config.round)
        return Update(delta={"w": np.full(1, cached(self.index, Path()))}, num_examples=1)

if __name__ == "__main__":
    index, model = script.context().index, {"w": np.zeros(1)}
    value = cached(index, Path(__file__).resolve().parent)
    for epoch in script.rounds(model):
        while epoch == 1 and os.environ.get("HOLD"):
            time.sleep(0.01)
        note(index, epoch + 1)
        model["w"] += value
        epoch.report(num_examples=1)
"""


def a_project(folder, **group):
    files = {"job/caching.py": CACHING, "job/data/README": "", "sites/0.txt": "2", "sites/1.txt": "8"}
    write_files(folder, files)
    groups = [{"name": "sites", "replicas": 2, **group}]
    job = manifest("cache", rounds=2, model={"name": "own"}, evaluation={"modes": []}, clientGroups=groups)
    return write_manifest(folder / "job", job)


def assert_each_has_used_its_own(home):
    model, _ = decode((home / "run/aggregator/checkpoints/round-000002.safetensors").read_bytes())
    assert model["w"].tolist() == [10]
    assert [(home / f"rounds-{index}.txt").read_text() for index in (0, 1)] == ["12", "12"]
    assert (home / "run/client-files/client-1/data/cache.txt").read_text() == "8"


def test_the_clients_of_a_host_and_its_trial_keep_their_files_apart(tmp_path):
    file = a_project(tmp_path, trainer="caching:Client", clientsPerPod=2)

    checked = fedjob("check", file, cwd=file.parent)
    assert "give the same updates in both orders" in checked.stdout, checked.stderr
    assert not (file.parent / "data/cache.txt").exists()
    done = fedjob("run", file, "--dir", "run", cwd=file.parent)

    assert "warning" not in done.stdout + done.stderr
    assert_each_has_used_its_own(file.parent)


@pytest.mark.parametrize("stop", [signal.SIGKILL, pytest.param(signal.SIGINT, marks=pytest.mark.slow)])
def test_scripts_keep_their_files_apart_across_a_stop(tmp_path, stop):
    file = a_project(tmp_path, trainer="caching.py")
    with live_run(file, file.parent / "run", settings={"HOLD": "1"}) as run:
        run.wait_until(lambda: run.folder.committed() == 1, "round 1")
        run.signal(stop)
        run.finish()

    done = fedjob("resume", "run", cwd=file.parent)

    assert "data/cache.txt: several clients wrote it" in done.stdout + done.stderr
    assert_each_has_used_its_own(file.parent)


def test_a_cache_beside_a_class_stays_shared_and_draws_a_warning(tmp_path):
    file = a_project(tmp_path, trainer="caching:Client", clientsPerPod=2)
    (file.parent / "caching.py").write_text(CACHING.replace("Path())", "Path(__file__).parent)"))

    done = fedjob("run", file, "--dir", "run", cwd=file.parent)

    assert f"has written, {file.parent / 'data/cache.txt'}" in done.stdout
    assert [warning.reason for warning in Folder(file.parent / "run").status().warnings] == ["SharedFile"]
