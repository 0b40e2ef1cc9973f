"""Verify each part of a checkpoint whenever it is read back, since a disk may damage it days after its commit.

A digest needs the whole file, but rounds and downloads read ranges. So the pass that takes the digest also takes a
checksum of each *page*. They stay in memory: 8 bytes for 64 KiB.
"""

import io
from array import array
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NoReturn

import xxhash
from typing_extensions import override

PAGE_BYTES: Final = 64 << 10


class Pages:
    """The checksums of a file's pages."""

    def __init__(self) -> None:
        self.checksums = array("Q")
        self.total_bytes = 0

    def taken_from(self, blocks: Iterable[memoryview]) -> Iterator[memoryview]:
        """Pass on the bytes of the file, and take their checksums."""
        for block in blocks:
            rest = block
            while rest:
                filled_bytes = self.total_bytes % PAGE_BYTES
                if not filled_bytes:
                    hasher = xxhash.xxh3_64()
                    self.checksums.append(0)
                part = rest[: PAGE_BYTES - filled_bytes]
                hasher.update(part)
                self.checksums[-1] = hasher.intdigest()
                self.total_bytes += len(part)
                rest = rest[len(part) :]
            yield block


class CheckedFile(io.BufferedReader):
    """A file that gives only the bytes that were committed. ``refuse`` is called with the problem with any others."""

    def __init__(self, file: io.FileIO, pages: Pages, refuse: Callable[[str], NoReturn]) -> None:
        super().__init__(file)
        self._pages = pages
        self._refuse = refuse

    @override
    def read(self, size: int | None = -1) -> bytes:
        return bytes(self._checked(self._pages.total_bytes if size is None or size < 0 else size))

    @override
    def readinto(self, buffer: Any) -> int:
        data = self._checked(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def _checked(self, count: int) -> memoryview:
        """Read the pages around the next bytes, and return those bytes."""
        begin = self.tell()
        end = min(begin + count, self._pages.total_bytes)
        starts = range(begin - begin % PAGE_BYTES, end, PAGE_BYTES)
        self.seek(starts.start)
        data = memoryview(super().read(len(starts) * PAGE_BYTES))
        for start in starts:
            page = data[start - starts.start :][:PAGE_BYTES]
            if xxhash.xxh3_64_intdigest(page) != self._pages.checksums[start // PAGE_BYTES]:
                self._refuse(f"{self.name} is damaged: the bytes from {start} on differ from the committed ones")
        self.seek(end)
        return data[begin - starts.start : end - starts.start]
