"""Make `subprocess.Popen` fork our programs from the launcher, wherever a new interpreter would behave the same.

A forked program is a real child of its caller, so pipes, signals and exit codes need no stand-in. All other commands
start as usual. A test with the marker ``cold`` forks nothing; use it for imports, thread counts and ``/proc``.
"""

import ctypes
import inspect
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol.config import ONE_THREAD

PR_SET_CHILD_SUBREAPER = 36
PRELOAD_VARIABLE = "TEST_LAUNCHER_MODULES"
"""Further modules for the launcher to import, separated by spaces."""
LAUNCHER_NAME = "launcher"
"""The process name of a command's own launcher, which is among its children."""
SCRIPTS = {str(Path(sys.executable).with_name(name)): name.replace("-", "_") for name in ("fedjob", "fedjob-client")}
_start_cold = subprocess.Popen._execute_child
_SIGNATURE = inspect.signature(_start_cold)


def program_of(words: Sequence[str]) -> tuple[str, Sequence[str]] | None:
    """Return the module and the arguments of a command, if it is one of our programs."""
    match words:
        case [script, *arguments] if script in SCRIPTS:
            return SCRIPTS[script], arguments
        case [sys.executable, "-P", "-m", module, *arguments] if module.startswith("fedjob"):
            return module, arguments
    return None


def is_forked(words: Sequence[str]) -> bool:
    """Return whether a command goes to a launcher, whose programs end with the test process."""
    return subprocess.Popen._execute_child is not _start_cold and program_of(words) is not None


def is_launcher(process: psutil.Process) -> bool:
    """Return whether a child of a command is its launcher."""
    with suppress(psutil.NoSuchProcess):
        return process.name() == LAUNCHER_NAME
    return False


class Launcher:
    """The connection to a launcher. It is started for the first program, unless its socket is given."""

    def __init__(self, control: socket.socket | None = None) -> None:
        self._control = control
        self._process: subprocess.Popen[bytes] | None = None
        self._environment = {
            **FIXED_HASH_SEED,
            **os.environ,
            **ONE_THREAD,
            "JE_ARROW_MALLOC_CONF": "background_thread:false",
        }
        self._lock = threading.Lock()

    def start(self) -> None:
        """Start the launcher, unless it runs."""
        if self._control is None:
            self._control, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            with theirs:
                self._process = subprocess.Popen(
                    [sys.executable, "-m", "tests.support.forks.launcher"],
                    cwd=Path(__file__).parents[3],
                    env=self._environment,
                    stdin=theirs.fileno(),
                    stdout=subprocess.DEVNULL,
                )

    def fork(self, request: Mapping[str, object], streams: Sequence[int]) -> int:
        """Return the id of a new child of this process, or 0 if the program needs a new interpreter."""
        with self._lock, open(os.memfd_create("request"), "w") as file, _adopting_orphans():  # noqa: PTH123
            self.start()
            json.dump(request, file)
            file.seek(0)
            socket.send_fds(self._control, [b"fork"], [*streams, file.fileno()])
            return int(self._control.recv(32))

    def close(self) -> None:
        """End the launcher."""
        if self._process is not None:
            self._control.close()
            self._process.kill()
            self._process.wait()


@contextmanager
def _adopting_orphans() -> Iterator[None]:
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


@contextmanager
def forking(launcher: Launcher | None) -> Iterator[None]:
    """Fork our programs from a launcher during the block; with ``None``, start them cold."""

    def start(process, *arguments):
        given = _SIGNATURE.bind(process, *arguments).arguments
        ends = [given[name] for name in ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")]
        streams = [number if end == -1 else end for number, end in enumerate((ends[0], ends[3], ends[5]))]
        if (request := _request(given)) and (pid := launcher.fork(request, streams)):
            process.pid, process._child_created = pid, True
            process._close_pipe_fds(*ends)
        else:
            _start_cold(process, *arguments)

    before = subprocess.Popen._execute_child
    subprocess.Popen._execute_child = _start_cold if launcher is None else start
    try:
        yield
    finally:
        subprocess.Popen._execute_child = before


def _request(given: Mapping[str, object]) -> dict[str, object] | None:
    is_plain = not any(given[name] for name in ("executable", "preexec_fn", "pass_fds", "shell", "uid"))
    program = program_of([*map(str, given["args"])]) if is_plain and isinstance(given["args"], list | tuple) else None
    if program is None or not (folder := Path(given["cwd"] or ".").absolute()).is_dir():
        return None
    variables = os.environ if given["env"] is None else given["env"]
    return {
        "module": program[0],
        "arguments": program[1],
        "environment": {name: os.fsdecode(value) for name, value in variables.items()},
        "folder": str(folder),
        "new_session": given["start_new_session"],
    }
