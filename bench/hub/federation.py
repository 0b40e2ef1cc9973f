"""Measures a hub: a member's upload through it beside direct ones, its memory, and its load with idle sites.

The uploads alternate, and use the member's own code. Each has TLS at the site's end, and ends when it is folded.
"""

import asyncio
import itertools
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import mean
from typing import Final
from urllib.parse import urlsplit

import numpy as np
import psutil

from bench.aggregator.driver import CALL_SECONDS, ELEMENTS, JOB, Rounds
from bench.harness.children import Child, free_port, server
from bench.harness.machine import status_bytes
from bench.harness.report import Check, Row, Section
from bench.hub.driver import SITE, Hub, certificate, running_hub, with_tls
from fedjob_client._tasks.transfer.aggregator import Transfer, open_session
from fedjob_client._training.encoding import EncodedUpdate, encode_update
from fedjob_protocol._codes.routes import UPDATE_PATH, model_path
from fedjob_protocol._messages.client_api import Destination, ModelOrigin
from fedjob_protocol._messages.registration import POLL_SECONDS
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._transfer.upload import PIECE_BYTES
from fedjob_protocol.aggregator_api import TrainingReport

MEGABYTES: Final = 100
REPEATS: Final = 7
LINKS: Final = {"loopback": None, "1 Gbit/s": (1e9, 0.0), "1 Gbit/s, 50 ms": (1e9, 0.05)}
"""Bits per second, and seconds per round trip."""
IDLE: Final = 100
MAX_RATIO: Final = 1.3
MAX_GROWTH_MIB: Final = 10.0
MAX_CORE_PERCENT: Final = 3.0
WHOLE, PIECES, HUB, HUB_TLS = "direct, one request", "direct, pieces", "hub", "hub, TLS to the pod"


@dataclass(frozen=True, slots=True)
class Way:
    """How a member reaches the aggregator."""

    url: str
    piece_bytes: int | None = PIECE_BYTES
    site_pass: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """An open round with more participants than there will be uploads."""

    hub: Hub
    aggregator: Child
    authority: Path
    update: EncodedUpdate
    ways: dict[str, Way]
    clients: "itertools.count[int]" = field(default_factory=itertools.count)

    @asynccontextmanager
    async def member(self, way: Way) -> AsyncIterator[Transfer]:
        """Yield the transfers of a member."""
        async with open_session(None, str(self.authority)) as session:
            transfer = Transfer(session, job_uid=JOB, roots=[way.url])
            transfer.piece_bytes, transfer.site_pass = way.piece_bytes, way.site_pass
            yield transfer

    async def upload(self, transfer: Transfer) -> list[float]:
        """Return the milliseconds of an upload, and the processor's at site, hub and aggregator."""
        url = self.aggregator.url + UPDATE_PATH.format(round_number=1, client=next(self.clients))
        boot_id = self.aggregator.boot_id
        target = Destination(term=1, attempt=1, boot_id=boot_id, upload_url=url, failure_url=url, deadline_seconds=600)
        before = self._clocks()
        await transfer.upload(target, self.update, seconds=CALL_SECONDS)
        return [1000 * (end - start) for start, end in zip(before, self._clocks(), strict=True)]

    def _clocks(self) -> list[float]:
        return [time.perf_counter(), time.process_time(), _cpu_seconds(self.hub.child), _cpu_seconds(self.aggregator)]


def federation(folder: Path, *, quick: bool) -> Section:
    """Measure uploads through a hub, its memory, and its load with idle sites."""
    import uvloop  # noqa: PLC0415 - the loop of members; Windows lacks it

    return uvloop.run(_measure(folder, certificate(folder), quick=quick))


async def _measure(folder: Path, authority: Path, *, quick: bool) -> Section:
    rows: list[Row] = []
    checks = []
    async with _job(folder / "uploads", authority, MEGABYTES) as job:
        for link in LINKS:
            found = await _uploads(job, link, 1 if quick else REPEATS)
            rows += found.values()
            for other in (WHOLE, PIECES):
                ratio = found[HUB].median / found[other].median
                checks.append(Check(name=f"{link}: hub / {other}", value=ratio, unit="x", goal=MAX_RATIO))
    peaks = [await _peak(folder, authority, size) for size in ((10, 100) if quick else (10, 100, 400))]
    idle = await _idle(folder / "idle", authority, (1 if quick else 2) * POLL_SECONDS)
    growth = peaks[-1].median - peaks[0].median
    checks.append(Check(name="growth of the hub's memory", value=growth, unit="MiB", goal=MAX_GROWTH_MIB))
    checks.append(Check(name="share of a core", value=idle.median, unit="%", goal=MAX_CORE_PERCENT))
    title = f"A federation's hub, with updates of {MEGABYTES} MB"
    return Section(name="federation", title=title, rows=(*rows, *peaks, idle), checks=tuple(checks))


