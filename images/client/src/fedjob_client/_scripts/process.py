"""Start the processes of a script, exchange messages with them, and end them with all that they have started.

There is one process, or one for each rank of ``torchrunProcesses``. Each leads a process group, which its data loaders'
workers join. A *guard* process kills these groups if the client dies. A thread within the script could not do that
while a library holds the interpreter's lock.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from multiprocessing.connection import wait
from traceback import FrameSummary
from typing import Any, Final

from fedjob_client._instrumentation.step_meter import StepMeter
from fedjob_client._remote.stacks import dumped_frames, place_of, stack_text
from fedjob_client._scripts.environment import LOOPBACK, script_environment, torchrun_variables
from fedjob_client._scripts.messages import START, Channel, Failure, Launch
from fedjob_client._scripts.step_pipe import open_step_pipe, read_steps
from fedjob_client.errors import ClientError, ColumnError, TrainerError, _MisuseError
from fedjob_protocol._runtime.lifeline import LIFELINE_VARIABLE
from fedjob_protocol._runtime.system import DETACHED
from fedjob_protocol.aggregator_api import MAX_TRACEBACK

PROGRAM: Final = "fedjob_client.script._program"
WATCH_SECONDS: Final = 0.1
STACK_SECONDS: Final = 0.3
"""The wait for the beginning of a stack. A tenth of it without further text counts as its end."""
EXIT_SECONDS: Final = 5.0
"""The wait for the exit code of a process whose connection has closed."""
_GUARD: Final = """import os, sys
sys.stdin.read()
for group in sys.argv[1:]:
    try: os.killpg(int(group), 9)
    except OSError: pass
"""


class ScriptError(Exception):
    """Stands for an exception in the script's process, and has its traceback as the message."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Rank:
    process: "subprocess.Popen[bytes]"
    channel: Channel
    stack_pipe: int
    step_pipe: int


