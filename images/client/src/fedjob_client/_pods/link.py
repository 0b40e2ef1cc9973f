"""The connection between a member and its training pod: frames of JSON over mutual TLS, each with optional bytes.

The member dials, so the pod needs no egress and the agent no port. Each pod has its own throwaway keys. A frame is the
length of its JSON in 4 bytes, the length of its payload in 8, the JSON, and the payload. Neither end allocates memory
beyond the limit that it states. One thread at a time may use a link.
"""

import select
import socket
import ssl
import struct
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Final, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import Message

PROGRAM: Final = "fedjob_client._pods.program"
"""The module that a training pod runs with ``python -m``."""
TRAINER_PORT: Final = 8470
OWN_VARIABLE: Final = "FEDJOB_LINK_KEY"
"""Environment variable of a pod with its key and certificate."""
PEER_VARIABLE: Final = "FEDJOB_LINK_PEER"
"""Environment variable of a pod with the certificate of its member."""
HOST_VARIABLE: Final = "FEDJOB_LINK_HOST"
"""Environment variable with the pod's address, at which it listens."""
MAX_JSON_BYTES: Final = 16 << 20
BLOCK_BYTES: Final = 1 << 20
HANDSHAKE_SECONDS: Final = 5.0
STALL_SECONDS: Final = 300.0
"""Longest pause within a frame. Between frames, TCP's keep-alive notices a peer that is gone."""
_LENGTHS: Final = struct.Struct("!IQ")
_KEEP_ALIVE: Final = {"TCP_KEEPIDLE": 10, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 6}


class LinkError(Exception):
    """The connection has broken, or could not be made."""


class FrameError(Exception):
    """The peer has sent what the link does not allow."""


@dataclass(frozen=True, slots=True)
class _Identity:
    key: str = field(repr=False)
    certificate: str


@dataclass(frozen=True, slots=True)
class LinkKeys:
    """The keys of both ends. Each trusts only the other's certificate."""

    member: _Identity
    pod: _Identity

    @classmethod
    def new(cls) -> Self:
        """Return keys for one pod."""
        return cls(_new_identity("member"), _new_identity("pod"))

    def pod_variables(self) -> dict[str, str]:
        """Return the secret variables of the pod, which lack the member's key."""
        return {OWN_VARIABLE: self.pod.key + self.pod.certificate, PEER_VARIABLE: self.member.certificate}


class Link:
    """One end of the connection. All methods but `close` raise `LinkError`."""

    def __init__(self, connection: ssl.SSLSocket) -> None:
        self._connection = connection
        self.unread = 0
        """The bytes of the last frame's payload that are still to be read."""
        connection.settimeout(STALL_SECONDS)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEP_ALIVE.items():
            if hasattr(socket, name):
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)

    def send(self, message: Message, payload: Iterable[bytes | memoryview] = (), size: int = 0) -> None:
        """Send a frame whose payload has ``size`` bytes."""
        text = message.model_dump_json(by_alias=True).encode()
        with _as_link_error():
            self._connection.sendall(_LENGTHS.pack(len(text), size) + text)
        for block in payload:
            with _as_link_error():
                self._connection.sendall(block)

    def wait(self, seconds: float | None, other: socket.socket | None = None) -> bool:
        """Return whether a frame or the end has arrived within some time. Data on ``other`` end the wait too."""
        with _as_link_error():
            if self._connection.pending():
                return True
            watched = [self._connection] if other is None else [self._connection, other]
            readable, _, _ = select.select(watched, [], [], seconds)
        return self._connection in readable

    def receive(self) -> bytes:
        """Return the JSON of the next frame; raise `FrameError` if it is too long, or a payload was not expected."""
        if self.unread:
            raise FrameError(f"a message has {self.unread} bytes that it does not need")
        length, size = _LENGTHS.unpack(self._exactly(_LENGTHS.size))
        if length > MAX_JSON_BYTES:
            raise FrameError(f"a message has {length} bytes, the limit is {MAX_JSON_BYTES}")
        text = bytes(self._exactly(length))
        self.unread = size
        return text

    def payload(self, most: int) -> memoryview:
        """Return the payload of the last frame; raise `FrameError` if it has more than ``most`` bytes."""
        if self.unread > most:
            raise FrameError(f"a message has {self.unread} bytes, the limit is {most}")
        size = self.unread
        self.unread = 0
        return self._exactly(size)

    def payload_blocks(self) -> Iterator[memoryview]:
        """Yield the payload of the last frame, without holding all of it."""
        while size := min(self.unread, BLOCK_BYTES):
            self.unread -= size
            yield self._exactly(size)

    def close(self) -> None:
        """End the connection, which ends the pod's program."""
        with suppress(OSError):
            self._connection.close()

    def _exactly(self, size: int) -> memoryview:
        buffer = memoryview(bytearray(size))
        filled = 0
        with _as_link_error():
            while filled < size:
                count = self._connection.recv_into(buffer[filled:], min(size - filled, BLOCK_BYTES))
                if not count:
                    raise LinkError("the other end has closed the connection")
                filled += count
        return buffer


def dial(host: str, port: int, keys: LinkKeys) -> Link:
    """Connect to a pod; raise `LinkError` if it does not listen yet, or has other keys."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT, keys.member.key + keys.member.certificate, keys.pod.certificate)
    with _as_link_error(), socket.create_connection((host, port), HANDSHAKE_SECONDS) as plain:
        return Link(context.wrap_socket(plain))


def accept(environment: Mapping[str, str], port: int, seconds: float) -> Link:
    """In a pod: wait for its member, ignoring other callers; raise `LinkError` if it does not come in time."""
    context = _context(ssl.PROTOCOL_TLS_SERVER, environment[OWN_VARIABLE], environment[PEER_VARIABLE])
    context.num_tickets = 0  # a ticket would make the member's end readable without a frame
    host = environment[HOST_VARIABLE]
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    gives_up_at = time.monotonic() + seconds
    with _as_link_error(), socket.create_server((host, port), family=family) as server:
        while (left := gives_up_at - time.monotonic()) > 0:
            server.settimeout(left)
            with suppress(OSError):
                plain, _ = server.accept()
                with plain:
                    plain.settimeout(HANDSHAKE_SECONDS)
                    return Link(context.wrap_socket(plain, server_side=True))
    raise LinkError(f"the site's agent has not connected within {seconds:g} s")


@contextmanager
def _as_link_error() -> Iterator[None]:
    try:
        yield
    except (OSError, ValueError) as error:  # the second is for a closed socket
        raise LinkError(str(error) or type(error).__name__) from error


def _context(protocol: "ssl._SSLMethod", own: str, peer: str) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # only one certificate is trusted
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=peer)
    with tempfile.TemporaryDirectory() as folder:  # `ssl` only reads keys from files
        file = Path(folder) / "own.pem"
        file.write_text(own)
        context.load_cert_chain(file)
    return context


def _new_identity(name: str) -> _Identity:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now = utc_now()
    builder = x509.CertificateBuilder(
        issuer_name=subject,
        subject_name=subject,
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=1),  # the clocks of two nodes may differ
        not_valid_after=now + timedelta(days=3650),  # a pod may wait long in a queue
    )
    pem = serialization.Encoding.PEM
    key_text = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return _Identity(key_text.decode(), builder.sign(key, hashes.SHA256()).public_bytes(pem).decode())