@asynccontextmanager
async def _job(folder: Path, authority: Path, megabytes: int) -> AsyncIterator[Job]:
    values = np.random.default_rng(1).normal(0, 0.01, ELEMENTS).astype(np.float32)
    arrays = {f"layer{number:03d}": values.copy() for number in range(megabytes * 10**6 // values.nbytes)}
    update, port = encode_update(arrays, 100, TrainingReport()), free_port()
    arguments = ["-P", "-m", "fedjob_aggregator", "--port", str(port), *with_tls(folder / "job", authority)]
    folder.mkdir()  # noqa: ASYNC240
    with server(arguments, folder / "job.log") as child, closing(Rounds(child)) as rounds:
        rounds.start_with(memoryview(b"".join(update.blocks)))
        rounds.open(1, 200)
        async with running_hub(folder / "hub", authority) as hub:
            site, url = await hub.join(SITE), f"https://127.0.0.1:{port}"
            plain = await hub.admit("plain", site, child.url)
            encrypted = await hub.admit("tls", site, url, authority.read_text(encoding="ascii"))  # noqa: ASYNC240
            ways = {
                WHOLE: Way(url, None),
                PIECES: Way(url),
                HUB: Way(f"{hub.url}/jobs/plain", site_pass=plain),
                HUB_TLS: Way(f"{hub.url}/jobs/tls", site_pass=encrypted),
            }
            yield Job(hub=hub, aggregator=child, authority=authority, update=update, ways=ways)


async def _uploads(job: Job, link: str, repeats: int) -> dict[str, Row]:
    async with AsyncExitStack() as stack:
        relays, log = stack.enter_context(ExitStack()), job.authority.with_name("link.log")
        ways = {name: _over(link, way, relays, log) for name, way in job.ways.items()}
        members = {name: await stack.enter_async_context(job.member(way)) for name, way in ways.items()}
        turns = [{name: await job.upload(member) for name, member in members.items()} for _ in range(repeats + 1)]
    rows = {}
    for name in members:
        wall, site, hub, aggregator = zip(*(turn[name] for turn in turns[1:]), strict=True)  # the first one warms up
        note = f"CPU ms: site {mean(site):.0f}, hub {mean(hub):.0f}, aggregator {mean(aggregator):.0f}"
        rows[name] = Row(name=f"{link}: {name}", unit="ms", values=wall, note=note)
    return rows


def _over(link: str, way: Way, relays: ExitStack, log: Path) -> Way:
    if (limits := LINKS[link]) is None:
        return way
    parts = urlsplit(way.url)
    relay = relays.enter_context(server(["-m", "bench.hub.link", str(parts.port), *map(str, limits)], log))
    return replace(way, url=relay.url + parts.path)


async def _peak(folder: Path, authority: Path, megabytes: int) -> Row:
    """Return the peak memory of a new hub that has passed a model down and an update up."""
    async with _job(folder / f"memory-{megabytes}", authority, megabytes) as job, job.member(job.ways[HUB]) as member:
        await member.fetch(ModelOrigin(model_url=job.aggregator.url + model_path(0)), seconds=CALL_SECONDS)
        await job.upload(member)
        peak = status_bytes(job.hub.child.pid, "VmHWM") / 2**20
    return Row(name=f"the hub's peak memory, {megabytes} MB down and up", unit="MiB", values=(peak,))


async def _idle(folder: Path, authority: Path, seconds: float) -> Row:
    async with running_hub(folder, authority) as hub:
        sites = [await hub.join(f"site-{number}") for number in range(IDLE)]
        polling = []
        for site in sites:  # real agents do not poll in step
            polling.append(asyncio.create_task(hub.idle(site)))
            await asyncio.sleep(seconds / 2 / IDLE)
        before = _cpu_seconds(hub.child)
        for failed in (await asyncio.wait(polling, timeout=seconds))[0]:
            failed.result()
        share = (_cpu_seconds(hub.child) - before) / seconds
        await cancel_all(polling)
    return Row(name=f"a core, with {IDLE} idle sites", unit="%", values=(100 * share,))


def _cpu_seconds(child: Child) -> float:
    used = psutil.Process(child.pid).cpu_times()
    return used.user + used.system
