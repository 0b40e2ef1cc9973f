"""Measures the monitoring tools: the page of a long job, `fedjob watch`, and a scrape of the operator."""

import json
import re
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from threading import Event, Thread
from typing import Final

import psutil
from prometheus_client import generate_latest

from bench.harness.report import Check, Row, Section
from bench.rounds.overhead import fedjob_run, trivial_manifest
from fedjob._local.folder import RunFolder
from fedjob._page.data import ROUNDS_AT_ONCE
from fedjob_aggregator._storage.disk import Disk
from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_operator._adapters.local import JobFile
from fedjob_operator._adapters.metrics import OperatorMetrics
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME

FEDJOB: Final = str(Path(sys.executable).with_name("fedjob"))
ROUNDS: Final = 1000
CLIENTS: Final = 500
WATCHED_CLIENTS: Final = 100
WATCH_SECONDS: Final = 20.0
JOBS: Final = 500
REPEATS: Final = 5


def views(folder: Path, *, quick: bool) -> Section:
    """Measure the times, sizes and processor time of the page, `fedjob watch` and a scrape of the operator."""
    run = long_run(folder)
    steps = _log_pages(run)
    first, whole, size = _page(run)
    core = _watch(run, seconds=5.0 if quick else WATCH_SECONDS)
    scrapes, scraped = _scrapes(run.load())
    rows = (
        Row(name="the page shows the job", unit="ms", values=tuple(1e3 * value for value in first)),
        Row(name="… and all its rounds", unit="ms", values=(1e3 * whole,)),
        Row(name="files of the page", unit="kB", values=(size / 1e3,)),
        Row(name="the aggregator reads rounds for a request", unit="ms", values=tuple(1e3 * value for value in steps)),
        Row(name=f"fedjob watch, {WATCHED_CLIENTS} clients, 5 changes a second", unit="%", values=(100 * core,)),
        Row(name=f"scrape of {JOBS} jobs", unit="ms", values=tuple(1e3 * value for value in scrapes)),
        Row(name="its size", unit="kB", values=(scraped / 1e3,)),
    )
    goals = (500.0, None, 200.0, 20.0, 5.0, 200.0, 2000.0)
    checks = tuple(
        Check(name=row.name, value=max(row.values), unit=row.unit, goal=goal)
        for row, goal in zip(rows, goals, strict=True)
        if goal is not None
    )
    return Section(name="views", title=f"A job of {ROUNDS} rounds with {CLIENTS} clients", rows=rows, checks=checks)


def long_run(folder: Path) -> RunFolder:
    """Return a short run whose log and status were extended."""
    fedjob_run(folder / "short", trivial_manifest(3, evaluate=False), "--set", "spec.rounds=2")
    run = RunFolder(folder / "short" / "run")
    job = run.load()
    last = run.rounds(job)[-1]
    (update, *_) = last.contributors
    updates = [update.model_copy(update={"client": index, "name": f"clients-{index}"}) for index in range(CLIENTS)]
    wide = last.model_copy(update={"contributors": updates, "participants": list(range(CLIENTS))})
    with (run.path / "aggregator" / ROUND_LOG_NAME).open("ab") as log:
        for number in range(3, ROUNDS + 1):
            log.write(wide.model_copy(update={"round": number}).model_dump_json(by_alias=True).encode() + b"\n")
    rounds = job.status.rounds.model_copy(update={"committed": ROUNDS, "total": ROUNDS})
    status = job.status.model_copy(update={"rounds": rounds})
    JobFile(run.job_file).create(job.model_copy(update={"status": status}))
    return run


def _log_pages(run: RunFolder) -> tuple[float, ...]:
    """Return the processor time for each page of the round log, as the aggregator reads it."""
    log, seconds, since, more = RoundLogFile(run.path / "aggregator" / ROUND_LOG_NAME, Disk()), [], 0, True
    while more:
        began = time.process_time()
        lines, more = log.page(since, ROUNDS_AT_ONCE)
        b",".join(lines)
        seconds.append(time.process_time() - began)
        since += len(lines)
    return tuple(seconds)


def _page(run: RunFolder) -> tuple[list[float], float, int]:
    """Return the times until the page has the job and until it has all rounds, and the size of its files."""
    first, size, whole = [], 0, 0.0
    for repeat in range(REPEATS):
        command = [FEDJOB, "open", "--no-browser", str(run.path)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            assert server.stdout is not None
            (url,) = re.findall(r"http\S+", server.stdout.readline())
            began = time.perf_counter()
            size = sum(len(_read(url + name)) for name in ("", "page.js", "page.css"))
            data = json.loads(_read(f"{url}jobs/0"))
            first.append(time.perf_counter() - began)
            known = len(data["rounds"])
            while repeat == 0 and known <= ROUNDS:
                known += len(json.loads(_read(f"{url}jobs/0?uid={data['uid']}&since={known}"))["rounds"])
            whole = whole or time.perf_counter() - began
            server.terminate()
    return first, whole, size


def _read(url: str) -> bytes:
    with urllib.request.urlopen(url, timeout=60) as answer:
        return bytes(answer.read())


def _watch(run: RunFolder, *, seconds: float) -> float:
    """Return the cores that `fedjob watch` uses while a job changes."""
    job = run.load()
    phase = {"phase": Phase.RUNNING, "conditions": ()}
    clients = job.status.clients.model_copy(update={"desired": WATCHED_CLIENTS, "ready": WATCHED_CLIENTS})
    job = JobFile(run.job_file).create(
        job.model_copy(update={"status": job.status.model_copy(update={**phase, "clients": clients})})
    )
    has_ended = Event()

    def change() -> None:
        changed = job
        while not has_ended.wait(0.2):
            changed = JobFile(run.job_file).create(changed)

    writer = Thread(target=change)
    with run.prepare(), subprocess.Popen([FEDJOB, "watch", str(run.path)], stdout=subprocess.DEVNULL) as watch:
        writer.start()
        time.sleep(3)  # startup
        process = psutil.Process(watch.pid)
        before = process.cpu_times()
        time.sleep(seconds)
        after = process.cpu_times()
        assert watch.poll() is None
        watch.terminate()
        has_ended.set()
        writer.join()
    return (after.user + after.system - before.user - before.system) / seconds


def _scrapes(job: FederatedJob) -> tuple[list[float], int]:
    """Return the times of some scrapes of an operator with many jobs, and the size of an answer."""
    status = job.status.model_copy(update={"phase": Phase.RUNNING, "conditions": ()})
    jobs = [
        job.model_copy(update={"metadata": job.metadata.model_copy(update={"name": f"job-{number}"}), "status": status})
        for number in range(JOBS)
    ]
    metrics = OperatorMetrics(
        pods=list, phases=lambda: [("default", Phase.RUNNING)] * JOBS, jobs=lambda: jobs, is_leading=lambda: True
    )
    seconds, text = [], b""
    for _ in range(REPEATS):
        began = time.perf_counter()
        text = generate_latest(metrics.registry)
        seconds.append(time.perf_counter() - began)
    assert text.count(b"fedjob_job_info{") == JOBS
    return seconds, len(text)
