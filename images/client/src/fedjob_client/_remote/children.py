"""Start, ask, watch and end the processes that work together for a client: a script's, or its further ranks.

When one of them fails, the others fail too, or wait for it. So the client looks for the cause, and ends them all.
"""

import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing.connection import wait
from typing import Any, Final, Protocol

from fedjob_client._remote import pickles
from fedjob_client._remote.causes import Cause, death_of, failure_of
from fedjob_client._remote.interface import Watch
from fedjob_client._remote.parent import Failure
from fedjob_client._remote.process import Ending, LocalProcess, Process
from fedjob_client._remote.stacks import place_of, stack_text
from fedjob_client.errors import ClientError
from fedjob_protocol._runtime.link import LinkError
from fedjob_protocol.aggregator_api import MAX_TRACEBACK

WATCH_SECONDS: Final = 0.1
CAUSE_SECONDS: Final = 5.0
"""The wait for a better cause, after a rank has only told that a collective operation has failed."""


class Launcher(Protocol):
    """Something that starts processes for `Children`, and has to end with them."""

    def kill(self) -> None:
        """End it, from any thread."""

    def close(self) -> None:
        """End it, and wait for that."""


@dataclass(slots=True, kw_only=True)
class _Rank:
    process: Process
    prefix: str
    has_ended: bool = False
    """True once it has sent a failure, or its link has broken."""
    cause: Cause | None = None


class Children:
    """Processes that begin with a `Parent`. Any thread may call `kill` and `stacks`. Messages call each ``subject``."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._ranks: list[_Rank] = []
        self._launchers: list[Launcher] = []
        self._lock = threading.Lock()

    @property
    def ids(self) -> list[int]:
        """The ids of the processes on this machine, in the order of their ranks."""
        return [pid for rank in self._ranks if (pid := rank.process.pid) is not None]

    @property
    def are_alive(self) -> bool:
        """True if there are processes, and none of them has ended."""
        ranks = self._ranks
        return bool(ranks) and all(rank.process.is_alive for rank in ranks)

    def add(self, command: Sequence[str], rank: int | None, descriptors: Sequence[int] = (), **options: Any) -> None:
        """Start a further `Child`, whose ``rank`` begins its messages; raise `ClientError`, and then end all."""
        try:
            process = LocalProcess(command, descriptors, **options)
        except OSError as error:
            self.close()
            raise ClientError(f"cannot start {self._subject}: {error}") from error
        self.adopt(process, "" if rank is None else f"rank {rank}: ")

    def adopt(self, process: Process, prefix: str) -> None:
        """Add a process that runs already."""
        self._ranks.append(_Rank(process=process, prefix=prefix))

    def own(self, launcher: Launcher) -> None:
        """End a launcher together with the processes."""
        self._launchers.append(launcher)

    def send(self, requests: Sequence[object]) -> None:
        """Send each process its request."""
        for rank, request in zip(self._ranks, requests, strict=True):
            with suppress(LinkError):  # `answers` tells why it is gone
                pickles.send(rank.process.link, request)

    def answers(self, watch: Watch) -> list[Any]:
        """Wait for a message of each process; raise `ClientError` if one has failed."""
        ranks = {rank.process.link.fileno(): rank for rank in self._ranks}
        answers: dict[int, Any] = {}
        while waiting := ranks.keys() - answers.keys():
            watch()
            readable = waiting.intersection(wait(list(waiting), WATCH_SECONDS))
            for descriptor in readable:
                answers[descriptor] = self._receive(ranks[descriptor])
                if ranks[descriptor].has_ended:
                    raise self._error(0)
            # The others may still wait for one that has answered.
            if not readable and not all(ranks[descriptor].process.is_alive for descriptor in answers):
                raise self._error(CAUSE_SECONDS)
        return [answers[descriptor] for descriptor in ranks]

    def cause(self, seconds: float) -> ClientError | None:
        """Return why the processes cannot go on, if that shows within some seconds: a death, or the first failure."""
        first = self._first_cause(seconds)
        gives_up_at = time.monotonic() + CAUSE_SECONDS
        while first and first.may_be_consequence and self._running():
            if (left := gives_up_at - time.monotonic()) <= 0:
                return (self._silent_rank() or first).error
            first = self._first_cause(left)
        return first.error if first else None

    def stacks(self) -> tuple[str, str]:
        """Return the first process's current line for the end of a message, and the stacks of all."""
        with self._lock:
            if not self.are_alive:
                return "", ""
            stacks = [(rank.prefix, rank.process.stack()) for rank in self._ranks]
        text = "".join(prefix + stack_text(frames) for prefix, frames in stacks)
        _, first_frames = stacks[0]
        return place_of(first_frames), text[-MAX_TRACEBACK:]

    def kill(self) -> None:
        """End all processes."""
        for rank in self._ranks:
            rank.process.kill()
        for launcher in self._launchers:
            launcher.kill()

    def close(self) -> None:
        """End all processes, and wait until their memory is free. Others may be added afterwards."""
        self.kill()
        with self._lock:
            parts: list[Launcher] = [*(rank.process for rank in self._ranks), *self._launchers]
            self._ranks = []
            self._launchers = []
        for part in parts:
            part.close()

    def _error(self, seconds: float) -> ClientError:
        return self.cause(seconds) or ClientError(f"{self._subject} was ended by its client")

    def _running(self) -> list[_Rank]:
        return [rank for rank in self._ranks if not rank.has_ended]

    def _first_cause(self, seconds: float) -> Cause | None:
        wait([rank.process.link.fileno() for rank in self._running()], seconds)
        for rank in self._ranks:
            while not rank.has_ended and rank.process.link.wait(0):
                self._receive(rank)
        return min((rank.cause for rank in self._ranks if rank.cause), default=None)

    def _silent_rank(self) -> Cause | None:
        """Find a node that has vanished. A collective operation may time out before the keep-alive does."""
        for rank in self._running():
            if rank.process.clock_offset() is None:
                return death_of(rank.prefix + self._subject, Ending(is_lost=True))
        return None

    def _receive(self, rank: _Rank) -> Any:
        process = rank.process
        try:
            answer = pickles.receive(process.link)
        except LinkError:
            rank.has_ended = True
            if not process.was_interrupted:
                rank.cause = death_of(rank.prefix + self._subject, process.ending())
            return None
        if isinstance(answer, Failure):
            rank.has_ended = True
            rank.cause = failure_of(self._subject, rank.prefix, answer, process.clock_offset() or 0.0)
        return answer
