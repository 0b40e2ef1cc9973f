"""A `Link` over mutual TLS. Each end trusts one certificate, whoever has signed it, and checks no name."""

import socket
import ssl
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from typing_extensions import override

from fedjob_protocol._runtime.link import Link

STALL_SECONDS: Final = 300.0
"""Longest pause within a frame. Between frames, TCP's keep-alive notices a peer that is gone."""
KEEP_ALIVE: Final = {"TCP_KEEPIDLE": 10, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 6}


class TlsLink(Link):
    """A link after its handshake. Only `wait` waits for a frame without a limit."""

    def __init__(self, connection: ssl.SSLSocket) -> None:
        super().__init__(connection)
        self._pending = connection.pending
        connection.settimeout(STALL_SECONDS)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self.set_options(TCP_NODELAY=1, **KEEP_ALIVE)

    @property
    def own_address(self) -> str:
        """The IP address of this end."""
        host: str = self._connection.getsockname()[0]
        return host.removeprefix("::ffff:")

    def set_options(self, **options: int) -> None:
        """Set those of some options of TCP that this system has."""
        for name, value in options.items():
            if hasattr(socket, name):
                self._connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)

    @override
    def wait(self, seconds: float | None, *others: socket.socket) -> bool:
        return self._pending() > 0 or super().wait(seconds, *others)  # TLS may have read more than a frame

    def shut_down(self, how: int = socket.SHUT_RDWR) -> None:
        """End the connection from any thread, and so wake up the one that uses it."""
        with suppress(OSError):
            socket.socket.shutdown(self._connection, how)  # the method of `ssl` would switch the encryption off first


def dialing_context(own: str, peer: str) -> ssl.SSLContext:
    """Return the context of the end that dials, from its key and certificate, and its peer's certificate."""
    return _context(ssl.PROTOCOL_TLS_CLIENT, own, peer)


def accepting_context(own: str, peer: str) -> ssl.SSLContext:
    """Return the context of the end that listens. The arguments are those of `dialing_context`."""
    context = _context(ssl.PROTOCOL_TLS_SERVER, own, peer)
    context.num_tickets = 0  # a ticket would make the other end readable without a frame
    return context


def _context(protocol: "ssl._SSLMethod", own: str, peer: str) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # only one certificate is trusted
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=peer)
    with tempfile.TemporaryDirectory() as folder:  # `ssl` only reads keys from files
        file = Path(folder) / "own.pem"
        file.write_text(own)
        context.load_cert_chain(file)
    return context
