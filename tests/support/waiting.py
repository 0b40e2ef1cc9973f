"""Wait for a condition that another process, thread or task brings about.

Programs do not advance in step with a test. To get the same result on a busy machine:

- Wait for the fact that you assert, not for an earlier sign of it and not for a length of time.
- Hold a program at a gate while you act on a state that would otherwise pass (`tests/integration/steering.py`).
- Treat a timeout as a guard against hanging, not as a claim about speed. Test timers with `virtual_time.py`.
"""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")
Description = str | Callable[[], str]

WAIT_SECONDS = 120.0
MIN_PAUSE_SECONDS = 0.002
MAX_PAUSE_SECONDS = 0.25


def wait_until(
    condition: Callable[[], T], what: Description, seconds: float = WAIT_SECONDS, *, pause: float | None = None
) -> T:
    """Poll until the condition's result is truthy, and return that result.

    Args:
        condition: The check. Its exceptions are not caught.
        what: The awaited fact. A function is called after the timeout, so it can quote the latest logs.
        seconds: The timeout.
        pause: Seconds between two checks. By default, costly checks are made less often.

    Raises:
        AssertionError: A check that began after the timeout was still false.
    """
    start = time.monotonic()
    while True:
        checked = time.monotonic()
        if found := condition():
            return found
        if checked - start >= seconds:
            raise _timeout(what, seconds)
        time.sleep(pause or _pause_after(time.monotonic() - checked))


async def async_wait_until(
    condition: Callable[[], Awaitable[T] | T],
    what: Description,
    seconds: float = WAIT_SECONDS,
    *,
    pause: float | None = None,
) -> T:
    """Like `wait_until`, on the clock of the running loop. The condition may return an awaitable."""
    clock = asyncio.get_running_loop().time
    start = clock()
    while True:
        checked = clock()
        result = condition()
        found: T = await result if inspect.isawaitable(result) else result
        if found:
            return found
        if checked - start >= seconds:
            raise _timeout(what, seconds)
        await asyncio.sleep(pause or _pause_after(clock() - checked))


def _pause_after(check_seconds: float) -> float:
    """Leave most of the processor to the programs that are being waited for."""
    return min(max(4 * check_seconds, MIN_PAUSE_SECONDS), MAX_PAUSE_SECONDS)


def _timeout(what: Description, seconds: float) -> AssertionError:
    return AssertionError(f"not within {seconds:g} s: {what if isinstance(what, str) else what()}")
