"""``fedjob logs``: print the logs of a run's programs, or of a job's pods and the tracebacks of failed clients."""

import contextlib
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from contextvars import copy_context
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from threading import Thread
from typing import Final

from fedjob import CommandError, answer, say, wants_json
from fedjob.folder import RunFolder
from fedjob.kubectl import ClusterJob, Kubectl
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.types import Document, Phase
from fedjob_operator.api.v1alpha1 import INDEX_LABEL, JOB_LABEL, ROLE_LABEL
from fedjob_operator.core.conditions import is_finished
from fedjob_operator.core.observed import PodRole
from fedjob_protocol.aggregator_api import LoggedFailure

LOOK_SECONDS: Final = 2.0
"""Interval between checks for new lines and pods."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProgramFilter:
    """The programs of a job whose logs to print; ``None`` means all."""

    job: str
    role: str | None = None
    index: int | None = None

    def selector(self) -> str:
        """Return the label selector for kubectl."""
        labels = {JOB_LABEL: self.job, ROLE_LABEL: self.role, INDEX_LABEL: self.index}
        return ",".join(f"{name}={value}" for name, value in labels.items() if value is not None)


def show_run_logs(path: Path, which: ProgramFilter, *, follow: bool, tail: int) -> int:
    """Print the logs of a run, each line with its program; return the exit code."""
    offsets: dict[Path, int] = {}
    while True:
        is_over = is_finished(RunFolder(path).load().status)
        _print(_new_lines(path, which, offsets, tail), follow=follow)
        if is_over or not follow:
            break
        time.sleep(LOOK_SECONDS)
    if not offsets and which.role:
        index = "" if which.index is None else f" {which.index}"
        raise CommandError(f"{path} has no log of {which.role}{index}; external clients keep their own logs")
    return 0


def _new_lines(path: Path, which: ProgramFilter, offsets: dict[Path, int], tail: int) -> Iterator[str]:
    """Yield the complete lines after the offset of each log, of a new log the last ones; update the offsets."""
    for file in sorted(path.glob("logs/*.log")):
        role, _, index = file.stem.partition("-")
        if which.role not in (None, role) or which.index not in (None, int(index or 0)):
            continue
        is_new = file not in offsets
        with file.open("rb") as log:
            log.seek(offsets.setdefault(file, 0))
            complete, end, _ = log.read().rpartition(b"\n")
        offsets[file] += len(complete + end)
        lines = complete.decode(errors="replace").split("\n") if end else []
        for line in lines[max(len(lines) - tail, 0) :] if is_new and tail >= 0 else lines:
            yield f"[{file.stem}] {line}"


def _print(lines: Iterable[str], *, follow: bool) -> None:
    """Print lines such as ``[client-0] text`` as they arrive; in JSON, as one list unless more follow."""
    if wants_json() and not follow:
        answer([_entry(line) for line in lines])
        return
    for line in lines:
        answer(_entry(line), line.rstrip("\n"))


def _entry(line: str) -> dict[str, str]:
    program, _, text = line.rstrip("\n").removeprefix("[").partition("] ")
    return {"program": program, "line": text}


def show_logs(kubectl: Kubectl, which: ProgramFilter, *, follow: bool, tail: int) -> int:
    """Print the logs of pods, each line with its pod, and the tracebacks of failed clients; return the exit code."""
    if follow:
        return _follow(kubectl, which, tail)
    job = kubectl.job(which.job)
    failures: list[LoggedFailure] = []
    reads_failures = which.role in (None, PodRole.CLIENT) and _has_failures(job.status)
    if reads_failures or (is_finished(job.status) and which.role in (None, PodRole.AGGREGATOR)):
        try:
            with kubectl.proxy() as proxy:
                source = ClusterJob(kubectl, which.job, proxy, starts_aggregator=True)
                source.start_aggregator(job)
                failures = source.failures(job) if reads_failures else []
        except (CommandError, ValueError) as error:  # the logs of other pods are still printed
            say(f"fedjob: {'cannot read the log of failures: ' if reads_failures else ''}{error}", stream=sys.stderr)
    arguments = [f"--selector={which.selector()}", f"--tail={tail}", "--ignore-errors", "--max-log-requests=200"]
    chosen = [failure for failure in failures if which.index in (None, failure.client)]
    with _read(kubectl, *arguments) as child:
        _print(chain(child.stdout or (), *map(describe, chosen)), follow=False)
    return child.returncode


def _has_failures(status: FederatedJobStatus) -> bool:
    has_some = status.failed_attempts > 0 or any(row.failed for row in status.recent_rounds)
    return has_some or status.phase is Phase.FAILED


def _read(kubectl: Kubectl, *arguments: str) -> subprocess.Popen[str]:
    command = kubectl.command("logs", *arguments, "--prefix")
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True, errors="replace")  # noqa: S603 - as `Kubectl`


def _print_followed(child: subprocess.Popen[str]) -> None:
    with child, contextlib.suppress(BrokenPipeError):
        _print(child.stdout or (), follow=True)


def describe(failure: LoggedFailure) -> list[str]:
    """Return the lines of a failure, each with its origin."""
    timestamp = f"{failure.at:%Y-%m-%dT%H:%M:%SZ}"
    where = f"[client {failure.client}, round {failure.round}, attempt {failure.attempt}, {timestamp}]"
    lines = [f"{failure.reason}: {failure.message}", *failure.traceback.splitlines()]
    return [f"{where} {line}" for line in lines]


def _follow(kubectl: Kubectl, which: ProgramFilter, tail: int) -> int:
    """Print new lines until the job is finished, including those of pods that start later."""
    children: dict[str, tuple[Document, subprocess.Popen[str], Thread]] = {}
    try:
        while True:
            is_over = is_finished(kubectl.job(which.job).status)
            for pod in kubectl.pods(which.selector()):
                uid, name = pod["metadata"]["uid"], pod["metadata"]["name"]
                if uid not in children and _has_started(pod):
                    child = _read(kubectl, name, "--follow", f"--tail={tail}")
                    printing = Thread(target=copy_context().run, args=(_print_followed, child), daemon=True)
                    printing.start()
                    children[uid] = pod, child, printing
            # An aggregator may keep serving the model of a finished job.
            if is_over and not any(
                printing.is_alive() and pod["metadata"]["labels"].get(ROLE_LABEL) != PodRole.AGGREGATOR
                for pod, _, printing in children.values()
            ):
                return 0
            time.sleep(LOOK_SECONDS)
    finally:
        for _, child, printing in children.values():
            child.terminate()
            printing.join()


def _has_started(pod: Document) -> bool:
    states = [container.get("state", {}) for container in pod.get("status", {}).get("containerStatuses", [])]
    return any("running" in state or "terminated" in state for state in states)