class ScriptProcesses:
    """One run of a script. ``command`` is its file with its arguments. Any thread may call `kill` and `stacks`."""

    def __init__(self, command: Sequence[str], launch: Launch) -> None:
        self._ranks: list[_Rank] = []
        self._guard: subprocess.Popen[bytes] | None = None
        self._is_killed = False
        self._lock = threading.RLock()
        self._files = ExitStack()
        try:
            self._start(command, launch)
        except OSError as error:
            self.close()
            raise ClientError(f"cannot start a process for the script: {error}") from error

    @property
    def ids(self) -> list[int]:
        """The process ids, by rank."""
        return [rank.process.pid for rank in self._ranks]

    @property
    def are_alive(self) -> bool:
        """True if none of the processes has ended."""
        return not self._is_killed and all(rank.process.poll() is None for rank in self._ranks)

    def send(self, requests: Sequence[object]) -> None:
        """Send each rank its request."""
        for rank, request in zip(self._ranks, requests, strict=True):
            with suppress(OSError):  # `answers` tells why it is gone
                rank.channel.send(request)

    def answers(self, watch: Callable[[], None]) -> list[Any]:
        """Wait for a message of each rank, calling ``watch`` meanwhile; raise `ClientError` if one has failed."""
        answers: dict[int, Any] = {}
        waiting = {rank.channel.fileno(): number for number, rank in enumerate(self._ranks)}
        while waiting:
            watch()
            readable = wait(list(waiting), WATCH_SECONDS)
            for descriptor in waiting.keys() & readable:
                number = waiting.pop(descriptor)
                answers[number] = self._receive(number)
            for number, answer in answers.items():  # after all were read: a rank's death makes the others fail
                if isinstance(answer, Failure):
                    raise _error_of(answer, self._prefix(number))
        return [answers[number] for number in sorted(answers)]

    def read_steps(self, meter: StepMeter) -> None:
        """Copy the newest figures of the first rank into a meter."""
        read_steps(self._ranks[0].step_pipe, meter)

    def stacks(self) -> tuple[str, str]:
        """Return the script's current line for the end of a message, and the stacks of all ranks."""
        with self._lock:
            if self._is_killed:
                return "", ""
            for rank in self._ranks:
                rank.process.send_signal(signal.SIGUSR2)
            stacks = [_read_stack(rank.stack_pipe) for rank in self._ranks]
        texts = [f"{self._prefix(number)}{stack_text(frames)}" for number, frames in enumerate(stacks)]
        return place_of(stacks[0]), "".join(texts)[-MAX_TRACEBACK:]

    def kill(self) -> None:
        """End all processes. Frameworks catch gentler signals."""
        with self._lock:
            if self._is_killed:
                return
            self._is_killed = True
            for group in self.ids:
                with suppress(OSError):  # it is gone
                    os.killpg(group, signal.SIGKILL)
            if self._guard is not None:
                self._guard.kill()

    def close(self) -> None:
        """End all processes, wait until their memory is free, and close the connections."""
        self.kill()
        self._files.close()

    def _start(self, command: Sequence[str], launch: Launch) -> None:
        if launch.ranks is None:
            self._start_rank(command, launch, {})
        else:
            with socket.create_server((LOOPBACK, 0)) as store:
                _, port = store.getsockname()
                for number in range(launch.ranks):
                    own = replace(launch, rank=number, store_socket=None if number else store.fileno())
                    self._start_rank(command, own, torchrun_variables(number, launch.ranks, port))
        guard = subprocess.Popen(  # noqa: S603 - our own program
            [sys.executable, "-I", "-S", "-c", _GUARD, *map(str, self.ids)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **DETACHED,
        )
        self._guard = self._files.enter_context(guard)
        self.send([START] * len(self._ranks))

    def _start_rank(self, command: Sequence[str], launch: Launch, variables: dict[str, str]) -> None:
        ours, theirs = socket.socketpair()
        channel = Channel(ours)
        self._files.callback(channel.close)
        stack_reader, stack_writer = os.pipe()
        self._files.callback(os.close, stack_reader)
        step_reader, step_writer = open_step_pipe()
        self._files.callback(os.close, step_reader)
        launch = replace(launch, channel=theirs.fileno(), stack_pipe=stack_writer, step_pipe=step_writer)
        inherited = (launch.channel, stack_writer, step_writer, launch.shared_memory, launch.store_socket)
        with theirs, os.fdopen(stack_writer, "wb"), os.fdopen(step_writer, "wb"):
            process = subprocess.Popen(  # noqa: S603 - the job's trainer, without a shell
                [sys.executable, "-u", "-P", "-m", PROGRAM, *command],
                env=script_environment(os.environ, launch) | variables,
                stdin=subprocess.DEVNULL if LIFELINE_VARIABLE in os.environ else None,  # for `breakpoint()`
                stdout=2,  # to standard error, since the client's parent reads its standard output
                pass_fds=[item for item in inherited if item is not None],
                **DETACHED,
            )
        self._files.enter_context(process)
        self._ranks.append(_Rank(process=process, channel=channel, stack_pipe=stack_reader, step_pipe=step_reader))

    def _receive(self, number: int) -> Any:
        rank = self._ranks[number]
        with suppress(EOFError):
            return rank.channel.receive()
        with suppress(subprocess.TimeoutExpired):
            rank.process.wait(EXIT_SECONDS)
        code = rank.process.returncode
        subject = f"{self._prefix(number)}the script's process"
        if code is None:
            raise _MisuseError(f"{subject} closed its connection to the client; do not call exec or close all files")
        if code >= 0:
            raise _MisuseError(f"{subject} exited with code {code}; the client's log has its output")
        if -code in (signal.SIGKILL, signal.SIGTERM):  # no fault of the script, so the job repeats the round
            raise ClientError(f"{subject} was killed by signal {-code}; it may have run out of memory")
        frames = _read_stack(rank.stack_pipe)
        message = f"{subject} crashed: {signal.strsignal(-code)}{place_of(frames)}"
        raise TrainerError(message) from ScriptError(f"it was here:\n{stack_text(frames)}")

    def _prefix(self, number: int) -> str:
        return f"rank {number}: " if len(self._ranks) > 1 else ""


def _read_stack(pipe: int) -> list[FrameSummary]:
    dump = b""
    seconds = STACK_SECONDS
    while wait([pipe], seconds) and (part := os.read(pipe, 1 << 16)):
        dump += part
        seconds = STACK_SECONDS / 10
    return dumped_frames(dump.decode(errors="replace"))


def _error_of(failure: Failure, prefix: str) -> ClientError:
    """Return an error like the one that the same code would have caused in the client's own process."""
    error = failure.kind(prefix + failure.message)
    if isinstance(error, ColumnError | _MisuseError):
        error.public = failure.public or failure.type_name
    # A site may tell only the name of an exception's type, and a pod explains how to add a missing module.
    bases = (ScriptError, ModuleNotFoundError) if failure.missing_module else (ScriptError,)
    kind = type(failure.type_name, bases, {"__module__": "builtins", "name": failure.missing_module})
    error.__cause__ = kind(f"in the script's process:\n{failure.traceback}")
    return error
