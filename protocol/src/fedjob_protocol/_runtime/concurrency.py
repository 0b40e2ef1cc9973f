"""Wait for conditions, and run tasks in the background, with asyncio."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Coroutine
from contextlib import asynccontextmanager, nullcontext, suppress
from typing import Any, Final, TypeVar

INLINE_BYTES: Final = 8 << 10
"""Arithmetic on this much data takes less time than the switch to a thread and back."""

Result = TypeVar("Result")


async def computed(function: Callable[[], Result], size: int) -> Result:
    """Return the result of a function that works on ``size`` bytes in memory: from a thread, unless they are few."""
    return function() if size <= INLINE_BYTES else await asyncio.to_thread(function)


async def wait_while(condition: Callable[[], bool], changed: asyncio.Event, seconds: float | None) -> None:
    """Wait until a condition is false or the time is over. It is checked again whenever ``changed`` is set."""
    if not condition():
        return
    with suppress(TimeoutError):
        async with nullcontext() if seconds is None else asyncio.timeout(seconds):
            while condition():
                changed.clear()
                await changed.wait()


async def cancel_all(tasks: Collection[asyncio.Task[Any]], seconds: float | None = None) -> list[str]:
    """Cancel tasks together and wait for their end; return the names of those that still run when the time is over."""
    if not tasks:
        return []
    for task in tasks:
        task.cancel()
    _, still_running = await asyncio.wait(tasks, timeout=seconds)
    return sorted(task.get_name() for task in still_running)


@asynccontextmanager
async def background(work: Coroutine[Any, Any, None], name: str) -> AsyncIterator[asyncio.Task[None]]:
    """Run a task alongside the body, and cancel it at the end."""
    task = asyncio.get_running_loop().create_task(work, name=name)
    try:
        yield task
    finally:
        await cancel_all({task})
