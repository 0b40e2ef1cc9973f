"""Read the log files of a job on this machine, for ``fedjob logs`` and the warnings after a run.

The clients of a host share its log. `ProgramFilter` and `LogLine` also serve for pods.
"""

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple, Self

from typing_extensions import override

from fedjob._errors import ResultError
from fedjob._local.folder import RunFolder
from fedjob_operator._api.v1alpha1 import INDEX_LABEL, JOB_LABEL, ROLE_LABEL, FederatedJob
from fedjob_operator._core.state.clients import pod_clients
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole

MAX_WARNINGS = 3
"""Limit of the warnings printed after a run; the logs have all."""


LOOK_SECONDS: Final = 2.0
"""Interval between checks for new lines and pods."""


class LogLine(NamedTuple):
    """One line of a log."""

    program: str
    """The process or pod that wrote it."""
    line: str
    """The text of the line."""

    @override
    def __str__(self) -> str:
        return f"[{self.program}] {self.line}"


def last_lines(lines: list[str], tail: int) -> list[str]:
    """Return the last ``tail`` lines, or all if it is negative."""
    return lines if tail < 0 else lines[max(len(lines) - tail, 0) :]


def logged_warnings(path: Path) -> list[str]:
    """Return the warnings of the last run in the clients' logs, each once, with the first client that logged it."""
    starts: dict[str, int] = {}
    with suppress(OSError, ValueError):  # a first run has no such file
        starts = json.loads(RunFolder(path).log_starts_file.read_bytes())
    first_clients: dict[str, str] = {}
    for file in sorted([*path.glob("logs/client-*.log"), *path.glob("logs/evaluator*.log")]):
        for line in file.read_bytes()[starts.get(file.name, 0) :].decode(errors="replace").splitlines():
            _, level, rest = line.partition(" WARNING ")
            if level:
                _logger, _, message = rest.partition(": ")
                first_clients.setdefault(message, file.stem)
    return [f"{client}: {warning}" for warning, client in first_clients.items()]


@dataclass(frozen=True, slots=True, kw_only=True)
class ProgramFilter:
    """The programs of a job whose logs to read; ``None`` means all."""

    job: str
    role: str | None = None
    index: int | None = None
    host: int | None = None
    """Index of the pod that holds client `index`, if it is another one."""

    def within(self, job: FederatedJob) -> Self:
        """Return the filter with `host` filled in. A host has the index of its first client."""
        if self.index is not None and self.role in (None, PodRole.CLIENT):
            with suppress(LookupError):  # there is no such client
                first = pod_clients(job, self.index)[0]
                return self if first == self.index else replace(self, host=first)
        return self

    def matches(self, role: str, index: int) -> bool:
        """Return whether a process or pod is one of the programs."""
        is_host = (role, index) == (PodRole.CLIENT, self.host)
        has_role = self.role in (None, role)
        has_index = self.index in (None, index)
        return is_host or (has_role and has_index)

    def selector(self) -> str:
        """Return the label selector of their pods."""
        labels = {JOB_LABEL: self.job, ROLE_LABEL: self.role, INDEX_LABEL: self.index}
        if self.host is not None:
            labels |= {ROLE_LABEL: PodRole.CLIENT, INDEX_LABEL: self.host}
        return ",".join(f"{name}={value}" for name, value in labels.items() if value is not None)


def run_logs(folder: RunFolder, which: ProgramFilter, *, follow: bool, tail: int) -> Iterator[LogLine]:
    """Yield the last lines of each log; with ``follow`` also new ones, while the job runs."""
    offsets: dict[Path, int] = {}
    while True:
        is_over = is_finished(folder.load().status) or not folder.is_running()
        yield from _new_lines(folder.path, which, offsets, tail)
        if is_over or not follow:
            break
        time.sleep(LOOK_SECONDS)
    has_found_log = bool(offsets)
    if not has_found_log and which.role:
        index = "" if which.index is None else f" {which.index}"
        raise ResultError(f"{folder.path} has no log of {which.role}{index}; external clients keep their own logs")


def _new_lines(path: Path, which: ProgramFilter, offsets: dict[Path, int], tail: int) -> Iterator[LogLine]:
    """Yield the complete lines after the byte offset of each log, and advance the offsets.

    A log that has no offset yet gives only its last ``tail`` lines, or all if ``tail`` is negative.
    """
    for file in sorted(path.glob("logs/*.log")):
        role, _, index = file.stem.partition("-")
        if not which.matches(role, int(index or 0)):
            continue
        is_new = file not in offsets
        with file.open("rb") as log:
            log.seek(offsets.setdefault(file, 0))
            complete, newline, _ = log.read().rpartition(b"\n")
        offsets[file] += len(complete + newline)
        lines = complete.decode(errors="replace").split("\n") if newline else []
        for line in last_lines(lines, tail) if is_new else lines:
            yield LogLine(file.stem, line)
