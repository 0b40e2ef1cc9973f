"""Wait for conditions, and run tasks in the background, with asyncio."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any


async def wait_while(condition: Callable[[], bool], changed: asyncio.Event, seconds: float | None) -> None:
    """Wait until a condition is false or the time is over. It is checked again whenever ``changed`` is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while condition():
                changed.clear()
                await changed.wait()


@asynccontextmanager
async def background(work: Coroutine[Any, Any, None], name: str) -> AsyncIterator[asyncio.Task[None]]:
    """Run a task alongside the body, and cancel it at the end."""
    task = asyncio.get_running_loop().create_task(work, name=name)
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.wait({task})
