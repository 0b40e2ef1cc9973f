"""An event loop without real time and without a network: its connections lead to HTTP servers in memory.

aiohttp's client runs on it unchanged. Loop iterations take time, as on a busy machine, so timers expire together.
Servers are slow, hang or disconnect according to their `NetworkFaults`. All randomness comes from one generator.
"""

import asyncio
import json
import socket
from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from random import Random
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit
from weakref import WeakKeyDictionary

from tests.support.virtual_time import VirtualLoop

LATENCY_SECONDS = 0.002
TURN_SECONDS = 0.0001
LONG_TURN_SECONDS = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """One request."""

    method: str
    path: str
    query: dict[str, str]
    body: bytes


@dataclass(slots=True, kw_only=True)
class NetworkFaults:
    """Fault settings of a server. All but the first two are probabilities."""

    frozen: bool = False
    """It takes connections and requests, and does nothing about them until it thaws."""
    away: bool = False
    """It refuses connections."""
    delayed: float = 0.0
    unavailable: float = 0.0
    """Refused with 429 or 503."""
    silent: float = 0.0
    """Served, and never answered."""
    reset: float = 0.0
    half: float = 0.0
    """A partial response, followed by a hang or a reset."""


Answer = Callable[[int, Any], None]
"""Takes status and JSON; no status resets the connection."""
Serve = Callable[[Request, Answer], None]


class Connection(asyncio.Transport):
    """The client's end of a connection.

    Args:
        server: The other end.
        protocol: The client's protocol.
        sock: Placeholder socket for the client; never connected.
    """

    def __init__(self, server: "Server", protocol: asyncio.Protocol, sock: socket.socket) -> None:
        super().__init__()
        self._server = server
        self._protocol: asyncio.Protocol | None = protocol
        self._sock = sock
        self._sent = bytearray()
        server.connections.add(self)
        protocol.connection_made(self)

    def is_closing(self) -> bool:
        return self._protocol is None

    def pause_reading(self) -> None:
        pass  # answers are small

    def resume_reading(self) -> None:
        pass

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._sent += data
        while (request := _parsed(self._sent)) is not None:
            self._server.take(self, request)

    def close(self) -> None:
        self.end(None)

    def abort(self) -> None:
        self.end(None)

    def end(self, error: Exception | None) -> None:
        """Close the connection and pass the reason to the client."""
        protocol, self._protocol = self._protocol, None
        if protocol is not None:
            self._sock.close()
            self._server.connections.discard(self)
            asyncio.get_running_loop().call_soon(protocol.connection_lost, error)

    def deliver(self, data: bytes) -> None:
        """Hand bytes of the server to the client."""
        if self._protocol is not None:
            self._protocol.data_received(data)


class Server:
    """An HTTP server in memory.

    Args:
        rng: Random generator for faults.
        serve: Answers requests, at once or later.
    """

    def __init__(self, rng: Random, serve: Serve) -> None:
        self._rng = rng
        self._serve = serve
        self._frozen: list[tuple[Connection, Request]] = []
        self.connections: set[Connection] = set()
        self.faults = NetworkFaults()

    def change(self, faults: NetworkFaults) -> None:
        """Replace the fault settings."""
        self.faults = faults
        if faults.away:
            self.close()
        if not faults.frozen:
            thawed, self._frozen = self._frozen, []
            for connection, request in thawed:
                self.take(connection, request)

    def close(self) -> None:
        """Reset all connections."""
        self._frozen.clear()
        for connection in list(self.connections):
            connection.end(ConnectionResetError("the server went away"))

    def take(self, connection: Connection, request: Request) -> None:
        """Serve a request that has arrived."""
        faults, rng = self.faults, self._rng
        if faults.frozen:
            self._frozen.append((connection, request))
        elif rng.random() < faults.unavailable:
            self._answer(connection, rng.choice((429, 503)), {})
        elif rng.random() < faults.delayed:
            seconds = rng.random() * rng.choice((1.0, 10.0, 30.0))
            asyncio.get_running_loop().call_later(seconds, self._begin, connection, request)
        else:
            asyncio.get_running_loop().call_soon(self._begin, connection, request)

    def _begin(self, connection: Connection, request: Request) -> None:
        self._serve(request, lambda status, document: self._answer(connection, status, document))

    def _answer(self, connection: Connection, status: int, document: Any) -> None:
        faults, rng, loop = self.faults, self._rng, asyncio.get_running_loop()
        data = _encoded(status, document)
        seconds = rng.random() * LATENCY_SECONDS
        lost = ConnectionResetError("reset")
        if not status or rng.random() < faults.reset:
            loop.call_later(seconds, connection.end, lost)
        elif rng.random() < faults.half:
            loop.call_later(seconds, connection.deliver, data[: rng.randrange(len(data))])
            if rng.random() < 0.5:
                loop.call_later(seconds + rng.random(), connection.end, lost)
        elif rng.random() >= faults.silent:
            loop.call_later(seconds, connection.deliver, data)


class MemoryLoop(VirtualLoop):
    """Connects to servers in memory.

    Args:
        rng: Random generator for delays.
    """

    def __init__(self, rng: Random) -> None:
        super().__init__(self._turn_seconds)
        self.servers: dict[tuple[str, int], Server] = {}
        """By address and port."""
        self.long_turns = 0.0
        """Share of turns that take long, because the machine is busy."""
        self._rng = rng
        self._peers: WeakKeyDictionary[socket.socket, Server] = WeakKeyDictionary()

    def _turn_seconds(self) -> float:
        if self._rng.random() < self.long_turns:
            return self._rng.random() * LONG_TURN_SECONDS
        return TURN_SECONDS

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        await asyncio.sleep(self._rng.random() * LATENCY_SECONDS)
        server = self.servers.get(address[:2])
        if server is None or server.faults.away:
            raise ConnectionRefusedError(f"nothing is listening at {address}")
        self._peers[sock] = server

    async def create_connection(self, protocol_factory: Any, *_: Any, sock: Any = None, **__: Any) -> Any:
        protocol = protocol_factory()
        return Connection(self._peers.pop(sock), protocol, sock), protocol

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:
        """Call the function directly, without a thread."""
        future = self.create_future()
        future.set_result(func(*args))
        return future


def _parsed(sent: bytearray) -> Request | None:
    """Consume the first request in the buffer, or return ``None`` if it is incomplete."""
    head, found, _ = bytes(sent).partition(b"\r\n\r\n")
    if not found:
        return None
    first, *lines = head.decode().split("\r\n")
    headers = dict(line.lower().split(": ", 1) for line in lines)
    end = len(head) + 4 + int(headers.get("content-length", 0))
    if len(sent) < end:
        return None
    body = bytes(sent[len(head) + 4 : end])
    del sent[:end]
    method, target, _ = first.split(" ")
    url = urlsplit(target)
    return Request(method=method, path=unquote(url.path), query=dict(parse_qsl(url.query)), body=body)


def _encoded(status: int, document: Any) -> bytes:
    body = json.dumps(document).encode()
    reason = HTTPStatus(status or 200).phrase
    kind = "application/json"
    return f"HTTP/1.1 {status} {reason}\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
