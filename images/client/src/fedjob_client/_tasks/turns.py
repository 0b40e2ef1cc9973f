"""Give the clients of a process their turns in one thread, and know whose turn it is if it hangs or is killed.

During a turn, the pod's termination log names the client, so that the operator can blame the right one after a kill for
lack of memory. That matters in a host.
"""

import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Protocol, TypeVar

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._scripts.trainer import ScriptTrainer
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._training.wrappers import script_of
from fedjob_protocol._messages.host_api import BUSY_WITH
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import MAX_TRACEBACK

Result = TypeVar("Result")


class Trainers(Protocol):
    """The trainers of a process: that of its one client, or those of a host."""

    @property
    def indices(self) -> range:
        """The clients."""

    def call(
        self,
        index: int,
        function: Callable[[Loaded], Result],
        *,
        step: tuple[int, int] | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result:
        """Call a function with one client's job.

        Args:
            index: The client.
            function: It gets the job with that client's trainer.
            step: The key under which the trainer's state is stored: the round, and 0 to train or 1 to evaluate.
            columns: The order of the features, for a CSV file.
            preparation: The encoding of rows, for a table.
        """


@dataclass(frozen=True, slots=True, kw_only=True)
class Turn:
    """A running call of a client's trainer."""

    client: int
    what: str
    """The name of the work in messages."""
    began: float
    """Monotonic seconds."""
    thread: int

    def stack(self) -> str:
        """Return where the call is now."""
        frame = sys._current_frames().get(self.thread)  # noqa: SLF001 - documented for this purpose
        return "".join(traceback.format_stack(frame))[-MAX_TRACEBACK:] if frame else ""


class Turns:
    """Calls the trainers of some clients, one at a time. ``termination_log`` names the client meanwhile."""

    def __init__(self, clients: Trainers, termination_log: str | None, worker: Worker) -> None:
        self.clients = clients
        self.current: Turn | None = None
        self.worker = worker
        self._log_descriptor: int | None = None
        if termination_log:
            with suppress(OSError):  # then only the client's name is missing from a message
                self._log_descriptor = os.open(termination_log, os.O_WRONLY | os.O_CREAT, 0o644)

    @property
    def script(self) -> ScriptTrainer | None:
        """The trainer of the job's script, if it has one that has started."""
        return script_of(self.clients.current_trainer) if isinstance(self.clients, Loaded) else None

    async def call(
        self,
        client: int,
        what: str,
        function: Callable[[Loaded], Result],
        *,
        step: tuple[int, int] | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result | TrainerFailed:
        """Return the result of `Trainers.call`, or how it failed; ``what`` names it in messages."""
        call = partial(self.clients.call, client, function, step=step, columns=columns, preparation=preparation)
        return await self.worker.run(partial(self.take, client, what, call))

    def take(self, client: int, what: str, call: Callable[[], Result]) -> Result | TrainerFailed:
        """In the worker's thread: return the result of some work, or how it failed. A hang counts as the client's."""
        is_host = len(self.clients.indices) > 1
        title = f"client {client}: {what}" if is_host else what
        self.current = Turn(client=client, what=what, began=time.monotonic(), thread=threading.get_ident())
        self._note(f"{BUSY_WITH}{client}")
        try:
            return self.worker.guarded(call, title)
        finally:
            self.current = None
            self._note("")

    def _note(self, text: str) -> None:
        """Overwrite the termination log, padded with spaces. Truncating would wait for the file system's journal."""
        if self._log_descriptor is not None:
            with suppress(OSError):
                os.lseek(self._log_descriptor, 0, os.SEEK_SET)
                os.write(self._log_descriptor, text.ljust(len(BUSY_WITH) + 8).encode())
