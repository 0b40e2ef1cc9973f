"""Start, watch and stop the processes of the ranks that train on a client's further GPUs.

They outlast a training, since their imports take seconds, but not the client. When one rank fails, the others would
wait for it in a collective operation. So a thread watches them, ends them all, and the training raises the first
failure.
"""

import atexit
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache
from multiprocessing.connection import Connection, wait
from typing import Any, Final

from fedjob_client.errors import Cancelled, ClientError, SettingsError, TrainerError
from fedjob_client.torch._ranks.messages import Failure, receive, send
from fedjob_protocol._runtime.system import DETACHED, IS_UNIX

PROGRAM: Final = "fedjob_client.torch._ranks.program"
WATCH_SECONDS: Final = 0.1
NOTICE_SECONDS: Final = 1.0
"""The wait for the cause of a failure: a collective operation may notice a rank's end before its connection does."""


class RankError(Exception):
    """Has the traceback of another rank as its message."""


@dataclass(slots=True, kw_only=True)
class _RankProcess:
    rank: int
    process: "subprocess.Popen[bytes]"
    connection: Connection
    is_killed: bool = False
    failure: Failure | None = None


class Processes:
    """The helper processes: ranks 1, 2 and so on. Rank 0 is the client's own process."""

    def __init__(self) -> None:
        self._children: list[_RankProcess] = []

    @property
    def ids(self) -> list[int]:
        """The process ids of the helper processes."""
        return [child.process.pid for child in self._children]

    def start(self, count: int) -> None:
        """Make sure that ``count`` helper processes are running."""
        if not IS_UNIX:
            raise SettingsError("gpus: training on several needs Linux or macOS; set gpus: 1, or use WSL 2")
        if len(self._children) != count or any(child.process.poll() is not None for child in self._children):
            self.stop()
            self._children.extend(map(_started, range(1, count + 1)))

    def stop(self) -> None:
        """Kill the helper processes, and wait for their end."""
        self._kill()
        for child in self._children:
            child.process.wait()
            child.connection.close()
        self._children = []

    def tell(self, rank: int, message: object) -> None:
        """Send a message to one rank."""
        send(self._children[rank - 1].connection, message)

    def answers(self) -> list[Any]:
        """Wait for a message from each rank; raise `EOFError` or `OSError` if one has failed."""
        answers = []
        for child in self._children:
            answer = receive(child.connection)
            answers.append(answer)
            if isinstance(answer, Failure):
                child.failure = answer
                raise EOFError  # noqa: TRY004 - it has ended
        return answers

    @contextmanager
    def watched(self, check_cancelled: Callable[[], None], abort: Callable[[], None]) -> Iterator[None]:
        """Stop all ranks if one ends or the training is cancelled, so that the block does not wait forever.

        The block then fails with some error of communication, which is replaced by its cause. ``abort`` interrupts
        the collective operations of this process.

        Raises:
            Cancelled: The training was cancelled.
            ClientError: A rank has raised or died.
        """
        is_done = threading.Event()
        raised = list[Exception]()

        def watch() -> None:
            while not is_done.wait(WATCH_SECONDS):
                try:
                    check_cancelled()
                except Exception as error:  # noqa: BLE001 - raised again in the training's thread
                    raised.append(error)
                if raised or any(child.process.poll() is not None for child in self._children):
                    self._kill()
                    abort()
                    return

        watcher = threading.Thread(target=watch, name="ranks", daemon=True)
        watcher.start()
        try:
            try:
                yield
            finally:
                is_done.set()
                watcher.join()
        except BaseException as error:
            may_be_consequence = isinstance(error, Exception) and not isinstance(error, Cancelled | ClientError)
            cause: Exception | None = None
            if raised:
                cause = raised[0]
            elif may_be_consequence:
                cause = self._first_failure()
            self.stop()
            abort()
            if cause is None:
                raise
            raise cause from cause.__cause__

    def _kill(self) -> None:
        for child in self._children:
            if child.process.poll() is None:
                child.is_killed = True
                child.process.kill()

    def _first_failure(self) -> ClientError | None:
        connections = [child.connection for child in self._children]
        wait(connections, NOTICE_SECONDS)
        dead = [child for child in self._children if _has_died(child)]
        if dead:
            code = dead[0].process.wait()
            how = f"was killed by signal {-code}; it may have run out of memory" if code < 0 else f"exited with {code}"
            return TrainerError(f"the process of rank {dead[0].rank} {how}")
        failures = [(child.failure, child.rank) for child in self._children if child.failure]
        if not failures:
            return None
        failure, rank = min(failures, key=lambda failure_and_rank: failure_and_rank[0].time)
        error = failure.kind(f"rank {rank}: {failure.message}")
        error.__cause__ = RankError(f"in rank {rank}\n{failure.traceback}")
        return error


@cache
def processes() -> Processes:
    """Return the helper processes, which all clients in this process share."""
    helpers = Processes()
    atexit.register(helpers.stop)
    return helpers


def _started(rank: int) -> _RankProcess:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        process = subprocess.Popen(  # noqa: S603 - our own program
            [
                sys.executable,
                "-P",
                "-m",
                "fedjob_protocol._runtime.lifeline",  # runs the program, and ends it when this process ends
                str(os.getpid()),
                PROGRAM,
                str(theirs.fileno()),
            ],
            stdin=subprocess.DEVNULL,
            stdout=2,  # to standard error, since the client's parent reads its standard output
            pass_fds=[theirs.fileno()],
            **DETACHED,
        )
        return _RankProcess(rank=rank, process=process, connection=Connection(ours.detach()))


def _has_died(child: _RankProcess) -> bool:
    """Read a rank's last messages, and return whether it has ended by itself without a `Failure`."""
    with suppress(EOFError, OSError):
        while child.failure is None and child.connection.poll():
            answer = receive(child.connection)
            child.failure = answer if isinstance(answer, Failure) else None
        return False
    return not child.is_killed  # its connection has closed
