"""Measures members: their overhead per round, and the load on an aggregator while they are idle."""

import asyncio
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import aiohttp
import psutil

from bench.harness.children import free_port, server
from bench.harness.report import Check, Row, Section
from bench.rounds.overhead import REPEATS, ROUNDS, WARM_UP, fedjob_run, in_milliseconds, trivial_manifest
from fedjob_protocol._codes.routes import CLIENTS_PATH, REGISTER_PATH
from fedjob_protocol._messages.registration import POLL_SECONDS, Poll, RegisterRequest

CLIENTS: Final = 3
MAX_MORE_MILLISECONDS: Final = 10.0
IDLE: Final = 300
IDLE_SECONDS: Final = 60.0
MAX_CORE_PERCENT: Final = 1.0
MAX_MEGABYTES: Final = 50.0


def member_rounds(folder: Path, *, quick: bool) -> Section:
    """Measure milliseconds per round, alternating members and clients that the job starts."""
    ours, members = [], []
    for repeat in range(1 if quick else REPEATS):
        local = fedjob_run(folder / f"local-{repeat}", trivial_manifest(CLIENTS, evaluate=False))
        ours.append(local.gaps[WARM_UP:])
        manifest = trivial_manifest(CLIENTS, evaluate=False)
        manifest["spec"]["clientGroups"] = [{"name": "clients", "external": {"minClients": CLIENTS}}]
        address = f"127.0.0.1:{free_port()}"
        with _started(folder, address):
            run = fedjob_run(folder / f"members-{repeat}", manifest, "--listen", address)
        members.append(run.gaps[WARM_UP:])
        for name in ("local", "members"):
            shutil.rmtree(folder / f"{name}-{repeat}")
    rows = (
        Row(name=f"{CLIENTS} clients that the job starts", unit="ms", values=in_milliseconds(ours)),
        Row(name=f"{CLIENTS} members", unit="ms", values=in_milliseconds(members)),
    )
    more = rows[1].median - rows[0].median
    check = Check(name="more per round", value=more, unit="ms", goal=MAX_MORE_MILLISECONDS)
    title = f"Round overhead of clients that only connect out, {ROUNDS[CLIENTS]} rounds"
    return Section(name="members", title=title, rows=rows, checks=(check,))


def idle_members(folder: Path, *, quick: bool) -> Section:
    """Measure the processor time and memory of an aggregator with members that wait for requests."""
    arguments = ["-m", "fedjob_aggregator", "--port", "0", "--dir", str(folder / "idle")]
    with server([*arguments, "--max-clients-per-host", str(IDLE)], folder / "idle.log") as child:
        process = psutil.Process(child.pid)
        without = process.memory_info().rss
        seconds = 10.0 if quick else IDLE_SECONDS
        share = asyncio.run(_idle(child.url, process, seconds))
        more = (process.memory_info().rss - without) / 2**20
    rows = (
        Row(name=f"a core, with {IDLE} idle members", unit="%", values=(100 * share,)),
        Row(name="memory, more than without them", unit="MiB", values=(more,)),
    )
    checks = (
        Check(name="share of a core", value=100 * share, unit="%", goal=MAX_CORE_PERCENT),
        Check(name="memory", value=more, unit="MiB", goal=MAX_MEGABYTES),
    )
    return Section(name="idle-members", title="An aggregator with idle members", rows=rows, checks=checks)


async def _idle(url: str, process: psutil.Process, seconds: float) -> float:
    """Register members that poll, and return the aggregator's share of a core meanwhile."""
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
        polling = [asyncio.create_task(_poll(session, url, f"member-{number}")) for number in range(IDLE)]
        await asyncio.sleep(POLL_SECONDS / 2)
        before, began = process.cpu_times(), time.perf_counter()
        await asyncio.sleep(seconds)
        after, lasted = process.cpu_times(), time.perf_counter() - began
        for task in polling:
            task.cancel()
        await asyncio.gather(*polling, return_exceptions=True)
    return (after.user + after.system - before.user - before.system) / lasted


async def _poll(session: aiohttp.ClientSession, url: str, name: str) -> None:
    registration = RegisterRequest(boot_id=name).model_dump(exclude_none=True)
    async with session.post(url + REGISTER_PATH, json=registration) as response:
        response.raise_for_status()
    body = Poll(boot_id=name).model_dump(by_alias=True)
    while True:
        async with session.put(f"{url}{CLIENTS_PATH}?wait={POLL_SECONDS:g}", json=body) as response:
            response.raise_for_status()


@contextmanager
def _started(folder: Path, address: str) -> Iterator[None]:
    """Start members that wait for a job's aggregator."""
    command = [sys.executable, "-P", "-m", "fedjob_client", "--port", "0", "--server-url", f"http://{address}"]
    with (folder / "members.log").open("ab") as log:
        started = [subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) for _ in range(CLIENTS)]
    try:
        yield
    finally:
        for process in started:
            process.kill()
            process.wait()
