"""The process that sends a client's pulse for as long as that client is not stopped.

A trainer may hold the interpreter lock for many minutes, and no thread of the client runs meanwhile. This process does.
It is a script of its own, and imports only a little of the standard library, since every client starts one.

Its arguments are the client's process id and the seconds between two pulses. Standard input brings lists of *routes*,
each of which replaces the last, and ends when the client does. `pulse` builds them.
"""

import marshal
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from functools import cache

MAX_HEAD_BYTES = 16 << 10
CHECKS_PER_PULSE = 10
"""The client is looked at this often between two pulses, so that its end or its return is noticed soon."""

Trust = tuple[str | None, str | None, int, int]
"""File and content of the trusted authorities, flags of the verification, and the lowest version of TLS."""
Hop = tuple[str | None, bytes]
"""The name in the certificate, or ``None`` without TLS, and the request. A proxy is a hop before the server."""
Route = tuple[tuple[str, int], Trust | None, list[Hop]]
"""The address to connect to, the authorities, and the hops."""
Channel = tuple[Callable[[bytes], object], Callable[[int], bytes]]
"""The functions that write to a connection and read from it."""


def is_stopped(process: int) -> bool:
    """Return whether a signal or a debugger has stopped a process. Windows does not tell."""
    try:
        if sys.platform == "linux":
            with open(f"/proc/{process}/stat", "rb") as file:  # noqa: PTH123 - pathlib is slow to import
                state = file.read().rpartition(b")")[2]
        elif os.name == "posix":
            import subprocess  # noqa: PLC0415 - not needed on Linux

            command = ["/bin/ps", "-o", "state=", "-p", str(process)]
            state = subprocess.run(command, capture_output=True, check=False).stdout  # noqa: S603 - a fixed command
        else:
            return False
    except OSError:
        return False
    return state.strip()[:1] in (b"T", b"t")


@cache
def _encrypter(trust: Trust) -> Callable[[Channel, str], Channel]:
    """Return a function that begins TLS. It works in memory, since a tunnel may have TLS itself."""
    import ssl  # noqa: PLC0415 - doubles the memory of this process

    file, content, flags, version = trust
    context = ssl.create_default_context(cafile=file, cadata=content)
    context.verify_flags = ssl.VerifyFlags(flags)
    context.minimum_version = ssl.TLSVersion(version)

    def encrypt(channel: Channel, name: str) -> Channel:
        write, read = channel
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_hostname=name)

        def complete(operation: Callable[[], object]) -> object:
            while True:
                try:
                    result = operation()
                except ssl.SSLWantReadError:
                    write(outgoing.read())
                    incoming.write(_some(read))
                else:
                    write(outgoing.read())
                    return result

        def decrypted(size: int) -> bytes:
            data = complete(lambda: tls.read(size))
            assert isinstance(data, bytes)
            return data

        complete(tls.do_handshake)
        return lambda data: data and complete(lambda: tls.write(data)), decrypted

    return encrypt


def _some(read: Callable[[int], bytes]) -> bytes:
    if data := read(MAX_HEAD_BYTES):
        return data
    raise ConnectionError


def send(route: Route, seconds: float) -> bool:
    """Send one pulse, and return whether it was accepted."""
    address, trust, hops = route
    try:
        with socket.create_connection(address, timeout=seconds) as connection:
            channel: Channel = (connection.sendall, connection.recv)
            for name, request in hops:
                if name is not None and trust is not None:
                    channel = _encrypter(trust)(channel, name)
                if not _succeeds(channel, request):
                    return False
    except (OSError, ValueError):
        return False
    return True


def _succeeds(channel: Channel, request: bytes) -> bool:
    write, read = channel
    write(request)
    head = b""
    while b"\r\n\r\n" not in head and len(head) < MAX_HEAD_BYTES:
        head += _some(read)
    _version, _, status = head.partition(b" ")
    return status.startswith(b"2")


class Sender:
    """Sends the pulses of one client."""

    def __init__(self, client: int, seconds: float) -> None:
        self._client = client
        self._seconds = seconds
        self._routes: list[Route] = []
        self._has_new_routes = threading.Event()

    def listen(self) -> None:
        """Take routes from standard input, and exit at its end."""
        try:
            while True:
                self._routes = marshal.load(sys.stdin.buffer)  # noqa: S302 - from the client
                self._has_new_routes.set()
        finally:
            os._exit(0)

    def run(self) -> None:
        """Send pulses until the client is gone. Its own children may keep standard input open beyond that."""
        due = 0.0
        while os.name != "posix" or os.getppid() == self._client:
            # New routes get a pulse in any case: a client that freezes before its first one would never be missed.
            is_new = self._has_new_routes.wait(self._seconds / CHECKS_PER_PULSE)
            if is_new:
                self._has_new_routes.clear()
            if is_new or (time.monotonic() >= due and not is_stopped(self._client)):
                due = time.monotonic() + self._seconds
                self._send()

    def _send(self) -> None:
        """Try one route after the other. The one that works stays first."""
        routes = self._routes
        for _ in range(len(routes)):
            if send(routes[0], self._seconds):
                return
            routes.append(routes.pop(0))


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C at a terminal is for the client
    _sender = Sender(int(sys.argv[1]), float(sys.argv[2]))
    threading.Thread(target=_sender.listen, daemon=True).start()
    _sender.run()
    os._exit(0)  # a normal exit would wait for the thread's lock on standard input
