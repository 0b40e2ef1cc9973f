"""A loopback relay with a rate and a delay: ``python -m bench.hub.link PORT BITS_PER_SECOND ROUND_TRIP_SECONDS``.

All connections share the rate of a direction. It models neither losses nor TCP's handshake and slow start.
"""

import math
import socket
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from typing import Final

from fedjob_protocol._runtime.process import announce, base_url

BLOCK_BYTES: Final = 256 << 10
QUEUE_SECONDS: Final = 0.01


class Direction:
    """One direction of the link. While ``is_shaped`` returns false, it neither delays nor counts."""

    def __init__(
        self, bits_per_second: float, delay_seconds: float, is_shaped: Callable[[], bool] = lambda: True
    ) -> None:
        self.shaped_bytes = 0
        self.cut_each_bytes = math.inf
        """Whenever so many more bytes have been shaped, the connection that carries them is cut."""
        self._is_shaped = is_shaped
        self._rate, self._delay = bits_per_second / 8, delay_seconds
        self._free_at, self._lock = 0.0, threading.Lock()

    def carry(self, source: socket.socket, target: socket.socket) -> None:
        """Pass on the bytes of one connection, until it ends."""
        blocks: SimpleQueue[tuple[float, bytes] | None] = SimpleQueue()
        threading.Thread(target=_deliver, args=(blocks, target), daemon=True).start()
        with suppress(OSError):
            while block := source.recv(BLOCK_BYTES):
                if not self._is_shaped():
                    blocks.put((0.0, block))
                    continue
                with self._lock:
                    self.shaped_bytes += len(block)
                    if self.shaped_bytes % self.cut_each_bytes < len(block) < self.shaped_bytes:
                        break
                    sent_at = self._free_at = max(self._free_at, time.monotonic()) + len(block) / self._rate
                blocks.put((sent_at + self._delay, block))
                _sleep_until(sent_at - QUEUE_SECONDS)
        blocks.put(None)


def _deliver(blocks: SimpleQueue[tuple[float, bytes] | None], target: socket.socket) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for due_at, block in iter(blocks.get, None):
            _sleep_until(due_at)
            target.sendall(block)
        target.shutdown(socket.SHUT_WR)


def _sleep_until(moment: float) -> None:
    if (seconds := moment - time.monotonic()) > 0:
        time.sleep(seconds)


def relay(listening: socket.socket, port: int, up: Direction, down: Direction) -> None:
    """Pass each connection on to a port of loopback, for ever."""
    while True:
        near = listening.accept()[0]
        try:
            far = socket.create_connection(("127.0.0.1", port))
        except ConnectionRefusedError:  # the server is still starting
            near.close()
            continue
        threading.Thread(target=up.carry, args=(near, far), daemon=True).start()
        threading.Thread(target=down.carry, args=(far, near), daemon=True).start()


def _serve(port: int, bits_per_second: float, round_trip_seconds: float) -> None:
    up, down = (Direction(bits_per_second, round_trip_seconds / 2) for _ in range(2))
    listening = socket.create_server(("127.0.0.1", 0))
    announce("link", base_url(listening, has_tls=True), "link")
    relay(listening, port, up, down)


if __name__ == "__main__":
    threading.Thread(target=_serve, args=(int(sys.argv[1]), *map(float, sys.argv[2:])), daemon=True).start()
    sys.stdin.read()  # ends with the benchmark
