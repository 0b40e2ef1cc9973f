"""The client's side of the aggregator's API, against servers that are real, slow or lying."""

import asyncio
import resource
from collections.abc import AsyncIterator, Awaitable, Callable

import numpy as np
import psutil
import pytest
from aiohttp import web

from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError, open_session
from fedjob_client._tasks.transfer.responses import MAX_ANSWER_BYTES
from fedjob_client._training.encoding import EncodedUpdate, encode_update
from fedjob_protocol._codes import routes
from fedjob_protocol._messages.client_api import Destination, ModelOrigin
from fedjob_protocol.aggregator_api import TrainingReport
from tests.integration.client_support import an_aggregator
from tests.support.aggregators import JOB, aggregator

SECONDS = 20.0


def a_target(upload_url: str, *, boot_id: str = "boot-a") -> Destination:
    return Destination(
        term=1, attempt=1, boot_id=boot_id, upload_url=upload_url, failure_url=upload_url, deadline_seconds=1
    )


def an_update(elements: int = 4) -> EncodedUpdate:
    return encode_update({"w": np.ones(elements, dtype=np.float32)}, examples=7, report=TrainingReport())


@pytest.fixture
async def transfer() -> AsyncIterator[Transfer]:
    async with open_session(None) as session:
        yield Transfer(session, job_uid=JOB)


def in_pieces(status: int, *pieces: bytes, length: int | None = None) -> Callable[..., Awaitable[web.StreamResponse]]:
    """Send the body in chunks after the headers. If a length is given, declare it and truncate the body."""

    async def behave(request: web.Request) -> web.StreamResponse:
        await request.read()
        total = sum(map(len, pieces)) if length is None else length
        response = web.StreamResponse(status=status, headers={"Content-Length": str(total)})
        await response.prepare(request)
        for piece in pieces:
            await asyncio.sleep(0.01)
            await response.write(piece)
        if length is not None:
            assert request.transport is not None
            request.transport.abort()
        return response

    return behave


def recording(peers: list[object], behave: Callable[..., Awaitable[web.StreamResponse]]) -> Callable[..., object]:
    """Record the connection that a request used."""

    async def note(request: web.Request) -> web.StreamResponse:
        assert request.transport is not None
        peers.append(request.transport.get_extra_info("peername"))
        return await behave(request)

    return note


async def test_a_connection_is_reused_when_the_body_arrives_after_the_headers(transfer):
    peers: list[object] = []
    async with an_aggregator() as server:
        target = a_target(f"{server.url}/up/a")
        for _ in range(3):
            server.on_upload.append(recording(peers, in_pieces(200, b'{"round"', b": 1}")))
            await transfer.upload(target, an_update(), seconds=SECONDS)
    assert len(peers) == 3
    assert len(set(peers)) == 1


@pytest.mark.parametrize("elements", [4, 300_000])
async def test_requests_to_a_real_aggregator_share_one_connection(tmp_path, transfer, elements):
    with aggregator(tmp_path) as server:
        server.initialise({"w": np.zeros(elements, dtype=np.float32)})
        for number in range(1, 4):
            server.open(number, clients=1)
            target = a_target(
                server.url + routes.UPDATE_PATH.format(round_number=number, client=0),
                boot_id=server.announcement["bootId"],
            )
            await transfer.upload(target, an_update(elements), seconds=SECONDS)
            server.wait(number)
        mine = [
            connection.laddr
            for connection in psutil.Process().net_connections("tcp")
            if connection.raddr and tuple(connection.raddr) == server.address
        ]
    assert len(mine) == 1


@pytest.mark.parametrize(
    "behave",
    [in_pieces(200, b"half", length=1000), in_pieces(200, bytes(MAX_ANSWER_BYTES), bytes(MAX_ANSWER_BYTES))],
    ids=["cut off", "too long"],
)
async def test_the_body_of_a_successful_response_cannot_make_it_fail(transfer, behave):
    async with an_aggregator() as server:
        server.on_upload.append(behave)
        await transfer.upload(a_target(f"{server.url}/up/a"), an_update(), seconds=SECONDS)
        await transfer.upload(a_target(f"{server.url}/up/a"), an_update(), seconds=SECONDS)
    assert len(server.uploads) == 1


async def test_a_fragmented_error_response_keeps_its_code(transfer):
    problem = b'{"title": "no", "status": 409, "detail": "the explanation", "code": "round-closed"}'
    async with an_aggregator() as server:
        server.on_upload.append(in_pieces(409, problem[:20], problem[20:]))
        with pytest.raises(TransferError, match="the explanation") as raised:
            await transfer.upload(a_target(f"{server.url}/up/a"), an_update(), seconds=SECONDS)
    assert (raised.value.code, raised.value.retryable) == ("round-closed", False)


async def test_a_redirect_is_not_followed(transfer):
    async with an_aggregator() as server, an_aggregator() as other:

        async def elsewhere(_request: web.Request) -> web.StreamResponse:
            return web.Response(status=307, headers={"Location": f"{other.url}/up/a"})

        server.on_upload.append(elsewhere)
        with pytest.raises(TransferError, match="status 307"):
            await transfer.upload(a_target(f"{server.url}/up/a"), an_update(), seconds=SECONDS)
    assert other.uploads == []


@pytest.mark.parametrize(
    ("length", "message", "retryable"),
    [(1 << 30, "ended after|not enough data", True), (1 << 62, "more than fit into memory", False)],
)
async def test_a_false_model_length_uses_no_memory(transfer, length, message, retryable):
    async with an_aggregator() as server:
        server.on_fetch.extend([in_pieces(200, b"half", length=length)] * 100)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        with pytest.raises(TransferError, match=f"(?i){message}") as raised:
            await transfer.load(ModelOrigin(model_url=f"{server.url}/model", max_model_bytes=length), seconds=SECONDS)
    assert raised.value.retryable is retryable
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss < 1.5 * before


async def test_a_model_length_with_thousands_of_digits_is_refused(transfer):
    async def behave(request: web.Request) -> web.Response:
        request.transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: %b\r\n\r\nhalf" % b"4".zfill(5000))
        request.transport.close()
        return web.Response()

    async with an_aggregator() as server:
        server.on_fetch.append(behave)
        with pytest.raises(TransferError, match="without a valid Content-Length"):
            await transfer.load(ModelOrigin(model_url=f"{server.url}/model"), seconds=SECONDS)
