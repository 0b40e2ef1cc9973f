"""A real client process and a small fake aggregator that tests control."""

import json
import os
import subprocess
import sys
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import numpy as np
from aiohttp import web

from fedjob_protocol._numerics.tensors import decode, encode, sha256_of
from fedjob_protocol.config import ClientConfig
from tests.integration.client_trainers import FOLDER
from tests.support.waiting import async_wait_until

ROOT = Path(__file__).resolve().parents[2]
TOKEN = "a token"
SHOWN = "what it shows"
"""The token that the client sends to aggregators."""


@dataclass
class Client:
    """A client process under test."""

    process: subprocess.Popen[bytes]
    url: str
    folder: Path

    def notes(self) -> list[str]:
        """Return the trainer's log."""
        path = self.folder / "notes"
        return path.read_text().splitlines() if path.exists() else []

    def hold(self) -> None:
        """Block training."""
        (self.folder / "hold").touch()

    def release(self) -> None:
        """Unblock training."""
        (self.folder / "hold").unlink()


def a_config(**values: Any) -> ClientConfig:
    """Build a client configuration with the controllable trainer."""
    plain = {
        "job_uid": "job-1",
        "job_name": "digits",
        "index": 2,
        "name": "clients-2",
        "model": {"name": "own"},
        "data": {"name": "own"},
        "trainer": "tests.integration.client_trainers:Gated",
        "trainer_path": str(ROOT),
    }
    return ClientConfig.model_validate(plain | values)


def environment(folder: Path, config: ClientConfig | None, *, token: str | None = TOKEN, **more: str) -> dict[str, str]:
    """Return the environment of a client process."""
    values = {**os.environ, FOLDER: str(folder), "FEDJOB_LIFELINE": "stdin", **more}
    if config is not None:
        values["FEDJOB_CONFIG"] = config.model_dump_json(by_alias=True, exclude_none=True)
    if token is not None:
        values |= {"FEDJOB_TOKEN": token, "FEDJOB_AGGREGATOR_TOKEN": SHOWN}
    return values


COMMAND = [sys.executable, "-P", "-m", "fedjob_client", "--port", "0"]


