"""The real client of MLflow, with a server that delays or refuses the model."""

import json
import os
import signal
import subprocess
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

import pytest

from fedjob._results.tracking import MlflowRun
from tests.integration.cli.test_run import SMALL
from tests.support.builders import a_job
from tests.support.runs import FEDJOB, environment, write_manifest
from tests.support.waiting import WAIT_SECONDS, wait_until

RUN = {"run_id": "1" * 32, "experiment_id": "1", "artifact_uri": "mlflow-artifacts:/1", "lifecycle_stage": "active"}
ANSWER = json.dumps({"experiment": {"experiment_id": "1"}, "run": {"info": RUN}, "run_info": RUN}).encode()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body, status = self.rfile.read(int(self.headers.get("Content-Length", 0))), 200
        if self.path.endswith(".safetensors"):
            self.server.has_model.set()
            self.server.may_answer.wait()
            status = self.server.model_status
        if self.path.endswith("/runs/update"):
            self.server.run_status = json.loads(body)["status"]
        with suppress(ConnectionError):
            self.send_response(status)
            self.end_headers()
            self.wfile.write(ANSWER)

    do_POST = do_PUT = do_GET  # noqa: N815 - the library's names


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.has_model, server.may_answer, server.model_status, server.run_status = Event(), Event(), 200, None
        Thread(target=server.serve_forever).start()
        yield server
        server.may_answer.set()
        server.shutdown()


@contextmanager
def uploading(server, folder):
    """Yield a command that waits for the answer to its model, and its log."""
    command, log = [FEDJOB, "run", write_manifest(folder, SMALL), "--mlflow", server.url], folder / "log"
    variables = environment(MLFLOW_DISABLE_TELEMETRY="true")
    with log.open("w") as file, subprocess.Popen(command, cwd=folder, env=variables, stderr=file) as child:
        try:
            wait_until(lambda: server.has_model.is_set() and "to store the results" in log.read_text(), log.read_text)
            yield child, log
        finally:
            child.kill()


def test_a_slow_upload_is_announced_and_waited_for(server, tmp_path):
    with uploading(server, tmp_path) as (child, log):
        server.may_answer.set()
        assert (child.wait(WAIT_SECONDS), server.run_status) == (0, "FINISHED")
    assert "fedjob: " not in log.read_text()


def test_an_interrupted_upload_is_reported(server, tmp_path):
    with uploading(server, tmp_path) as (child, log):
        child.send_signal(signal.SIGINT)
        child.wait(WAIT_SECONDS)
    assert f"stopped waiting for {server.url}: the last rounds or the model may be missing" in log.read_text()


def test_a_refused_model_is_reported_and_the_run_ends(server, tmp_path):
    with uploading(server, tmp_path) as (child, log):
        server.model_status = 413
        server.may_answer.set()
        assert (child.wait(WAIT_SECONDS), server.run_status) == (0, "FINISHED")
    assert f"{server.url} did not store the model: 413" in log.read_text()


def test_the_caller_keeps_its_own_timeouts(server):
    job = a_job().build()
    MlflowRun(server.url, job, "run").finish(job, None)
    assert server.run_status == "KILLED"
    assert [name for name in os.environ if name.startswith("MLFLOW_HTTP_")] == []
