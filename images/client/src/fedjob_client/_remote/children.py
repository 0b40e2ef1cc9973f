"""Start, ask, watch and end the processes that work together for a client: a script's, or its further ranks.

When one of them fails, the others fail too, or wait for it. So the client looks for the cause, and ends them all.
"""

import os
import signal
import socket
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing.connection import wait
from typing import Any, Final

from fedjob_client._remote import pickles
from fedjob_client._remote.interface import Watch
from fedjob_client._remote.parent import Failure
from fedjob_client._remote.stacks import place_of, read_stack, stack_text
from fedjob_client.errors import ClientError, ColumnError, TrainerError, _MisuseError
from fedjob_protocol._runtime.child import Child
from fedjob_protocol._runtime.link import LinkError
from fedjob_protocol.aggregator_api import MAX_TRACEBACK

WATCH_SECONDS: Final = 0.1


class RemoteError(Exception):
    """Stands for an exception in another process, and has its traceback as the message."""


@dataclass(slots=True, kw_only=True)
class _Rank:
    child: Child
    prefix: str
    stack_pipe: int
    failure: Failure | None = None
    has_ended: bool = False
    """True once it has sent a failure, or its link has broken."""

    def receive(self) -> Any:
        try:
            answer = pickles.receive(self.child.link)
        except LinkError:
            self.has_ended = True
            return None
        if isinstance(answer, Failure):
            self.failure = answer
            self.has_ended = True
        return answer


class Children:
    """Processes that begin with a `Parent`. Any thread may call `kill` and `stacks`. Messages call each ``subject``."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._ranks: list[_Rank] = []
        self._lock = threading.Lock()

    @property
    def ids(self) -> list[int]:
        """The process ids, in the order of their starts."""
        return [rank.child.process.pid for rank in self._ranks]

    @property
    def are_alive(self) -> bool:
        """True if there are processes, and none of them has ended."""
        children = [rank.child for rank in self._ranks]
        return bool(children) and all(child.process.poll() is None and not child.was_interrupted for child in children)

    def add(self, command: Sequence[str], rank: int | None, descriptors: Sequence[int] = (), **options: Any) -> None:
        """Start a further `Child`, whose ``rank`` begins its messages; raise `ClientError`, and then end all."""
        module, *arguments = command
        reader, writer = os.pipe()
        try:
            # Its output goes to standard error, since the client's parent reads the standard output.
            child = Child([module, str(writer), *arguments], [writer, *descriptors], stdout=2, **options)
        except OSError as error:
            os.close(reader)
            self.close()
            raise ClientError(f"cannot start {self._subject}: {error}") from error
        finally:
            os.close(writer)
        self._ranks.append(_Rank(child=child, prefix="" if rank is None else f"rank {rank}: ", stack_pipe=reader))

    def send(self, requests: Sequence[object]) -> None:
        """Send each process its request."""
        for rank, request in zip(self._ranks, requests, strict=True):
            with suppress(LinkError):  # `answers` tells why it is gone
                pickles.send(rank.child.link, request)

    def answers(self, watch: Watch) -> list[Any]:
        """Wait for a message of each process; raise `ClientError` if one has failed."""
        waiting = {rank.child.link.fileno(): rank for rank in self._ranks}
        answers = dict.fromkeys(waiting)
        while waiting:
            watch()
            for descriptor in waiting.keys() & wait(list(waiting), WATCH_SECONDS):
                rank = waiting.pop(descriptor)
                answers[descriptor] = rank.receive()
                if rank.has_ended:
                    raise self.cause(0) or ClientError(f"{self._subject} was ended by its client")
        return list(answers.values())

    def cause(self, seconds: float) -> ClientError | None:
        """Return why the processes cannot go on, if that shows within some seconds: a death, or the first failure."""
        wait([rank.child.link.fileno() for rank in self._ranks], seconds)
        for rank in self._ranks:
            while not rank.has_ended and rank.child.link.wait(0):
                rank.receive()
        for rank in self._ranks:
            if rank.has_ended and not rank.failure and not rank.child.was_interrupted:
                return self._death_of(rank)
        failures = [(rank.failure, rank.prefix) for rank in self._ranks if rank.failure]
        return self._error_of(*min(failures, key=lambda pair: pair[0].time)) if failures else None

    def stacks(self) -> tuple[str, str]:
        """Return the first process's current line for the end of a message, and the stacks of all."""
        with self._lock:
            if not self.are_alive:
                return "", ""
            for rank in self._ranks:
                rank.child.process.send_signal(signal.SIGUSR2)
            stacks = [(rank.prefix, read_stack(rank.stack_pipe)) for rank in self._ranks]
        text = "".join(prefix + stack_text(frames) for prefix, frames in stacks)
        _, first_frames = stacks[0]
        return place_of(first_frames), text[-MAX_TRACEBACK:]

    def kill(self) -> None:
        """End all processes."""
        for rank in self._ranks:
            rank.child.kill()

    def close(self) -> None:
        """End all processes, and wait until their memory is free. Others may be added afterwards."""
        self.kill()
        with self._lock:
            ranks = self._ranks
            self._ranks = []
        for rank in ranks:
            rank.child.close()
            os.close(rank.stack_pipe)

    def _death_of(self, rank: _Rank) -> ClientError:
        code = rank.child.exit_code()
        subject = rank.prefix + self._subject
        if code is None:
            return _MisuseError(f"{subject} closed its connection to the client; do not call exec or close all files")
        if code >= 0:
            return _MisuseError(f"{subject} exited with code {code}; the client's log has its output")
        if -code in (signal.SIGKILL, signal.SIGTERM):  # no fault of the trainer, so the job repeats the round
            return ClientError(f"{subject} was killed by signal {-code}; it may have run out of memory")
        frames = read_stack(rank.stack_pipe)
        error = TrainerError(f"{subject} crashed: {signal.strsignal(-code)}{place_of(frames)}")
        error.__cause__ = RemoteError(f"it was here:\n{stack_text(frames)}")
        return error

    def _error_of(self, failure: Failure, prefix: str) -> ClientError:
        """Return an error like the one that the same code would have caused in the client's own process."""
        error = failure.kind(prefix + failure.message)
        if isinstance(error, ColumnError | _MisuseError):
            error.public = failure.public or failure.type_name
        # A site may tell only the name of an exception's type, and a pod explains how to add a missing module.
        bases = (RemoteError, ModuleNotFoundError) if failure.missing_module else (RemoteError,)
        kind = type(failure.type_name, bases, {"__module__": "builtins", "name": failure.missing_module})
        error.__cause__ = kind(f"{prefix}in {self._subject}:\n{failure.traceback}")
        return error


def loopback_variables() -> dict[str, str]:
    """Return the environment variables that keep gloo and NCCL on the loopback interface."""
    interface = "lo0" if any(name == "lo0" for _, name in socket.if_nameindex()) else "lo"
    return {
        "GLOO_SOCKET_IFNAME": interface,
        "NCCL_SOCKET_IFNAME": f"={interface}",
        "NCCL_NET": "Socket",
        "NCCL_RAS_ENABLE": "0",
    }
