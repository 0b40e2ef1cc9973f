"""The commands and the Python API without Unix signals, fork or passed descriptors."""

import json
import sys
from contextlib import suppress

import pytest

from tests.integration.cli.test_working_folders import a_project, assert_each_has_used_its_own
from tests.integration.steering import held_job
from tests.support.laptop import fetch
from tests.support.runs import REPOSITORY, Folder
from tests.support.tcp_ports import free_port, free_ports
from tests.support.waiting import wait_until

MINIMAL = REPOSITORY / "examples" / "01-minimal.yaml"
SMALL = ("--set", "spec.clientGroups[0].replicas=2", "--set", "spec.rounds=4")


@pytest.mark.slow
def test_a_job_that_is_stopped_and_resumed_from_python_has_the_usual_digests(laptop, tmp_path):
    laptop.fedjob("run", MINIMAL, *SMALL, "--dir", "usual", PYTHONPATH="").ends()  # with all facilities
    usual, folder = Folder(tmp_path / "usual"), Folder(tmp_path / "run")
    (tmp_path / "hold-3").touch()
    run = laptop.fedjob("run", MINIMAL, *SMALL, "--dir", "run")
    run.shows("round 2/4")
    laptop.fedjob("stop", "run").ends()
    assert "fedjob resume run" in run.ends(130)
    assert folder.committed() == 2

    (tmp_path / "hold-3").unlink()
    printed = laptop.python("-c", "import fedjob; print(fedjob.open('run').resume(wait=True).digest)").ends()
    assert folder.digests() == usual.digests()
    assert usual.status().model.digest in printed


@pytest.mark.slow
@pytest.mark.parametrize("laptop", ["windows", pytest.param("macos", marks=pytest.mark.slow)], indirect=True)
def test_a_server_trains_with_a_member_and_predicts(laptop):
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    server = laptop.fedjob("server", REPOSITORY / "examples" / "31-server.yaml", "--port", port, "--min-clients", 1)
    laptop.python("-m", "fedjob_client", "--port", 0, "--server-url", url)

    def is_connected():
        assert server.process.poll() is None, server.output
        with suppress(OSError):
            return [client["state"] for client in json.loads(fetch(f"{url}/clients"))["clients"]] == ["connected"]

    wait_until(is_connected, "the member")
    fetch(f"{url}/training", {"rounds": 2})
    server.shows("session 1 has finished")
    assert "session 1: Complete" in server.output
    assert len(json.loads(fetch(f"{url}/predict", {"inputs": [[0] * 64]}))["outputs"]) == 1
    server.interrupt()
    assert "the server has stopped" in server.ends()


@pytest.mark.slow
def test_a_killed_run_leaves_no_program_and_logs_in_utf8(laptop, tmp_path):
    file = held_job(tmp_path, {"replicas": 1})
    with (tmp_path / "held.py").open("a", encoding="utf-8") as trainer:
        trainer.write("print('Łódź')\n")
    (tmp_path / "hold-2").touch()
    run = laptop.fedjob("run", file, "--dir", "run")
    run.shows("round 1/3")
    run.kill()
    assert "Łódź" in Folder(tmp_path / "run").log("client-0")


@pytest.mark.slow
def test_a_trial_trains(laptop, tmp_path):
    assert "train: 10 examples" in laptop.fedjob("try", held_job(tmp_path, {"replicas": 1})).ends()


def test_a_name_outside_the_code_page_is_printed(laptop, tmp_path):
    (tmp_path / "Łódź.yaml").write_bytes(MINIMAL.read_bytes())
    assert "minimal is valid" in laptop.fedjob("validate", "Łódź.yaml").ends()


@pytest.mark.slow
def test_the_lab_serves_and_stops(laptop):
    client, aggregator, metrics = free_ports(3)
    ports = ("--client-port", client, "--aggregator-port", aggregator, "--metrics-port", metrics)
    lab = laptop.fedjob("lab", "--clients", 1, *ports)
    lab.shows("Ctrl-C stops the lab")
    assert "build_info" in fetch(f"http://127.0.0.1:{metrics}/metrics")
    lab.interrupt()
    lab.ends()


@pytest.mark.skipif(sys.platform == "darwin", reason="macOS can fork")
def test_a_flower_app_is_refused_with_the_next_step(laptop, tmp_path):
    (tmp_path / "pyproject.toml").touch()
    assert "needs fork, which this system lacks; use WSL 2" in laptop.fedjob("run", ".").ends(2)


@pytest.mark.slow
@pytest.mark.parametrize("laptop", ["windows", pytest.param("macos", marks=pytest.mark.slow)], indirect=True)
@pytest.mark.parametrize("per_process", [1, 2])
def test_each_client_has_its_own_files(laptop, tmp_path, per_process):
    file = a_project(tmp_path, trainer="caching:Client", clientsPerPod=per_process)
    laptop.fedjob("run", file, "--dir", file.parent / "run").ends()
    assert_each_has_used_its_own(file.parent)
