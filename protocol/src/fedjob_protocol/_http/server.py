"""Shared parts of the HTTP servers: start and stop, connection limits, protection against foreign web pages.

Imported only by programs that serve with uvicorn.
"""

import asyncio
import ipaddress
import logging
import os
import socket
import ssl
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager, suppress
from typing import Final
from urllib.parse import urlsplit

import uvicorn
from prometheus_client import CollectorRegistry
from starlette.types import ASGIApp
from typing_extensions import override
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._http.metrics import serve_metrics
from fedjob_protocol._http.threaded_server import MAX_HEAD_BYTES
from fedjob_protocol._runtime import process
from fedjob_protocol._runtime.event_loop import loop_factory
from fedjob_protocol._runtime.options import ServerSettings

REQUEST_SECONDS: Final = 30.0
LINGER_SECONDS: Final = 10.0
"""Time for which the rest of a refused body is read and dropped, so that its sender reads the answer."""
GRACE_SECONDS: Final = 1
"""Time for open requests after SIGTERM."""
CLOSE_SECONDS: Final = 0.002
"""Time for the event loop to report the connections that it has just accepted or closed."""

_log = logging.getLogger(__name__)


class BoundedProtocol(HttpToolsProtocol):
    """One connection, with limits on the duration of a request and on the size of its head."""

    _timer: asyncio.TimerHandle | None = None
    _head_bytes = 0

    @override
    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # as uvicorn
        super().connection_made(transport)
        if self.client:
            host, port = self.client
            if "." in host:  # a socket of both families shows IPv4 peers in IPv6 form
                self.client = host.removeprefix("::ffff:"), port
        self.watch(REQUEST_SECONDS)

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self.watch(None)
        super().connection_lost(exc)

    @override
    def data_received(self, data: bytes) -> None:
        self._head_bytes += len(data)
        super().data_received(data)
        if self._head_bytes > MAX_HEAD_BYTES and not self.transport.is_closing():
            _log.warning("connection closed: a request's head has more than %d bytes", MAX_HEAD_BYTES)
            self.transport.abort()

    @override
    def on_message_begin(self) -> None:
        self.watch(REQUEST_SECONDS)
        super().on_message_begin()

    @override
    def on_body(self, body: bytes) -> None:
        self._head_bytes = 0
        super().on_body(body)

    @override
    def on_message_complete(self) -> None:
        self._head_bytes = 0
        self.watch(None)
        super().on_message_complete()

    @override
    def on_response_complete(self) -> None:
        super().on_response_complete()
        if self.cycle.more_body:  # answered early: uvicorn drops the rest of the body
            self.watch(LINGER_SECONDS)

    @override
    def shutdown(self) -> None:
        """Let a new connection send its request: `fedjob server` changes its aggregator while callers connect."""
        close = super().shutdown
        if self.cycle:  # the connection has had a request
            close()
        else:
            self.loop.call_later(GRACE_SECONDS / 2, close)

    def watch(self, seconds: float | None) -> None:
        """Abort the connection after this many seconds; ``None`` removes the limit."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if seconds is None else self.loop.call_later(seconds, self._abort)

    def _abort(self) -> None:
        if not self.transport.is_closing():
            self.transport.abort()


def server_config(
    app: ASGIApp, protocol: type[BoundedProtocol] = BoundedProtocol, *, tls: ssl.SSLContext | None = None
) -> uvicorn.Config:
    """Return uvicorn's settings: the fastest parser and loop, no access log, no unused headers."""
    config = uvicorn.Config(
        app,
        http=protocol,
        ws="none",
        lifespan="on",
        backlog=process.BACKLOG,
        access_log=False,
        log_config=None,
        server_header=False,
        date_header=False,
        proxy_headers=False,
        timeout_keep_alive=75,  # the operator reuses its connection in each round
        timeout_graceful_shutdown=GRACE_SECONDS,
    )
    if tls is not None:  # older versions of uvicorn take no context, and loading resets it
        config.load()
        config.ssl = tls
    return config


Hook = Callable[[], Awaitable[None]]


