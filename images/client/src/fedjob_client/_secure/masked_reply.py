"""Deliver the answers to a statistic as a party's input to a secure sum."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from typing_extensions import override

from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.inputs import Input
from fedjob_client._tasks.delivery.replies import Replies
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import PartyView
from fedjob_protocol._numerics.sums import added
from fedjob_protocol._privacy.masks import wide_bytes
from fedjob_protocol._statistics.interface import EXAMPLES, SCHEMA
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.algorithms import AlgorithmError


class MaskedReply(Replies):
    """Adds the contributions up. Its response has the party's statement and the failures, and never a value."""

    def __init__(self, task: StepTask, recorder: MetricsRecorder, handshake: Handshake) -> None:
        super().__init__(task, recorder)
        self.input: Input | None = None
        self._handshake = handshake
        self._terms: str | None = None
        self._party: PartyView | None = None

    @override
    def terms(self) -> str | None:
        return self._handshake.job.terms()

    @override
    async def _reuse(self, task: StepTask, clients: list[int]) -> None:
        await super()._reuse(task, clients)
        self._party = None

    @override
    async def add(self, client: int, result: Mapping[str, Any], terms: str | None) -> None:
        await super().add(client, result, terms)
        self._terms = terms

    @override
    async def send(self, seconds: float) -> None:
        name, total = self.task.sum_name, self._total()
        assert name is not None
        if isinstance(total, TrainerFailed):
            for client in self._contributions:
                self.fail(client, total)
            return
        if self.input is None or self.input != total:  # the party keeps its keys for the same object
            self.input = total
        self._party = PartyView(sum=name, ready=await self._handshake.ready(name, self.input), blank=total.blank)
        await super().send(seconds)

    @override
    def response(self) -> dict[str, Any]:
        return {"answers": self._refusals, "party": self._party}

    def _total(self) -> Input | TrainerFailed:
        statistic, task, parts = self._statistic, self.task, dict(sorted(self._contributions.items()))
        if self.failures and statistic.traits.needs_all_sites:
            return next(iter(self.failures.values()))
        state = replace(task.inquiry, schemas={client: part.get(SCHEMA) for client, part in parts.items()})
        try:
            context = self._handshake.job.context(task.purpose, task.round, *statistic.agreed(state))
        except AlgorithmError as error:
            return TrainerFailed(reason=Reason.TABLE_MISMATCH, message=str(error))
        sums = added(
            {name: part[name] for name in part.keys() - {EXAMPLES, SCHEMA} if part[name] is not None}
            for part in parts.values()
        )
        if (names := statistic.announced({name for part in parts.values() for name in part})) is None:
            data = wide_bytes(sums.get(name, 0) for name in statistic.layout(state))
        else:
            # A name with None is only announced. In the input, it would break a seal of an earlier release.
            data = json.dumps(sums).encode()
        return Input(
            context=context,
            terms=self._terms,
            examples={client: part[EXAMPLES] for client, part in parts.items()},
            form="wide" if names is None else "metrics",
            data=data,
            names=names or (),
            blank=next(iter(state.schemas.values())),
            layout=lambda roster: statistic.layout(replace(state, roster=roster)),
        )
