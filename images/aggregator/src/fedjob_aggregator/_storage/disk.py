"""Files: written durably, or unnamed ones for uploads that do not fit into memory.

A *sink* holds the body of one upload until it is added to the round's sums. It is filled on the event loop and drained,
block by block, by one worker thread at a time. Once it is full, the thread that adds it can read its bytes again.
"""

import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, Final

import numpy as np

from fedjob_protocol._storage.durable import DEFAULT_MODE, rename_over, replacing, sync_descriptor

TEMPORARY_SUFFIX: Final = ".tmp"
MEMORY_BLOCK_BYTES: Final = 4 << 20
"""Bytes that are verified at a time while the rest is still arriving."""
DISK_BLOCK_BYTES: Final = 1 << 20
"""An upload that is staged on disk needs two blocks of this size in memory."""
READ_BLOCK_BYTES: Final = 4 << 20
MINIMUM_BUDGET_BYTES: Final = 64 << 20
"""Budget for small models: many tiny updates at once should not go to disk."""


class Disk:
    """Write files so that after a crash each is either complete or absent."""

    def write_new(self, path: Path, blocks: Iterable[bytes | memoryview], *, mode: int = DEFAULT_MODE) -> None:
        """Write a file durably.

        Raises:
            OSError: The file could not be written, or is in place but perhaps not durable.
        """
        temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
        with replacing(path, temporary=temporary, mode=mode, sync=self.sync, rename=self.rename) as file:
            write_unbuffered = partial(os.write, file.fileno())
            for block in blocks:
                write_all(write_unbuffered, block)

    def sync(self, descriptor: int) -> None:
        """Make the content of a file durable."""
        sync_descriptor(descriptor)

    def rename(self, temporary: Path, path: Path) -> None:
        """Replace a file by another one."""
        rename_over(temporary, path)

    def remove(self, path: Path) -> None:
        """Remove a file if it exists."""
        path.unlink(missing_ok=True)


def write_all(write: Callable[[memoryview], int | None], block: bytes | memoryview) -> None:
    """Write a whole block to a raw file, which may accept only a part at a time."""
    rest = memoryview(block)
    while rest:
        num_written = write(rest) or 0
        rest = rest[num_written:]


def read_blocks(file: IO[bytes], begin: int, end: int, block_bytes: int = READ_BLOCK_BYTES) -> Iterator[memoryview]:
    """Yield part of a file; each block is valid until the next one.

    Raises:
        OSError: The file cannot be read, or is shorter.
    """
    memory = memoryview(bytearray(min(block_bytes, end - begin)))
    file.seek(begin)
    while begin < end:
        block = memory[: min(len(memory), end - begin)]
        filled = 0
        while filled < len(block):
            count = file.readinto(block[filled:])  # type: ignore[attr-defined]  # raw and buffered files have it
            if not count:
                raise OSError(f"the file ends at byte {begin + filled}, {end} were expected")
            filled += count
        yield block
        begin += len(block)


# Staging of uploads


class Sink:
    """A body that stays in memory, or passes through two blocks into an unnamed file, which no crash leaves behind.

    Args:
        total_bytes: Length of the body.
        memory: For the whole body, or for two blocks before a file.
        block_bytes: Size of the blocks in which the body is taken.
        file: For the body; ``None``: it stays in memory.
        give_back: Called with the memory when the sink is closed.
    """

    def __init__(
        self,
        total_bytes: int,
        memory: memoryview,
        block_bytes: int = MEMORY_BLOCK_BYTES,
        *,
        file: IO[bytes] | None = None,
        give_back: Callable[[memoryview], None] | None = None,
    ) -> None:
        self.total_bytes = total_bytes
        self._memory = memory
        self._block_bytes = block_bytes
        self._file = file
        self._give_back = give_back
        self._received = 0
        self._taken = 0
        self._stored_blocks = 0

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
            self._give_back(self._memory)
            self._give_back = None
        self._memory = memoryview(b"")  # a refusal's traceback keeps the sink alive until the garbage collector runs
        self._memory.release()  # any further use is an error


class StagingArea:
    """Open sinks in memory as long as the budget lasts, and on disk beyond it. Used on the event loop only.

    One piece of memory is kept for the next upload, since touching fresh memory takes as long as receiving into it.

    Args:
        folder: For files: next to the checkpoints, where there is room for a model.
        budget_bytes: Memory for uploads in progress; ``None``: one update of the model, at least 64 MiB.
    """

    def __init__(self, folder: Path, budget_bytes: int | None) -> None:
        self._folder = folder
        self._fixed_budget = budget_bytes
        self._budget = MINIMUM_BUDGET_BYTES if budget_bytes is None else budget_bytes
        self._used = 0
        self._spare: memoryview | None = None

    def expect(self, update_bytes: int) -> None:
        """Prepare for updates of up to this size."""
        if self._fixed_budget is None:
            self._budget = max(MINIMUM_BUDGET_BYTES, update_bytes)

    def open(self, total_bytes: int) -> Sink:
        """Return a sink for a body of this length.

        Raises:
            OSError: It does not fit into memory, and the file cannot be created.
        """
        if self._spare is not None and len(self._spare) >= total_bytes:
            memory = self._spare
            self._spare = None
        elif self._used + total_bytes <= self._budget:
            memory = np.empty(total_bytes, dtype=np.uint8).data
            self._spare = None
        else:
            file = tempfile.TemporaryFile(dir=self._folder, buffering=0)  # noqa: SIM115 - closed by the sink
            block_bytes = min(DISK_BLOCK_BYTES, total_bytes)
            return Sink(total_bytes, np.empty(2 * block_bytes, dtype=np.uint8).data, block_bytes, file=file)
        self._used += len(memory)
        return Sink(total_bytes, memory, give_back=self._take_back)

    def _take_back(self, memory: memoryview) -> None:
        self._used -= len(memory)
        if self._spare is None or len(self._spare) < len(memory):
            self._spare = memory
