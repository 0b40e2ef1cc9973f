"""Forward requests: above all those of members to the leader, so that they can use the address of any aggregator."""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from typing import Any, Final

import aiohttp
from aiohttp.typedefs import LooseHeaders
from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.types import ASGIApp, Receive, Scope, Send
from typing_extensions import override

from fedjob_aggregator.http.clients import MAX_REGISTRATION_BYTES
from fedjob_protocol.credentials import PEER, credential, holder_of, member_boot_id
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.http_application import problem, read_body, while_connected
from fedjob_protocol.routes import PEER_HEADER, REGISTER_PATH, TOKEN_HEADER

CONNECT_SECONDS: Final = 3.0
BLOCK_BYTES: Final = 1 << 20
_DROPPED: Final = frozenset({b"connection", b"expect", b"host", b"keep-alive", b"transfer-encoding", b"fedjob-peer"})
"""Headers that are not forwarded."""
_VERBATIM: Final[Any] = {"allow_redirects": False, "auto_decompress": False, "skip_auto_headers": ["Content-Type"]}
"""Options with which aiohttp changes neither request nor response."""


class Forwarding:
    """The application of one of several aggregators.

    Args:
        app: The application.
        key: Key of the members' credentials.
        leader_url: Returns the leader's URL; empty if this aggregator leads, ``None`` if there is no leader.
    """

    def __init__(self, app: ASGIApp, key: str | None, leader_url: Callable[[], str | None]) -> None:
        self._app = app
        self._key = key
        self._leader_url = leader_url
        self._session: aiohttp.ClientSession | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request, or forward it to the leader."""
        url = self._leader_url()
        if url == "" or not self._is_of_member(scope):
            await self._app(scope, receive, send)
            return
        try:
            await self._forward(url, Request(scope, receive), send)
        except Refusal as refusal:
            await problem(refusal)(scope, receive, send)

    def _is_of_member(self, scope: Scope) -> bool:
        if scope["type"] != "http":
            return False
        if scope["path"] == REGISTER_PATH:
            return bool(scope["method"] == "POST")
        holder = holder_of(self._key, Headers(scope=scope).get(TOKEN_HEADER, "")) if self._key else None
        return holder is not None and member_boot_id(holder) is not None

    async def _forward(self, url: str | None, request: Request, send: Send) -> None:
        """Send a request to the leader, and its answer to the member."""
        if url is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "the job has no leader now; try again")
        self._session = self._session or aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))
        headers = [(name.decode(), value.decode("latin-1")) for name, value in _kept(request.headers.raw)]
        if self._key is not None and request.client is not None:
            headers.append((PEER_HEADER, credential(self._key, PEER + request.client.host)))
        target = f"{url}{request.url.path}?{request.url.query}"
        length = request.headers.get("Content-Length", "0")
        if length.isdigit() and int(length) > BLOCK_BYTES:
            await Forwarded(request.method, target, headers, request.stream()).exchange(self._session, send)
            return
        body = await read_body(request, MAX_REGISTRATION_BYTES if request.url.path == REGISTER_PATH else BLOCK_BYTES)
        await while_connected(request, Forwarded(request.method, target, headers, body).exchange(self._session, send))


class Forwarded(Response):
    """The answer of another program to a request."""

    def __init__(self, method: str, url: str, headers: LooseHeaders, body: bytes | AsyncIterator[bytes] = b"") -> None:
        super().__init__()
        self._url = url
        self._request: dict[str, Any] = {"method": method, "headers": headers, "data": body or None}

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
            response = await session.request(url=self._url, timeout=timeout, **_VERBATIM, **self._request)
        except (aiohttp.ClientError, TimeoutError, ClientDisconnect) as error:
            raise Refusal(ErrorCode.UNAVAILABLE, f"{self._url} does not answer, try again: {error!r}") from error
        async with response:
            stream = StreamingResponse(response.content.iter_chunked(BLOCK_BYTES), response.status)
            stream.raw_headers = list(_kept(response.raw_headers))
            await stream.stream_response(send)


def _kept(headers: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    return ((name.lower(), value) for name, value in headers if name.lower() not in _DROPPED)
