"""Answer the queries of one attempt for all clients of a process, with one message for each query.

The process, a party, joins with message 0, and the response to message n is query n + 1. Queries bypass the operator,
since one takes less time than a write of the job's status. A restart of a party ends the attempt, so that an attempt
has one set of keys and one reading of the rows.

Under secure aggregation, the first query brings the roster of all parties' keys, from which the masks follow. A
message's ``about`` describes it for the site's audit log.
"""

import secrets
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Protocol, TypeVar

import numpy as np

from fedjob_client._policy.outgoing import Outgoing, Proof
from fedjob_client._tasks.delivery.interface import now
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.work import Respondent, Work
from fedjob_client._training.encoding import EncodedUpdate, encoded_bytes
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.errors import Cancelled, RefusedError
from fedjob_protocol._messages.query_api import VALUE_BYTES, Joining
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._privacy.secure_api import Ready, Roster
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._steps.queries import MAX_QUERIES
from fedjob_protocol._steps.query_format import count_of, decode_query
from fedjob_protocol.algorithms import Query

CUT_SECONDS: Final = 1.0
"""A poll that breaks off after this long was cut by a proxy, and is no failure."""

Result = TypeVar("Result")


class Masking(Protocol):
    """The masks of one attempt."""

    @property
    def ready(self) -> Ready:
        """The party's statement."""

    @property
    def proof(self) -> Proof:
        """The protection of its answers."""

    async def accept(self, roster: Roster) -> TrainerFailed | None:
        """Check the roster; return why it is refused."""

    def apply(self, answer: Sums, number: int, query: bytes) -> None:
        """Mask an answer in place."""


MakeMasking = Callable[[StepTask, dict[int, bool]], Masking]
"""Creates the masks of an attempt, given for each client whether it has rows."""


class QueryFailedError(Exception):
    """A client has no answer, so the attempt cannot succeed."""

    def __init__(self, client: int, failure: TrainerFailed) -> None:
        super().__init__(failure.message)
        self.client = client
        self.failure = failure


@dataclass(frozen=True, slots=True)
class _Message:
    number: int
    body: EncodedUpdate
    about: Outgoing


