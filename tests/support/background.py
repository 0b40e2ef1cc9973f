"""A background event loop for tests."""

import asyncio
import threading
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from tests.support.waiting import async_wait_until

T = TypeVar("T")

CALL_SECONDS = 60.0
"""Timeout of a call into the loop. Exceeding it indicates a bug."""
CLOSE_SECONDS = 10.0
"""Time allowed for peers to acknowledge a closed connection."""


class Background:
    """An event loop in a separate thread, so that synchronous tests can run servers."""

    def __init__(self) -> None:
        self._loop = asyncio.SelectorEventLoop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="background", daemon=True)
        self._thread.start()

    def run(self, work: Coroutine[Any, Any, T], seconds: float | None = CALL_SECONDS) -> T:
        """Run a coroutine in the loop and return its result.

        Raises:
            TimeoutError: It took longer, and was cancelled.
        """
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result(seconds)
        finally:
            future.cancel()

    def close(self) -> None:
        """Stop the loop and cancel its remaining tasks."""
        self.run(_cancel_all())
        self.run(self._until_closed())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _until_closed(self) -> None:
        """Wait for closing connections: a TLS connection waits for its peer's acknowledgement."""
        sockets = self._loop._selector.get_map()  # type: ignore[attr-defined] - there is no public API for them
        with suppress(AssertionError):  # a peer may never answer
            # One socket always stays: it wakes the loop itself.
            await async_wait_until(lambda: len(sockets) <= 1, "closed connections", CLOSE_SECONDS)


async def _cancel_all() -> None:
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
