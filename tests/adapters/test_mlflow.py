"""`--mlflow` with a real tracking server."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import requests
from mlflow import MlflowClient

from tests.integration.cli.test_run import SMALL
from tests.support.runs import Folder, fedjob, write_manifest
from tests.support.tcp_ports import free_ports
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """The URL of a tracking server."""
    folder = tmp_path_factory.mktemp("mlflow")
    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}"
    command = [Path(sys.executable).with_name("mlflow"), "server", "--port", str(port), "--workers", "1"]
    command += ["--backend-store-uri", f"sqlite:///{folder}/runs.db", "--artifacts-destination", str(folder / "files")]
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True) as program,
    ):

        def answers():
            assert program.poll() is None, (folder / "log").read_text()
            try:
                return requests.get(f"{url}/health", timeout=5).ok
            except requests.RequestException:
                return False

        wait_until(answers, "the tracking server")
        yield url
        os.killpg(program.pid, signal.SIGTERM)  # it has workers


def test_a_run_has_settings_curves_digest_and_the_best_model(server, tmp_path):
    done = fedjob("run", write_manifest(tmp_path, SMALL), "--dir", "run", "--mlflow", server, cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    client = MlflowClient(server)
    (run,) = client.search_runs([client.get_experiment_by_name("small").experiment_id])
    status = Folder(tmp_path / "run").status()
    assert (run.info.status, run.data.tags["digest"]) == ("FINISHED", status.model.digest)
    assert (run.data.params["seed"], run.data.params["clientGroups.0.replicas"]) == ("5", "2")
    curve = client.get_metric_history(run.info.run_id, "metrics/accuracy")
    assert [metric.step for metric in curve] == [1, 2, 3]
    assert curve[-1].value == {item.name: item.value for item in status.metrics}["accuracy"]
    (model,) = client.list_artifacts(run.info.run_id, "model")
    assert model.path == f"model/round-{status.best.round:06}.safetensors"


def test_a_job_continues_if_the_server_does_not_respond(tmp_path):
    (port,) = free_ports(1)
    uri = f"http://127.0.0.1:{port}"
    done = fedjob("run", write_manifest(tmp_path, SMALL), "--dir", "run", "--mlflow", uri, cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert f"{uri} cannot record the job: " in done.stderr
    assert "the job continues without it" in done.stderr