@contextmanager
def a_client(folder: Path, config: ClientConfig | None, *arguments: str, token: str | None = TOKEN) -> Iterator[Client]:
    """Start a client, wait until it serves, and end it."""
    with (folder / "log").open("ab") as log:
        process = subprocess.Popen(
            [*COMMAND, *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            env=environment(folder, config, token=token),
        )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        line = process.stdout.readline()
        assert line, (folder / "log").read_text()
        yield Client(process, json.loads(line)["url"], folder)
    finally:
        process.kill()
        process.wait()
        process.stdin.close()
        process.stdout.close()


@dataclass
class Received:
    """One upload or failure report."""

    label: str
    headers: dict[str, str]
    body: bytes

    def arrays(self) -> dict[str, np.ndarray]:
        """Return the tensors of an upload."""
        return {name: np.array(array) for name, array in decode(self.body)[0].items()}


Behaviour = Callable[[web.Request], Any]


@dataclass
class FakeAggregator:
    """Serves one model, accepts uploads and failure reports, and fails on demand."""

    url: str = ""
    term: int = 1
    model: bytes = b""
    uploads: list[Received] = field(default_factory=list)
    failures: list[Received] = field(default_factory=list)
    fetches: int = 0
    tokens: list[str | None] = field(default_factory=list)
    """Tokens that the model was fetched with."""
    on_fetch: deque[Behaviour] = field(default_factory=deque)
    on_upload: deque[Behaviour] = field(default_factory=deque)
    on_expect: deque[Behaviour] = field(default_factory=deque)

    @property
    def digest(self) -> str:
        """The model's digest."""
        return sha256_of(self.model)

    def serve(self, **arrays: np.ndarray) -> None:
        """Set the model to serve."""
        self.model = encode(arrays)

    async def get_model(self, request: web.Request) -> web.StreamResponse:
        self.fetches += 1
        self.tokens.append(request.headers.get("Fedjob-Token"))
        behaviour = self.on_fetch.popleft() if self.on_fetch else None
        return web.Response(body=self.model) if behaviour is None else await behaviour(request)

    async def put_update(self, request: web.Request) -> web.StreamResponse:
        if self.on_upload:
            return await self.on_upload.popleft()(request)
        self.uploads.append(Received(request.match_info["label"], dict(request.headers), await request.read()))
        return web.Response(status=201)

    async def put_failure(self, request: web.Request) -> web.StreamResponse:
        self.failures.append(Received(request.match_info["label"], dict(request.headers), await request.read()))
        return web.json_response({})

    async def expect(self, request: web.Request) -> web.StreamResponse | None:
        if self.on_expect:
            return await self.on_expect.popleft()(request)
        assert request.transport is not None
        request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        return None

    def destination(
        self, label: str = "a", *, term: int | None = None, attempt: int = 1, seconds: float = 30.0
    ) -> dict[str, Any]:
        """Return the destination of a task's result. The label distinguishes uploads."""
        return {
            "term": self.term if term is None else term,
            "attempt": attempt,
            "bootId": f"boot-{label}",
            "uploadUrl": f"{self.url}/up/{label}",
            "failureUrl": f"{self.url}/fail/{label}",
            "deadlineSeconds": seconds,
        }

    def task(self, round_number: int, destination: dict[str, Any] | None = None, **parameters: Any) -> dict[str, Any]:
        """Build a training task that starts from the model."""
        return {
            "jobUid": "job-1",
            "round": round_number,
            "clients": [2],
            "origin": self.origin(round_number - 1),
            "config": {"seed": 5, "epochs": 2, "parameters": parameters},
            "seeds": {2: 5},
            "destination": destination or self.destination(),
        }

    def origin(self, round_number: int, **more: Any) -> dict[str, Any]:
        """Locate the model, as that of a round."""
        return {"round": round_number, "digest": self.digest, "modelUrl": f"{self.url}/model"} | more

    def initial_task(self, **more: Any) -> dict[str, Any]:
        """Build the task of round 0."""
        return {"jobUid": "job-1", "round": 0, "clients": [2], "seed": 4, "destination": self.destination()} | more

    def evaluation(self, round_number: int, **origin: Any) -> dict[str, Any]:
        """Build the task of evaluating the model."""
        task = {"jobUid": "job-1", "purpose": "Evaluation", "round": round_number, "clients": [2]}
        return task | {"origin": self.origin(round_number, **origin)}


@asynccontextmanager
async def an_aggregator() -> AsyncIterator[FakeAggregator]:
    """Start the small aggregator in the test's own event loop."""
    fake = FakeAggregator()
    fake.serve(w=np.arange(4, dtype=np.float32))
    app = web.Application(client_max_size=1 << 30)
    app.router.add_get("/model", fake.get_model)
    app.router.add_put("/up/{label}", fake.put_update, expect_handler=fake.expect)
    app.router.add_put("/fail/{label}", fake.put_failure)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    fake.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    try:
        yield fake
    finally:
        await runner.cleanup()


class Api:
    """Calls to a client, as the operator makes them."""

    def __init__(self, session: aiohttp.ClientSession, url: str) -> None:
        self._session = session
        self._url = url

    async def call(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, dict[str, Any]]:
        """Send a request and return the response's status and JSON."""
        sent = {"Fedjob-Token": TOKEN} | {name.replace("_", "-"): value for name, value in headers.items()}
        async with self._session.request(method, self._url + path, json=body, headers=sent) as response:
            return response.status, await response.json(content_type=None)

    async def train(self, round_number: int, task: dict[str, Any]) -> dict[str, Any]:
        """Post a training task that has to be accepted."""
        status, view = await self.call("POST", "/v1/steps", task)
        assert (status, view.get("round")) == (200, round_number), view
        return view

    async def view(self, round_number: int) -> dict[str, Any]:
        """Return the state of a round's task."""
        return (await self.call("GET", f"/v1/rounds/{round_number}"))[1]

    async def until(self, round_number: int, *states: str) -> dict[str, Any]:
        """Wait for a state of a task."""

        async def reached() -> dict[str, Any]:
            view = await self.view(round_number)
            return view if view["state"] in states else {}

        return await async_wait_until(reached, f"the task of round {round_number} is {' or '.join(states)}")


@asynccontextmanager
async def an_api(url: str) -> AsyncIterator[Api]:
    """Talk to a client."""
    async with aiohttp.ClientSession() as session:
        yield Api(session, url)