class QuerySession:
    """A party's part in the queries of one attempt.

    After a cancellation or a failed transfer, `run` continues where it was. With ``make_masking``, no answer leaves
    without masks.
    """

    def __init__(
        self, task: StepTask, work: Work, turns: Turns, transfer: Transfer, make_masking: MakeMasking | None
    ) -> None:
        self._task = task
        self._work = work
        self._turns = turns
        self._transfer = transfer
        self._make_masking = make_masking
        self._masking: Masking | None = None
        self._nonce = secrets.token_hex(32)
        """Identifies this session, so that the aggregator notices a restart."""
        self._respondents: dict[int, Respondent] = {}
        self._message: _Message | None = None
        """The last message. The trainers' thread writes it, so a cancelled `run` never computes an answer twice."""
        self._delivered = -1
        """The number of the last message that has arrived."""
        self._query: bytes | None = None
        """The query that has come in response to the last message."""
        self._client = task.clients[0]
        """The client that is computing, and that a failure is blamed on."""
        self._failed: QueryFailedError | None = None
        self.is_cancelled = False
        self.has_ended = False

    @property
    def number(self) -> int:
        """The number of its last message."""
        return self._message.number if self._message else -1

    def belongs_to(self, task: StepTask) -> bool:
        """Return whether a task is of its attempt."""
        current = self._task.destination
        other = task.destination
        assert current is not None
        return other is not None and (current.attempt, current.boot_id) == (other.attempt, other.boot_id)

    async def run(self, task: StepTask, model: LoadedModel, deadline: float) -> None:
        """Answer until the queries have ended. ``task`` is the latest request, perhaps of another operator.

        Raises:
            QueryFailedError: Also in each later call.
            TransferError: A message could not be delivered.
        """
        if self._failed is not None:
            raise self._failed
        if self._message is None:
            await self._join(model)
        while not self.has_ended:
            if self._query is None:
                await self._exchange(task, deadline)
            else:
                await self._answer(self._query)

    async def _join(self, model: LoadedModel) -> None:
        task = self._task
        work = self._work
        for client in task.clients:
            if client in self._respondents:
                continue
            self._client = client
            prepare = partial(work.respondent, task=task, model=model)
            # Pass no ``step``: it would reset the trainer's state to before this round, although an earlier attempt may
            # have left an update that is sent again.
            outcome = await self._turns.call(
                client, work.title, prepare, columns=task.columns, preparation=model.preparation
            )
            self._respondents[client] = self._raise_if_failed(outcome)
        if self._make_masking is not None:
            has_rows = {client: respondent.has_rows for client, respondent in self._respondents.items()}
            self._masking = self._make_masking(task, has_rows)
        joining = Joining(clients=task.clients, ready=self._masking.ready if self._masking else None)
        about = Outgoing(task="status", round=task.round, told=joining.model_dump(mode="json", by_alias=True))
        body = joining.model_dump_json(by_alias=True).encode()
        self._message = _Message(number=0, body=encoded_bytes(memoryview(body)), about=about)

    async def _exchange(self, task: StepTask, deadline: float) -> None:
        """Send the last message, or if it has arrived, poll for the next query."""
        message = self._message
        began = now()
        assert message is not None
        if self._delivered < message.number:
            self._query = await self._transfer.send_answer(
                task, self._nonce, message.number, message.body, seconds=deadline - began, about=message.about
            )
            self._delivered = message.number
            return
        try:
            self._query = await self._transfer.await_query(task, self._nonce, message.number, seconds=deadline - began)
        except TransferError as error:
            if not error.retryable or now() - began < CUT_SECONDS:
                raise

    async def _answer(self, data: bytes) -> None:
        try:
            header, query = decode_query(data)
        except ValueError as error:
            raise TransferError(f"the aggregator's query is not valid: {str(error)[:300]}", retryable=False) from None
        is_next = header.number == self._delivered + 1
        is_beyond_limit = query is not None and header.number > MAX_QUERIES
        if not is_next or is_beyond_limit:
            raise TransferError(f"the aggregator sends query {header.number} after {self._delivered}", retryable=False)
        if query is None:  # the aggregator asks no more, so the answers' memory is freed
            self.has_ended = True
            self._respondents = {}
            self._masking = None
            self._message = replace(self._message, body=encoded_bytes()) if self._message else None
            return
        if self._masking is not None and header.number == 1:
            self._raise_if_failed(await self._masking.accept(header.roster or ()))
        worker = self._turns.worker
        compute = partial(self._compute, header.number, query, data)
        self._raise_if_failed(await worker.run(partial(worker.guarded, compute, f"round {self._task.round}: query")))
        self._query = None

    def _raise_if_failed(self, outcome: Result | TrainerFailed) -> Result:
        if isinstance(outcome, TrainerFailed):
            self._failed = QueryFailedError(self._client, outcome)
            raise self._failed
        return outcome

    # In the trainers' thread

    def _compute(self, number: int, query: Query, data: bytes) -> None:
        if self.number == number:  # a cancelled run has computed it
            return
        assert self._task.origin is not None
        count = count_of(query)
        limit = min(self._task.origin.max_model_bytes, self._transfer.max_model_bytes)
        if VALUE_BYTES * count > limit:
            problem = f"the answer to query {number} would have {VALUE_BYTES * count} bytes, the limit is {limit}"
            raise RefusedError(f"limits.maxModelBytes: {problem}; raise it and spec.model.maxBytes, or ask for less")
        total = self._total(query, count)
        if self._masking is not None:
            self._masking.apply(total, number, data)
        told = {"query": number, "about": query.about, "values": count}
        proof = self._masking.proof if self._masking else None
        about = Outgoing(task="query", round=self._task.round, told=told, privacy=proof)
        self._message = _Message(number, encoded_bytes(total.view(np.uint8).data), about)

    def _total(self, query: Query, count: int) -> Sums:
        """Return the sum of the clients' answers.

        Under masks it is a new array with an extra zero, by which the aggregator sees that the masks have cancelled.
        """
        total: Sums | None = None
        for client, respondent in self._respondents.items():
            self._client = client  # it is named if it fails
            if self.is_cancelled:
                raise Cancelled("the queries were cancelled")
            answer = respondent.answer(query).reshape(-1)
            if self._masking is None and len(self._respondents) == 1:
                return answer
            if total is None:
                extra_zeros = 0 if self._masking is None else 1
                total = np.empty(count + extra_zeros, "<i8")
                total[:count] = answer
                total[count:] = 0
            else:
                total[:count] += answer
        assert total is not None
        return total
