"""uvicorn, extended to receive large bodies without copies.

uvicorn passes a body on in pieces of 64 KiB that have been copied three times. `DirectBody` takes over the connection
for the duration of a large body, so that the kernel copies it once, into its staging area; then uvicorn continues with
the next request. Everything that depends on uvicorn's internals is here and in `fedjob_protocol._http.server`.

A *cycle* is uvicorn's state of one request. A *reception* takes an upload's bytes: ``space`` returns its free buffer,
``advance`` says how much of that was filled, and ``room`` waits until there is space again.
"""

import asyncio
import socket
import sys
from functools import partial
from typing import Final, NoReturn

import httptools
import numpy as np
import uvicorn
from typing_extensions import override
from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

from fedjob_aggregator._http.certificate import ServedCertificate
from fedjob_aggregator._uploads.partial import Receiving
from fedjob_aggregator._uploads.reception import SMALL_BODY_BYTES
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import OFFSET_HEADER
from fedjob_protocol._http.server import BoundedProtocol
from fedjob_protocol._runtime.system import IS_UNIX

BODY_EXTENSION: Final = "fedjob.body"
"""Key in the request's ``extensions``: ``{"body": DirectBody}`` if the body is large, or a range."""
SCRATCH_BYTES: Final = 256 << 10
RENEW_SECONDS: Final = 60.0
"""Interval between checks whether there is a new certificate."""


class AggregatorProtocol(BoundedProtocol):
    """A connection that a `DirectBody` can take over for the duration of a body."""

    made_at = 0.0

    @override
    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # as uvicorn
        super().connection_made(transport)
        self.made_at = self.loop.time()
        if len(self.connections) > max_connections():
            self._make_room()

    def _make_room(self) -> None:
        """Close the oldest idle connection, so that many of them cannot block new ones."""
        others = [other for other in self.connections if isinstance(other, AggregatorProtocol) and other is not self]
        idle = [other for other in others if other.is_idle and not other.transport.is_closing()]
        if idle:
            min(idle, key=lambda other: other.made_at).transport.abort()

    @property
    def is_idle(self) -> bool:
        """True if no request is being answered."""
        return self.cycle is None or bool(self.cycle.response_complete)

    @override
    def on_headers_complete(self) -> None:
        is_pipelined = not self.is_idle  # an earlier request still needs the connection
        super().on_headers_complete()
        keeps_alive = self.cycle.keep_alive
        if self.expect_100_continue:
            # If the request is refused before "100 Continue", the body may come or not, so the connection ends.
            self.cycle.keep_alive = False
        headers = dict(self.headers)
        length = headers.get(b"content-length", b"0")
        small_bytes = 0 if OFFSET_HEADER.lower().encode() in headers else SMALL_BODY_BYTES  # a range counts in part
        if not is_pipelined and length.isdigit() and int(length) > small_bytes:
            self.scope["extensions"] = {
                BODY_EXTENSION: {"body": DirectBody(self, int(length), keeps_alive=keeps_alive)}
            }
            # Stop the connection's timeout: an upload may wait with its body unread, and its receiver has its own.
            self.watch(None)

    def start_over(self) -> None:
        """Wait for the next message with a new parser, as the current body was received elsewhere."""
        self.parser = httptools.HttpRequestParser(self)
        self.parser.set_dangerous_leniencies(lenient_data_after_close=True)
        self._head_bytes = 0
        self.watch(None)
        self.cycle.more_body = False
        self.cycle.message_event.set()


class Buffer:
    """Memory that takes a whole body, as a reception."""

    def __init__(self, length: int) -> None:
        self.memory = np.empty(length, dtype=np.uint8).data
        self.received_bytes = 0

    def space(self) -> memoryview:
        return self.memory[self.received_bytes :]

    def advance(self, count: int) -> None:
        self.received_bytes += count

    async def room(self) -> None:
        """Return at once."""


