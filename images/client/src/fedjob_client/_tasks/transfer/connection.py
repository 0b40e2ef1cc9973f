"""Send requests to the server. All pass `Connection`, where a member writes the lines of its audit log.

A member's *roots* are the URLs of its server, and replace the host of every URL in a task, so a task cannot direct its
data elsewhere. Each line is written before its message is sent. If that fails, nothing is.
"""

import asyncio
import math
import re
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from http import HTTPStatus
from typing import Final
from urllib.parse import urlsplit

import aiohttp
from pydantic import ValidationError

from fedjob_client._policy.certificate_dates import remedy_for_dates
from fedjob_client._policy.outgoing import OTHER, Outgoing
from fedjob_client._tasks.transfer.body import Body, for_ranges, piece_of
from fedjob_client._tasks.transfer.responses import TransferError, read_answer, read_bounded, refusal_of
from fedjob_client._tasks.transfer.session import only_https, payload_of
from fedjob_client._training.encoding import encoded_bytes
from fedjob_protocol._codes import routes
from fedjob_protocol._federation.routes import SITE_HEADER
from fedjob_protocol._http.proxies import Proxy
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._privacy.tls import TlsError, verified
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._transfer.plan import LEAST_BYTES, Span
from fedjob_protocol._transfer.upload import Arrived, RangeUpload

EXPECT_BYTES: Final = 1 << 20
"""Larger updates are sent with ``Expect: 100-continue``, so that a refused one costs nothing."""
CONNECT_SECONDS: Final = 5.0
SILENCE_SECONDS: Final = 60.0
"""Read timeout of all requests but uploads, which the aggregator may keep waiting until the round's deadline."""
SHORTEST_TRY_SECONDS: Final = 1.0
"""Minimum time for a transfer, even if its deadline is nearer."""


