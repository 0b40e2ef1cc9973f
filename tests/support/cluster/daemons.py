"""Background servers for tests, which log to a file and never outlive the test process."""

import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from tests.support.forks.starts import is_forked

STOP_SECONDS = 10.0
"""Grace period between SIGTERM and SIGKILL."""
_LOG_TAIL_BYTES = 6000
_DIE_WITH_PARENT = """
import ctypes, os, signal, sys
ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG; it stays over exec
if os.getppid() != int(sys.argv[1]):
    os._exit(1)  # the parent was faster
os.execv(sys.argv[2], sys.argv[2:])
"""
"""Wrapper that execs the server. Third-party servers do not support our programs' lifeline."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Daemon:
    """One running server."""

    process: subprocess.Popen[bytes]
    log: Path
    """The log file."""

    @classmethod
    def start(cls, command: Sequence[str | Path], log: Path, *, environment: Mapping[str, str] | None = None) -> Self:
        """Start a server; on Linux it dies with this process, however this process dies.

        Args:
            command: Path of the program, and its arguments.
            log: Log file to append to. Its folder is the working directory.
            environment: Its environment; ``None`` is this process's.
        """
        needs_wrapper = sys.platform == "linux" and not is_forked([*map(str, command)])
        before = [sys.executable, "-I", "-S", "-c", _DIE_WITH_PARENT, str(os.getpid())] if needs_wrapper else []
        with log.open("ab") as file:
            process = subprocess.Popen(
                [*before, *map(str, command)],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                cwd=log.parent,
                env=environment,
            )
        return cls(process=process, log=log)

    @property
    def is_running(self) -> bool:
        """Return whether the process is running."""
        return self.process.poll() is None

    def stop(self) -> None:
        """Terminate the process, and kill it if it does not exit."""
        if self.is_running:
            self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def tail(self) -> str:
        """Return the tail of the log."""
        with self.log.open("rb") as file:
            file.seek(max(0, self.log.stat().st_size - _LOG_TAIL_BYTES))
            return file.read().decode(errors="replace")
