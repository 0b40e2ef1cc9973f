"""Times commands, each beside the *floor* of its feature: the plainest way to do the same work."""

import ctypes
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NoReturn

import psutil

from bench.harness.report import Row

FEDJOB: Final = str(Path(sys.executable).with_name("fedjob"))
COMMAND_SECONDS: Final = 900.0
WAIT_SECONDS: Final = 120.0
_PR_SET_CHILD_SUBREAPER: Final = 36

Command = Sequence[str | Path]


def adopt_orphans() -> None:
    """Keep the processor time of ranks that end after their torchrun among that of our descendants."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def python(code: str) -> Command:
    """Return the command of a new Python process that uses the API."""
    return [sys.executable, "-c", f"import fedjob; {code}"]


def run(command: Command, variables: Mapping[str, str] | None = None) -> str:
    """Return the output of a command, or exit if it fails."""
    done = _completed(command, variables or {})
    if done.returncode != 0:
        _exit_with(done)
    return done.stdout


def failure_of(command: Command, words: str) -> None:
    """Run a command, and exit unless it fails with some words."""
    done = _completed(command, {})
    if done.returncode == 0 or words not in done.stdout + done.stderr:
        _exit_with(done)


def _completed(command: Command, variables: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, **variables}
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False
    )


def _exit_with(done: subprocess.CompletedProcess[str]) -> NoReturn:
    sys.exit(f"bench: {done.args} ended with exit code {done.returncode}:\n{(done.stdout + done.stderr)[-2000:]}")


@contextmanager
def daemon(name: str, command: Command) -> Iterator[subprocess.Popen[bytes]]:
    """Keep a program running, with its output in ``NAME.log``."""
    with Path(f"{name}.log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield process
        finally:
            process.terminate()


def until(condition: Callable[[], object]) -> None:
    """Wait for a condition, or exit with the daemons' logs."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit("bench: waited in vain:\n" + "".join(log.read_text()[-1000:] for log in Path().glob("*.log")))
        time.sleep(0.1)


@dataclass(slots=True, kw_only=True)
class Timer:
    """Collects a row for each piece of work. Processor time is that of this process and all its descendants."""

    is_large: bool
    rows: list[Row] = field(default_factory=list)
    _floor: tuple[float, float] = (1.0, 1.0)

    def floor(self, name: str, *commands: Command) -> None:
        """Time the commands with which the next rows are compared."""
        self.time(name, *commands, is_floor=True)

    def time(self, name: str, *commands: Command, is_floor: bool = False) -> None:
        """Time some commands, one after the other."""
        with self.timing(name, is_floor=is_floor):
            for command in commands:
                run(command)

    @contextmanager
    def timing(self, name: str, *, is_floor: bool = False) -> Iterator[None]:
        """Time a block."""
        began = time.perf_counter()
        used = _processor_seconds()
        yield
        wall = time.perf_counter() - began
        processor = _processor_seconds() - used
        note = f"processor {processor:.2f} s"
        if is_floor:
            self._floor = (wall, max(processor, 0.01))
        else:
            name = f"  {name}"
            note += f"; to the floor: wall {wall / self._floor[0]:.2f}, processor {processor / self._floor[1]:.2f}"
        self.rows.append(Row(name=name, unit="s", values=(wall,), note=note))
        print(self.rows[-1].line(), flush=True)


def _processor_seconds() -> float:
    own = psutil.Process()
    seconds = 0.0
    for process in (own, *own.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            times = process.cpu_times()
            seconds += times.user + times.system + times.children_user + times.children_system
    return seconds
