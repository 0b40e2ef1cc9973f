"""A TCP proxy that counts bytes, and cuts connections or lets them die after given amounts."""

import asyncio
import math
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from urllib.parse import urlsplit


@dataclass
class Direction:
    """The traffic of all connections in one direction."""

    passed_bytes: int = 0
    cuts: list[int] = field(default_factory=list)
    """Rising totals. The connection that reaches one is cut."""
    events: list[tuple[int, Callable[[], Awaitable[None]]]] = field(default_factory=list)
    """Rising totals, each with a call that the connection awaits before it goes on. An `OSError` cuts it."""
    deaths: list[int] = field(default_factory=list)
    """As `cuts`, but the connection stays open and carries nothing more."""
    cuts_each: float = math.inf
    """Every connection is cut after so many bytes."""


@dataclass
class Link:
    """The state of a proxy."""

    url: str = ""
    up: Direction = field(default_factory=Direction)
    down: Direction = field(default_factory=Direction)
    stays_down: bool = False
    """True if a cut ends all connections, also later ones, until `is_down` is reset."""
    is_down: bool = False
    gate: asyncio.Lock = field(default_factory=asyncio.Lock)
    """While it is held, nothing passes, and no connection ends."""


@asynccontextmanager
async def cutting_proxy(target: str) -> AsyncIterator[Link]:
    """Serve a proxy in front of a URL on loopback."""
    link, accepted, tasks = Link(), [], []

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, way: Direction) -> None:
        carried_bytes, is_dead = 0, False
        with suppress(OSError):
            while (block := await reader.read(64 << 10)) and not link.is_down:
                if way.deaths and way.passed_bytes >= way.deaths[0] and len(block) > 10_000:
                    del way.deaths[0]
                    is_dead = True
                if is_dead:
                    continue
                way.passed_bytes += len(block)
                carried_bytes += len(block)
                if way.cuts and way.passed_bytes >= way.cuts[0]:
                    del way.cuts[0]
                    link.is_down = link.stays_down
                    break
                while way.events and way.passed_bytes >= way.events[0][0]:
                    await way.events.pop(0)[1]()
                async with link.gate:
                    writer.write(block)
                await writer.drain()
                if carried_bytes >= way.cuts_each:
                    break
        writer.transport.abort()

    async def connect(near: socket.socket) -> None:
        reader, writer = await asyncio.open_connection(sock=near)
        try:
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", urlsplit(target).port)
        except ConnectionError:  # the server has been killed
            writer.transport.abort()
            return
        await asyncio.gather(copy(reader, far_writer, link.up), copy(far_reader, writer, link.down))

    def accept() -> None:
        """Note each connection at once. A server of asyncio leaks one that arrives while it closes."""
        with suppress(BlockingIOError, ConnectionError):
            near = listener.accept()[0]
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            accepted.append(near)
            tasks.append(loop.create_task(connect(near)))

    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        loop.add_reader(listener, accept)
        link.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        try:
            yield link
        finally:
            loop.remove_reader(listener)
            for near in accepted:
                with suppress(OSError):
                    near.shutdown(socket.SHUT_RDWR)
            await asyncio.gather(*tasks)
