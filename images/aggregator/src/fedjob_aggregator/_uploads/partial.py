"""Keep the uploads that have arrived in part, until their round is committed.

Ranges are received straight into their place in a sink. A partial upload belongs to a sender and a digest, but to no
attempt, and it has no slot among the concurrent uploads. It is verified once it is whole, by the rules of the attempt
that is open then. A silent one is dropped early only if another upload finds room neither in memory nor on disk.
"""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Iterator
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np

from fedjob_aggregator._storage.staging import DISK_BLOCK_BYTES, Sink, StagingArea
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._runtime.concurrency import wait_while
from fedjob_protocol._transfer.plan import Span, Spans, joined, size_of
from fedjob_protocol._transfer.upload import Arrived

WAIT_SECONDS: Final = 3.0
"""Longest time that a question waits for room: less than a sender's least patience."""
MAX_BUFFERS: Final = 64
"""Ranges that are on their way to a file at a time, each through one block. Further ones wait unread."""
MAX_SPANS: Final = 1024
"""The most separate parts of one upload. A sender fills the first gap first, and so leaves few."""


class Receiving(Protocol):
    """Takes the bytes of a request's body."""

    received_bytes: int

    def space(self) -> memoryview:
        """Return the memory for the next bytes; empty while there is no room."""

    def advance(self, count: int) -> None:
        """Count bytes that were written to `space`."""

    async def room(self) -> None:
        """Wait until `space` is not empty, unless the body has ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ranged:
    """One request of an upload in ranges."""

    name: Hashable
    """Equal for the same bytes in the same round."""
    length: int
    """Of the whole upload."""
    span: Span = (0, 0)
    move: Callable[[Receiving, int], Awaitable[None]] | None = None
    """Moves the bytes of the span; ``None`` for a question."""


class IncompleteError(Exception):
    """A request has left its upload unfinished. It is no refusal: the answer says what has arrived."""

    def __init__(self, arrived: Arrived) -> None:
        super().__init__("the upload is not complete")
        self.arrived = arrived


class _Range:
    """Receives one range: in place, or through a block into the sink's file."""

    def __init__(self, sink: Sink, span: Span) -> None:
        self.begin, self.end = span
        self.received_bytes = 0
        self.heard_at = time.monotonic()
        self.limit: asyncio.Timeout | None = None
        self._sink = sink
        self._stored_bytes = 0
        self._memory: memoryview | None = sink.window(*span)
        self._writing: asyncio.Future[None] | None = None

    def space(self) -> memoryview:
        if self._memory is None:
            self._memory = np.empty(min(DISK_BLOCK_BYTES, self.end - self.begin), dtype=np.uint8).data
        return self._memory[self.received_bytes - self._stored_bytes :]

    def advance(self, count: int) -> None:
        self.received_bytes += count
        self.heard_at = time.monotonic()

    async def room(self) -> None:
        if not self.space():
            await self.store()

    async def store(self) -> None:
        """Write the block to the file, if there is one. Raises `OSError`."""
        if self._sink.is_in_memory or self._memory is None:
            return
        if self._writing is None:
            block = self._memory[: self.received_bytes - self._stored_bytes]
            write = asyncio.to_thread(self._sink.write_at, self.begin + self._stored_bytes, block)
            self._writing = asyncio.ensure_future(write)
        await asyncio.shield(self._writing)  # if the request ends meanwhile, the next call waits for this write
        self._writing = None
        self._stored_bytes = self.received_bytes

    def interrupt(self) -> None:
        if self.limit is not None and not self.limit.expired():
            self.limit.reschedule(0)  # a time in the past


class PartialUpload:
    """The bytes of one upload that have arrived."""

    def __init__(self, ranged: Ranged, area: StagingArea) -> None:
        self.key = (ranged.name, ranged.length)
        self.began = time.monotonic()
        self.heard_at = self.began
        self.sink: Sink | None = None
        self.ranges: set[_Range] = set()
        self.is_claimed = False
        """True while a request verifies it."""
        self.changed = asyncio.Event()
        self._id = secrets.token_hex(8)
        self._length = ranged.length
        self._stored: Spans = ()
        self._is_dropped = False
        self._num_users = 0
        self._failure: OSError | None = None
        self._opening = asyncio.create_task(self._open(area))

    async def _open(self, area: StagingArea) -> None:
        try:
            await area.wait_for_room(self._length)
            self.sink = area.open(self._length)
            self.began = self.heard_at = time.monotonic()
        except OSError as error:
            self._failure = error
        self.changed.set()

    @property
    def spans(self) -> Spans:
        """The bytes that have arrived, also by requests that are still open."""
        return joined([*self._stored, *((each.begin, each.begin + each.received_bytes) for each in self.ranges)])

    @property
    def is_whole(self) -> bool:
        """True if all bytes have arrived."""
        return size_of(self.spans) == self._length

    @property
    def is_open(self) -> bool:
        """True if it takes ranges."""
        return self.sink is not None and not self.is_claimed and not self._is_dropped

    def incomplete(self) -> IncompleteError:
        """Return the answer to a request that does not complete it."""
        return IncompleteError(Arrived(id=self._id, is_open=self.is_open, spans=self.spans))

    async def wait_until_open(self) -> None:
        """Wait a while for room, or for the end of its verification. Raises `OSError`."""
        await wait_while(lambda: not (self.is_open or self._is_dropped or self._failure), self.changed, WAIT_SECONDS)
        if self._failure is not None:
            raise self._failure

    async def receive(self, ranged: Ranged, buffers: asyncio.Semaphore, idle_seconds: float) -> int:
        """Keep all that arrives of a range, and return the number of those bytes. Raises `OSError`."""
        assert self.sink is not None
        assert ranged.move is not None
        new = _Range(self.sink, ranged.span)
        for older in self.ranges:
            if older.begin < new.end and new.begin < older.end:  # the sender has given it up
                older.interrupt()
        with self.used():
            self.ranges.add(new)
            try:
                with suppress(TimeoutError, Refusal):  # the answer tells how far it has come
                    async with asyncio.timeout(None) as new.limit, nullcontext() if self.sink.is_in_memory else buffers:
                        await _move_unless_idle(ranged.move, new, idle_seconds)
                new.limit = None
                await new.store()
                self._stored = joined([*self._stored, (new.begin, new.begin + new.received_bytes)])
            except OSError as error:
                self._failure = error
                raise
            finally:
                self.ranges.remove(new)
                self.heard_at = max(self.heard_at, new.heard_at)
        return new.received_bytes

    async def settle(self) -> None:
        """End the open ranges, so that no byte changes any more; refuse if one of them could not be stored."""
        self.interrupt()
        await wait_while(lambda: bool(self.ranges), self.changed, None)
        if self._is_dropped or not self.is_whole:
            raise Refusal(ErrorCode.TRUNCATED, "the upload was dropped; send it again")

    def interrupt(self) -> None:
        """End the requests for ranges. Their bytes stay."""
        for each in self.ranges:
            each.interrupt()

    @contextmanager
    def used(self) -> Iterator[None]:
        """Keep the sink open, even if the upload is dropped meanwhile."""
        self._num_users += 1
        try:
            yield
        finally:
            self._num_users -= 1
            self._close_if_unused()

    def drop(self) -> None:
        """Free the room, as soon as no request uses it."""
        self._is_dropped = True
        self._opening.cancel()
        self.interrupt()
        self._close_if_unused()

    def _close_if_unused(self) -> None:
        self.changed.set()
        if self._is_dropped and not self._num_users and self.sink is not None:
            self.sink.close()


