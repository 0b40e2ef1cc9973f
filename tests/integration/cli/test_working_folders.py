"""Clients that cache their data in files each train on their own, after a check and after a kill."""

import signal

import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.support.own_code import write_files
from tests.support.runs import fedjob, live_run, manifest, write_manifest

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
        return Update(delta={"w": np.full(1, cached(self.index, Path(__file__).parent))}, num_examples=1)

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
    files = {
        "job/caching.py": CACHING,
        "job/data/README": "",
        "job/data/cache.txt": "100",
        "sites/0.txt": "2",
        "sites/1.txt": "8",
    }
    write_files(folder, files)
    groups = [{"name": "sites", "replicas": 2, **group}]
    job = manifest("cache", rounds=2, model={"name": "own"}, evaluation={"modes": []}, clientGroups=groups)
    job["spec"]["inputs"] = ["../sites", "data/README"]
    return write_manifest(folder / "job", job)


def assert_each_has_used_its_own(home):
    model, _ = decode((home / "run/aggregator/checkpoints/round-000002.safetensors").read_bytes())
    assert model["w"].tolist() == [10]
    kept = home / "run/client-files"
    assert {file.relative_to(kept).as_posix(): file.read_text() for file in kept.glob("client-*/**/*.txt")} == {
        "client-0/job/rounds-0.txt": "12",
        "client-0/job/data/cache.txt": "2",
        "client-1/job/rounds-1.txt": "12",
        "client-1/job/data/cache.txt": "8",
    }
    assert (home / "data/cache.txt").read_text() == "100"  # of a lone run


@pytest.mark.slow
def test_the_clients_of_a_host_and_its_trial_keep_their_files_apart(tmp_path):
    file = a_project(tmp_path, trainer="caching:Client", clientsPerPod=2)

    checked = fedjob("check", file, cwd=file.parent)
    assert "give the same updates in both orders" in checked.stdout, checked.stderr
    done = fedjob("run", file, "--dir", "run", cwd=file.parent)

    assert (done.stdout + done.stderr).count("warning") == 1
    assert 'list it: inputs: ["data/cache.txt"]' in done.stderr
    assert_each_has_used_its_own(file.parent)


@pytest.mark.slow
@pytest.mark.parametrize("stop", [signal.SIGKILL, pytest.param(signal.SIGINT, marks=pytest.mark.slow)])
def test_scripts_keep_their_files_apart_across_a_stop(tmp_path, stop):
    file = a_project(tmp_path, trainer="caching.py")
    with live_run(file, file.parent / "run", settings={"HOLD": "1"}) as run:
        run.wait_until(lambda: run.folder.committed() == 1, "round 1")
        run.signal(stop)
        run.finish()

    done = fedjob("resume", "run", cwd=file.parent)

    assert "the files that your code has written are in" in done.stdout + done.stderr
    assert_each_has_used_its_own(file.parent)


def test_an_overwritten_input_is_named_and_can_be_restored(tmp_path):
    file = a_project(tmp_path, trainer="caching:Client")
    write_files(file.parent, {"caching.py": CACHING.replace("rounds-{index}.txt", "data/README")})

    done = fedjob("run", file, "--dir", "run", cwd=file.parent)

    assert "has overwritten its copy of data/README, and" in done.stderr
    copies = sorted(file.parent.glob("run/client-files/*/job/data/README"))
    assert [copy.read_text() for copy in copies] == ["12", "12"]
    write_files(file.parent, {"data/README": "mine"})
    copies[0].unlink()
    fedjob("resume", "run", "--set", "spec.rounds=3", cwd=file.parent)
    assert [copy.read_text() for copy in copies] == ["mine3", "123"]


@pytest.mark.slow
def test_resuming_names_the_run_that_it_takes_and_why_a_change_has_no_effect(tmp_path):
    file = a_project(tmp_path, trainer="caching:Client")
    for _ in range(2):
        fedjob("run", file, cwd=file.parent)

    done = fedjob("run", file, "--resume", "--set", "spec.training.learningRate=0.5", cwd=file.parent)

    assert "the newest run of cache is runs/cache-2; --dir selects another" in done.stdout + done.stderr
    assert "have no effect: all 2 rounds are committed; raise spec.rounds" in done.stdout + done.stderr


def test_a_run_whose_code_writes_nothing_points_to_no_files(tmp_path):
    file = a_project(tmp_path, trainer="caching:Client")
    quiet = CACHING.replace("note(self.index, config.round)", "")
    write_files(file.parent, {"caching.py": quiet, "data/cache.txt": "2"})
    write_files(tmp_path, {"deep/down/below/words.txt": "a"})

    done = fedjob("run", file, "--set", "spec.inputs=[data, ../deep/down/below/words.txt]", cwd=file.parent)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "your code has written" not in done.stdout + done.stderr


@pytest.mark.parametrize("command", ["run", "check", "try"])
def test_a_large_folder_is_refused_with_the_field_that_settles_it(tmp_path, command):
    file = a_project(tmp_path, trainer="caching.py")
    with (file.parent / "weights.py").open("wb") as weights:
        weights.truncate(1_200_000_000)

    done = fedjob(command, file, cwd=file.parent)

    assert done.returncode
    assert "spec.inputs: each process gets a copy" in done.stderr
    assert "1,200 MB of code" in done.stderr


@pytest.mark.slow_except("8")
@pytest.mark.parametrize("size", [8, 101_000_000])
def test_a_script_that_saves_over_its_input_changes_nothing_of_the_users(tmp_path, size):
    file = a_project(tmp_path, trainer="caching.py")
    saving = CACHING.replace("note(index, epoch + 1)", "open('start.ckpt', 'r+b', 0).write(b'new')")
    write_files(file.parent, {"caching.py": saving})
    with (file.parent / "start.ckpt").open("wb") as start:
        start.truncate(size)

    done = fedjob("run", file, "--set", "spec.inputs=[data, ../sites, start.ckpt]", cwd=file.parent)

    assert (file.parent / "start.ckpt").read_bytes() == bytes(size)
    assert (done.returncode == 0) == (size == 8), done.stdout + done.stderr
    assert ("write to another path" in done.stdout + done.stderr) == (size > 8)


@pytest.mark.slow
@pytest.mark.parametrize("trainer", ["caching.py", "caching:Client"])
def test_a_trial_names_the_input_that_its_copy_lacks_and_the_users_line(tmp_path, trainer):
    file = a_project(tmp_path, trainer=trainer)

    done = fedjob("try", file, "--set", "spec.inputs=null", cwd=file.parent)

    assert "lacks ../sites/0.txt; unless it is a cache, list it in `inputs`" in done.stderr
    assert f'File "{file.parent / "caching.py"}"' in done.stderr
    assert "cache.write_text(" in done.stderr
