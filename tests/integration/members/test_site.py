"""A manually started client, and a server that requests more than the site allows."""

import http.server
import json
import queue
import threading
import urllib.error
import urllib.request
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import psutil
import pytest

from fedjob_protocol._messages.registration import MAX_REQUEST_CHARACTERS, MAX_REQUESTS
from tests.support.outside import hand_started
from tests.support.runs import Folder, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

SECRET = "jane"
GIBIBYTE = 1 << 30


class Server(http.server.BaseHTTPRequestHandler):
    """Registers any client, forwards requests, and announces a 1 GiB model but sends only a few bytes."""

    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self._read()
        self._answer(201, {"client_url": "-", "registered": 1, "client": 0, "token": "its-own"})

    def do_PUT(self) -> None:
        if self.path == "/update":  # keeps the update, and claims that it failed
            self.server.kept.put(self.rfile.read(int(self.headers["Content-Length"])))  # type: ignore[attr-defined]
            self._answer(400, {})
            return
        response, requests, answers = self._read(), self.server.requests, self.server.answers  # type: ignore[attr-defined]
        if self.path.startswith("/v1/answers/"):
            answers.put((response["status"], response["body"]))
            self._answer(200, {})
            return
        found = list(self.server.flood)  # type: ignore[attr-defined]
        with suppress(queue.Empty):
            found.append(requests.get(timeout=0.2))
        self._answer(200, {"client": 0, "round": None, "connected": 1, "requests": found})

    def _read(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def _answer(self, status: int, document: object) -> None:
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(GIBIBYTE))
        self.end_headers()
        self.wfile.write(bytes(1 << 20))
        self.server.asked.set()  # type: ignore[attr-defined]
        self.server.ended.wait()  # type: ignore[attr-defined]

    def log_message(self, *_: object) -> None:
        """Suppress logging."""


@contextmanager
def serving() -> Iterator[http.server.ThreadingHTTPServer]:
    """A fake server on a free port."""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Server)
    server.asked, server.ended = threading.Event(), threading.Event()  # type: ignore[attr-defined]
    server.requests, server.answers, server.flood = queue.Queue(), queue.Queue(), []  # type: ignore[attr-defined]
    server.kept = queue.Queue()  # type: ignore[attr-defined]
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server
    finally:
        server.ended.set()  # type: ignore[attr-defined]
        server.shutdown()
        thread.join()
        server.server_close()


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    rows = [f"{number % 7},{number % 5 - 2},{number % 2}" for number in range(50)]
    (folder / "patients.csv").write_text("\n".join(["age,marker,outcome", *rows]), encoding="utf-8")
    (folder / "secret").write_text(f"{SECRET};roe\n", encoding="utf-8")
    (folder / "broken.csv").write_text(f"1,2\n{SECRET},3\n", encoding="utf-8")
    return folder


@pytest.fixture(scope="module")
def asked(folder):
    """A real client, and a function that sends it what only its server may send."""
    files = [part for name in ("patients", "broken") for part in ("--data", f"{name}={folder / name}.csv")]
    with serving() as server, hand_started(folder, f"http://127.0.0.1:{server.server_port}", 1, *files) as (client,):
        client.wait_for_log("201: registered")
        yield server, client


def call(server: Any, method: str, path: str, body: object) -> tuple[int, str]:
    """Return the client's response to a request that it fetches."""
    server.requests.put({"id": uuid.uuid4().hex, "method": method, "path": path, "body": json.dumps(body)})
    answer: tuple[int, str] = server.answers.get(timeout=60)
    return answer


def a_job(**changes: object) -> dict[str, object]:
    plain = {"jobUid": "uid", "jobName": "job", "name": "outside-0", "group": "outside", "model": {"name": "softmax"}}
    return {**plain, "data": {"name": "patients", "parameters": {"label": "outcome"}}, **changes}


def of_patients(**changes: object) -> dict[str, object]:
    return {"data": {"name": "patients", "parameters": {"label": "outcome"}, **changes}}


WIDE_DATA = {"data": {"name": "synthetic-logistic", "parameters": {"numTestSamples": 900, "features": 99_999}}}
CNN = {"model": {"name": "cnn", "parameters": {"channels": [1024, 1024], "kernelSize": 15}}, "data": {"name": "digits"}}


def reading(path: str, delimiter: str) -> dict[str, object]:
    """Build a job whose error names the cells of a file's first line."""
    return {"data": {"name": "csv", "path": path, "parameters": {"label": "?", "delimiter": delimiter}}}


