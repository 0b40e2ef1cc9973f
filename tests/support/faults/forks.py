"""Forks programs from a preloaded process, because imports would otherwise dominate a fault run."""

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from fedjob_protocol.forkserver import PROGRAM_MODULES, Forked, ForkServer, Invocation
from tests.support.background import Background
from tests.support.repository import ROOT
from tests.support.runs import environment

PRELOADED: Final = (
    *PROGRAM_MODULES,
    "fedjob._cli.run",
    "fedjob_operator.service",
    "uvloop",
    "uvicorn.loops.auto",
    "uvicorn.lifespan.on",
    "httptools",
    "rich.console",
    "tests.support.faults.armed",
)


class Copy:
    """A forked program with the interface of `subprocess.Popen`."""

    def __init__(self, program: Forked, background: Background) -> None:
        self.pid = program.pid
        self._program = program
        self._background = background

    def poll(self) -> int | None:
        """Return its exit code, or ``None`` while it lives."""
        return self._program.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Return its exit code.

        Raises:
            subprocess.TimeoutExpired: The process did not exit within the timeout.
        """
        try:
            return self._background.run(self._program.wait(), timeout)
        except TimeoutError:
            raise subprocess.TimeoutExpired(str(self.pid), timeout or 0.0) from None

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, unless it has ended."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        """Kill it, unless it has ended."""
        self.send_signal(signal.SIGKILL)


class Forks:
    """Forks programs, which exit with this process.

    Args:
        background: The loop that follows them.
    """

    def __init__(self, background: Background) -> None:
        self.server = ForkServer(environment(PYTHONPATH=str(ROOT)), PRELOADED)
        self._background = background

    def start(
        self, module: str, arguments: Sequence[str], *, environment: Mapping[str, str], folder: Path, output: Path
    ) -> Copy:
        """Start a program that writes to a file."""
        invocation = Invocation(
            name=module, module=module, arguments=arguments, environment=environment, folder=str(folder)
        )
        with output.open("ab") as file:
            return Copy(self._background.run(self.server.start(invocation, file)), self._background)

    def close(self) -> None:
        """End all programs."""

        async def end() -> None:
            self.server.close()

        self._background.run(end())