class HttpServer(uvicorn.Server):
    """uvicorn's server; awaits ``started`` once it serves, and ``stopping`` before it waits for open requests."""

    def __init__(self, config: uvicorn.Config, *, started: Hook, stopping: Hook) -> None:
        super().__init__(config)
        self._on_started = started
        self._on_stopping = stopping
        self._ticking: asyncio.Task[None] | None = None

    @override
    def run(self, sockets: list[socket.socket] | None = None) -> None:
        # Windows' default loop reads ahead, and fails if an upload's buffer is full. After one failed accept, it also
        # closes the listening socket.
        with asyncio.Runner(loop_factory=loop_factory() or asyncio.SelectorEventLoop) as runner:
            runner.run(self.serve(sockets))

    @override
    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        await super().startup(sockets)
        if self.started:
            await self._on_started()

    @override
    async def main_loop(self) -> None:
        """Run uvicorn's loop, which looks for a signal only ten times a second, as a task that `_stop` can end."""
        ticking = asyncio.create_task(super().main_loop())
        self._ticking = ticking
        try:
            await asyncio.wait([ticking])
        finally:
            self._ticking = None
            ticking.cancel()

    @override
    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        if self.started:
            await self._on_stopping()
        for listener in (*self.servers, *(sockets or ())):
            listener.close()
        for connection in list(self.server_state.connections):
            connection.shutdown()
        await asyncio.sleep(CLOSE_SECONDS)
        if self.server_state.connections or self.server_state.tasks:
            await super().shutdown(sockets)  # it waits for them, and always for a tenth of a second
        else:
            await self.lifespan.shutdown()

    @override
    def capture_signals(self) -> AbstractContextManager[None]:  # type: ignore[override]  # uvicorn's is a generator
        return process.stop_on_signals(self._stop)

    def _stop(self) -> None:
        self.should_exit = True
        if ticking := self._ticking:
            ticking.get_loop().call_soon_threadsafe(ticking.cancel)


def open_ports(
    program: str, settings: ServerSettings, registry: CollectorRegistry, risk: str | None, tls: ssl.SSLContext | None
) -> socket.socket:
    """Serve a program's metrics and return its listening socket, or exit if a port cannot be used.

    ``risk`` describes what callers can do without a credential. If there is one, only loopback is allowed by default.
    """
    try:
        if risk:
            process.check_reach(settings.host, risk, is_insecure=settings.insecure)
        if inherited_descriptor := os.environ.get(process.LISTENING_VARIABLE):
            listening = socket.socket(fileno=int(inherited_descriptor))
        else:
            listening = process.listen(settings.host, settings.port)
        if settings.metrics_port is not None:
            server = serve_metrics(registry, settings.host, settings.metrics_port, tls)
            _log.info("metrics at %s/metrics", process.base_url(server.socket, has_tls=tls is not None))
    except process.CannotListenError as error:
        sys.stderr.write(f"{program}: {error}\n")
        process.exit_now(process.EXIT_USAGE)
    return listening


# Requests by web pages of other sites to servers without a token


def is_private_name(header: str) -> bool:
    """Return whether the ``Host`` of a request is a name that a foreign web page cannot have.

    A web page can make its own name resolve to this server to appear as the server's own page ("DNS rebinding"). That
    does not work with an address, a name without a dot, or a name below ``localhost``.
    """
    try:
        name = (urlsplit(f"//{header}").hostname or "").rstrip(".")
        if "." in name and not name.endswith(".localhost"):
            address, _, _zone = name.partition("%")
            ipaddress.ip_address(address)  # raises ValueError for a name in DNS
    except ValueError:
        return False
    return True


def check_host(header: str, own_url: str | None = None) -> None:
    """Refuse a request whose ``Host`` header may be a foreign name; for servers without a token."""
    if not is_private_name(header) and header != urlsplit(own_url or "").netloc:
        message = f"host {quote(header)} is not trusted (possible DNS rebinding); use the server's address or a token"
        raise Refusal(ErrorCode.FORBIDDEN, message)


def check_same_origin(headers: Mapping[str, str]) -> None:
    """Refuse a change that another site's page requests.

    Browsers send ``Sec-Fetch-Site`` over HTTPS and to loopback; otherwise the page's origin must match ``Host``.
    """
    fetch_site = headers.get("Sec-Fetch-Site")
    page_url = headers.get("Origin") or headers.get("Referer")
    if fetch_site is None and page_url is None:
        return  # not from a page, but from a program such as curl
    if fetch_site:
        is_own_page = fetch_site in {"same-origin", "none"}  # "none": the user has started the request
    else:
        host = headers.get("Host", "").lower()
        is_own_page = _netloc(page_url) == host and is_private_name(host)
    if not is_own_page:
        raise Refusal(
            ErrorCode.FORBIDDEN,
            "the request comes from a page of another site; open this server's own page and use its form",
        )


def check_reader(headers: Mapping[str, str]) -> None:
    """Refuse a request by a foreign name that resolves to this server ("DNS rebinding").

    That works over plain HTTP only, where browsers do not send ``Sec-Fetch-Site`` to such a name.
    """
    if "Sec-Fetch-Site" not in headers:
        check_host(headers.get("Host", ""))


def _netloc(url: str | None) -> str:
    with suppress(ValueError):
        return urlsplit(url or "").netloc.lower()
    return ""
