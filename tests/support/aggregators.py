"""Real aggregator processes, with the test acting as operator and clients."""

import http.client
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np

from fedjob_protocol._numerics.tensors import encode, xxh3_of
from fedjob_protocol._privacy.credentials import AGGREGATOR_KEY_VARIABLE, TOKEN_VARIABLE

JOB = "job-uid"
TOKEN = "the operator's"
SECRETS = {TOKEN_VARIABLE: TOKEN, AGGREGATOR_KEY_VARIABLE: "the aggregators' key"}
CALL_SECONDS = 60.0


class Aggregator:
    """One aggregator as a child process; it may be killed and started again on its folder.

    Args:
        folder: Holds its data.
        arguments: Further arguments of the program.
        environment: Further environment variables.
    """

    token = ""

    def __init__(self, folder: Path, *arguments: str, **environment: str) -> None:
        self.folder = folder
        self._command = [sys.executable, "-P", "-m", "fedjob_aggregator", "--port", "0", "--dir", folder, *arguments]
        self._environment = environment
        self.start()

    def start(self) -> None:
        """Start it, and wait until it listens or has ended."""
        self.process = subprocess.Popen(
            list(map(str, self._command)),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, "FEDJOB_LIFELINE": "stdin", **self._environment},
        )
        self.errors: list[str] = []
        """Lines of its log."""
        self._reader = threading.Thread(target=self._read_errors, daemon=True)
        self._reader.start()
        line = self.process.stdout.readline()
        self.announcement = json.loads(line) if line else {}
        self.url = self.announcement.get("url", "")

    def _read_errors(self) -> None:
        for line in self.process.stderr:
            self.errors.append(line.decode())

    @property
    def address(self) -> tuple[str, int]:
        """Host and port."""
        host, port = self.url.removeprefix("http://").split(":")
        return host, int(port)

    # The operator's side

    def call(self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> tuple[int, Any]:
        """Return status and content of an answer."""
        connection = http.client.HTTPConnection(*self.address, timeout=CALL_SECONDS)
        try:
            data = body if isinstance(body, bytes | None) else json.dumps(body)
            shown = {"Fedjob-Token": self.token} if self.token else {}
            connection.request(method, path, data, {**shown, **(headers or {})})
            response = connection.getresponse()
            content = response.read()
            return response.status, json.loads(content) if "json" in response.headers["Content-Type"] else content
        finally:
            connection.close()

    def get(self, path: str) -> Any:
        """Return the content of an answer."""
        return self.call("GET", path)[1]

    def state(self) -> Any:
        """Return the aggregator's state."""
        return self.get("/v1/state")

    def try_open(self, number: int, clients: int | Sequence[int], **changes: Any) -> tuple[int, Any]:
        """Request a round on top of the last committed one, for a number or a list of clients."""
        participants = range(clients) if isinstance(clients, int) else clients
        spec = {
            "jobUid": JOB,
            "term": 1,
            "attempt": 1,
            "base": base_of(self.state()["committed"]),
            "participants": [{"client": client, "name": f"client-{client}"} for client in participants],
            "clientsPerRound": len(participants),
            "minReports": 1,
            "deadlineSeconds": 600,
        }
        return self.call("PUT", f"/v1/rounds/{number}", spec | changes)

    def open(self, number: int, *, clients: int | Sequence[int] = 3, **changes: Any) -> Any:
        """Open a round."""
        status, view = self.try_open(number, clients, **changes)
        assert status == 200, view
        return view

    def wait(self, number: int, seconds: float = 30) -> Any:
        """Return a round once it is over."""
        return self.get(f"/v1/rounds/{number}?wait={seconds}")

    def initialise(self, model: dict[str, np.ndarray], **changes: Any) -> Any:
        """Make a model round 0."""
        self.open(0, clients=1, **changes)
        assert self.upload(0, 0, encode(model))[0] == 200
        return self.wait(0)["record"]

    # A client's side

    def headers(self, body: bytes, *, term: int = 1, attempt: int = 1) -> dict[str, str]:
        """Return the headers of an honest upload."""
        return {
            "Fedjob-Job-Uid": JOB,
            "Fedjob-Term": str(term),
            "Fedjob-Attempt": str(attempt),
            "Fedjob-Boot-Id": self.announcement["bootId"],
            "Fedjob-Examples": "10",
            "Fedjob-Digest": xxh3_of(body),
        }

    def upload(self, number: int, client: int, body: bytes, **meant_for: int) -> tuple[int, Any]:
        """Upload an update."""
        return self.call("PUT", f"/v1/rounds/{number}/updates/{client}", body, self.headers(body, **meant_for))

    def half_upload(self, number: int, client: int, body: bytes, *, announced: int | None = None) -> socket.socket:
        """Send the first half of an update."""
        connection = socket.create_connection(self.address, timeout=CALL_SECONDS)
        length = len(body) if announced is None else announced
        fields = self.headers(body) | {"Host": "x", "Content-Length": str(length)}
        head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        request = f"PUT /v1/rounds/{number}/updates/{client} HTTP/1.1\r\n{head}\r\n".encode()
        connection.sendall(request + body[: len(body) // 2])
        return connection

    # Shutdown

    def kill(self) -> None:
        """Send SIGKILL. Safe to call if the process has exited."""
        self.process.kill()
        self.process.wait()
        self._reader.join()
        for stream in (self.process.stdin, self.process.stdout, self.process.stderr):
            stream.close()


class Replica(Aggregator):
    """One of several aggregators of a job."""

    token = TOKEN

    def __init__(self, folder: Path, name: str) -> None:
        self.name = name
        super().__init__(folder / name, "--job-uid", JOB, "--replica", name, **SECRETS)

    def newest(self) -> Any:
        """Return its newest checkpoint."""
        return self.state()["replica"]["newest"]

    def appoint(self, body: dict[str, Any]) -> tuple[int, Any]:
        """Announce the leader."""
        return self.call("PUT", "/v1/leadership", body)

    def round(self, number: int, body: bytes, *, term: int = 1, attempt: int = 1, **changes: Any) -> Any:
        """Open a round for one client, report, and wait for its end."""
        self.open(number, clients=1, term=term, attempt=attempt, **changes)
        status, answer = self.upload(number, 0, body, term=term, attempt=attempt)
        assert status == 200, answer
        return self.wait(number)

    def log(self) -> list[Any]:
        """Return its round log."""
        path = self.folder / "rounds.jsonl"
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


class Replicas(list[Replica]):
    """All aggregators of a job."""

    def leadership(self, leader=None, *, term=1, ack="Majority", committed=None):
        """Return the message that announces the leader."""
        body = {"jobUid": JOB, "term": term, "acknowledgement": ack, "committed": committed}
        body["replicas"] = [replica.name for replica in self]
        if leader is not None:
            boot_id = leader.announcement["bootId"]
            body |= {"leader": leader.name, "leaderBootId": boot_id, "leaderUrl": leader.url}
        return body

    def appoint(self, leader, *, term=1, ack="Majority", committed=None, recipients=None):
        """Announce the leader to the named aggregators, or to all."""
        body = self.leadership(leader, term=term, ack=ack, committed=committed)
        for replica in self if recipients is None else recipients:
            status, answer = replica.appoint(body)
            assert status == 200, answer


@contextmanager
def aggregator(folder: Path, *arguments: str, **environment: str) -> Iterator[Aggregator]:
    """Run an aggregator."""
    program = Aggregator(folder, *arguments, **environment)
    try:
        assert program.url, program.errors
        yield program
    finally:
        program.kill()


@contextmanager
def replicas(folder: Path, count: int = 3) -> Iterator[Replicas]:
    """Run some aggregators, none of which leads."""
    running = Replicas()
    try:
        for index in range(count):
            running.append(Replica(folder, f"aggregator-{index}"))
        yield running
    finally:
        for replica in running:
            replica.kill()


def model(size: int = 1000) -> dict[str, np.ndarray]:
    """Return a small model."""
    return {"a": np.zeros(size, np.float32), "b": np.zeros(3)}


def delta(value: float, size: int = 1000) -> bytes:
    """Return an update of it."""
    return encode({"a": np.full(size, value, np.float32), "b": np.full(3, value, np.float32)})


def base_of(commit: Any) -> Any:
    """Return the base model of a round."""
    return commit and {"round": commit["round"], "digest": commit["digest"]}