class DirectBody(asyncio.BufferedProtocol):
    """The body of the current request, received directly into its staging area."""

    def __init__(self, http: AggregatorProtocol, length: int, *, keeps_alive: bool) -> None:
        self._http = http
        self._keeps_alive = keeps_alive
        self._remaining = length
        self._reception: Receiving | None = None
        self._wake = asyncio.Event()
        self._scratch = memoryview(b"")

    async def into(self, reception: Receiving, length: int) -> None:
        """Move the whole body into a reception.

        Raises:
            Refusal: ``truncated``, ``storage-full``.
        """
        self._reception = reception
        self._take_connection()
        try:
            while self._remaining:
                if self._http.cycle.disconnected:
                    detail = f"the connection ended after {reception.received_bytes} bytes"
                    raise Refusal(ErrorCode.TRUNCATED, f"{detail} of {length}")
                await reception.room()
                self._http.transport.resume_reading()
                self._wake.clear()
                await self._wake.wait()
        finally:
            self._drop_rest()

    def _take_connection(self) -> None:
        cycle: RequestResponseCycle = self._http.cycle
        if cycle.waiting_for_100_continue:
            self._http.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            cycle.waiting_for_100_continue = False
            cycle.keep_alive = self._keeps_alive
        early = memoryview(cycle.body)  # the part that uvicorn has already read
        cycle.body = bytearray()
        while early and self._reception is not None:
            space = self._reception.space()
            count = min(len(space), len(early))
            space[:count] = early[:count]
            early = early[count:]
            self._advance(count)
        if self._remaining and not cycle.disconnected:
            self._http.transport.set_protocol(self)
            self._http.flow.resume_reading()

    def _drop_rest(self) -> None:
        """After a refusal, drain the body for a while: a reset of the connection would lose the answer."""
        self._reception = None
        if self._remaining and not self._http.cycle.disconnected:
            self._scratch = memoryview(bytearray(SCRATCH_BYTES))
            self._http.transport.resume_reading()

    def _advance(self, count: int) -> None:
        self._remaining -= count
        if self._reception is not None:
            self._reception.advance(count)
            if self._remaining and not self._reception.space():
                self._http.transport.pause_reading()
                self._wake.set()

    # Protocol of the connection

    @override
    def get_buffer(self, sizehint: int) -> memoryview:
        space = self._scratch if self._reception is None else self._reception.space()
        return space[: self._remaining]

    @override
    def buffer_updated(self, nbytes: int) -> None:
        self._advance(nbytes)
        if not self._remaining:
            self._http.transport.set_protocol(self._http)
            self._http.start_over()
            self._wake.set()

    @override
    def eof_received(self) -> None:
        """Do nothing: the transport closes itself."""

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self._http.connection_lost(exc)
        self._wake.set()

    @override
    def pause_writing(self) -> None:
        self._http.pause_writing()

    @override
    def resume_writing(self) -> None:
        self._http.resume_writing()


async def serve_encrypted(
    server: uvicorn.Server, listening: socket.socket, certificate: ServedCertificate
) -> "asyncio.Task[NoReturn]":
    """Add a socket with TLS to a running server; return the task that renews the certificate."""
    loop = asyncio.get_running_loop()
    protocol = partial(AggregatorProtocol, server.config, server.server_state, server.lifespan.state)
    server.servers.append(await loop.create_server(protocol, sock=listening, ssl=certificate.context))
    return loop.create_task(keep_renewed(certificate))


async def keep_renewed(certificate: ServedCertificate) -> NoReturn:
    """Read a certificate's files again whenever they have changed."""
    while True:
        await asyncio.sleep(RENEW_SECONDS)
        with certificate.renewing():
            certificate.reload()


def max_connections() -> int:
    """Return the connection limit: half of the process's limit of open files."""
    if sys.platform == "win32" or not IS_UNIX:
        return 256  # `select` takes 512 sockets on Windows
    import resource  # noqa: PLC0415 - not available on Windows

    soft_limit, _hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    return soft_limit // 2
