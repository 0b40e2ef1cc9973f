"""Deliver the answers to a statistic in the responses to the operator's polls.

The answers are small, and the operator decides on them, so nothing is uploaded: `send` and `report` only keep them
ready for `response`.

A client's *contribution* has its answer in named parts. The client is unsettled until that is ready for the operator.
"""

import math
from collections.abc import Mapping
from typing import Any

from typing_extensions import override

from fedjob_client._tasks.delivery.interface import Delivery
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_protocol._messages.client_api import EvaluationState
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._steps.api import ClientAnswer, StepTask
from fedjob_protocol.wire import MAX_MESSAGE


class Replies(Delivery):
    """Holds the answers to one statistic. Work continues after a poll has timed out; the next poll collects it."""

    def __init__(self, task: StepTask, recorder: MetricsRecorder) -> None:
        super().__init__(task)
        self._statistic = STATISTICS[task.purpose]
        self._recorder = recorder
        self._contributions: dict[int, Mapping[str, Any]] = {}
        self._refusals: dict[int, ClientAnswer] = {}

    @property
    @override
    def due_at(self) -> float:
        return 0.0 if self.unsettled and not self.missing else math.inf

    @override
    async def _reuse(self, task: StepTask, clients: list[int]) -> None:
        kept = self._contributions
        self._contributions = {client: kept[client] for client in clients if client in kept}
        self._refusals = {}
        self._missing = dict.fromkeys(client for client in clients if client not in kept)

    @override
    async def add(self, client: int, result: Mapping[str, Any], terms: str | None) -> None:
        self._contributions[client] = result
        del self._missing[client]

    @override
    async def send(self, seconds: float) -> None:
        for client in self._contributions:
            self.settle(client)

    @override
    async def report(self, client: int, failure: TrainerFailed, seconds: float) -> None:
        self._refusals[client] = ClientAnswer(reason=failure.reason, message=failure.message[:MAX_MESSAGE])

    @override
    def count_failures(self, count: int) -> None:
        is_evaluation = self._statistic.measures_model
        if is_evaluation:
            self._recorder.evaluations.labels(outcome=EvaluationState.FAILED.value).inc(count)

    @override
    def response(self) -> dict[str, Any]:
        channel = self._statistic.answer_channel  # the name of the part that goes to the operator
        values = {client: ClientAnswer(value=answer[channel]) for client, answer in self._contributions.items()}
        return {"answers": self._refusals | values}
