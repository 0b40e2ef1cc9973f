"""Turn SIGTERM and its kin into `KeyboardInterrupt`, so that long-running commands clean up as after Ctrl-C."""

import asyncio
import signal
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from fedjob_protocol._runtime.event_loop import loop_factory
from fedjob_protocol._runtime.system import IS_UNIX, STOP_SIGNALS

Result = TypeVar("Result")


def interruptible(work: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
    """Run a coroutine in a new event loop, and cancel it on SIGINT, SIGTERM or Ctrl-Break.

    Raises:
        KeyboardInterrupt: If it was cancelled.
    """

    async def main() -> Result:
        # asyncio cancels the main task only on SIGINT, so the other signals raise that one.
        for number in {*STOP_SIGNALS} - {signal.SIGINT}:
            if IS_UNIX:
                asyncio.get_running_loop().add_signal_handler(number, signal.raise_signal, signal.SIGINT)
            else:
                signal.signal(number, lambda *_: signal.raise_signal(signal.SIGINT))
        return await work()

    signal.signal(signal.SIGINT, signal.default_int_handler)  # shells make background jobs ignore it
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        return runner.run(main())


def interrupt_on_signals() -> None:
    """Raise `KeyboardInterrupt` on SIGTERM, and on SIGINT even if the shell has made a background job ignore it."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
