"""Room for uploads: in memory, or in unnamed files beside the checkpoints.

A *sink* holds the body of one upload until it is added to the round's sums. It is filled on the event loop and drained,
block by block, by one worker thread at a time. Once it is full, the thread that adds it can read its bytes again.
An upload in ranges fills its sink in any order, through `Sink.window` or `Sink.write_at`.
"""

import asyncio
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

import numpy as np

from fedjob_aggregator._storage.disk import read_blocks, write_all

MEMORY_BLOCK_BYTES: Final = 4 << 20
"""Bytes that are verified at a time while the rest is still arriving."""
DISK_BLOCK_BYTES: Final = 1 << 20
"""An upload that is staged on disk needs two blocks of this size in memory."""
MINIMUM_BUDGET_BYTES: Final = 64 << 20
"""Budget for small models: many tiny updates at once should neither go to disk nor wait."""
UPDATES_ON_DISK: Final = 2
"""So many updates keep a fast network busy. Further ones wait."""
PATIENCE_SECONDS: Final = 5.0
"""If no upload ends in this time, the senders' links may be what is slow. Others then start, if the volume has room."""


class Sink:
    """A body that stays in memory, or passes through two blocks into an unnamed file, which no crash leaves behind.

    Args:
        total_bytes: Length of the body.
        memory: For the whole body, or for two blocks before a file.
        block_bytes: Size of the blocks in which the body is taken.
        file: For the body; ``None``: it stays in memory.
        give_back: Called with the sink and its memory when it is closed.
    """

    def __init__(
        self,
        total_bytes: int,
        memory: memoryview,
        block_bytes: int = MEMORY_BLOCK_BYTES,
        *,
        file: IO[bytes] | None = None,
        give_back: Callable[["Sink", memoryview], None] | None = None,
    ) -> None:
        self.total_bytes = total_bytes
        self.is_held = False
        """True if it stays open until the round is committed."""
        self._memory = memory
        self._block_bytes = block_bytes
        self._file = file
        self._give_back = give_back
        self._received = 0
        self._taken = 0
        self._stored_blocks = 0
        self._placed_bytes = 0
        self._seeking = threading.Lock()

    @property
    def is_in_memory(self) -> bool:
        """True if it has no file."""
        return self._file is None

    @property
    def stored_bytes(self) -> int:
        """The length of the file so far."""
        return min(self._stored_blocks * self._block_bytes + self._placed_bytes, self.total_bytes)

    def window(self, begin: int, end: int) -> memoryview | None:
        """Return the memory of a range; ``None`` if the body is in a file."""
        return self._memory[begin:end] if self._file is None else None

    def write_at(self, offset: int, block: memoryview) -> None:
        """Write bytes into the file, in any thread. Raises `OSError`."""
        assert self._file is not None
        with self._seeking:
            self._file.seek(offset)
            write_all(self._file.write, block)
            self._placed_bytes += len(block)

    def space(self) -> memoryview:
        """Return the memory for the next bytes; empty while both blocks before a file are full."""
        number, begin = divmod(self._received, self._block_bytes)
        if self._file is not None and number - self._stored_blocks == 2:
            return memoryview(b"")
        missing_bytes = self.total_bytes - self._received
        return self._block(number)[begin : begin + missing_bytes]

    def advance(self, count: int) -> None:
        """Count bytes that were written to `space`."""
        self._received += count

    def ready_bytes(self) -> int:
        """Return the length of the full blocks that were not taken yet; the body's last block may be shorter."""
        received = self._received  # read once: a worker calls this while the event loop advances
        in_partial_block = 0 if received == self.total_bytes else received % self._block_bytes
        return received - in_partial_block - self._taken

    def take(self) -> memoryview | None:
        """Return the next full block, or in memory all full blocks; `store` the result before taking more."""
        rest = self._memory[self._taken :] if self._file is None else self._block(self._taken // self._block_bytes)
        block = rest[: self.ready_bytes()]
        self._taken += len(block)
        return block or None

    def _block(self, number: int) -> memoryview:
        """Return the memory of a block of the body. With a file, the blocks use two buffers in turn."""
        begin = self._block_bytes * (number if self._file is None else number % 2)
        return self._memory[begin : begin + self._block_bytes]

    def store(self, block: memoryview) -> None:
        """Write the block that was taken last to the file, if there is one; called in a worker thread.

        Raises:
            OSError: The disk is full, for example.
        """
        if self._file is not None:
            write_all(self._file.write, block)
            self._stored_blocks += 1

    def blocks(self, begin: int, end: int) -> Iterator[memoryview]:
        """Yield the bytes from ``begin`` to ``end``; each block is valid until the next one.

        Raises:
            OSError: The file cannot be read.
        """
        if self._file is None:
            yield self._memory[begin:end]
        else:
            yield from read_blocks(self._file, begin, end)

    def close(self) -> None:
        """Free memory and disk space; may be called twice."""
        if self._file is not None:
            self._file.close()
        if self._give_back is not None:
            self._give_back(self, self._memory)
            self._give_back = None
        self._memory = memoryview(b"")  # a refusal's traceback keeps the sink alive until the garbage collector runs
        self._memory.release()  # any further use is an error


class StagingArea:
    """Open sinks in memory as long as the budget lasts, and on disk beyond it. Used on the event loop only.

    Memory is kept for the next uploads, since touching fresh memory takes as long as receiving into it.

    Args:
        folder: For files: next to the checkpoints, where there is room for a model.
        budget_bytes: Memory for uploads in progress; ``None``: as `expect` says, at least 64 MiB.
    """

    def __init__(self, folder: Path, budget_bytes: int | None) -> None:
        self._folder = folder
        self._fixed_budget = budget_bytes
        self._budget = MINIMUM_BUDGET_BYTES if budget_bytes is None else budget_bytes
        self._disk_budget = MINIMUM_BUDGET_BYTES
        self._in_memory: dict[Sink, int] = {}
        self._on_disk: set[Sink] = set()
        self._spares: list[memoryview] = []
        """Unused pieces of memory, all of one size."""
        self._freed = asyncio.Event()
        self.when_full: Callable[[], None] = lambda: None
        """May close a sink. It is called while a body has room neither in memory nor on the volume."""

    def expect(self, update_bytes: int) -> None:
        """Prepare for updates of up to this size."""
        self._disk_budget = max(MINIMUM_BUDGET_BYTES, UPDATES_ON_DISK * update_bytes)
        if self._fixed_budget is None:
            self._budget = max(MINIMUM_BUDGET_BYTES, update_bytes)
        self._trim_spares()

    async def wait_for_room(self, total_bytes: int) -> None:
        """Return once a body of this length should be opened. Raises `OSError`."""
        is_overdue = False
        while not self._has_room(total_bytes, is_overdue=is_overdue):
            self._freed.clear()
            if is_overdue:
                self.when_full()
            is_overdue = True
            with suppress(TimeoutError):
                async with asyncio.timeout(PATIENCE_SECONDS):
                    await self._freed.wait()
                is_overdue = False

    def open(self, total_bytes: int) -> Sink:
        """Return a sink for a body of this length.

        Raises:
            OSError: It does not fit into memory, and the file cannot be created.
        """
        if not self._fits_memory(total_bytes):
            file = tempfile.TemporaryFile(dir=self._folder, buffering=0)  # noqa: SIM115 - closed by the sink
            block_bytes = min(DISK_BLOCK_BYTES, total_bytes)
            blocks = np.empty(2 * block_bytes, dtype=np.uint8).data
            sink = Sink(total_bytes, blocks, block_bytes, file=file, give_back=self._take_back)
            self._on_disk.add(sink)
            return sink
        if not self._fits_spare(total_bytes):
            self._spares = [np.empty(total_bytes, dtype=np.uint8).data]
        memory = self._spares.pop()
        sink = Sink(total_bytes, memory, give_back=self._take_back)
        self._in_memory[sink] = len(memory)
        return sink

    def _fits_spare(self, total_bytes: int) -> bool:
        return bool(self._spares) and len(self._spares[0]) >= total_bytes

    def _fits_memory(self, total_bytes: int) -> bool:
        return self._fits_spare(total_bytes) or sum(self._in_memory.values()) + total_bytes <= self._budget

    def _has_room(self, total_bytes: int, *, is_overdue: bool) -> bool:
        is_waiting_useless = all(sink.is_held for sink in (*self._in_memory, *self._on_disk))
        if is_waiting_useless or self._fits_memory(total_bytes):
            return True
        needed_bytes = total_bytes + sum(sink.total_bytes for sink in self._on_disk)
        is_its_turn = is_overdue or not self._on_disk or needed_bytes <= self._disk_budget
        written_bytes = sum(sink.stored_bytes for sink in self._on_disk)
        return is_its_turn and needed_bytes - written_bytes <= shutil.disk_usage(self._folder).free

    def _take_back(self, sink: Sink, memory: memoryview) -> None:
        self._freed.set()
        self._on_disk.discard(sink)
        if self._in_memory.pop(sink, None) is not None:
            largest = max(map(len, (memory, *self._spares)))
            self._spares = [spare for spare in (memory, *self._spares) if len(spare) == largest]
            self._trim_spares()

    def _trim_spares(self) -> None:
        while self._spares and sum(map(len, self._spares)) + sum(self._in_memory.values()) > self._budget:
            self._spares.pop()
