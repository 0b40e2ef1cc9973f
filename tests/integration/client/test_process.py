"""The lifecycle of a real client process."""

import asyncio
import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import aiohttp
import psutil
import pytest
from aiohttp import web

from fedjob_agent._commands.program import main
from fedjob_client._gpu import cuda_available
from fedjob_protocol._runtime.process import EXIT_FATAL, EXIT_USAGE
from tests.integration.client_support import COMMAND, a_client, a_config, an_aggregator, an_api, environment
from tests.integration.client_trainers import FOLDER
from tests.support.runs import assert_gone
from tests.support.waiting import WAIT_SECONDS, async_wait_until, wait_until


@pytest.mark.slow
def test_sigterm_ends_a_client_with_the_configured_code(tmp_path: Path):
    with a_client(tmp_path, None, "--stopped-exit-code", "143") as client:
        client.process.send_signal(signal.SIGTERM)
        assert client.process.wait(WAIT_SECONDS) == 143


async def test_sigterm_ends_a_client_in_the_middle_of_an_uninterruptible_training(tmp_path: Path):
    with a_client(tmp_path, a_config()) as client:
        client.hold()
        async with an_aggregator() as aggregator, an_api(client.url) as api:
            await api.train(1, aggregator.task(1, deaf=True))
            await api.until(1, "Training")
            client.process.send_signal(signal.SIGTERM)
            code = await asyncio.to_thread(client.process.wait, WAIT_SECONDS)
        assert code == 0, "the training is still held, so the client did not wait for it"


@pytest.mark.slow
async def test_pending_requests_get_a_response_when_the_client_stops(tmp_path: Path):
    async def never(_request: web.Request) -> web.Response:
        await asyncio.Event().wait()
        return web.Response()

    with a_client(tmp_path, a_config(role="Evaluator")) as client:
        async with an_aggregator() as aggregator, an_api(client.url) as api:
            aggregator.on_fetch.append(never)
            waiting = asyncio.create_task(api.call("POST", "/v1/steps?wait=30", aggregator.evaluation(1)))
            await async_wait_until(lambda: not aggregator.on_fetch, "the download")
            client.process.send_signal(signal.SIGTERM)
            status, view = await asyncio.wait_for(waiting, WAIT_SECONDS)
            code = await asyncio.to_thread(client.process.wait, WAIT_SECONDS)
    assert (status, view["answers"], code) == (200, {}, 0)
    assert "Traceback" not in (tmp_path / "log").read_text()


@pytest.mark.slow
async def test_a_client_notified_of_job_failure_exits_as_failed(tmp_path):
    """The kubelet then keeps its log, and gives its GPU to others."""
    with a_client(tmp_path, a_config()) as client:
        async with an_api(client.url) as api:
            notice = {"jobUid": "job-1", "reason": "Failed", "message": "TrainerError: client 2"}
            status, _ = await api.call("POST", "/v1/dismissal", notice)
        code = await asyncio.to_thread(client.process.wait, WAIT_SECONDS)
    assert (status, code) == (200, 1)
    assert "TrainerError: client 2" in (tmp_path / "log").read_text()


PARENT = """
import subprocess, sys
child = subprocess.Popen(sys.argv[1:], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
print(child.stdout.readline().decode(), end="", flush=True)
child.wait()
"""


def test_a_client_dies_with_its_parent(tmp_path: Path):
    parent = subprocess.Popen(
        [sys.executable, "-c", PARENT, *COMMAND], stdout=subprocess.PIPE, env=environment(tmp_path, None)
    )
    assert parent.stdout is not None
    with parent.stdout:
        child = psutil.Process(json.loads(parent.stdout.readline())["pid"])
        parent.kill()
        parent.wait()
        assert_gone([child])


def ended(tmp_path: Path, *arguments: str, **variables: str) -> tuple[int, str, dict[str, str] | None]:
    """Exit code, standard error and termination log of a client that cannot start."""
    log = tmp_path / "termination"
    environ = {**os.environ, FOLDER: str(tmp_path), "FEDJOB_TERMINATION_LOG": str(log), **variables}
    done = subprocess.run(
        [*COMMAND, *arguments], env=environ, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False
    )
    assert done.stdout == ""
    return done.returncode, done.stderr, json.loads(log.read_text()) if log.exists() else None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "reason", "message"),
    [
        (
            {"trainer": None, "model": {"name": "mlp"}, "data": {"name": "mnist", "path": "/no/such/folder"}},
            "DataError",
            "/no/such/folder: there is none of train-images-idx3-ubyte",
        ),
        ({"trainer": "no_such_module:Mine"}, "TrainerError", "there is no module no_such_module"),
        ({"trainer": None, "model": {"name": "rnn"}, "data": {"name": "digits"}}, "InvalidSpec", "'rnn' is not known"),
        ({"model_file": "/no/such/file"}, "DataError", "modelFile /no/such/file: No such file"),
    ],
)
def test_a_client_that_cannot_load_its_job_reports_why_in_one_line(tmp_path, changes, reason, message):
    config = a_config(**changes)
    code, errors, termination = ended(tmp_path, FEDJOB_CONFIG=config.model_dump_json(by_alias=True, exclude_none=True))
    assert code == EXIT_FATAL
    assert termination is not None
    assert termination["reason"] == reason
    assert message in termination["message"]
    assert message in errors.splitlines()[-1]


