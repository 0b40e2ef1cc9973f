"""Send a site's HTTP requests to its federation's hub, and explain their failures to the site's people.

The hub is not trusted, so each answer has limits on its time and size, and redirects are not followed. A *route* is the
hub's address with the certificate authorities and the proxy for it. It follows from the enrolment.
"""

import os
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import lru_cache
from http import HTTPStatus
from typing import Final, TypeVar

import aiohttp
from pydantic import BaseModel, ValidationError

from fedjob_agent._hub.proxies import proxies_for
from fedjob_agent._state.folder import Enrolment
from fedjob_client._policy.certificate_dates import remedy_for_dates
from fedjob_client.errors import ClientError, SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ProblemDetails, Refusal, quote
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._federation.routes import SITE_HEADER
from fedjob_protocol._http.authority import server_context
from fedjob_protocol._http.proxies import Proxy
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._transfer.errors import TransferError, proxy_error
from fedjob_protocol.wire import MAX_MESSAGE, printable

MAX_ANSWER_BYTES: Final = 4 << 20
MAX_PROBLEM_BYTES: Final = 64 << 10
CONNECT_SECONDS: Final = 10.0
SILENCE_SECONDS: Final = 45.0
TRY_SECONDS: Final = 600.0
"""The limit of a whole request: long enough for a range of a model on a slow line."""

_HOST_MISMATCH_CODES: Final = (62, 64)
"""OpenSSL's ``X509_V_ERR_HOSTNAME_MISMATCH`` and ``X509_V_ERR_IP_ADDRESS_MISMATCH``."""

Reply = TypeVar("Reply", bound=BaseModel)


class HubError(ClientError):
    """A request has failed. It has a ``code`` if the hub has refused it, and a ``status`` if a proxy has."""

    def __init__(self, message: str, code: str | None = None, status: int | None = None) -> None:
        super().__init__(printable(message)[:MAX_MESSAGE])
        self.code = code
        self.status = status


@dataclass(frozen=True, slots=True, kw_only=True)
class Route:
    """The way to a hub."""

    url: str
    authorities: str | None
    """As PEM; ``None`` for those of the system."""
    proxy: Proxy | None


def route_of(enrolment: Enrolment) -> Route:
    """Return the way to a site's hub; raise `SettingsError` if the clients of its jobs would refuse that address."""
    url = enrolment.hub.url.rstrip("/")
    ca_file = enrolment.server_ca
    if not url.isprintable() or set(url) & set(" ,?#@"):
        raise SettingsError(f"the hub's address {quote(url)} is not valid; tell the coordinator")
    Settings(server_urls=(url,), server_ca=str(ca_file) if ca_file else None, insecure=enrolment.insecure).check()
    # The site's own authority is trusted beside the hub's, so the site can be behind a proxy that inspects TLS.
    site_authority = ca_file.read_text("ascii", errors="ignore") if ca_file else None
    authorities = "\n".join(pem for pem in (enrolment.hub.authority, site_authority) if pem)
    proxy = proxies_for([url], os.environ).get(url)
    return Route(url=url, authorities=authorities or None, proxy=proxy)


def open_session() -> aiohttp.ClientSession:
    """Open the HTTP session, inside the event loop."""
    headers = {**routes.VERSIONS, "Accept-Encoding": "identity"}
    return aiohttp.ClientSession(headers=headers, auto_decompress=False, cookie_jar=aiohttp.DummyCookieJar())


async def request(
    session: aiohttp.ClientSession,
    route: Route,
    method: str,
    path: str,
    message: BaseModel | None = None,
    *,
    headers: Mapping[str, str] | None = None,
    most: int = MAX_ANSWER_BYTES,
) -> bytes:
    """Send a request, and return the answer's body; raise `HubError`, also if that has more than ``most`` bytes."""
    body = None
    if message is not None:
        body = message.model_dump_json(by_alias=True, exclude_none=True).encode()
        headers = {"Content-Type": "application/json", **(headers or {})}
    async with _response(session, route, method, path, headers or {}, body) as response:
        return await _read(response, most)


