"""The bytes of a party's update, which are read from memory as long as they are there, and otherwise from its file.

A party reads them several times: to sign their tag, to store them, and to mask them. The first pass notes a checksum of
each block, and every later read is verified against these. So a read gives the bytes that were announced, or fails.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias

import xxhash

from fedjob_client._training.encoding import range_reader
from fedjob_client.errors import ClientError
from fedjob_protocol._codes.reasons import Reason

LARGE_BYTES: Final = 2 << 20
"""Up to this size, the bytes are never freed."""
PASS_BYTES: Final = 256 << 10
"""So many bytes stay in the CPU's cache from their source to their destination."""
BLOCK_BYTES: Final = 32 << 10
"""The bytes that share a checksum. Every read is widened to whole blocks."""
_CHECKSUM_BYTES: Final = 16

Source: TypeAlias = Callable[[int, int], bytes]
"""Returns a copy of the bytes between two offsets, or raises `InputLostError`."""


class InputLostError(ClientError):
    """The source of an input is gone, or has other bytes than before."""

    reason = Reason.TRANSFER_FAILED

    def __init__(self, problem: str) -> None:
        super().__init__(f"this party's update {problem}; the next attempt trains again")


class LargeData:
    """Bytes in memory, on disk, or both. All that reads them raises `InputLostError`."""

    def __init__(self, size: int, *, in_memory: Source | None = None, stored: Source | None = None) -> None:
        self.size = size
        self.stored = stored
        """Reads the copy on disk, once there is one."""
        self._in_memory = in_memory
        self._checksums: bytes | None = None
        self._hasher = xxhash.xxh3_128()
        """The hash of all bytes, after the first pass."""

    @classmethod
    def of(cls, blocks: Sequence[memoryview]) -> "LargeData":
        """Return the bytes of some blocks of memory, without a copy."""
        read = range_reader(blocks)
        return cls(sum(map(len, blocks)), in_memory=lambda begin, end: b"".join(read(begin, end)))

    def read(self, begin: int, end: int) -> memoryview:
        """Return the bytes between two offsets. After the first pass, any thread may call this."""
        in_memory = self._in_memory
        source = in_memory or self.stored
        if source is None:
            raise InputLostError("is no longer in memory")
        if self._checksums is None:
            return memoryview(source(begin, end))
        first = begin // BLOCK_BYTES
        last = -(-end // BLOCK_BYTES)  # rounded up
        offset = first * BLOCK_BYTES
        data = memoryview(source(offset, min(last * BLOCK_BYTES, self.size)))
        if _checksums_of(data) != self._checksums[first * _CHECKSUM_BYTES : last * _CHECKSUM_BYTES]:
            where = "in memory" if in_memory else "in its state folder"
            raise InputLostError(f"has changed {where} since it was announced")
        return data[begin - offset : end - offset]

    def blocks(self) -> Iterator[memoryview]:
        """Make a pass over all bytes."""
        is_first = self._checksums is None
        hasher = xxhash.xxh3_128()
        checksums = []
        for begin in range(0, self.size, PASS_BYTES):
            data = self.read(begin, min(begin + PASS_BYTES, self.size))
            if is_first:
                hasher.update(data)
                checksums.append(_checksums_of(data))
            yield data
        if is_first:
            self._hasher = hasher
            self._checksums = b"".join(checksums)

    def hasher(self) -> xxhash.xxh3_128:
        """Return a hash that has taken all bytes, from the first pass."""
        if self._checksums is None:
            for _block in self.blocks():
                pass
        return self._hasher.copy()

    def free(self) -> None:
        """Give up large bytes in memory, even if this object is still referred to."""
        if self.size > LARGE_BYTES:
            self._in_memory = None


def _checksums_of(data: memoryview) -> bytes:
    begins = range(0, len(data), BLOCK_BYTES)
    return b"".join(xxhash.xxh3_128_digest(data[begin : begin + BLOCK_BYTES]) for begin in begins)