@pytest.mark.slow
def test_wrong_settings_and_a_port_in_use_are_usage_errors(tmp_path: Path):
    code, errors, termination = ended(tmp_path, FEDJOB_CONFIG="{}")
    assert code == EXIT_USAGE
    assert termination == {"reason": "InvalidSpec", "message": "FEDJOB_CONFIG: jobUid: Field required (seen: {})"}
    code, errors, _ = ended(tmp_path, "--server-url", "127.0.0.1:9000")
    assert code == EXIT_USAGE
    assert "'127.0.0.1:9000' is not a URL" in errors
    with a_client(tmp_path, None) as client:
        code, errors, _ = ended(tmp_path, "--port", client.url.rsplit(":", 1)[1])
    assert code == EXIT_USAGE
    assert "choose another port with --port" in errors


@pytest.mark.slow
@pytest.mark.skipif(cuda_available(), reason="this machine has a GPU")
def test_a_client_that_requires_a_gpu_exits_without_one(tmp_path: Path):
    code, errors, termination = ended(tmp_path, "--device", "gpu")
    assert code == EXIT_FATAL
    assert termination is not None
    assert termination["reason"] == "GpuUnavailable"
    assert "there is no NVIDIA driver" in errors.splitlines()[-1]


@pytest.mark.slow
def test_help_names_the_variable_of_every_flag(capsys):
    main.help_print([])
    shown = capsys.readouterr().out
    flags = {
        "FEDJOB_PORT",
        "FEDJOB_HOST",
        "FEDJOB_INDEX",
        "FEDJOB_DEVICE",
        "FEDJOB_THREADS",
        "SERVER_URL",
        "CLIENT_URL",
    }
    assert {flag for flag in flags if flag not in shown} == set()


async def test_the_simple_endpoints_work_end_to_end(tmp_path: Path):
    with a_client(tmp_path, None, "--index", "3", token=None) as client:
        async with aiohttp.ClientSession(client.url) as session:

            async def post(path: str, data: str | None = None) -> tuple[int, dict]:
                async with session.post(path, data=data) as response:  # no JSON content type, as curl sends it
                    return response.status, await response.json(content_type=None)

            async with session.get("/health") as response:
                health = await response.json()
            async with session.get("/docs") as response:
                assert response.status == 200
            status, trained = await post("/train")
            _, short = await post("/train", '{"epochs": 50, "learning_rate": 0.01}')
            _, large = await post("/train", '{"num_epochs": 50, "num_samples": 5000}')
            _, prediction = await post("/predict", '{"inputs": [0, 2]}')
            refused = [await post("/train", body) for body in ("{", '{"epochs": -1}', '{"learning_rate": NaN}')]
            refused.append(await post("/predict", '{"inputs": "x"}'))
    assert health["status"] == "ok"
    assert (health["cuda_available"], health["backend"]) == (cuda_available(), "cpu")
    assert health["index"] == 3
    assert status == 200
    assert trained["w"] == pytest.approx(3.5, abs=0.05)
    assert trained["b"] == pytest.approx(2.0, abs=0.05)
    assert trained["backend"] == "cpu"
    assert "device: Auto: computing on the CPU: " in (tmp_path / "log").read_text()
    assert short["b"] == pytest.approx(1.27, abs=0.07)
    assert (large["b"], large["num_examples"]) == (pytest.approx(1.27, abs=0.03), 5000)
    assert prediction["outputs"] == pytest.approx([large["b"], large["b"] + 2 * large["w"]])
    assert all(status == 422 and problem["code"] == "bad-request" for status, problem in refused)
    assert not any("Traceback" in json.dumps(problem) for _, problem in refused)


QUICK = """
from fedjob_client.__main__ import main
from fedjob_protocol._http import server as http_server

http_server.REQUEST_SECONDS = http_server.LINGER_SECONDS = 0.5
main()
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="limits the files of another process")
def test_requests_that_never_end_do_not_keep_the_port_busy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("tests.integration.client_support.COMMAND", [sys.executable, "-P", "-c", QUICK, "--port", "0"])

    def answers(url: str) -> bool:
        try:
            with urllib.request.urlopen(f"{url}/health", timeout=5) as answer:
                return answer.status == 200
        except OSError:
            return False

    with a_client(tmp_path, None) as client, contextlib.ExitStack() as opened:
        psutil.Process(client.process.pid).rlimit(psutil.RLIMIT_NOFILE, (64, 64))
        host, _, port = client.url.removeprefix("http://").partition(":")
        for _ in range(80):
            half = opened.enter_context(socket.create_connection((host, int(port)), timeout=5))
            half.sendall(b"POST /predict HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n{")
        wait_until(lambda: answers(client.url), "an answer although 80 requests never end")


@pytest.mark.slow
def test_a_request_with_endless_headers_is_cut_off(tmp_path: Path):
    with a_client(tmp_path, None) as client:
        host, _, port = client.url.removeprefix("http://").partition(":")
        with socket.create_connection((host, int(port)), timeout=10) as endless:
            endless.sendall(b"GET /health HTTP/1.1\r\nX: ")
            with pytest.raises(ConnectionError):
                endless.sendall(bytes(64 << 20))