@asynccontextmanager
async def get_range(
    session: aiohttp.ClientSession, route: Route, path: str, credential: str, headers: Mapping[str, str]
) -> AsyncIterator[aiohttp.ClientResponse]:
    """Yield the response to one request of a download; raise `TransferError`."""
    try:
        async with _response(session, route, "GET", path, {**headers, SITE_HEADER: credential}) as response:
            yield response
    except HubError as error:
        if error.status is not None:
            raise proxy_error(str(error), error.status) from error
        raise TransferError(str(error), retryable=error.code is None, code=error.code) from error


@asynccontextmanager
async def _response(
    session: aiohttp.ClientSession,
    route: Route,
    method: str,
    path: str,
    headers: Mapping[str, str],
    body: bytes | None = None,
) -> AsyncIterator[aiohttp.ClientResponse]:
    try:
        async with session.request(
            method,
            route.url + path,
            data=body,
            headers=headers,
            timeout=aiohttp.ClientTimeout(total=TRY_SECONDS, sock_connect=CONNECT_SECONDS, sock_read=SILENCE_SECONDS),
            allow_redirects=False,
            ssl=_context(route.authorities) if route.url.startswith("https://") else True,
            proxy=route.proxy.url if route.proxy else None,
            proxy_headers=route.proxy.headers if route.proxy else None,
        ) as response:
            routes.check_protocol(response.headers)
            if not HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
                raise _refusal(route, response.status, await _read(response, MAX_PROBLEM_BYTES))
            yield response
    except Refusal as refusal:
        raise HubError(refusal.detail, refusal.code) from None
    except (aiohttp.ClientError, OSError) as error:
        way = f" through the proxy {route.proxy.url}" if route.proxy else ""
        raise HubError(f"cannot reach the hub at {route.url}{way}: {_cause(error, route)}") from error


def parsed(kind: type[Reply], answer: bytes) -> Reply:
    """Return an answer as a message; raise `HubError`."""
    try:
        return kind.model_validate_json(answer)
    except ValidationError as error:
        raise HubError(f"the hub's answer is not valid: {first_error(error.errors())}") from None


@lru_cache(maxsize=4)
def _context(authorities: str | None) -> ssl.SSLContext:
    """Return the one TLS context for some authorities. Connections are reused only with the same object."""
    try:
        return server_context(None, content=authorities)
    except (OSError, TypeError, ValueError):
        raise HubError("the hub's authority is damaged; ask the coordinator to send the invitation again") from None


async def _read(response: aiohttp.ClientResponse, max_bytes: int) -> bytes:
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > max_bytes:
            raise HubError(f"the answer from {response.url} (status {response.status}) has more than {max_bytes} bytes")
    return bytes(body)


def _refusal(route: Route, status: int, body: bytes) -> HubError:
    try:
        problem = ProblemDetails.model_validate_json(body)
    except ValidationError:
        return HubError(
            f"{route.url} answers with status {status}; the hub may be down, or a proxy blocks it", status=status
        )
    return HubError(problem.detail, problem.code)


def _cause(error: Exception, route: Route) -> str:
    """Say why a connection has failed, and what the site can do."""
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        cause = getattr(error.certificate_error, "verify_message", error.certificate_error)
        remedy = _certificate_remedy(error.certificate_error)
        return f"its certificate is not trusted ({cause}); {remedy}"
    if getattr(error, "status", None) == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
        return "check user and password in HTTPS_PROXY: http://USER:PASSWORD@HOST:PORT"
    cause = error.strerror if isinstance(error, aiohttp.ClientConnectorError) else str(error)
    if route.proxy:
        remedy = "check HTTPS_PROXY or the system's proxy setting, or add the hub to NO_PROXY to connect directly"
    else:
        remedy = "if this lasts, ask the coordinator whether it runs"
    return f"{cause or 'no answer'}; {remedy}"


def _certificate_remedy(error: Exception) -> str:
    if remedy := remedy_for_dates(error, utc_now()):
        return remedy
    if getattr(error, "verify_code", None) in _HOST_MISMATCH_CODES:
        return "ask the coordinator for a certificate that names the hub's address"
    return "if your proxy or another authority signs it, name that authority's file with `join --server-ca`"
