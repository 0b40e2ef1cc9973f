"""The HTTP session of a process, and the parts of aiohttp that it adapts for large uploads."""

import asyncio
import socket
import ssl
from contextlib import suppress
from typing import Final

import aiohttp
from aiohttp.abc import AbstractStreamWriter
from aiohttp.payload import Payload
from typing_extensions import override

from fedjob_client._tasks.transfer.body import Body, LazyBody, blocks_of
from fedjob_protocol._codes import routes
from fedjob_protocol._http.authority import server_context
from fedjob_protocol._privacy.tls import PodTls, require_https, trusting
from fedjob_protocol._transfer.plan import MAX_PARALLEL
from fedjob_protocol._transfer.upload import only_once

KEEPALIVE: Final = {"TCP_KEEPIDLE": 30, "TCP_KEEPALIVE": 30, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 3}
"""Options that end an idle connection once its peer has been gone for 60 s. The second is macOS's name of the first."""
EXPECT_SECONDS: Final = 1.0
"""Time to wait for ``100 Continue``. Then the update is sent anyway: some servers do not support it."""
ONE_PIECE_BYTES: Final = 64 << 10
"""Smaller updates are sent in one piece with their headers."""


def open_session(
    token: str | None, authority: str | None = None, *, tls: PodTls | None = None, has_https: bool = False
) -> aiohttp.ClientSession:
    """Open the HTTP session of a process, inside its event loop.

    Args:
        token: Token that is sent with every request, if any.
        authority: PEM file with the authority that signed the servers' certificates; ``None``: those of the system.
        tls: Credentials of a pod. Then only its job's authority counts, and requests without TLS are refused.
        has_https: True at a site whose server has TLS. Other processes are spared reading the system's authorities.
    """
    context: ssl.SSLContext | bool = True  # aiohttp's default verification
    if tls is not None:
        context = trusting(tls.authority)
    elif authority is not None or has_https:
        context = server_context(authority)
    # An aggregator keeps a connection for 75 s, which saves a pod the handshake. A site's proxy may end it sooner.
    idle_seconds = 15 if tls is None else 60
    headers = dict(routes.VERSIONS)
    if token:
        headers[routes.TOKEN_HEADER] = token
    return aiohttp.ClientSession(
        headers=headers,
        auto_decompress=False,
        cookie_jar=aiohttp.DummyCookieJar(),
        # Room for the ranges of a transfer, and for 8 other requests beside them.
        connector=aiohttp.TCPConnector(
            limit=8 + MAX_PARALLEL, ssl=context, socket_factory=_probing_socket, keepalive_timeout=idle_seconds
        ),
        request_class=PatientRequest,
        middlewares=(_ranges_once,) if tls is None else (only_https, _ranges_once),
    )


def _probing_socket(address: aiohttp.AddrInfoType) -> socket.socket:
    """Return a socket with TCP keep-alive.

    An upload may wait for room, and then for its turn to be added, until the round's deadline. Only probes can tell
    that silence from a lost connection, and they keep firewalls from forgetting it.
    """
    family, kind, protocol, _name, _address = address
    opened = socket.socket(family, kind, protocol)
    with suppress(OSError):  # a sandbox may not support them
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in KEEPALIVE.items():
            if hasattr(socket, name):
                opened.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
    return opened


async def only_https(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Refuse a request without TLS."""
    require_https(str(request.url))
    return await send(request)


async def _ranges_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Leave the repetition of a range to its upload, which sends only the rest."""
    return await (only_once(request, send) if routes.OFFSET_HEADER in request.headers else send(request))


class PatientRequest(aiohttp.ClientRequest):
    """A request that waits for ``100 Continue`` for a limited time (RFC 9110, section 10.1.1)."""

    @override
    def update_expect_continue(self, expect: bool = False) -> None:
        super().update_expect_continue(expect)
        if self._continue is not None:  # the future that aiohttp awaits before it sends the body
            self.loop.call_later(EXPECT_SECONDS, _stop_waiting, self._continue)


def _stop_waiting(permission: asyncio.Future[bool]) -> None:
    if not permission.done():
        permission.set_result(True)


class UpdatePayload(Payload):
    """A request body that is sent block by block without copies, and can be sent again."""

    _autoclose = True  # tells aiohttp that there is no file to close

    def __init__(self, body: Body) -> None:
        super().__init__(body, content_type=routes.SAFETENSORS_MEDIA_TYPE)
        self._size = body.size

    @override
    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        raise TypeError("an update is not text")

    @override
    async def write(self, writer: AbstractStreamWriter) -> None:
        writer.send_headers()  # or aiohttp copies the first block, to send it with them
        async for block in blocks_of(self._value):  # the base class keeps the body there
            await writer.write(block)


def payload_of(body: Body) -> UpdatePayload | bytes:
    """Return the body of an upload."""
    if isinstance(body, LazyBody) or body.size > ONE_PIECE_BYTES:
        return UpdatePayload(body)
    return b"".join(body.blocks)
