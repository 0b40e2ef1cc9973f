"""Pass one request to another program, and stream its answer back.

A federation's hub and a standby aggregator use this to reach a job's leading aggregator. An aggregator uses it for
predictions, and for an initial model that another job has.
"""

import logging
from collections.abc import AsyncIterator, Iterable, Iterator
from functools import lru_cache
from typing import Any, Final, TypeAlias

import aiohttp
from aiohttp.typedefs import LooseHeaders
from starlette.requests import ClientDisconnect
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send
from typing_extensions import override

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._privacy.tls import TlsError, verified

CONNECT_SECONDS: Final = 3.0
BLOCK_BYTES: Final = 1 << 20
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
            self._request["middlewares"] = (_only_once,)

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


async def _only_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Keep aiohttp from repeating a request on a new connection, since the start of its body is gone."""
    try:
        return await send(request)
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(str(error)) from error


@lru_cache(64)  # clients retry several times a second
def _warn_once(name: str, origin: str, cause: str) -> None:
    _log.warning("failed to reach %s at %s: %s", name, origin, cause)


def kept_headers(headers: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the headers that are forwarded."""
    return ((name.lower(), value) for name, value in headers if name.lower() not in _DROPPED)
