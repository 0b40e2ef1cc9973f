"""Pass a request on to another program, the *upstream*, and stream its answer back.

`Forwarded` is one such request. An aggregator uses it for predictions, and for an initial model that another job has.
With `Upstreams`, a hub or a standby passes members' requests to the leading aggregator, in bounded memory.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Any, Final, Self, TypeAlias

import aiohttp
from aiohttp.typedefs import LooseHeaders
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Message, Receive, Scope, Send
from typing_extensions import override

from fedjob_aggregator._http.server import BODY_EXTENSION, Buffer, DirectBody
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import OFFSET_HEADER
from fedjob_protocol._http.application import problem, read_body, while_connected
from fedjob_protocol._privacy.tls import TlsError, verified
from fedjob_protocol._transfer.upload import PIECE_BYTES, only_once

CONNECT_SECONDS: Final = 3.0
BLOCK_BYTES: Final = 1 << 20
SMALL_BYTES: Final = 64 << 10
"""A body up to this size is read first, and goes on together with its headers."""
MAX_HELD: Final = 32
"""The most ranges that are held whole at a time, which avoids copying. Further ones are streamed, so none waits."""
PIECE_SECONDS: Final = 120.0
"""Time limit for a range that is held."""
SILENCE_SECONDS: Final = 60.0
_DROPPED: Final = frozenset({b"connection", b"expect", b"host", b"keep-alive", b"transfer-encoding", b"fedjob-peer"})
"""Headers that are not forwarded."""
_VERBATIM: Final[Any] = {"allow_redirects": False, "auto_decompress": False, "skip_auto_headers": ["Content-Type"]}
"""Options with which aiohttp changes neither request nor response."""

Body: TypeAlias = bytes | AsyncIterator[bytes | memoryview]

_log = logging.getLogger(__name__)


class Forwarded(Response):
    """The answer of another program to a request. The request is sent when this response is.

    With ``authority``, a CA certificate, the program has to prove by TLS that it is the pod that the URL names.

    With a ``name``, errors use it in place of the address, which only the log shows.
    """

    def __init__(
        self,
        method: str,
        url: str,
        headers: LooseHeaders,
        body: Body = b"",
        *,
        authority: str | None = None,
        name: str | None = None,
    ) -> None:
        super().__init__()
        self._url = url
        self._authority = authority
        self._name = name
        self._request: dict[str, Any] = {"method": method, "headers": headers, "data": body or None}
        if not isinstance(body, bytes):
            self._request["middlewares"] = (only_once,)  # the start of its body is gone

    def shorten(self, length: int) -> None:
        """Announce a shorter body than the headers do."""
        headers = dict(self._request["headers"])
        self._request["headers"] = headers | {"content-length": str(length)}

    @override
    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aiohttp.ClientSession() as session:
            await self.exchange(session, send)

    async def exchange(self, session: aiohttp.ClientSession, send: Send) -> None:
        """Send the request, and its answer to the caller.

        Raises:
            Refusal: ``unavailable``: there is no answer.
        """
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS)
        try:
            target = verified(self._url, self._authority)
            response = await session.request(**target, timeout=timeout, **_VERBATIM, **self._request)
        except (aiohttp.ClientError, TimeoutError, ClientDisconnect, TlsError) as error:
            if self._name is not None:
                origin = "/".join(self._url.split("/")[:3])  # such as https://host:port
                _warn_once(self._name, origin, str(error) or type(error).__name__)
                raise Refusal(ErrorCode.UNAVAILABLE, f"{self._name} does not answer, try again") from error
            raise Refusal(ErrorCode.UNAVAILABLE, f"{self._url} does not answer, try again: {error!r}") from error
        async with response:
            stream = StreamingResponse(response.content.iter_chunked(BLOCK_BYTES), response.status)
            stream.raw_headers = list(kept_headers(response.raw_headers))
            await stream.stream_response(send)


@lru_cache(64)  # clients retry several times a second
def _warn_once(name: str, origin: str, cause: str) -> None:
    _log.warning("failed to reach %s at %s: %s", name, origin, cause)


def kept_headers(headers: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the headers that are forwarded."""
    return ((name.lower(), value) for name, value in headers if name.lower() not in _DROPPED)


