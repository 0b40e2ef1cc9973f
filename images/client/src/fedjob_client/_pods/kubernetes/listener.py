"""The listener: a program in a pod of its own, which a training pod must not be able to reach.

It tells each caller a random word that stands for this process, and reads nothing. It runs all the time, so it imports
next to nothing.
"""

import os
import select
import signal
import socket
import sys
from contextlib import suppress
from typing import Final

LISTENER_PORT: Final = 8472
WORD_BYTES: Final = 16


def serve(*servers: socket.socket) -> None:
    """Answer callers until a socket is shut down."""
    word = os.urandom(WORD_BYTES)
    while True:
        for server in select.select(servers, [], [])[0]:
            with suppress(ConnectionError):
                connection, _ = server.accept()
                with connection, suppress(OSError):
                    connection.sendall(word)


def listen_at(host: str) -> socket.socket:
    """Return the socket for one of the pod's addresses."""
    return socket.create_server((host, LISTENER_PORT), family=socket.AF_INET6 if ":" in host else socket.AF_INET)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # a container's first process has no default handler
    serve(*map(listen_at, os.environ["FEDJOB_LINK_HOST"].split(",")))  # one address of each family
