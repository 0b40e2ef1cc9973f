"""The forwarder of a hub, between real connections."""

import asyncio
import tracemalloc
from contextlib import asynccontextmanager

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from yarl import URL

from fedjob_aggregator._federation import forwarding
from fedjob_aggregator._federation.forwarding import MAX_BODY_BYTES, Forwarder, Passage
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import CHECKSUM_HEADER, HALVES_HEADER
from fedjob_protocol._transfer.upload import PIECE_BYTES
from tests.support.served import served
from tests.support.waiting import async_wait_until


class Hub:
    """A forwarder with one job and one member, in front of a server that records its requests."""

    def __init__(self):
        self.seen, self.ended = [], []
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self.answer = {"text": "a task"}

    def admit(self, job, shown):
        if (job, shown) != ("one", "north") or self.passage is None:
            raise Refusal(ErrorCode.FORBIDDEN, "no member of this job")
        return self.passage

    async def upstream(self, request):
        self.seen.append((request, request.transport))
        try:
            self.body = await request.read()
            await self.may_answer.wait()
        finally:
            self.ended.append(request)
        return web.Response(**self.answer)

    async def ask(self, method, path, body=None, shown="north", **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()} | {"Fedjob-Site": shown}
        url = URL(self.url + path, encoded=True)
        async with self.session.request(method, url, data=body, headers=headers, allow_redirects=False) as response:
            return response.status, await response.text() + str(response.headers)

    async def held(self, body=b"{}", **headers):
        """Return a poll that has reached the server, which does not answer it yet."""
        self.may_answer.clear()
        asking = asyncio.create_task(self.ask("PUT", "/jobs/one/v1/clients?wait=25", body, **headers))
        await async_wait_until(lambda: self.seen, "the request has arrived")
        return asking


@asynccontextmanager
async def running():
    hub = Hub()
    forwarder = Forwarder(hub.admit)
    async with (
        RawTestServer(hub.upstream) as hub.server,
        served(forwarder) as hub.url,
        aiohttp.ClientSession() as hub.session,
    ):
        hub.passage = Passage(str(hub.server.make_url("")), None, "token-of-north")
        try:
            yield hub
        finally:
            await forwarder.close()


