"""A real `fedjob run` as a test drives it: started, watched, killed, resumed, and read afterwards."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import psutil

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, RoundRecord
from tests.support.waiting import WAIT_SECONDS, wait_until
from tests.support.weighting import weighted

T = TypeVar("T")

REPOSITORY = Path(__file__).resolve().parents[2]
PROGRAMS = Path(sys.executable).parent
FEDJOB = str(PROGRAMS / "fedjob")
RUN_SECONDS = 180.0
"""Deadline of a small job, generous because the machine may be busy."""


def environment(**extra: str) -> dict[str, str]:
    """Return a clean user environment: our programs on PATH, none of our settings."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("FEDJOB_")}
    return {**inherited, "PATH": f"{PROGRAMS}{os.pathsep}{os.environ.get('PATH', os.defpath)}", **extra}


def manifest(name: str, **spec: Any) -> dict[str, Any]:
    """Build a FederatedJob with the given spec."""
    return {
        "apiVersion": "fedjob.dev/v1alpha1",
        "kind": "FederatedJob",
        "metadata": {"name": name},
        "spec": weighted(spec),
    }


def write_manifest(folder: Path, document: Mapping[str, Any]) -> Path:
    """Write a manifest as job.yaml; JSON is YAML."""
    file = folder / "job.yaml"
    file.write_text(json.dumps(document, indent=1), encoding="utf-8")
    return file


def fedjob(
    *arguments: object, cwd: Path, timeout: float = RUN_SECONDS, program: str = FEDJOB, **settings: str
) -> subprocess.CompletedProcess[str]:
    """Run a command to completion. On timeout, kill it and its children."""
    return subprocess.run(
        [program, *map(str, arguments)],
        cwd=cwd,
        env=environment(**settings),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=timeout,
        check=False,
    )


def is_gone(process: psutil.Process) -> bool:
    """Return whether a process has exited, even if it has not been reaped."""
    try:
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def assert_gone(processes: list[psutil.Process]) -> None:
    """Wait until the processes have exited."""
    wait_until(lambda: all(map(is_gone, processes)), f"the end of {processes}")


@dataclass(frozen=True, slots=True)
class Folder:
    """The output folder of a run."""

    path: Path

    def document(self) -> dict[str, Any] | None:
        """Return the resource as last written, if any."""
        try:
            document: dict[str, Any] = json.loads((self.path / "job.json").read_bytes())
        except FileNotFoundError:
            return None
        return document

    def writes(self) -> int:
        """Return the number of writes to the resource."""
        document = self.document()
        return int(document["metadata"]["resourceVersion"]) if document else 0

    def status(self) -> FederatedJobStatus:
        """Return the status as last written."""
        document = self.document()
        assert document is not None, f"{self.path} holds no job"
        return FederatedJobStatus.model_validate(document.get("status", {}))

    def committed(self) -> int:
        """Return the last committed round in the status, or -1 before the initial model."""
        return self.status().rounds.committed if self.document() else -1

    def rounds(self) -> list[RoundRecord]:
        """Return the round log."""
        lines = (self.path / "aggregator" / ROUND_LOG_NAME).read_text(encoding="utf-8").splitlines()
        return [RoundRecord.model_validate_json(line) for line in lines]

    def digests(self) -> list[str]:
        """Digest of each committed round, oldest first."""
        return [record.digest for record in self.rounds()]

    def log(self, program: str) -> str:
        """Return the log of a program: ``aggregator``, ``client-0`` …"""
        path = self.path / "logs" / f"{program}.log"
        return path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""


class LiveRun:
    """A `fedjob run` in the background.

    Args:
        file: The manifest.
        folder: ``--dir``.
        arguments: Extra arguments, such as ``--resume``.
        settings: Further variables of its environment.
    """

    def __init__(self, file: Path, folder: Path, *arguments: str, settings: Mapping[str, str] | None = None) -> None:
        self.folder = Folder(folder)
        self._output = file.parent / f"output-{time.monotonic_ns()}.log"
        with self._output.open("wb") as output:
            self.process = subprocess.Popen(
                [FEDJOB, "run", str(file), "--dir", str(folder), *arguments],
                cwd=file.parent,
                env=environment(**(settings or {})),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    @property
    def output(self) -> str:
        """The output so far, including standard error."""
        return self._output.read_text(encoding="utf-8")

    @property
    def is_alive(self) -> bool:
        """Return whether the process is running."""
        return self.process.poll() is None

    def finish(self, seconds: float = RUN_SECONDS) -> int:
        """Wait for its end; return its exit code."""
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"still running after {seconds:g} s; it printed:\n{self.output}") from None

    def wait_until(self, condition: Callable[[], T], what: str, seconds: float = WAIT_SECONDS) -> T:
        """Wait for something that happens while it runs, and return the condition's result."""

        def check() -> T:
            was_alive, found = self.is_alive, condition()
            assert found or was_alive, f"the run ended before: {what}; it printed:\n{self.output}"
            return found

        return wait_until(check, lambda: f"{what}; it printed:\n{self.output}", seconds)

    def children(self) -> list[psutil.Process]:
        """Return the running child processes."""
        try:
            return psutil.Process(self.process.pid).children(recursive=True)
        except psutil.NoSuchProcess:
            return []

    def programs(self) -> dict[str, psutil.Process]:
        """Return the running programs by name: ``aggregator``, ``aggregator-1`` …, ``client-0`` …, ``evaluator``."""
        named = {}
        for child in self.children():
            with suppress(psutil.NoSuchProcess, psutil.ZombieProcess):
                if re.fullmatch(r"(aggregator|client|evaluator)(-\d+)?", child.name()):
                    named[child.name()] = child
        return named

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to it alone."""
        self.process.send_signal(number)


@contextmanager
def live_run(file: Path, folder: Path, *arguments: str, settings: Mapping[str, str] | None = None) -> Iterator[LiveRun]:
    """A `fedjob run` that leaves nothing behind, however the test ends."""
    run = LiveRun(file, folder, *arguments, settings=settings)
    try:
        yield run
    finally:
        children = run.children()
        if run.is_alive:
            run.process.kill()
        run.process.wait()
        assert_gone(children)
