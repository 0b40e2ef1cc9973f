"""An event loop without real time: where it would wait, its clock jumps to the next timer."""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from datetime import datetime, timedelta
from typing import Any, TypeVar

from tests.support.builders import EPOCH

T = TypeVar("T")


class StuckError(AssertionError):
    """Deadlock: all tasks are waiting and no timer is set."""


class _Clock(selectors.DefaultSelector):
    """A clock that advances instead of waiting."""

    def __init__(self, turn_seconds: Callable[[], float]) -> None:
        super().__init__()
        self.seconds = 0.0
        self._turn_seconds = turn_seconds

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(0)
        if not ready and timeout is None:
            raise StuckError("all tasks wait and no timer is set")
        if not ready and timeout is not None:
            self.seconds += timeout
        self.seconds += self._turn_seconds()
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop in virtual time. Tasks must not wait for anything outside the process.

    Args:
        turn_seconds: Returns the virtual time that the next turn of the loop takes.
    """

    def __init__(self, turn_seconds: Callable[[], float] = lambda: 0.0) -> None:
        self._virtual_clock = _Clock(turn_seconds)
        super().__init__(self._virtual_clock)

    def time(self) -> float:
        """Seconds since the loop was made."""
        return self._virtual_clock.seconds


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run to the end."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(coroutine)


def now() -> datetime:
    """Return the wall-clock time of the running loop."""
    return EPOCH + timedelta(seconds=asyncio.get_running_loop().time())


async def settle() -> None:
    """Run all ready tasks without advancing the clock."""
    for _ in range(20):
        await asyncio.sleep(0)
