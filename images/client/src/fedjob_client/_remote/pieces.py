"""Make a pass over a model or an update that may be on disk, without holding more than a piece of it.

Arrays and blocks in memory are passed on as they are, so the same code serves all jobs. All functions may raise
`DiskError`.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import numpy as np

from fedjob_client._remote.shared_memory import Room, disk_bytes, fetched, is_on_disk, store, strided
from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._numerics.tensors import BLOCK_BYTES

PIECE_ELEMENTS: Final = 1 << 20
"""With smaller pieces, glibc returns the memory of each to the system, which triples the time of a pass."""


def pieces(array: AnyArray) -> Iterator[AnyArray]:
    """Yield an array in flat pieces if it is on disk, and otherwise whole."""
    return (piece for (piece,) in zipped_pieces(array))


def zipped_pieces(*arrays: AnyArray) -> Iterator[tuple[AnyArray, ...]]:
    """Yield the same `pieces` of some arrays of one shape."""
    if not any(map(is_on_disk, arrays)):
        yield arrays
        return
    for begin in range(0, arrays[0].size, PIECE_ELEMENTS):
        yield tuple(fetched(array.reshape(-1)[begin : begin + PIECE_ELEMENTS]) for array in arrays)


def every_nth(array: AnyArray, stride: int) -> AnyArray:
    """Return a sample of an array's elements."""
    values = array.reshape(-1)
    return fetched(values)[::stride] if values.nbytes <= BLOCK_BYTES else strided(values, stride)


def fetched_block(block: memoryview) -> memoryview:
    """Return a short block of bytes in memory."""
    return fetched(np.frombuffer(block, np.uint8)).data if is_on_disk(block) else block


def fetched_blocks(blocks: Iterable[memoryview]) -> Iterator[memoryview]:
    """Yield the bytes of some blocks of any length in memory."""
    for block in blocks:
        if is_on_disk(block):
            yield from (fetched_block(block[at : at + BLOCK_BYTES]) for at in range(0, len(block), BLOCK_BYTES))
        else:
            yield block


def mapped(
    function: Callable[..., AnyArray], arrays: tuple[AnyArray, ...], dtype: np.dtype[Any], room: Room
) -> AnyArray:
    """Return an elementwise function of some arrays of one shape, as a new array in a room."""
    result = room.empty(arrays[0].shape, dtype)
    unfilled = result.reshape(-1)
    for parts in zipped_pieces(*arrays):
        store(unfilled[: parts[0].size], function(*parts).reshape(-1))
        unfilled = unfilled[parts[0].size :]
    return result


def zeros(shape: tuple[int, ...], room: Room) -> AnyArray:
    """Return float32 zeros, which are on disk if the room is."""
    result = room.empty(shape, np.dtype(np.float32))
    if not is_on_disk(result):
        return np.zeros(shape, np.float32)  # takes no memory while it is only read
    for begin in range(0, result.size, PIECE_ELEMENTS):
        piece = result.reshape(-1)[begin : begin + PIECE_ELEMENTS]
        store(piece, np.zeros(piece.size, np.float32))
    return result


class Spool:
    """Keeps computed blocks of at most ``length`` bytes in all: on disk if the model is, and otherwise as they are."""

    def __init__(self, length: int) -> None:
        self._rest = disk_bytes(length)

    def kept(self, block: memoryview) -> memoryview:
        """Return a lasting block with the same bytes."""
        if self._rest is None:
            return block
        place = self._rest[: len(block)]
        self._rest = self._rest[len(block) :]
        store(place, np.frombuffer(block, np.uint8))
        return place.data


def joined_on_disk(blocks: Iterable[bytes | memoryview], length: int) -> memoryview | None:
    """Return some blocks as one piece on disk; ``None``, without taking any, if the model is not kept there."""
    whole = disk_bytes(length)
    if whole is None:
        return None
    filled = 0
    for block in blocks:
        store(whole[filled : filled + len(block)], np.frombuffer(block, np.uint8))
        filled += len(block)
    return whole[:filled].data
