"""Put the queries of the current attempt to its parties, as the round machine directs. On the event loop.

The state machine decides which answers count. This module holds the bytes, and the requests that wait for the next
query.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from fedjob_aggregator._aggregation.query_totals import QueryTotal
from fedjob_aggregator._metrics import MetricsRecorder
from fedjob_aggregator._rounds.admission import Sender, admit_answer, check_respondent, find_attempt
from fedjob_aggregator._rounds.events import (
    Event,
    Join,
    NextQuery,
    OfferAnswer,
    QueriesFailed,
    QueryPosed,
    SumsLost,
)
from fedjob_aggregator._rounds.state import State
from fedjob_aggregator._storage.staging import Sink
from fedjob_aggregator._uploads.reception import (
    INLINE_ANSWER_BYTES,
    Incoming,
    RequestBody,
    UploadHeaders,
    UploadReceiver,
)
from fedjob_aggregator._writer import Writer
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.query_api import Joining
from fedjob_protocol._numerics.tensors import xxh3_of
from fedjob_protocol._privacy.identities import is_signed
from fedjob_protocol._runtime.concurrency import wait_while
from fedjob_protocol._steps.query_format import count_of, encode_query
from fedjob_protocol.algorithms import AlgorithmError, Query

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class EncodedQuery:
    """A query, or the end of the queries, as every party gets it."""

    data: bytes
    digest: str


class QueryDesk:
    """Holds the current query and its total. Methods for requests raise `Refusal`.

    Args:
        state: Returns the machine's state.
        apply: Gives the machine an event.
        writer: Runs the algorithm.
        receiver: Receives the answers.
        metrics: Counts their bytes.
    """

    def __init__(
        self,
        state: Callable[[], State],
        apply: Callable[[Event], object],
        writer: Writer,
        receiver: UploadReceiver,
        metrics: MetricsRecorder,
    ) -> None:
        self._state = state
        self._apply = apply
        self._writer = writer
        self._receiver = receiver
        self._metrics = metrics
        self._query = EncodedQuery(data=b"", digest="")
        self._total: QueryTotal | None = None
        self._offered: Sink | None = None
        """The bytes of the answer on which the machine is deciding. `add` takes them if the answer counts."""
        self._changed = asyncio.Event()
        self._is_stopping = False

    def join(self, sender: Sender, joining: Joining) -> None:
        """Take a party's first message."""
        if joining.ready and not is_signed(joining.ready):
            raise Refusal(ErrorCode.BAD_REQUEST, f"the signature of party {joining.ready.party} is not valid")
        self._apply(Join(sender=sender, joining=joining))

    async def answer(self, sender: Sender, number: int, headers: UploadHeaders, body: RequestBody) -> None:
        """Receive and add a party's answer, unless it has arrived before."""
        length = admit_answer(self._state(), sender, number)
        if length is None:
            return
        incoming = Incoming()
        try:
            self._offered = await self._receiver.receive_answer(sender.party, headers, length, body, incoming)
            self._apply(OfferAnswer(sender=sender, number=number))
        finally:
            self._metrics.received_bytes.inc(incoming.received_bytes)
            if self._offered is not None:
                self._offered.close()
                self._offered = None

    async def following(self, sender: Sender, number: int, seconds: float) -> EncodedQuery | None:
        """Wait for the query after ``number``, which the party has answered; ``None`` if there is none in time."""
        is_pending = True

        def waits() -> bool:
            nonlocal is_pending
            if self._is_stopping:
                raise Refusal(ErrorCode.UNAVAILABLE, "the aggregator is stopping")
            _, queries = check_respondent(self._state(), sender)
            is_pending = queries.number == number and sender.party in queries.answered
            if not is_pending and queries.number != number + 1:
                raise Refusal(ErrorCode.ROUND_CONFLICT, f"query {queries.number} is open, and has no such answer")
            return is_pending

        await wait_while(waits, self._changed, seconds)
        return None if is_pending else self._query

    def wake(self) -> None:
        """Let the waiting parties see that the attempt has changed."""
        self._changed.set()

    def stop(self) -> None:
        """End all waits."""
        self._is_stopping = True
        self.wake()

    # Commands of the machine

    def add(self) -> None:
        """Add the answer that was offered. The writer keeps the order, so it is added before the total is read."""
        answer = self._offered
        total = self._total
        self._offered = None
        assert answer is not None
        assert total is not None
        if answer.total_bytes <= INLINE_ANSWER_BYTES:
            total.add(answer)
            answer.close()
        else:
            self._writer.perform(partial(total.add, answer)).add_done_callback(lambda _: answer.close())

    def ask(self, command: NextQuery) -> None:
        """Let the algorithm compute the next query."""
        total = self._total if command.number > 1 else None
        self._total = None
        self._writer.next_query(total).add_done_callback(partial(self._asked, command))

    def _asked(self, command: NextQuery, asked: "asyncio.Future[Query | None]") -> None:
        """Publish the query that the algorithm has computed, or report its failure to the machine."""
        attempt_id = {"round": command.round, "attempt": command.attempt}
        if asked.cancelled():
            return
        if error := asked.exception():
            _log.error("round %d has no query %d", command.round, command.number, exc_info=error)
            if isinstance(error, AlgorithmError):
                self._apply(QueriesFailed(**attempt_id, message=str(error)))
            else:
                self._apply(SumsLost(**attempt_id, message=f"the queries are lost: {error!r}"))
        elif find_attempt(self._state(), command.round, command.attempt) is not None:
            query = asked.result()
            data = encode_query(command.number, query, command.roster)
            self._query = EncodedQuery(data, xxh3_of(data))
            self._total = QueryTotal(query) if query else None
            self._apply(QueryPosed(**attempt_id, values=count_of(query) if query else None))
            self.wake()