@pytest.mark.parametrize("held", [0, 1], ids=["streamed", "whole"])
async def test_only_the_registration_gets_the_token_and_no_request_keeps_the_pass(held, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._http.proxy.MAX_HELD", held)
    async with running() as hub:
        for method, path, body in (("POST", "/clients", b"{}"), ("PUT", "/v1/rounds/1/masked/0", b"12345" * 190_000)):
            status, _ = await hub.ask(
                method, f"/jobs/one{path}", body, Fedjob_Token="own", Fedjob_Peer="x", Cookie="a=b"
            )
            assert (status, hub.seen[-1][0].raw_path, hub.body) == (200, path, body)
    assert [request.headers.getall("Fedjob-Token") for request, _ in hub.seen] == [["token-of-north"], ["own"]]
    assert not any(name in each.headers for each, _ in hub.seen for name in ("Fedjob-Site", "Fedjob-Peer", "Cookie"))
    assert len({connection for _, connection in hub.seen}) == 1


async def test_other_routes_jobs_and_callers_never_reach_the_aggregator():
    others = {
        "GET": "/clients /v1/state /v1/clients /v1/rounds /v1/members/0/v1/info /v1/models/../state "
        "/v1/models/%2e%2e/state /v1/models/./state "
        "/v1/models/1%2Fstate /v1/models/1?a=b /v1/models/1%3Fa //v1/models/1 /v1/models/1/ /../two/v1/models/1",
        "PUT": "/v1/rounds/1 /v1/rounds/1/seeds /v1/rounds/1/sums/0-1 /v1/leadership /v1/clients?wait=1&a=b",
        "POST": "/v1/clients /client /training /clients%0A",
        "DELETE": "/v1/clients/0",
    }
    async with running() as hub:
        for method, paths in others.items():
            for path in paths.split():
                assert (await hub.ask(method, f"/jobs/one{path}"))[0] == 404, path
        assert (await hub.ask("GET", "/jobs/two/v1/models/1"))[0] == 403
        assert (await hub.ask("GET", "/jobs/one/v1/models/1", shown="south"))[0] == 403
        assert "ask the coordinator for an invitation" in (await hub.ask("POST", "/jobs/one/clients", shown=""))[1]
        length = str(MAX_BODY_BYTES + 1)
        assert (await hub.ask("PUT", "/jobs/one/v1/rounds/1/updates/0", b"x", Content_Length=length))[0] == 413
    assert not hub.seen


async def test_neither_a_redirect_nor_an_error_tells_the_address():
    async with running() as hub:
        hub.answer = {"status": 307, "headers": {"Location": f"{hub.passage.url}/v1/state"}, "text": hub.passage.url}
        answers = [await hub.ask("GET", "/jobs/one/v1/models/1")]
        await hub.server.close()
        answers.append(await hub.ask("GET", "/jobs/one/v1/models/1"))
    assert [(status, "127.0.0.1" in text) for status, text in answers] == [(503, False)] * 2
    assert len(hub.seen) == 1


async def test_a_site_that_is_removed_during_a_poll_does_not_get_its_answer():
    async with running() as hub:
        asking, hub.passage = await hub.held(), None
        hub.may_answer.set()
        status, text = await asking
    assert (status, "a task" in text) == (403, False)


@pytest.mark.parametrize(
    ("sent", "announced"), [(2, 2), (100_000, 100_000), (600_000, 600_000), (10**6, 10**6), (600_000, 10**6)]
)
async def test_the_aggregator_sees_the_end_of_a_member_s_connection(sent, announced):
    async with running() as hub:
        (await hub.held(bytes(sent), Content_Length=str(announced))).cancel()
        await async_wait_until(lambda: hub.ended, "the server has noticed it", 20)


async def test_a_whole_upload_may_wait_for_longer_than_a_piece(monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._http.proxy.PIECE_SECONDS", 1.0)
    async with running() as hub:
        upload = await hub.held(bytes(300_000))
        status, text = await hub.ask("PUT", "/jobs/one/v1/rounds/1/updates/0", bytes(300_000), Fedjob_Offset="0")
        assert "took more than 1 s" in text, status
        hub.may_answer.set()
        assert (await upload)[0] == 200


async def test_a_member_has_a_limited_number_of_open_requests(monkeypatch):
    monkeypatch.setattr(forwarding, "MAX_OPEN_REQUESTS", 1)
    async with running() as hub:
        asking = await hub.held()
        assert (await hub.ask("GET", "/jobs/one/v1/models/1"))[0] == 503
        hub.may_answer.set()
        assert (await asking)[0] == 200


@pytest.mark.slow
async def test_the_memory_of_a_hub_does_not_grow_with_a_model():
    piece, pieces, sizes = bytes(PIECE_BYTES), 100, []

    async def aggregator(request):
        sizes.append(sum([len(block) async for block in request.content.iter_any()]))
        count = pieces if request.method == "GET" else 0
        response = web.StreamResponse(headers={"Content-Length": str(count * PIECE_BYTES)})
        await response.prepare(request)
        for _ in range(count):
            await response.write(piece)
        return response

    async with running() as hub, RawTestServer(aggregator) as server:
        hub.passage = Passage(str(server.make_url("")), None, "token-of-north")
        tracemalloc.start()
        try:
            for _ in range(pieces):
                await hub.ask("PUT", "/jobs/one/v1/rounds/1/updates/0", piece)
            async with hub.session.get(f"{hub.url}/jobs/one/v1/models/1", headers={"Fedjob-Site": "north"}) as response:
                received = sum([len(block) async for block in response.content.iter_any()])
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert sum(sizes) == received == pieces * PIECE_BYTES
    assert peak < received / 4


async def test_a_model_in_16_bits_keeps_its_range_and_headers():
    path = "/v1/models/3"
    headers = {CHECKSUM_HEADER: "sum", HALVES_HEADER: "halves", "ETag": '"tag"', "Content-Range": "bytes 5-5/6"}
    async with running() as hub:
        hub.answer = {"status": 206, "text": "x", "headers": headers}
        status, answer = await hub.ask(
            "GET", f"/jobs/one{path}", Range="bytes=5-", If_Range='"tag"', Fedjob_Halves="key"
        )
    [(request, _)] = hub.seen
    assert request.headers[HALVES_HEADER] == "key"
    assert (request.raw_path, request.headers["Range"], request.headers["If-Range"]) == (path, "bytes=5-", '"tag"')
    assert status == 206
    assert all(f"'{name}': '{value}'".lower() in answer.lower() for name, value in headers.items())
