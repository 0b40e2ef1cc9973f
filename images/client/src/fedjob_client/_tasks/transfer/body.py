"""The body of an upload: an update in memory, or bytes that are read only when they are sent."""

import asyncio
import errno
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from typing import TypeAlias

from fedjob_client._remote.disk_space import DiskError
from fedjob_client._remote.pieces import fetched_blocks
from fedjob_client._remote.shared_memory import uses_disk
from fedjob_client._training.encoding import EncodedUpdate, read_range
from fedjob_protocol._numerics.tensors import BLOCK_BYTES
from fedjob_protocol.aggregator_api import TrainingReport


@dataclass(frozen=True, slots=True, kw_only=True)
class LazyBody:
    """A body that is not in memory. Any range may be read any number of times, and always has the same bytes."""

    size: int
    digest: str
    """``xxh3-128:<hex>``."""
    read: Callable[[int, int], bytes]
    """Returns the bytes between two offsets, or raises `OSError`. It is called in threads, perhaps several at once."""
    examples: int = 0
    report: TrainingReport = field(default_factory=TrainingReport)


Body: TypeAlias = EncodedUpdate | LazyBody


def for_ranges(update: Body) -> Body:
    """Return a body whose ranges are found quickly. A sharded model has too many blocks to search them for each."""
    if isinstance(update, LazyBody) or not uses_disk():
        return update
    read_blocks = read_range(update)

    def read(begin: int, end: int) -> bytes:
        try:
            return b"".join(read_blocks(begin, end))
        except DiskError as error:
            raise OSError(errno.EIO, error.public) from error

    return LazyBody(size=update.size, digest=update.digest, read=read, examples=update.examples, report=update.report)


def piece_of(body: Body, begin: int, end: int) -> Body:
    """Return the body between two offsets, without a copy. It keeps the digest of the whole."""
    if isinstance(body, LazyBody):
        read = body.read
        return replace(body, size=end - begin, read=lambda first, last: read(begin + first, begin + last))
    blocks = []
    offset = 0
    for block in body.blocks:
        if offset < end and begin < offset + len(block):
            blocks.append(memoryview(block)[max(begin - offset, 0) : end - offset])
        offset += len(block)
    return replace(body, blocks=tuple(blocks), size=end - begin)


async def blocks_of(body: Body) -> AsyncIterator[bytes | memoryview]:
    """Yield the bytes of a body in order. A `LazyBody` is computed outside the event loop."""
    if isinstance(body, LazyBody):
        for begin in range(0, body.size, BLOCK_BYTES):
            yield await asyncio.to_thread(body.read, begin, min(begin + BLOCK_BYTES, body.size))
    else:
        for block in fetched_blocks(body.blocks):
            yield block
