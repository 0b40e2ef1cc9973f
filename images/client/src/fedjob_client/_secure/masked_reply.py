"""Deliver the answers to a statistic, such as the survey or an evaluation, through a secure sum.

Without secure aggregation, a process returns each client's answer when the operator polls. Here it adds the answers up
to its input, and returns only a signed statement that it is ready. The input leaves later, masked, in the response to
the roster.

A client's *contribution* has integers by name, its number of examples, and for a table its declared columns (the
*schema*).
"""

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
from fedjob_protocol._statistics.interface import BLINDED, EXAMPLES, SCHEMA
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
        name = self.task.sum_name
        total = self._total()
        assert name is not None
        if isinstance(total, TrainerFailed):
            for client in self._contributions:
                self.fail(client, total)
            return
        # The party draws new keys for each new input object, so an equal total must not replace the old one.
        if self.input is None or self.input != total:
            self.input = total
        statement = await self._handshake.ready(name, self.input)
        self._party = PartyView(sum=name, ready=statement, blank=total.blank)
        await super().send(seconds)

    @override
    def response(self) -> dict[str, Any]:
        return {"answers": self._refusals, "party": self._party}

    def _total(self) -> Input | TrainerFailed:
        """Add up the clients' contributions, or return the failure that concerns all of them."""
        statistic = self._statistic
        if self.failures and statistic.traits.needs_all_sites:
            return next(iter(self.failures.values()))
        contributions = dict(sorted(self._contributions.items()))
        schemas = {client: contribution.get(SCHEMA) for client, contribution in contributions.items()}
        state = replace(self._handshake.job.common(self.task).inquiry, schemas=schemas)
        try:
            agreed_values = statistic.agreed(state)  # it raises if the clients' sums cannot be added
            views = (self.view,) if self.view else ()
            context = self._handshake.job.context(
                self.task.purpose, self.task.round, *agreed_values, *self.task.references, *views
            )
        except AlgorithmError as error:
            return TrainerFailed(reason=Reason.TABLE_MISMATCH, message=str(error))

        sums = added(_summands(contribution) for contribution in contributions.values())
        for contribution in contributions.values():
            sums |= {name: self._noise(context, name) for name in contribution.get(BLINDED, ())}
        all_names = {name for contribution in contributions.values() for name in contribution}
        announced_names = statistic.announced(all_names)
        has_fixed_layout = announced_names is None  # otherwise the order of the sums follows from the roster
        if has_fixed_layout:
            data = wide_bytes(sums.get(name, 0) for name in statistic.layout(state))
        else:
            data = json.dumps(sums).encode()
        return Input(
            context=context,
            terms=self._terms,
            examples={client: contribution[EXAMPLES] for client, contribution in contributions.items()},
            form="wide" if has_fixed_layout else "metrics",
            data=data,
            names=announced_names or (),
            blank=next(iter(schemas.values())),
            layout=lambda roster: statistic.layout(replace(state, roster=roster)),
        )

    def _noise(self, context: str, name: str) -> int:
        """Return 256 secret bits. They are the same after a restart, when the input must match its seal."""
        return int(self._handshake.job.party.identity.tag(f"{BLINDED} {context}", name.encode()), 16)


def _summands(contribution: Mapping[str, Any]) -> dict[str, int]:
    """Return the integers of a contribution that go into the sum."""
    names = contribution.keys() - {EXAMPLES, SCHEMA, BLINDED}
    # A name with the value None is announced, but not summed. Earlier releases lack it in their inputs, and after an
    # upgrade a party has to repeat its input bit for bit.
    return {name: contribution[name] for name in names if contribution[name] is not None}
