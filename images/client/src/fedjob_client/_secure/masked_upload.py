"""Deliver the updates of a round to the aggregator through a secure sum.

The runner of the round passes each client's update to `MaskedUpload.add`; their total is the input of this process.
`send` is then due twice. First it announces that the input is ready. After the operator has sent the roster, it uploads
the input under the masks for that roster. If a party drops out, the next attempt masks the same input anew, so nothing
is trained again.

An input is reused only if its context and its terms match. A client is *missing* while the input lacks its update.
"""

import asyncio
import logging
import math
from collections.abc import Iterable
from dataclasses import replace
from functools import partial

from typing_extensions import override

from fedjob_client._differential.records import proof_of
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._secure.handshake import Handshake, proof_of_sum
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.large_data import LARGE_BYTES, InputLostError
from fedjob_client._secure.party import Session
from fedjob_client._secure.updates import TooLargeError, UpdateSum, fits
from fedjob_client._tasks.delivery.uploads import ToAggregator
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError, training_header
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._runtime.concurrency import computed
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import TrainingReport

_log = logging.getLogger(__name__)


class MaskedUpload(ToAggregator):
    """Announces the sum of its clients, and uploads it masked. A new attempt reuses it, also after a restart."""

    def __init__(
        self, task: StepTask, transfer: Transfer, recorder: MetricsRecorder, about: Outgoing, handshake: Handshake
    ) -> None:
        super().__init__(task, transfer, recorder, about)
        self._handshake = handshake
        self._job = handshake.job
        self._input: Input | None = None
        self._sum: UpdateSum | None = None
        """The running sum while updates arrive. It continues `_input`, and replaces it when it is read."""
        self._session: Session | None = None
        """Set once the attempt has a roster."""
        self._is_sent = False

    @property
    def _context(self) -> str:
        task = self.task
        config = self._job.common(task).config
        views = (self.view,) if self.view else ()
        return self._job.context(
            task.purpose, task.round, task.base, config, task.agreed_rule, *task.references, *views
        )

    @property
    @override
    def due_at(self) -> float:
        has_input = self._sum is not None or self._input is not None
        if has_input and not self.missing and not self._is_sent:
            return 0.0
        return math.inf

    @override
    def terms(self) -> str | None:
        return self._job.terms()

    @override
    def drop_delivered(self) -> None:
        if self._input is not None:
            self._input.free()

    def has_roster(self, session: Session, term: int) -> bool:
        """Return whether this roster has already come from the operator of this term, so that a request repeats it."""
        return self._session is session and self._target().term == term

    def take_roster(self, session: Session, task: StepTask) -> None:
        """Make the masked input the next message, to the destination of a task."""
        self.task = task
        self._session = session
        self._is_sent = False
        self.unsettled = dict.fromkeys(session.input.examples)

    @override
    async def _reuse(self, task: StepTask, clients: list[int]) -> None:
        assert task.sum_rule is not None
        kept = self._current_input()
        if kept is None:
            kept = await self._stored_input(task)
        if kept is not None and not kept.examples.keys() <= set(clients):  # a client cannot be taken out of a sum
            kept = None
        if kept is not None and not await asyncio.to_thread(fits, kept, task.sum_rule):
            kept = None
        if kept is None and self._input is not None:
            self._input.free()
        self._input = kept
        self._session = None
        self._is_sent = False
        self._miss(clients)

    async def _stored_input(self, task: StepTask) -> Input | None:
        """Return the input that this party has stored for the same work, as before a restart."""
        folder = self._job.party.folder
        if not folder.may_have(self._context):
            return None
        stored = await asyncio.to_thread(folder.update, self._context, self._job.terms(task.columns))
        if stored is not None and stored.form == "array":  # such values are weighted, but the file does not say how
            return replace(stored, weights=task.sum_rule)
        return stored

    def _miss(self, clients: Iterable[int]) -> None:
        """Mark those clients as missing whose updates the input lacks."""
        included = self._input.examples if self._input else {}
        self._missing = dict.fromkeys(client for client in clients if client not in included)

    def _current_input(self) -> Input | None:
        """Turn the running sum, if there is one, into the input, and return the input."""
        if self._sum is not None:
            self._input = self._sum.input()
            self._sum = None
        return self._input

    @override
    async def add(self, client: int, result: EncodedUpdate, terms: str | None) -> None:
        assert self.task.sum_rule is not None
        if noise_proof := proof_of(result):  # the audit log records the noise now, before anything is sent
            refusal = None
            sent_bytes = 0
            self._job.note(self._about.task, self.task.round, refusal, sent_bytes, noise_proof)
        is_host = len(self.task.clients) > 1
        total = self._sum or UpdateSum(self._context, self.task.sum_rule, self._input, is_host=is_host)
        try:
            await computed(partial(total.add, client, result, terms), result.size)
        except TooLargeError as error:
            _log.error("round %d: the update of client %d is left out: %s", self.task.round, client, error)
            message = f"{ErrorCode.VALUE_OUT_OF_RANGE}: {error}"
            self.fail(client, TrainerFailed(reason=Reason.UPDATE_REFUSED, message=message))
        except Exception:  # a part of the update may be in the sum
            self._sum = None
            if self._input is not None and not await asyncio.to_thread(fits, self._input, self.task.sum_rule):
                self._input = None  # the sum has used it up
            self._miss(index for index in self.task.clients if index not in self.failures)
            raise
        else:
            self._sum = total
            del self._missing[client]

    @override
    async def send(self, seconds: float) -> None:
        session = self._session
        try:
            if session is None:
                await self._announce(seconds)
            else:
                await self._upload(session, seconds)
                self._mark_accepted(session.input.examples)
        except InputLostError as error:
            raise TransferError(str(error), retryable=False) from error
        self._is_sent = True

    async def _upload(self, session: Session, seconds: float) -> None:
        """Send the masked input, and then free its memory: another attempt can read the stored one."""
        about = replace(self._about, privacy=proof_of_sum(session))
        body = session.body()
        try:
            # A small body is made at once, so the audit log gets the digest of its bytes instead of a name.
            is_small = body.size <= LARGE_BYTES
            masked = await computed(body.whole, body.size * len(session.roster)) if is_small else body.lazy()
            await self._transfer.upload_masked(self._target(), masked, seconds=seconds, about=about)
        except (TransferError, OSError):
            if body.loss is not None:
                raise body.loss from None
            raise
        session.input.free()

    async def _announce(self, seconds: float) -> None:
        """Send the party's signed statement, with the reports of its trainings."""
        task = self.task
        target = self._target()
        party_input = self._current_input()
        assert party_input is not None
        assert task.sum_name is not None
        assert task.sum_url is not None
        ready = await self._handshake.ready(task.sum_name, party_input)
        reports = {  # as they would fit into the headers of single uploads
            client: TrainingReport.model_validate_json(training_header(whole))
            for client, whole in party_input.reports.items()
        }
        report = ReadyReport(
            job_uid=task.job_uid, term=target.term, boot_id=target.boot_id, ready=ready, reports=reports
        )
        about = Outgoing(task="status", round=task.round)
        await self._transfer.report_ready(task.sum_url, report, seconds=seconds, about=about)