@asynccontextmanager
async def answering_refusals(request: Request, send: Send) -> AsyncIterator[Send]:
    """Yield the ``send`` for a forwarded answer. A `Refusal` in the block takes its place, unless it has begun."""
    has_begun = False

    async def send_answer(message: Message) -> None:
        nonlocal has_begun
        has_begun = True
        await send(message)

    try:
        yield send_answer
    except Refusal as refusal:
        if not has_begun:
            await problem(refusal)(request.scope, request.receive, send)


class Upstreams:
    """The connections on which requests are passed on. Create it inside the event loop."""

    def __init__(self) -> None:
        connector = aiohttp.TCPConnector(limit=0)  # each poll needs its own
        self._session = aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar())
        self._num_held = 0

    async def close(self) -> None:
        """Close the connections."""
        await self._session.close()

    async def pass_on(self, request: Request, forwarded: Callable[[Body], Forwarded], send: Send) -> None:
        """Send the request that ``forwarded`` makes of this one's body, and its answer to the member.

        Raises:
            Refusal: ``unavailable``; ``truncated``; ``too-large``: a long body has no ``Content-Length``.
        """
        length = int(request.headers.get("Content-Length", "0"))
        direct = request.scope.get("extensions", {}).get(BODY_EXTENSION)  # receives a large body without copies
        if direct and length <= PIECE_BYTES and self._num_held < MAX_HELD:
            await self._pass_whole(request, direct["body"], length, forwarded, send)
        elif length <= SMALL_BYTES:
            body = await read_body(request, SMALL_BYTES)
            await while_connected(request, forwarded(body).exchange(self._session, send))
        else:
            blocks = _Blocks(request)
            # Watching for a disconnection reads the request's messages, and must not take those of the body.
            watched = Request(request.scope, blocks.receive_after_body)
            await while_connected(watched, forwarded(blocks).exchange(self._session, send))

    async def _pass_whole(
        self, request: Request, body: DirectBody, length: int, forwarded: Callable[[Body], Forwarded], send: Send
    ) -> None:
        """Pass a body on once it has arrived whole; of a range all that has arrived when the connection ends."""
        self._num_held += 1
        try:
            async with asyncio.timeout(PIECE_SECONDS) as limit:
                is_range = OFFSET_HEADER in request.headers
                buffer = Buffer(length)
                try:
                    await body.into(buffer, length)
                except Refusal:
                    if not is_range or not buffer.received_bytes:
                        raise
                passed = forwarded(_after_headers(buffer.memory[: buffer.received_bytes]))
                passed.shorten(buffer.received_bytes)
                exchange = passed.exchange(self._session, send)
                if is_range:
                    await exchange
                else:  # a whole upload may wait at the aggregator until the round's deadline
                    limit.reschedule(None)
                    await while_connected(request, exchange)
        except TimeoutError:
            raise Refusal(ErrorCode.TRUNCATED, f"the request took more than {PIECE_SECONDS:g} s") from None
        finally:
            self._num_held -= 1


async def _after_headers(body: memoryview) -> AsyncIterator[bytes | memoryview]:
    yield b""  # aiohttp copies the first block, to send it with the headers
    yield body


class _Blocks:
    """The body of a request, as it arrives."""

    def __init__(self, request: Request) -> None:
        self._request = request
        self._ended = asyncio.Event()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if self._ended.is_set():
            raise StopAsyncIteration
        async with asyncio.timeout(SILENCE_SECONDS):
            message = await self._request.receive()
        if not message.get("more_body"):
            self._ended.set()
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        return bytes(message["body"])

    async def receive_after_body(self) -> Message:
        """Return the message after the body."""
        await self._ended.wait()
        return await self._request.receive()
