"""Give a local run its own thread and event loop, so that the caller keeps its loop and its signals.

Ctrl-C, ``fedjob stop`` and `Run.stop` all end in `Runner.stop`. The work registers how to interrupt its current step
with `Runner.stoppable`.
"""

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, nullcontext
from typing import Final

from fedjob._errors import JobStoppedError, ProgramError
from fedjob._local.folder import RunFolder
from fedjob._observer import observed_thread, observer
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._runtime.event_loop import loop_factory
from fedjob_protocol._runtime.forkserver import ForkServer

WAKE_SECONDS: Final = 0.2
"""Longest single wait. On some systems Ctrl-C does not end a wait, but takes effect after it."""


class Runner:
    """Calls ``work`` in a new thread, once it is started or attended.

    If the work began at once, Ctrl-C could reach the caller before it has the runner, and nothing would stop the work.

    Args:
        work: Runs a job, and returns it.
        forks: Starts its programs. Default: a server that ends with the work.
    """

    def __init__(self, work: "Callable[[Runner], FederatedJob]", forks: ForkServer | None = None) -> None:
        self.forks = forks or ForkServer(os.environ)
        self.folder: RunFolder | None = None
        """The run's folder; ``None`` until the job is stored there."""
        self._lock = threading.Lock()
        self._stoppers: list[Callable[[], object]] = []
        self._is_stopped = False
        self._may_start = threading.Event()
        self._begun = threading.Event()
        self._ended = threading.Event()
        self._outcome: FederatedJob | BaseException
        observed_thread(lambda: self._run(work, owns_forks=forks is None)).start()

    def _run(self, work: "Callable[[Runner], FederatedJob]", *, owns_forks: bool) -> None:
        self._may_start.wait()
        try:
            with closing(self.forks) if owns_forks else nullcontext():
                self._outcome = work(self)
        except BaseException as error:  # noqa: BLE001 - `result` raises it
            self._outcome = error
        self._ended.set()
        self._begun.set()  # releases `started` if the work has failed before it began

    def start(self) -> None:
        """Let the work start. A second call does nothing."""
        self._may_start.set()

    def begin(self, folder: RunFolder) -> None:
        """Record that the job is in its folder."""
        self.folder = folder
        self._begun.set()

    @contextmanager
    def stoppable(self, stop: Callable[[], object]) -> Iterator[None]:
        """Let another thread end the block by calling ``stop``; the block then raises `JobStoppedError`."""
        with self._lock:
            self._stoppers.append(stop)
            if self._is_stopped:
                stop()
        try:
            yield
        except (asyncio.CancelledError, ProgramError):
            if not self._is_stopped:
                raise
            resume = f"; resume with: {observer().continuation(self.folder.path)}" if self.folder else ""
            raise JobStoppedError(f"interrupted{resume}") from None
        finally:
            with self._lock:
                self._stoppers.remove(stop)

    def drive(self, work: Callable[[], Awaitable[FederatedJob]]) -> FederatedJob:
        """Run a coroutine in a new event loop, until it ends or the run is stopped."""

        async def main() -> FederatedJob:
            task = asyncio.ensure_future(work())
            with self.stoppable(lambda: task.get_loop().call_soon_threadsafe(task.cancel)):
                return await task

        with asyncio.Runner(loop_factory=loop_factory()) as loop:
            return loop.run(main())

    def stop(self) -> None:
        """Ask the work to stop. A second call does nothing, so that it cannot cancel the clean-up."""
        with self._lock:
            if not self._is_stopped:
                self._is_stopped = True
                for stop in reversed(self._stoppers):
                    stop()
        self.start()  # work that has not started could not end

    @contextmanager
    def attended(self) -> Iterator[None]:
        """Start the work. If the block raises, as on Ctrl-C, stop the work and wait for its end."""
        try:
            self.start()
            yield
        except BaseException:
            self.stop()
            self.join()
            raise

    def started(self) -> RunFolder:
        """Wait until the job is in its folder, and return that; raise the error that prevented it."""
        while not self._begun.wait(WAKE_SECONDS):
            pass
        if self.folder is None:
            self.result()  # raises the work's error
        assert self.folder is not None
        return self.folder

    def has_ended(self, seconds: float = 0) -> bool:
        """Wait at most this long for the end of the work."""
        return self._ended.wait(seconds)

    def join(self) -> None:
        """Wait for the end of the work."""
        while not self.has_ended(WAKE_SECONDS):
            pass

    def result(self) -> FederatedJob:
        """Wait for the end of the work; return its job, or raise its error."""
        self.join()
        if isinstance(self._outcome, BaseException):
            raise self._outcome
        return self._outcome
