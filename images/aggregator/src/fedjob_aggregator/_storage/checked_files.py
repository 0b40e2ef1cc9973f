"""Verify each part of a checkpoint whenever it is read back, since a disk may damage it days after its commit.

A digest needs the whole file, but rounds and downloads read ranges. So the pass that takes the digest also takes a
checksum of each *page*. They stay in memory: 8 bytes for 64 KiB.
"""

import io
import math
import os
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
        if (size := os.fstat(file.fileno()).st_size) != pages.total_bytes:
            self.close()
            refuse(f"{file.name} has {size} bytes, but {pages.total_bytes} were committed")

    @override
    def read(self, size: int | None = -1) -> bytes:
        begin = self.tell()
        data = super().read(size)
        self._check(begin, memoryview(data))
        return data

    @override
    def readinto(self, buffer: Any) -> int:
        begin = self.tell()
        count = super().readinto(buffer)
        self._check(begin, memoryview(buffer)[:count])
        return count

    def _check(self, begin: int, data: memoryview) -> None:
        """Verify the bytes that were just read, with the rest of their first and last page."""
        end = begin + len(data)
        after = super().read(-end % PAGE_BYTES)
        self.seek(begin - begin % PAGE_BYTES)
        before = super().read(begin % PAGE_BYTES)
        self.seek(end)
        found = Pages()
        list(found.taken_from([memoryview(before), data, memoryview(after)]))
        if found.checksums != self._pages.checksums[begin // PAGE_BYTES : math.ceil(end / PAGE_BYTES)]:
            self._refuse(f"{self.name} is damaged: a page with its bytes {begin} to {end} has another checksum")
