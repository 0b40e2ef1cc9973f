"""Pass a member's request on, with constant memory, and end it when the member's connection ends."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Final, Self

import aiohttp
from starlette.requests import ClientDisconnect, Request
from starlette.types import Message

from fedjob_protocol.http_application import read_body, while_connected

WHOLE_BYTES: Final = 64 << 10
"""A body up to this size is read first, and goes on together with its headers."""
SILENCE_SECONDS: Final = 60.0


def forwarding_session() -> aiohttp.ClientSession:
    """Open a session that keeps its connections. Each poll needs its own, so their number has no limit."""
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), cookie_jar=aiohttp.DummyCookieJar())


async def pass_on(
    request: Request, exchange: Callable[[bytes | AsyncIterator[bytes]], Coroutine[None, None, None]]
) -> None:
    """Call ``exchange`` with the body of a request.

    Raises:
        Refusal: ``truncated``: the connection has ended. ``too-large``: a long body has no ``Content-Length``.
    """
    is_long = int(request.headers.get("Content-Length", "0")) > WHOLE_BYTES
    body = _Blocks(request) if is_long else await read_body(request, WHOLE_BYTES)

    async def after_body() -> Message:
        if isinstance(body, _Blocks):
            await body.ended.wait()
        return await request.receive()

    await while_connected(Request(request.scope, after_body), exchange(body))


class _Blocks:
    """The body of a request, as it arrives."""

    def __init__(self, request: Request) -> None:
        self.ended = asyncio.Event()
        self._request = request

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if self.ended.is_set():
            raise StopAsyncIteration
        async with asyncio.timeout(SILENCE_SECONDS):
            message = await self._request.receive()
        if not message.get("more_body"):
            self.ended.set()
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        return bytes(message["body"])
