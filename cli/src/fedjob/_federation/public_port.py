"""Send a researcher's HTTP requests to the public port of a federation's hub, and explain their failures.

As for a site, each answer has limits on its time and size, and redirects are not followed.
"""

import ipaddress
import os
import ssl
from contextlib import closing
from http import HTTPStatus
from typing import Final
from urllib.parse import urlsplit

import urllib3
from pydantic import ValidationError

from fedjob._errors import FedjobError, UsageError
from fedjob._federation.credentials import ResearcherCredentials
from fedjob._federation.folder import NO_HUB
from fedjob_protocol._codes.errors import ErrorCode, ProblemDetails, quote
from fedjob_protocol._codes.routes import VERSIONS
from fedjob_protocol._federation.routes import SITE_HEADER
from fedjob_protocol._http.authority import server_context
from fedjob_protocol._http.proxies import proxies_for
from fedjob_protocol.wire import printable

MAX_ANSWER_BYTES: Final = 256 << 20
"""Enough for the largest model that sites build."""
CONNECT_SECONDS: Final = 10.0
SILENCE_SECONDS: Final = 45.0
LOGGED_OUT: Final = "LoggedOut"
"""Reason of the error that the hub wants a new login."""
REFUSED: Final = "RequestRefused"


class PublicPort:
    """One address of a hub. Methods raise `FedjobError`, with `NO_HUB` if a retry may help."""

    def __init__(self, credentials: ResearcherCredentials) -> None:
        self._url = credentials.hub.url.rstrip("/")
        _check_address(self._url, is_insecure=credentials.insecure)
        try:
            self._proxy = proxies_for([self._url], os.environ).get(self._url)
        except ValueError as error:
            raise UsageError(str(error)) from None
        self._context = _context(credentials)

    def send(self, method: str, path: str, body: bytes | None, credential: str | None = None) -> bytes:
        """Return the body of a successful answer."""
        headers = {**VERSIONS, "Content-Type": "application/json"}
        if credential:
            headers[SITE_HEADER] = credential
        try:
            with self._connection() as pool:
                response = pool.urlopen(
                    method,
                    urlsplit(self._url).path + path,
                    body=body,
                    headers=headers,
                    redirect=False,
                    retries=False,
                    preload_content=False,
                    decode_content=False,
                    timeout=urllib3.Timeout(connect=CONNECT_SECONDS, read=SILENCE_SECONDS),
                )
                with closing(response):
                    content = self._read(response)
        except urllib3.exceptions.HTTPError as error:
            way = f" through the proxy {self._proxy.url}" if self._proxy else ""
            message = f"cannot reach the hub at {self._url}{way}: {self._cause(error)}"
            raise FedjobError(printable(message), reason=NO_HUB) from None
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise self._refusal(response.status, content)
        return content

    def _connection(self) -> urllib3.HTTPConnectionPool:
        """Return a pool for one request. A notebook rests for hours, and firewalls drop idle connections silently."""
        if self._proxy is None:
            manager = urllib3.PoolManager(ssl_context=self._context)
        else:
            manager = urllib3.ProxyManager(
                self._proxy.url, proxy_headers=self._proxy.headers, ssl_context=self._context
            )
        return manager.connection_from_url(self._url)

    def _read(self, response: urllib3.BaseHTTPResponse) -> bytes:
        content = bytearray()
        for block in response.stream(decode_content=False):
            content += block
            if len(content) > MAX_ANSWER_BYTES:
                raise FedjobError(f"{self._url} answers with more than {MAX_ANSWER_BYTES} bytes; tell the coordinator")
        return bytes(content)

    def _refusal(self, status: int, content: bytes) -> FedjobError:
        try:
            problem = ProblemDetails.model_validate_json(content)
        except ValidationError:
            message = f"{self._url} answers with status {status}; the hub may be down, or a proxy blocks it"
            return FedjobError(message, reason=NO_HUB)
        reasons: dict[str, str] = {ErrorCode.BAD_TOKEN: LOGGED_OUT, ErrorCode.UNAVAILABLE: NO_HUB}
        return FedjobError(problem.detail, reason=reasons.get(problem.code, REFUSED))

    def _cause(self, error: Exception) -> str:
        """Say why a connection has failed, and what the researcher can do."""
        while inner := next((part for part in error.args if isinstance(part, Exception)), None):
            error = inner  # urllib3 wraps an error once for each of its layers
        if isinstance(error, ssl.SSLCertVerificationError):
            remedy = "if your proxy or another authority signs it, log in again with that authority in --server-ca"
            return f"its certificate is not trusted ({error.verify_message}); {remedy}"
        cause = str(error).rpartition("): ")[2]  # without "HTTPSConnection(host=…): "
        if self._proxy:
            return f"{cause}; check address, user and password in HTTPS_PROXY, or add the hub to NO_PROXY"
        return f"{cause}; if this lasts, ask the coordinator whether it runs"


def _check_address(url: str, *, is_insecure: bool) -> None:
    try:
        host = urlsplit(url).hostname
    except ValueError:
        host = None
    if not host or not url.isprintable() or set(url) & set(" ,?#@\\"):
        raise UsageError(f"the hub's address {quote(url)} is not valid; tell the coordinator")
    if url.startswith("http://") and not (is_insecure or _is_loopback(host)):
        raise UsageError(f"{url} has no encryption; ask the coordinator for https://, or log in with --insecure")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _context(credentials: ResearcherCredentials) -> ssl.SSLContext:
    # The user's own authority is trusted beside the hub's, so the user can be behind a proxy that inspects TLS.
    authorities = "\n".join(filter(None, (credentials.hub.authority, credentials.server_ca)))
    try:
        return server_context(None, content=authorities or None)
    except (OSError, TypeError, ValueError):
        raise UsageError("the hub's authority is damaged; ask the coordinator to send the invitation again") from None