class Connection:
    """The way to the aggregator: its addresses, proxies and the client's token. Requests raise `TransferError`."""

    def __init__(self, session: aiohttp.ClientSession, roots: Sequence[str]) -> None:
        self._session = session
        self._roots = deque(root.rstrip("/") for root in roots)
        self.token: str | None = None
        """Token that a member received when it registered."""
        self.site_pass: str | None = None
        """The credential by which the server of a federation knows a member's site."""
        self.piece_bytes: int | None = None
        """The largest range of a member's uploads, once it has registered."""
        self._unfinished: dict[str, RangeUpload] = {}
        """The last upload in ranges by its digest, until it is accepted."""
        self.proxies: Mapping[str, Proxy] = {}
        """Proxies of a member, by the URL of its server."""
        self._write_line: Callable[[Outgoing, str, int, str], None] | None = None
        self._checks: tuple[aiohttp.ClientMiddlewareType, ...] = ()

    def audit_with(self, write_line: Callable[[Outgoing, str, int, str], None], *, requires_tls: bool) -> None:
        """Call a function with description, server, size and digest before each try to send. If it raises, do not send.

        The function runs in a middleware of the request, and aiohttp then skips those of the session. So with
        ``requires_tls``, the session's refusal of plain HTTP is added again.
        """
        self._write_line = write_line
        self._checks = (only_https,) if requires_tls else ()

    @property
    def server_url(self) -> str:
        """URL of a member's current server, without a slash at the end."""
        return self._roots[0]

    def try_next_server(self) -> None:
        """Use the next server, since the current one does not answer."""
        self._roots.rotate(-1)

    async def send_json(
        self,
        method: str,
        url: str,
        body: str,
        headers: Mapping[str, str] | None = None,
        *,
        seconds: float,
        most: int | None = None,
        about: Outgoing | None = OTHER,
    ) -> bytes:
        """Send JSON, by default with the client's own token, and return the response.

        Pass ``most``, the limit of the response in bytes, if its content matters. ``about`` describes the message for
        the audit log; ``None`` is for registration and polls, which hold nothing of a job or of the data.
        """
        if headers is None:
            headers = self._token_header()
        headers = {"Content-Type": "application/json", **headers}
        async with self._request(method, url, headers, body.encode(), seconds=seconds, about=about) as response:
            if most is None:
                return await read_answer(response)
            return await read_bounded(response, most)

    async def _put(self, url: str, headers: Mapping[str, str], body: Body, *, seconds: float, about: Outgoing) -> None:
        """Upload a body to the URL in a task, in ranges if it is a member's, and large or has failed before."""
        url = self._url(url)
        if not self._goes_in_ranges(body):
            is_member = self.piece_bytes is not None
            seconds = min(seconds, SILENCE_SECONDS) if is_member else seconds  # its connection may be dead
            async with self._put_whole(url, headers, body, seconds=seconds, about=about) as response:
                await read_answer(response)
            return
        if self._write_line is not None:  # one line covers all ranges of this call
            line = about.with_body(body.size)
            await asyncio.to_thread(self._write_line, line, self.server_url, body.size, body.digest)
        upload = self._upload_of(url, body)
        await upload.send(partial(self._put_range, url, headers, for_ranges(body)), max(seconds, SHORTEST_TRY_SECONDS))
        self._unfinished.clear()

    def _goes_in_ranges(self, body: Body) -> bool:
        return self.piece_bytes is not None and (body.size > self.piece_bytes or body.digest in self._unfinished)

    def _upload_of(self, url: str, body: Body) -> RangeUpload:
        assert self.piece_bytes is not None
        if body.digest not in self._unfinished:
            self._unfinished = {body.digest: RangeUpload(url, body.size, self.piece_bytes)}
        return self._unfinished[body.digest]

    @asynccontextmanager
    async def _put_whole(
        self,
        url: str,
        headers: Mapping[str, str],
        body: Body,
        *,
        seconds: float,
        about: Outgoing,
        expect_bytes: int = EXPECT_BYTES,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a body in one request. If that fails on the way, a member's next try sends it in ranges."""
        request = self._request("PUT", url, headers, body, seconds=seconds, about=about, expect_bytes=expect_bytes)
        try:
            async with request as response:
                yield response
        except TransferError as error:
            can_split = self.piece_bytes is not None and body.size > LEAST_BYTES
            if can_split and (error.retryable or error.may_be_limit):
                self._upload_of(url, body).retries += 1
                error.retryable = True
            raise

    async def _put_range(
        self, url: str, headers: Mapping[str, str], body: Body, further: Mapping[str, str], span: Span | None
    ) -> Arrived | None:
        headers = {**headers, **further}
        piece = None
        if span is not None:
            piece = piece_of(body, *span)
            headers.pop(routes.TRAINING_HEADER, None)  # it is long, and counts only in the last request
        async with self._request("PUT", url, headers, piece, seconds=math.inf, about=None) as response:
            raw = await read_bounded(response)
        try:
            return Arrived.model_validate_json(raw) if response.status == HTTPStatus.ACCEPTED else None
        except ValidationError as error:
            raise TransferError(f"{url} does not answer with the state of the upload", retryable=True) from error

    @asynccontextmanager
    async def _request(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str],
        body: Body | bytes | None = None,
        *,
        seconds: float,
        other_job: ModelOrigin | None = None,
        about: Outgoing | None = OTHER,
        expect_bytes: int = EXPECT_BYTES,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request and yield its successful response.

        The model of an ``other_job`` is fetched with the authority of that job.
        """
        proxy = next((proxy for root, proxy in self.proxies.items() if url.startswith(f"{root}/")), None)
        try:
            # `verified` returns the URL with the options that check the server's certificate.
            options = verified(url, other_job.authority if other_job else None)
            if body is not None and about is not None:
                options |= self._audited(about, body)
            async with asyncio.timeout(max(seconds, SHORTEST_TRY_SECONDS) if seconds < math.inf else None):
                async with self._session.request(
                    method,
                    **options,
                    data=payload_of(body) if isinstance(body, Body) else body,
                    headers={**headers, SITE_HEADER: self.site_pass} if self.site_pass else headers,
                    expect100=isinstance(body, Body) and body.size > expect_bytes,
                    timeout=aiohttp.ClientTimeout(
                        sock_connect=CONNECT_SECONDS,
                        sock_read=None if isinstance(body, Body) else SILENCE_SECONDS,
                    ),
                    allow_redirects=False,
                    proxy=proxy.url if proxy else None,
                    proxy_headers=proxy.headers if proxy else None,
                ) as response:
                    if not HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
                        raise await refusal_of(response)
                    yield response
        except TlsError as error:
            raise TransferError(str(error), retryable=False) from error
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            way = f" through the proxy {proxy.url}" if proxy else ""
            message = f"{url}{way}: {type(error).__name__}: {error}".rstrip(": ")
            raise TransferError(message + self._hint(error, url, proxy), retryable=True) from error

    def _audited(self, about: Outgoing, body: Body | bytes) -> dict[str, object]:
        """Return the options that write a request's audit line. A middleware sees aiohttp's own retry too."""
        write_line = self._write_line
        if write_line is None:
            return {}
        if isinstance(body, Body):
            about = about.with_body(body.size)
        server = self.server_url
        sent = encoded_bytes(memoryview(body)) if isinstance(body, bytes) else body

        async def write(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
            await asyncio.to_thread(write_line, about, server, sent.size, sent.digest)
            return await send(request)

        return {"middlewares": (*self._checks, write)}

    def _hint(self, error: Exception, url: str, proxy: Proxy | None) -> str:
        """Return advice to append to the message of a failed request, or nothing."""
        is_member = bool(self._roots)
        has_unknown_issuer = re.search("issuer|self.signed", str(error)) is not None
        if isinstance(error, aiohttp.ClientConnectorCertificateError) and is_member:
            if remedy := remedy_for_dates(error.certificate_error, utc_now()):
                return f"; {remedy}"
            if has_unknown_issuer:
                return "; if another authority signed the certificate, name its file with --server-ca"
        if isinstance(error, aiohttp.ServerDisconnectedError) and url.startswith("http://"):
            return "; perhaps the server needs https://"
        if getattr(error, "status", None) == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
            return "; check user and password in HTTPS_PROXY: http://USER:PASSWORD@HOST:PORT"
        return "; check HTTPS_PROXY, or add the server to NO_PROXY to connect directly" if proxy else ""

    def _token_header(self) -> dict[str, str]:
        return {routes.TOKEN_HEADER: self.token} if self.token else {}

    def _url(self, url: str) -> str:
        """Return the URL to use for one in a task. A member keeps only its path and query."""
        if not self._roots:
            return url
        parts = urlsplit(url)
        query = f"?{parts.query}" if parts.query else ""
        return f"{self.server_url}{parts.path}{query}"
