"""A party's queries over a link that breaks, and with an aggregator that asks what it must not."""

import asyncio
import threading
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._tasks import queries as _queries
from fedjob_client._tasks.queries import QueryFailedError, QuerySession
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.transfer.aggregator import TransferError
from fedjob_client._tasks.work import Respondent
from fedjob_protocol._steps.queries import checked_query
from fedjob_protocol._steps.query_format import decode_query, encode_query
from fedjob_protocol.algorithms import Query
from tests.support.cohorts import cohort, trainers

PAIR = checked_query(Query(2, {"x": [[1, 2]], "none": []}, about="pairs"))
TASK = SimpleNamespace(round=1, clients=(4, 5), columns=None, origin=SimpleNamespace(max_model_bytes=1000))
BROKEN = TransferError("cut", retryable=True)


class Party:
    """Stands in for the trainers and the aggregator. ``responses`` follow each request in turn."""

    max_model_bytes, title, preparation = 100, "round 1", None

    def __init__(self, *responses):
        self.responses, self.sent, self.calls = list(responses), [], []
        self.worker, self.may_answer = Worker(), threading.Event()
        self.may_answer.set()
        self.session = QuerySession(TASK, self, self, self, None)

    def run(self):
        return self.session.run(TASK, self, 0)

    def respondent(self, client, **_):
        def answer(query):
            self.calls.append(client)
            self.may_answer.wait()
            return np.full(query.shape, client)

        return Respondent(answer=answer, has_rows=True)

    async def call(self, client, _what, function, **_):
        return function(client)

    async def send_answer(self, _task, _session, number, body, **_):
        self.sent.append(np.frombuffer(b"".join(body.blocks), "<i8").tolist() if number else "join")
        return await self.await_query()

    async def await_query(self, *_, **__):
        if isinstance(response := self.responses.pop(0), Exception):
            raise response
        return response


async def test_a_broken_message_is_sent_again_but_not_computed_again():
    party = Party(None, encode_query(1, PAIR), BROKEN, None, BROKEN, encode_query(2, None))
    for _ in range(2):
        with pytest.raises(TransferError):
            await party.run()
    await party.run()
    assert (party.sent, party.calls) == (["join", [9, 9], [9, 9]], [4, 5])
    assert party.session.has_ended


async def test_a_poll_that_a_proxy_has_cut_is_no_failure(monkeypatch):
    monkeypatch.setattr(_queries, "CUT_SECONDS", 0)
    party = Party(None, BROKEN, BROKEN, encode_query(1, None))
    await party.run()
    assert party.sent == ["join"]


async def test_an_answer_of_a_cancelled_run_is_the_one_that_is_sent():
    party = Party(encode_query(1, PAIR), encode_query(2, None))
    party.may_answer.clear()
    first = asyncio.create_task(party.run())
    while not party.calls:  # noqa: ASYNC110 - another thread
        await asyncio.sleep(0.001)
    first.cancel()
    party.may_answer.set()
    await party.run()
    assert (party.sent, party.calls) == (["join", [9, 9]], [4, 5])


async def test_an_answer_beyond_the_limit_of_the_site_is_not_computed():
    party = Party(encode_query(1, checked_query(Query(13))))
    for _ in range(2):
        with pytest.raises(QueryFailedError, match=r"limits\.maxModelBytes: .* 104 bytes, the limit is 100"):
            await party.run()
    assert not party.calls


@pytest.mark.parametrize(
    "data",
    [
        b"",
        encode_query(2, PAIR),
        encode_query(1, PAIR)[:-1],
        encode_query(1, PAIR) + bytes(8),
        encode_query(1, Query((2**20, 2**20))),
        encode_query(1, Query((1,), {"x": np.array([np.nan])})),
    ],
)
async def test_a_query_that_no_algorithm_could_ask_is_refused(data):
    party = Party(data)
    with pytest.raises(TransferError) as error:
        await party.run()
    assert not error.value.retryable
    assert not party.calls


def test_a_query_arrives_as_it_was_asked():
    posed, query = decode_query(encode_query(3, PAIR))
    assert (posed.number, query.shape, query.about) == (3, (2,), "pairs")
    assert {name: array.tolist() for name, array in query.arrays.items()} == {"x": [[1, 2]], "none": []}


def test_a_table_that_is_read_again_is_the_same_unless_a_cell_differs(tmp_path):
    same, changed = cohort(0), cohort(0)
    changed["age"][3] += 1
    first, second, third = (
        each.snapshot() for each in trainers(tmp_path, {"a": same, "b": same, "c": changed}).values()
    )
    assert first == second
    assert first != third
