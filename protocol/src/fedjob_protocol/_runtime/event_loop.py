"""The event loop of our programs: uvloop, on the systems that have it."""

import asyncio
import socket
from collections.abc import Callable
from functools import cache
from typing import Any

from typing_extensions import override


@cache
def loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return the fastest event loop of this system, or ``None`` if that is asyncio's own."""
    try:
        import uvloop  # noqa: PLC0415 - not available on all systems
    except ImportError:
        return None

    class Loop(uvloop.Loop):
        @override
        async def create_connection(self, *arguments: Any, sock: socket.socket | None = None, **options: Any) -> Any:
            """Leave the descriptor to libuv alone.

            If a peer resets the connection before the TLS handshake, libuv closes the descriptor and the socket keeps
            its number. The garbage collector later closes the file or connection that has this number by then, and the
            writes to that one go to a third.
            """
            try:
                return await super().create_connection(*arguments, sock=sock, **options)
            finally:
                if sock is not None:
                    sock.detach()

    return Loop