async def _move_unless_idle(move: Callable[[Receiving, int], Awaitable[None]], into: _Range, seconds: float) -> None:
    """Move a range, and interrupt it once nothing has arrived for some time."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def check(seen_bytes: int) -> None:
        nonlocal timer
        if into.received_bytes == seen_bytes:
            into.interrupt()
        else:
            timer = loop.call_later(seconds, check, into.received_bytes)

    timer = loop.call_later(seconds, check, 0)
    try:
        await move(into, into.end - into.begin)
    finally:
        timer.cancel()


class PartialUploads:
    """The partial upload of each sender. One that receives nothing for ``idle_seconds`` counts as silent."""

    def __init__(self, area: StagingArea, idle_seconds: float) -> None:
        self._area = area
        self._idle_seconds = idle_seconds
        self._uploads: dict[Hashable, PartialUpload] = {}
        self._buffers = asyncio.Semaphore(MAX_BUFFERS)
        area.when_full = self._drop_silent

    @asynccontextmanager
    async def whole(
        self, sender: Hashable, ranged: Ranged, count: Callable[[int], None]
    ) -> AsyncIterator[PartialUpload]:
        """Serve a request, and yield the upload if it is a question and all bytes have arrived.

        The upload stays if the body is left by a cancellation, is dropped after an error, and otherwise its sink is
        the caller's. ``count`` gets the number of bytes that a range has brought.

        Raises:
            IncompleteError: The usual end of a request.
            Refusal: ``truncated``: the upload is not open; ``storage-full``.
        """
        upload = self._find(sender, ranged)
        try:
            if ranged.move is None:
                await upload.wait_until_open()
            elif upload.is_open:
                count(await upload.receive(ranged, self._buffers, self._idle_seconds))
        except OSError as error:
            self.drop(sender, upload)
            raise Refusal(ErrorCode.STORAGE_FULL, f"the upload cannot be staged: {error}") from error
        if ranged.move is not None or not upload.is_open or not upload.is_whole:
            raise upload.incomplete()
        with upload.used():
            upload.is_claimed = True
            try:
                await upload.settle()
                yield upload
                upload.sink = None
                self.drop(sender, upload)
            except Exception:
                self.drop(sender, upload)
                raise
            finally:
                upload.is_claimed = False

    def _find(self, sender: Hashable, ranged: Ranged) -> PartialUpload:
        """Return the upload of a request. Only a question begins one, since a range may be late."""
        upload = self._uploads.get(sender)
        if upload is not None and len(upload.spans) > MAX_SPANS:
            self.drop(sender)
            raise Refusal(ErrorCode.BAD_REQUEST, f"the upload has more than {MAX_SPANS} gaps; send its ranges in order")
        if upload is not None and upload.key == (ranged.name, ranged.length):
            return upload
        if ranged.move is not None:
            raise Refusal(ErrorCode.TRUNCATED, "this upload is not open; ask for its state first")
        self.drop(sender)
        self._uploads[sender] = PartialUpload(ranged, self._area)
        return self._uploads[sender]

    def drop(self, sender: Hashable, only: PartialUpload | None = None) -> None:
        """Drop the upload of a sender, unless it is a newer one than ``only``."""
        if sender in self._uploads and only in (None, self._uploads[sender]):
            self._uploads.pop(sender).drop()

    def drop_all(self) -> None:
        """Drop all uploads."""
        for sender in list(self._uploads):
            self.drop(sender)

    def _drop_silent(self) -> None:
        """Drop the upload that has been silent for longest, to make room."""
        paused = {
            sender: upload.heard_at for sender, upload in self._uploads.items() if upload.is_open and not upload.ranges
        }
        sender = min(paused, key=paused.__getitem__, default=None)
        if sender is not None and time.monotonic() - paused[sender] > self._idle_seconds:
            self.drop(sender)
