"""The upload baseline: a socket that receives into one reused buffer and discards the data.

Each body has an eight-byte length prefix and is acknowledged with one byte.
"""

import os
import socket
from typing import Final

from fedjob_protocol._runtime.lifeline import hold_lifeline
from fedjob_protocol._runtime.process import announce, base_url, listen

BLOCK_BYTES: Final = 1 << 20


def receive(connection: socket.socket) -> None:
    """Receive bodies until the sender closes the connection."""
    block = memoryview(bytearray(BLOCK_BYTES))
    while length := connection.recv(8, socket.MSG_WAITALL):
        left = int.from_bytes(length, "little")
        while left:
            count = connection.recv_into(block, min(left, BLOCK_BYTES))
            if not count:
                return
            left -= count
        connection.sendall(b"\x01")


def run() -> None:
    """Serve one connection after the other until the parent is gone."""
    hold_lifeline(os.environ)
    listening = listen("127.0.0.1", 0)
    listening.setblocking(True)
    announce("plain-receiver", base_url(listening), "plain")
    while True:
        connection, _ = listening.accept()
        with connection:
            receive(connection)


if __name__ == "__main__":
    run()
