"""The plain forms: the mean of two numbers, registered clients, the page, health."""

import itertools
import json
import math
import random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from fedjob_aggregator._http.status_page import MAX_ENTRIES, plain_mean
from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES
from tests.support.waiting import async_wait_until
from tests.unit.aggregator.harness import running

NUMBERS = st.floats(allow_nan=False, allow_infinity=False)


def mean_of(*entries):
    return plain_mean(json.dumps({"clients": list(entries)}).encode())


def test_the_mean_is_plain_unless_num_examples_weight_it():
    assert mean_of({"w": 3.5, "b": 1.27, "backend": "cpu"}, {"w": 2.5, "b": 0.73}) == {"global_w": 3.0, "global_b": 1.0}
    weighted = mean_of({"w": 1, "b": 0, "num_examples": 3}, {"w": 5, "b": 4, "num_examples": 1})
    assert weighted == {"global_w": 2.0, "global_b": 1.0}


@given(st.lists(st.tuples(NUMBERS, NUMBERS, st.integers(1, 2**53)), min_size=1, max_size=20), st.randoms())
@example([(1.7e308, -1.7e308, 2**53)] * 3, random.Random(1))
def test_the_mean_does_not_depend_on_the_order_and_never_overflows(entries, shuffle):
    documents = [{"w": w, "b": b, "num_examples": n} for w, b, n in entries]
    expected = mean_of(*documents)
    shuffle.shuffle(documents)
    assert mean_of(*documents) == expected
    assert min(w for w, _, _ in entries) <= expected["global_w"] <= max(w for w, _, _ in entries)
    assert math.isfinite(expected["global_b"])


BAD_BODIES = {
    b"": "Invalid JSON",
    b'{"clients": [{"w": 1}]}': "clients.0.b: Field required",
    b'{"clients": [{"w": "1", "b": 2}]}': "clients.0.w: Input should be a valid number",
    b'{"clients": [{"w": true, "b": 2}]}': "clients.0.w: Input should be a valid number",
    b'{"clients": [{"w": NaN, "b": 2}]}': "clients.0.w: Input should be a finite number",
    b'{"clients": [{"w": 1e999, "b": 2}]}': "clients.0.w: Input should be a finite number",
    b'{"clients": [{"w": 1, "b": ' + b"9" * 400 + b"}]}": "clients.0.b: Input should be a finite number",
    b'{"clients": [{"w": 1, "b": 1, "num_examples": 1.5}]}': "clients.0.num_examples",
    b'{"clients": [{"w": 1, "b": 1, "num_examples": 0}]}': "0 in all",
    b'{"clients": [{"w": 1, "b": 1, "num_examples": 1}, {"w": 1, "b": 1}]}': "in all entries or in none",
    b"[" * 100_000: "Invalid JSON",
    json.dumps({"clients": [{"w": 1, "b": 1}] * (MAX_ENTRIES + 1)}).encode(): "at most 10000 items",
}


@pytest.mark.parametrize(("body", "seen"), BAD_BODIES.items(), ids=range(len(BAD_BODIES)))
def test_bad_input_is_refused_by_its_field(body, seen):
    with pytest.raises(Refusal) as caught:
        plain_mean(body)
    assert caught.value.code is ErrorCode.BAD_REQUEST
    assert seen in caught.value.detail


async def test_the_forms_work_without_a_content_type_and_without_a_token(tmp_path):
    async with running(tmp_path, token="secret", sessions=True) as api:
        body = json.dumps({"clients": [{"w": 3.5, "b": 1.27}, {"w": 3.4, "b": 1.29}]}).encode()
        status, answer, _ = await api.call("POST", "/aggregate", data=body, headers={"Content-Type": "text/plain"})
        assert (status, answer) == (200, {"global_w": 3.45, "global_b": 1.28})
        status, problem, headers = await api.call("POST", "/aggregate", data=b"{")
        assert (status, problem["code"], headers["Content-Type"]) == (422, "bad-request", "application/problem+json")
        status, problem, _ = await api.call("POST", "/aggregate", data=b" " * (MAX_JSON_BODY_BYTES + 1))
        assert (status, problem["code"]) == (413, "too-large")


async def test_clients_register_once_and_are_listed(api):
    for path, url in (("/clients", "http://a:1"), ("/client", "http://b:2"), ("/clients", "http://a:1/")):
        status, answer, _ = await api.call("POST", path, json={"client_url": url})
        assert (status, answer["client_url"]) == (201, url.rstrip("/"))
    listed = (await api.get("/clients"))["clients"]
    assert [client["client_url"] for client in listed] == ["http://a:1", "http://b:2"]


@pytest.fixture
async def server(tmp_path, monkeypatch):
    """Run the aggregator of a session server, which serves a page."""
    monkeypatch.setattr("fedjob_aggregator._sessions.FIRST_SECONDS", 0.001)
    async with running(tmp_path / "server", sessions=True) as api:
        yield api


async def test_an_aggregator_reports_its_state_in_one_line(api):
    await api.initialise()
    line = await api.get("/", headers={"Accept": "text/html"})
    assert line.startswith(b"fedjob-aggregator ")
    assert line.endswith(b"round 0 committed\n")
    await api.open(1, clients=1)
    assert b"round 1 Open, 0 reports, attempt 1" in await api.get("/")


async def test_the_page_shows_rounds_and_escapes_text_from_peers(server):
    api = server
    status, page, headers = await api.call("GET", "/")
    assert (status, b"No round is committed yet" in page) == (200, True)
    assert headers["Content-Security-Policy"].startswith("default-src 'none'")
    assert b"<script" not in page
    await api.initialise()
    await api.open(1, clients=1, expectsEvaluation=True)
    await api.upload(1, 0)
    record = (await api.wait(1))["record"]
    evaluation = {"jobUid": "job-uid", "term": 1, "digest": record["digest"], "metrics": {"<b>accuracy": 0.5}}
    await api.call("PUT", "/v1/rounds/1/evaluation", json=evaluation)
    page = await api.get("/")
    assert b"&lt;b&gt;accuracy 0.5" in page
    assert b"<td>1/1</td>" in page
    await api.open(2, clients=1)
    assert b"round 2 Open, 0 reports" in await api.get("/")


async def logged(api, number):
    """Wait until the record of a committed round is in the log."""

    async def is_logged():
        return (await api.wait(number))["state"] == "Evaluated"

    await async_wait_until(is_logged, f"the record of round {number}")


async def test_no_round_is_missing_from_the_page_while_it_is_appended_to_the_log(server, monkeypatch):
    api = server
    await api.initialise()
    await logged(api, 0)
    lengths = itertools.chain([-1], itertools.repeat(0))  # the writer's thread appends after the first read
    monkeypatch.setattr(RoundLogFile, "last_round", property(lambda _: next(lengths)))
    assert (await api.get("/")).count(b"<td>1/1</td>") == 1


async def test_the_page_reads_each_round_of_the_log_once(server, monkeypatch):
    api = server
    await api.initialise()
    await logged(api, 0)
    api.service.store.statistics()  # the first commit reads round 0 for these
    log, read = api.service.store.log, []
    record = log.record
    monkeypatch.setattr(log, "record", lambda number: read.append(number) or record(number))
    pages = [await api.get("/") for _ in range(3)]
    assert pages[0].count(b"<td>1/1</td>") == 1
    assert pages == [pages[0]] * 3
    await api.open(1, clients=1)
    await api.upload(1, 0)
    await api.wait(1)
    assert (await api.get("/")).count(b"<td>1/1</td>") == 2
    assert read
    assert len(read) == len(set(read))
