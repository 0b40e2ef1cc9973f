"""Deliver the updates of a round to the aggregator: one by one, or as partial sums.

The runner of the round passes each client's update to ``add``, and calls ``send`` at the time ``due_at``.
`SingleUploads` makes a request for each update. A host uses `PartialSums`: it adds updates up exactly, and uploads
their sum every few seconds.

The outbox holds the updates.
"""

import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from typing_extensions import override

from fedjob_client._differential.records import proof_of
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._tasks.delivery.interface import Delivery, now
from fedjob_client._tasks.delivery.outbox import Outbox
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._tasks.transfer_failure import upload_failure
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_protocol._codes.errors import INVALID_CONTENT, ErrorCode
from fedjob_protocol._messages.client_api import Destination, TaskState
from fedjob_protocol._steps.api import EACH_CLIENT, StepTask
from fedjob_protocol.wire import MAX_MESSAGE

SUM_SECONDS: Final = 2.0
"""Time after which a partial sum is uploaded although clients are missing. A kill loses this much training."""
FLOAT16_UPDATES_IN_SUM: Final = 4
"""A partial sum has as many bytes as so many updates in ``Float16``."""
UPLOAD_SHARE: Final = 5
"""With a large model, a sum waits this many times as long as the last upload took."""


class ToAggregator(Delivery):
    """Base of the deliveries of a round. ``about`` describes their messages for the audit log."""

    def __init__(self, task: StepTask, transfer: Transfer, recorder: MetricsRecorder, about: Outgoing) -> None:
        super().__init__(task)
        self._transfer = transfer
        self._recorder = recorder
        self._about = about

    @override
    async def report(self, client: int, failure: TrainerFailed, seconds: float) -> None:
        target = self._target(client)
        message = failure.message[:MAX_MESSAGE]
        await self._transfer.report_failure(
            target, failure.reason, message, traceback=failure.traceback, seconds=seconds, about=self._about
        )

    @override
    def count_failures(self, count: int) -> None:
        self._recorder.tasks.labels(outcome=TaskState.FAILED.value).inc(count)

    def _target(self, client: int | None = None) -> Destination:
        """Return the round's destination, with the URLs of one client if that is given."""
        target = self.task.destination
        assert target is not None  # only a statistic has none
        if client is None:
            return target
        upload_url = target.upload_url.replace(EACH_CLIENT, str(client))
        failure_url = target.failure_url.replace(EACH_CLIENT, str(client))
        return target.model_copy(update={"upload_url": upload_url, "failure_url": failure_url})

    def _mark_accepted(self, clients: Collection[int]) -> None:
        self._recorder.tasks.labels(outcome=TaskState.REPORTED.value).inc(len(clients))
        for client in clients:
            self.settle(client)


class SingleUploads(ToAggregator):
    """Uploads each update as soon as it is there."""

    def __init__(self, task: StepTask, transfer: Transfer, recorder: MetricsRecorder, about: Outgoing) -> None:
        super().__init__(task, transfer, recorder, about)
        self._outbox = Outbox()
        self._requested: frozenset[int] = frozenset()
        """The clients of the last request."""

    @property
    @override
    def missing(self) -> dict[int, None]:
        return self._outbox.missing

    @property
    @override
    def is_full(self) -> bool:
        return self._outbox.is_full

    @property
    @override
    def due_at(self) -> float:
        return 0.0 if self._outbox.singles else math.inf

    @override
    def drop_delivered(self) -> None:
        self._outbox.drop_delivered()

    @override
    async def direct(self, task: StepTask, *, is_same_attempt: bool) -> None:
        # A request that only adds clients leaves those alone that the aggregator has already.
        settled = self._requested.difference(self.unsettled) if task.has_address_of(self.task) else frozenset()
        self._requested = frozenset(task.clients)
        if settled:
            task = task.model_copy(update={"clients": tuple(self._requested - settled)})
        await super().direct(task, is_same_attempt=is_same_attempt)

    @override
    async def _reuse(self, task: StepTask, clients: list[int]) -> None:
        self._outbox.direct(clients, rule=None)

    @override
    async def add(self, client: int, result: EncodedUpdate, terms: str | None) -> None:
        self._outbox.add(client, result)

    @override
    async def send(self, seconds: float) -> None:
        client, update = next(iter(self._outbox.singles.items()))
        about = replace(self._about, privacy=proof_of(update))
        try:
            await self._transfer.upload(self._target(client), update, seconds=seconds, about=about)
        except TransferError as error:
            if error.code != ErrorCode.ALREADY_REPORTED:  # then an earlier try has arrived
                self._refuse([client], error)
        self._outbox.single_answered(client)
        if client not in self.failures:
            self._mark_accepted([client])

    def _refuse(self, clients: Iterable[int], error: TransferError) -> None:
        """Let the clients of an invalid upload fail. Any other error concerns all clients, and is raised."""
        if error.code not in INVALID_CONTENT:
            raise error
        reason, message = upload_failure(error.code, error.message)
        for client in clients:
            self.fail(client, TrainerFailed(reason=reason, message=message))


@dataclass(slots=True)
class SumPace:
    """The interval between a host's partial sums, which it keeps from round to round."""

    seconds: float = SUM_SECONDS


class PartialSums(SingleUploads):
    """Adds updates up, and uploads their sum now and then. Those that the sum cannot hold go alone."""

    def __init__(
        self, task: StepTask, transfer: Transfer, recorder: MetricsRecorder, about: Outgoing, pace: SumPace
    ) -> None:
        super().__init__(task, transfer, recorder, about)
        self._pace = pace
        self._sent_at = now()

    @property
    @override
    def due_at(self) -> float:
        outbox = self._outbox
        if outbox.singles or outbox.sealed:
            return 0.0
        if outbox.open is None:
            return math.inf
        if outbox.missing:  # the sum may still grow
            return self._sent_at + self._pace.seconds
        return 0.0

    @override
    async def _reuse(self, task: StepTask, clients: list[int]) -> None:
        update_type = task.config.update_type if task.config else None
        are_singles_smaller = update_type is not None and len(clients) <= FLOAT16_UPDATES_IN_SUM
        uses_sums = bool(task.sum_url) and not are_singles_smaller and task.integer_bits is None
        self._outbox.direct(clients, task.sum_rule if uses_sums else None)

    @override
    def add_stack(self, results: Mapping[int, EncodedUpdate]) -> None:
        self._outbox.add_stack(results)

    @override
    async def send(self, seconds: float) -> None:
        if self._outbox.singles:
            await super().send(seconds)
            return
        total = self._outbox.seal()
        url = self.task.sum_url
        began = now()
        assert total is not None
        assert url is not None
        try:
            receipt = await self._transfer.upload_sum(
                self._target(), url, total.encoded(), seconds=seconds, about=self._about
            )
        except TransferError as error:
            self._refuse(total.entries, error)
            self._outbox.sealed = None
        else:
            self._outbox.sum_answered(frozenset(receipt.settled))
            self._mark_accepted([client for client in receipt.settled if client in self.unsettled])
        self._sent_at = now()
        upload_seconds = self._sent_at - began
        self._pace.seconds = max(SUM_SECONDS, UPLOAD_SHARE * upload_seconds)
