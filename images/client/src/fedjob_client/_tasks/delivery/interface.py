"""The base class of deliveries, which hold the answers of a process's clients to one task, and send them.

The task's runner calls `Delivery.direct` for each request of the operator. It then computes the missing clients, passes
each result to `add` or `fail`, and calls `send` or `report` when a message is due. Dicts without values serve as
ordered sets.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any

from fedjob_client._tasks.machine import TrainerFailed, failure_stands
from fedjob_protocol._steps.api import StepTask


def now() -> float:
    """Return the time on the event loop's clock, in seconds."""
    return asyncio.get_running_loop().time()


class Delivery(ABC):
    """Keeps the answers to one piece of work across attempts. It tries each message once; the runner retries."""

    def __init__(self, task: StepTask) -> None:
        self.task = task
        self.failures: dict[int, TrainerFailed] = {}
        self.unreported: dict[int, TrainerFailed] = {}
        """The failures that the recipient does not have yet."""
        self.unsettled: dict[int, None] = {}
        """The clients for which the recipient has neither an answer nor a failure."""
        self._missing: dict[int, None] = {}
        self.view: str | None = None
        """`LoadedModel.view`, once the model is there. The parties of a secure sum must agree on it."""

    @property
    def missing(self) -> dict[int, None]:
        """The clients to compute, in order."""
        return self._missing

    @property
    def is_full(self) -> bool:
        """True if the next computation has to wait until answers have left."""
        return False

    @property
    @abstractmethod
    def due_at(self) -> float:
        """The time of the next `send`; infinite if there is nothing to send."""

    async def direct(self, task: StepTask, *, is_same_attempt: bool) -> None:
        """Begin to deliver for a request, with the answers and failures that still count."""
        # The seeds shuffle the order. With overSelect only the first answers count, so none may always be the last.
        clients = sorted(task.clients, key=lambda client: task.seeds.get(client, 0))
        await self._reuse(task, clients)
        earlier = self.failures
        self.task = task
        self.failures = {}
        self.unreported = {}
        self.unsettled = dict.fromkeys(task.clients)
        for client, failure in earlier.items():
            # A failure stands if computing again is pointless, as after an update that is not finite.
            if client in self.missing and failure_stands(failure.reason, is_same_attempt=is_same_attempt):
                self.fail(client, failure)

    def fail(self, client: int, failure: TrainerFailed) -> None:
        """Record that a client has no answer."""
        self.missing.pop(client, None)
        self.failures[client] = failure
        self.unreported[client] = failure

    def settle(self, client: int) -> None:
        """Record that the recipient has a client's answer or failure."""
        self.unsettled.pop(client, None)
        self.unreported.pop(client, None)

    def drop_delivered(self) -> None:  # noqa: B027 - optional, since most deliveries keep little
        """Free large answers that are kept for another attempt, which would then compute them again."""

    def add_stack(self, results: Mapping[int, Any]) -> None:  # noqa: B027 - optional, since only sums gain from it
        """Take several answers at once, if that is faster. The others stay missing, and after an error all do."""

    def terms(self) -> str | None:
        """Return the digest of the site's trainer and data settings for a secure sum; ``None`` without one.

        Call it in the trainer's thread right after an answer, before another task can change these settings.
        """
        return None

    def response(self) -> dict[str, Any]:
        """Return the fields that this delivery adds to the response to the operator's poll."""
        return {}

    @abstractmethod
    async def _reuse(self, task: StepTask, clients: list[int]) -> None:
        """Keep the answers that serve a request, and make its other clients `missing`."""

    @abstractmethod
    async def add(self, client: int, result: Any, terms: str | None) -> None:
        """Take the answer of a missing client."""

    @abstractmethod
    async def send(self, seconds: float) -> None:
        """Send the next message. Raises `TransferError`."""

    @abstractmethod
    async def report(self, client: int, failure: TrainerFailed, seconds: float) -> None:
        """Tell the recipient that a client has failed. Raises `TransferError`."""

    @abstractmethod
    def count_failures(self, count: int) -> None:
        """Add failed clients to the metrics of the process."""
