"""The connection between two of our processes, over a pair of sockets or over TLS.

A *frame* is the length of its head in 4 bytes, the length of its payload in 8, the head, and the payload. The head is
JSON or empty. Neither end allocates memory beyond the limit that it states. One thread at a time may use a link.
"""

import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from multiprocessing.connection import wait
from typing import Final

from fedjob_protocol.wire import Message

MAX_HEAD_BYTES: Final = 16 << 20
BLOCK_BYTES: Final = 1 << 20
_LENGTHS: Final = struct.Struct("!IQ")


class LinkError(Exception):
    """The connection has broken, or could not be made."""


class FrameError(Exception):
    """The peer has sent what the link does not allow."""


class Link:
    """One end of the connection. Sending, waiting and reading raise `LinkError`."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self.unread = 0
        """The bytes of the last frame's payload that are still to be read."""

    def fileno(self) -> int:
        """Return the descriptor."""
        return self._connection.fileno()

    def send(self, head: Message | bytes, payload: Sequence[bytes | memoryview] = ()) -> None:
        """Send a frame."""
        self.stream(head, payload, sum(map(len, payload)))

    def stream(self, head: Message | bytes, payload: Iterable[bytes | memoryview], size: int) -> None:
        """Send a frame whose payload has ``size`` bytes, without holding all of it."""
        text = head if isinstance(head, bytes) else head.model_dump_json(by_alias=True).encode()
        with as_link_error():
            self._connection.sendall(_LENGTHS.pack(len(text), size) + text)
        for block in payload:
            with as_link_error():
                self._connection.sendall(block)

    def wait(self, seconds: float | None, *others: socket.socket) -> bool:
        """Return whether a frame or the end has arrived within some time. Data on ``others`` end the wait too."""
        with as_link_error():
            return self._connection in wait([self._connection, *others], seconds)

    def receive(self) -> bytes:
        """Return the head of the next frame; raise `FrameError` if it is too long, or a payload was not expected."""
        if self.unread:
            raise FrameError(f"a message has {self.unread} bytes that it does not need")
        length, size = _LENGTHS.unpack(self._filled(bytearray(_LENGTHS.size)))
        if length > MAX_HEAD_BYTES:
            raise FrameError(f"a message has {length} bytes, the limit is {MAX_HEAD_BYTES}")
        text = bytes(self._filled(bytearray(length)))
        self.unread = size
        return text

    def payload(self, most: int) -> memoryview:
        """Return the payload of the last frame; raise `FrameError` if it has more than ``most`` bytes."""
        if self.unread > most:
            raise FrameError(f"a message has {self.unread} bytes, the limit is {most}")
        return self.payload_into(bytearray(self.unread))

    def payload_blocks(self) -> Iterator[memoryview]:
        """Yield the payload of the last frame, without holding all of it."""
        while self.unread:
            yield self.payload_into(bytearray(min(self.unread, BLOCK_BYTES)))

    def payload_into(self, buffer: bytearray | memoryview) -> memoryview:
        """Read as much of the payload as fits into a buffer, and return the filled part."""
        part = memoryview(buffer)[: self.unread]
        self.unread -= len(part)
        return self._filled(part)

    def close(self) -> None:
        """Close this end."""
        with suppress(OSError):
            self._connection.close()

    def _filled(self, buffer: bytearray | memoryview) -> memoryview:
        view = memoryview(buffer)
        filled = 0
        with as_link_error():
            while filled < len(view):
                count = self._connection.recv_into(view[filled : filled + BLOCK_BYTES])
                if not count:
                    raise LinkError("the other end has closed the connection")
                filled += count
        return view


@contextmanager
def as_link_error() -> Iterator[None]:
    """Turn the errors of a socket into `LinkError`."""
    try:
        yield
    except (OSError, ValueError) as error:  # the second is for a closed socket
        raise LinkError(str(error) or type(error).__name__) from error
