"""Small HTTP servers with a thread per connection, which work without an event loop: probes, metrics, a job's page."""

import io
import socket
from collections.abc import Mapping
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._runtime.process import ALL_IPV4, CannotListenError, listen

MAX_CONNECTIONS: Final = 32
"""Without a limit, any peer could exhaust the threads. Closing the oldest connection lets probes get through."""
POLL_SECONDS: Final = 0.1
"""Longest time that `ThreadedServer.close` waits."""
BLOCK_BYTES: Final = 1 << 16
MAX_HEAD_BYTES: Final = 64 << 10


class _BindError(CannotListenError, OSError):
    """Callers of a server from `socketserver` expect an `OSError`."""


class ThreadedServer(ThreadingHTTPServer):
    """Serves in the background, from `start` until `close`."""

    port_option = "--port"
    """Flag that an error names if the port is in use."""

    @override
    def server_bind(self) -> None:
        """Open the socket with `listen`. The base class knows only IPv4, and waits for a reverse lookup in DNS."""
        host, port = self.server_address[:2]
        self.socket.close()
        try:
            self.socket = listen(str(host) or ALL_IPV4, port, option=self.port_option)
        except CannotListenError as error:
            raise _BindError(str(error)) from error
        self.socket.setblocking(True)
        self._connections: list[socket.socket] = []
        address = self.socket.getsockname()[:2]
        self.server_address = address
        self.server_name, self.server_port = address

    @override
    def verify_request(self, request: Any, client_address: object) -> bool:
        """Close the oldest connection if there are too many."""
        self._connections = [other for other in (*self._connections, request) if other.fileno() >= 0]  # closed: -1
        if len(self._connections) > MAX_CONNECTIONS:
            with suppress(OSError):
                self._connections.pop(0).shutdown(socket.SHUT_RDWR)
        return True

    @override
    def handle_error(self, request: object, client_address: object) -> None:
        """Log no errors of peers."""

    def start(self) -> None:
        """Start serving."""
        Thread(target=self.serve_forever, args=(POLL_SECONDS,), daemon=True).start()

    def close(self) -> None:
        """Stop serving."""
        with suppress(OSError):  # on Linux, this wakes the serving thread before its next poll
            self.socket.shutdown(socket.SHUT_RDWR)
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    """Answers requests without logging them, and with limits on silence and on the size of their head."""

    timeout = 5

    @override
    def parse_request(self) -> bool:
        """Read the headers up to their empty line or to `MAX_HEAD_BYTES`, and let the base class parse only those."""
        stream = self.rfile
        head = bytearray()
        while line := stream.readline(MAX_HEAD_BYTES - len(head)).lstrip(b"\r\n"):
            head += line
        self.rfile = io.BytesIO(head)
        is_valid = super().parse_request()
        self.rfile = stream
        return is_valid

    def send(self, status: int, body: bytes | bytearray | memoryview, headers: Mapping[str, str]) -> None:
        """Send a response."""
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        for begin in range(0, len(body), BLOCK_BYTES):  # the timeout limits each write as a whole
            self.wfile.write(body[begin : begin + BLOCK_BYTES])

    @override
    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing."""
