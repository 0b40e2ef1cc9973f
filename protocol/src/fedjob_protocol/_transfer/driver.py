"""Run the ranges of one transfer side by side, until all bytes are kept or the link carries nothing any more.

The driver repeats a failed range at once, for as long as bytes arrive or a smaller range is left to try. Then it raises
the error. Its caller pauses, and runs the same object again, which goes on where it stopped.
"""

import asyncio
import logging
import math
from abc import ABC, abstractmethod
from collections.abc import Awaitable
from dataclasses import dataclass
from typing import ClassVar

from fedjob_protocol._messages.progress import PROGRESS_HEADER, TransferProgress, Way
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._transfer.errors import TransferError, is_logged
from fedjob_protocol._transfer.plan import LEAST_BYTES, UNBOUNDED, Pace, Span, Spans, size_of

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True, eq=False)
class Flight:
    """One request for a range. Times are those of the event loop."""

    begin: int
    end: int
    heard_at: float
    """When it began, or last showed progress."""
    limit: asyncio.Timeout | None = None
    """Ends the request, while that is open."""


class Driver(ABC):
    """One transfer. A subclass moves a range, and says in `kept` what has arrived.

    Args:
        name: Names the file in messages.
        pace: For the first ranges.
        total: The length of the file, if it is known.
    """

    way: ClassVar[Way]

    def __init__(self, name: str, pace: Pace, total: int | None) -> None:
        self.name = name
        self.pace = pace
        self.total = total
        self.kept: Spans = ()
        self.retries = 0
        self._flights: dict[Flight, asyncio.Task[None]] = {}
        self._changed = asyncio.Event()
        self._most_kept = 0
        self._is_stuck = False
        """True if the last range has failed, and no byte has arrived since it began."""
        self._last_error: TransferError | None = None
        """Set if the transfer is stuck even with the smallest range."""

    @property
    def kept_bytes(self) -> int:
        """The number of bytes that need not be moved again."""
        return size_of(self.kept)

    @abstractmethod
    async def _move(self, flight: Flight) -> None:
        """Move a range, or raise `TransferError`."""

    async def _recover(self) -> None:  # noqa: B027 - only a sender has to ask
        """Learn what has arrived of a failed range."""

    async def _within(self, seconds: float, work: Awaitable[None]) -> None:
        try:
            async with asyncio.timeout(seconds if seconds < math.inf else None):
                await work
        except TimeoutError:
            message = f"{self.name}: TimeoutError after {seconds:.0f} s and {self.kept_bytes} bytes"
            raise TransferError(message, retryable=True) from None

    def _progress_header(self) -> dict[str, str]:
        progress = TransferProgress(way=self.way, done=self.kept_bytes, total=self.total or 0, retries=self.retries)
        return {PROGRESS_HEADER: progress.header()}

    async def _move_missing(self) -> None:
        self._most_kept = 0
        self._is_stuck = False
        self._last_error = None
        try:
            while self.kept_bytes != self.total:
                self._launch()
                if not self._flights:
                    assert self._last_error is not None
                    raise self._last_error
                await self._wait()
                for flight, task in list(self._flights.items()):
                    if task.done():
                        del self._flights[flight]
                        if not task.cancelled():
                            task.result()
        finally:
            tasks = list(self._flights.values())
            self._flights.clear()
            self._last_error = None
            await cancel_all(tasks)
            for task in tasks:
                if not task.cancelled():
                    task.exception()  # only the first error is raised

    def _launch(self) -> None:
        """Start ranges: while the transfer is stuck only one, and none once the smallest has failed."""
        parallel = self.pace.parallel
        if self._is_stuck:
            parallel = 0 if self._last_error else 1
        while len(self._flights) < parallel and (span := self._next_range()):
            flight = Flight(begin=span[0], end=span[1], heard_at=asyncio.get_running_loop().time())
            task = asyncio.create_task(self._fly(flight))
            task.add_done_callback(lambda _: self._changed.set())
            self._flights[flight] = task

    def _next_range(self) -> Span | None:
        if self.total is None:  # the first answer tells it
            return None if self._flights else (0, self.pace.range_bytes)
        flying = [(flight.begin, flight.end) for flight in self._flights]
        return self.pace.next_range([*self.kept, *flying], self.total)

    async def _wait(self) -> None:
        """Wait for a change, and meanwhile end the requests that are silent for too long."""
        loop = asyncio.get_running_loop()
        patience = self.pace.patience_seconds
        wake_at = loop.time() + patience
        for flight in self._flights:
            if flight.limit is not None and not flight.limit.expired():
                if flight.heard_at + patience <= loop.time():
                    flight.limit.reschedule(0)  # a time in the past
                else:
                    wake_at = min(wake_at, flight.heard_at + patience)
        timer = loop.call_at(wake_at, self._changed.set)
        try:
            await self._changed.wait()
        finally:
            timer.cancel()
            self._changed.clear()

    async def _fly(self, flight: Flight) -> None:
        """Move a range and adapt the pace. Raise only an error that ends the transfer."""
        clock = asyncio.get_running_loop().time
        began = clock()
        self._most_kept = max(self._most_kept, self.kept_bytes)
        kept_before = self._most_kept
        size = flight.end - flight.begin
        can_shrink = LEAST_BYTES < size < UNBOUNDED
        try:
            async with asyncio.timeout(None) as flight.limit:
                await self._move(flight)
        except TimeoutError:
            silence = clock() - flight.heard_at
            self.pace = self.pace.after_silence(size, silence)
            failure = TransferError(f"{self.name}: no answer for {silence:.0f} s", retryable=True)
        except TransferError as error:
            if not error.retryable and not (error.may_be_limit and can_shrink):
                raise
            self.pace = self.pace.after_break(size) if error.retryable else self.pace.after_refusal(size)
            failure = error
        else:
            self.pace = self.pace.after_success(size, clock() - began)
            self._is_stuck = False
            return
        finally:
            flight.limit = None
        self._count_retry(failure)
        await self._recover()
        self._is_stuck = self.kept_bytes <= kept_before
        self._last_error = None if can_shrink else failure

    def _count_retry(self, error: TransferError) -> None:
        self.retries += 1
        if is_logged(self.retries):
            kept = f"{self.kept_bytes} of {self.total or 'its'} bytes"
            _log.warning("%sload interrupted with %s kept, retry %d: %s", self.way, kept, self.retries, error.message)
