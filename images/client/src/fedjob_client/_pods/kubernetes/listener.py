"""The listener: a program in a pod of its own, which a training pod must not be able to reach.

It tells each caller a random word that stands for this process, and reads nothing. It runs all the time, so it imports
next to nothing.
"""

import os
import signal
import socket
import sys
from contextlib import suppress
from typing import Final

LISTENER_PORT: Final = 8472
WORD_BYTES: Final = 16


def serve(server: socket.socket) -> None:
    """Answer callers until the socket is shut down."""
    word = os.urandom(WORD_BYTES)
    while True:
        with suppress(ConnectionError):
            connection, _ = server.accept()
            with connection, suppress(OSError):
                connection.sendall(word)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # a container's first process has no default handler
    host = os.environ["FEDJOB_LINK_HOST"]
    serve(socket.create_server((host, LISTENER_PORT), family=socket.AF_INET6 if ":" in host else socket.AF_INET))
