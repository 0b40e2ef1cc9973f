"""Cancelling a request ends its task, also when the request's time limit is reached in the same turn of the loop."""

import asyncio
import contextlib
import time
from contextlib import asynccontextmanager

import aiohttp
import pytest

from fedjob_operator._adapters import http
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._adapters.kube.client import KubeClient, log_in
from fedjob_operator._adapters.kube.documents import PODS
from fedjob_operator._core.state.actions import ReadState
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._ports import CallError
from fedjob_protocol._kubernetes import retries
from fedjob_protocol._kubernetes.errors import ApiError
from tests.integration.operator.http_api import kubeconfig
from tests.support.builders import callee
from tests.support.waiting import WAIT_SECONDS

LIMIT = 0.2
"""Seconds that a request may take in these tests."""


@asynccontextmanager
async def silent_server():
    """Read requests and answer none; yield the URL, and an event that is set by the first request."""
    asked = asyncio.Event()
    writers = []

    async def accept(reader, writer):
        writers.append(writer)
        await reader.readuntil(b"\r\n\r\n")
        asked.set()

    server = await asyncio.start_server(accept, "127.0.0.1", 0)
    try:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", asked
    finally:
        for writer in writers:
            writer.close()
        server.close()


@asynccontextmanager
async def to_api_server(url, folder):
    client = KubeClient(await log_in(kubeconfig(folder, url), None))
    try:
        yield lambda: client.get(PODS, "lab", "p")
    finally:
        await client.close()


@asynccontextmanager
async def to_program(url, _folder):
    async with aiohttp.ClientSession() as session:
        programs = HttpPrograms(session, job_key="secret")
        yield lambda: programs.perform(ReadState(pod=callee(PodRole.AGGREGATOR, url)))


async def forever(request):
    """Repeat a request that fails, as the reconcile loop does."""
    while True:
        with contextlib.suppress(ApiError, CallError):
            await request()


@pytest.mark.parametrize("requests_to", [to_api_server, to_program])
@pytest.mark.parametrize("cancelled_after", [0.9 * LIMIT, 1.1 * LIMIT])
async def test_a_cancel_at_the_time_limit_is_not_lost(requests_to, cancelled_after, monkeypatch, tmp_path):
    monkeypatch.setattr(retries, "TRY_SECONDS", LIMIT)
    monkeypatch.setattr(http, "ANSWER_SECONDS", LIMIT)
    async with silent_server() as (url, asked), requests_to(url, tmp_path) as request:
        task = asyncio.create_task(forever(request))
        await asked.wait()
        asyncio.get_running_loop().call_later(cancelled_after, task.cancel)
        time.sleep(2 * LIMIT)  # noqa: ASYNC251 - holds the loop up, so that both are due in its next turn
        done, _ = await asyncio.wait({task}, timeout=WAIT_SECONDS)
        while not task.done():
            task.cancel()
            await asyncio.wait({task}, timeout=LIMIT / 3)
        assert done