def test_a_client_trains_on_the_sites_files_and_reveals_only_the_example_count(asked):
    server, client = asked
    status, answer = call(server, "PUT", "/v1/job", a_job())
    info = json.loads(answer)
    assert (status, info["examples"], info["labels"]) == (200, 40, None)
    shown = urllib.request.Request(client.url + "/predict", b'{"samples": 10}', method="POST")
    with pytest.raises(urllib.error.HTTPError, match="403") as refused:
        urllib.request.urlopen(shown, timeout=30)
    refused.value.close()


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        (reading("{folder}/secret", delimiter=";"), "RefusedBySite"),
        (reading("/proc/self/environ", delimiter="="), "RefusedBySite"),
        ({"data": {"name": "strangers"}}, "RefusedBySite"),
        (of_patients(path="{folder}/secret"), "RefusedBySite"),
        (of_patients(parameters={"label": "outcome", "testPath": "{folder}/patients.csv"}), "RefusedBySite"),
        (of_patients(partition={"scheme": "IID", "index": 0, "count": 1}), "RefusedBySite"),
        (of_patients(maxTrainSamples=1), "RefusedBySite"),
        ({"data": {"name": "broken"}}, "DataError"),
        ({"trainer": "os:abort"}, "RefusedBySite"),
        ({"trainerPath": "{folder}"}, "RefusedBySite"),
        ({"modelFile": "{folder}/secret"}, "RefusedBySite"),
        ({"role": "Evaluator"}, "RefusedBySite"),
        ({"data": {"name": "synthetic-linear", "parameters": {"numSamples": 100_000_000}}}, "RefusedBySite"),
        (WIDE_DATA, "RefusedBySite"),
        ({"model": {"name": "mlp", "parameters": {"hiddenSizes": [16_000, 16_000]}}}, "RefusedBySite"),
        ({"model": {"name": "mlp", "parameters": {"hiddenSizes": [4096] * 16}}}, "InvalidSpec"),
        (CNN, "InvalidSpec"),
    ],
)
def test_a_server_gets_neither_other_files_nor_their_contents(asked, folder, changes, code):
    server, client = asked
    wanted = json.loads(json.dumps(a_job(**changes)).replace("{folder}", str(folder)))
    status, answer = call(server, "PUT", "/v1/job", wanted)
    assert status == 422
    assert json.loads(answer)["detail"].startswith(f"{code}: ")
    assert SECRET not in answer
    assert "/bin" not in answer
    assert client.process.poll() is None


def test_a_model_uses_memory_only_for_the_bytes_received(asked):
    server, client = asked
    assert call(server, "PUT", "/v1/job", a_job())[0] == 200
    process = psutil.Process(client.process.pid)
    before = process.memory_info().rss
    base = {"round": 0, "digest": "sha256:" + "0" * 64}
    url = f"http://127.0.0.1:{server.server_port}/model"
    origin = base | {"modelUrl": url, "maxModelBytes": 2 * GIBIBYTE}
    task = {"jobUid": "uid", "purpose": "Evaluation", "round": 0, "clients": [0], "origin": origin}
    assert call(server, "POST", "/v1/steps", task)[0] == 200
    assert server.asked.wait(30)
    assert call(server, "POST", "/v1/steps?wait=1", task)[0] == 200
    assert process.memory_info().rss - before < 64 << 20


def test_floods_of_requests_do_not_fill_its_memory(asked):
    server, client = asked
    process = psutil.Process(client.process.pid)
    before = process.memory_info().rss
    server.flood = [{"id": str(number), "method": "GET", "path": "/v1/info"} for number in range(10_000)]
    client.wait_for_log("invalid answer: requests: ")
    large = {"method": "PUT", "path": "/v1/job", "body": "[" * MAX_REQUEST_CHARACTERS}
    server.flood = [{"id": f"large-{number}", **large} for number in range(MAX_REQUESTS)]
    assert {server.answers.get(timeout=60)[0] for _ in range(5 * MAX_REQUESTS)} == {422}
    assert process.memory_info().rss - before < 64 << 20
    server.flood = []


def test_the_audit_log_has_an_update_that_the_server_claims_to_refuse(folder, tmp_path):
    options = ("--data", f"patients={folder / 'patients.csv'}", "--state-dir", str(tmp_path / "state"))
    with serving() as server, hand_started(tmp_path, url := f"http://127.0.0.1:{server.server_port}", 1, *options):
        assert call(server, "PUT", "/v1/job", a_job())[0] == 200
        urls = {"uploadUrl": f"{url}/update", "failureUrl": f"{url}/failure"}
        destination = {"term": 1, "attempt": 1, "bootId": "boot", "deadlineSeconds": 60, **urls}
        task = {"jobUid": "uid", "round": 0, "clients": [0], "seed": 1, "destination": destination}
        assert call(server, "POST", "/v1/steps", task)[0] < 300
        update = server.kept.get(timeout=60)
    lines = [json.loads(line) for line in (tmp_path / "state" / "audit.jsonl").read_text().splitlines()]
    assert ("init", len(update)) in [(line["task"], line["sent_bytes"]) for line in lines]


def test_a_site_with_a_policy_takes_part_and_keeps_an_audit_log(folder, tmp_path):
    policy = {
        "data": {"patients": {"path": str(folder / "patients.csv"), "label": "outcome"}},
        "trainers": ["builtin:softmax"],
        "limits": {"epochsPerRound": 1},
        "report": {"metrics": ["loss"]},
    }
    (tmp_path / "site.yaml").write_text(json.dumps(policy), encoding="utf-8")
    groups = [{"name": "sites", "external": {"minClients": 1}, "data": {"name": "patients"}}]
    job = manifest("sites", model={"name": "softmax"}, clientGroups=groups, evaluation={"modes": ["Clients"]}, rounds=2)
    state = ("--state-dir", str(tmp_path / "state"), "--site", str(tmp_path / "site.yaml"))
    server = f"127.0.0.1:{free_port()}"
    for epochs, code in ((1, 0), (2, 1)):
        more = ("--set", f"spec.training.epochs={epochs}")
        with (
            live_run(write_manifest(tmp_path, job), tmp_path / f"run-{epochs}", "--listen", server, *more) as run,
            hand_started(tmp_path, f"http://{server}", 1, *state),
        ):
            assert run.finish() == code, run.output
    assert "limits.epochsPerRound: 2 epochs are more than 1" in run.output
    assert "accuracy" not in str(Folder(tmp_path / "run-1").rounds())
    lines = [json.loads(line) for line in (tmp_path / "state" / "audit.jsonl").read_text().splitlines()]
    asked = [(line["task"], line.get("round"), line.get("refused") is None) for line in lines]
    assert ("train", 2, True) in asked
    assert ("join", None, False) in asked
    assert all(line["sent_bytes"] > 0 for line in lines if line["task"] in ("init", "evaluate"))
