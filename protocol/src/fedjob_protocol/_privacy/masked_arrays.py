"""Mask and unmask the inputs to a round, frame by frame.

An input has up to three *parts*, each with keys of its own:

- ``sums``: the weighted tensors, as integers modulo 2^64;
- ``levels``: those among them that are rounded to shared units, in a *ring* just wide enough for their total. Five
  clients with the levels -1, 0 and 1 have one of 11 totals, so they add modulo 2^4;
- ``wide``: the exact tensors, as in `masks`.

The body of the upload is a row of *frames*. A frame has consecutive values of one part, then a zero of at least 64
bits, whose total shows whether all masks are gone, and last a checksum. Its masks begin at a counter of their own, so
any frame can be made alone, at any time.

The masks that pairs of parties share cancel in the total. The aggregator removes the rest, each party's self mask, once
the parties have revealed its seed.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from typing import Final, NamedTuple

import numpy as np
import xxhash
from cryptography.hazmat.primitives.ciphers import CipherContext

from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._numerics.bit_planes import packed_bytes
from fedjob_protocol._numerics.fixed_point import SUM_BYTES
from fedjob_protocol._numerics.grid import top_level
from fedjob_protocol._privacy.identities import derived
from fedjob_protocol._privacy.masks import WIDE_BYTES, Masks, keystream

BLOCK_BYTES: Final = 128 << 10
"""A block, its mask and the zeros stay in the CPU's cache while all masks are applied."""
CHECKSUM_BYTES: Final = 16
FRAME_SUMS: Final = ((1 << 20) - CHECKSUM_BYTES) // SUM_BYTES - 1
"""The values of a full frame of sums. It has 1 MiB, as do the blocks in which a body is sent."""
FRAME_LEVELS: Final = 1 << 19
_ZEROS: Final = memoryview(bytes(BLOCK_BYTES))


class Part(StrEnum):
    """A part of an input."""

    SUMS = "sums"
    LEVELS = "levels"
    WIDE = "wide"

    def masks(self, masks: Masks) -> Masks:
        """Derive the masks of this part. One key must never mask two parts."""
        added = tuple(derived(key, f"mask/{self}") for key in masks.added)
        subtracted = tuple(derived(key, f"mask/{self}") for key in masks.subtracted)
        return Masks(added=added, subtracted=subtracted)


class Frame(NamedTuple):
    """The place of a frame."""

    number: int
    """Counted over all parts."""
    part: Part
    values: slice
    """The indices of its values in the part."""
    begin: int
    """Its offset in the body."""
    checked_bytes: int
    """Its length without the checksum."""

    @property
    def end(self) -> int:
        """The offset of the next frame."""
        return self.begin + self.checked_bytes + CHECKSUM_BYTES

    def hasher(self) -> xxhash.xxh3_128:
        """Return the hash that gives the checksum of its bytes, which fits no other place."""
        return xxhash.xxh3_128(seed=self.number)


@dataclass(frozen=True, kw_only=True)
class MaskedForm:
    """The number of values in each part, which is the same for all inputs to an attempt."""

    sums: int
    levels: int
    wide: int
    level_bits: int
    """The bits of one client's level."""
    clients: int
    """The number of clients in the roster."""

    @property
    def top_total(self) -> int:
        """The highest total of levels. There are as many below zero."""
        return top_level(self.level_bits) * self.clients if self.levels else 0

    @property
    def ring_bits(self) -> int:
        """The bits of a masked level."""
        return (2 * self.top_total).bit_length()

    @cached_property
    def frames(self) -> list[Frame]:
        """All frames, in order."""
        frames: list[Frame] = []

        def append(part: Part, first: int, count: int, size: int) -> None:
            begin = frames[-1].end if frames else 0
            frames.append(Frame(len(frames), part, slice(first, first + count), begin, size))

        for first in range(0, self.sums, FRAME_SUMS):
            count = min(FRAME_SUMS, self.sums - first)
            append(Part.SUMS, first, count, SUM_BYTES * (count + 1))
        for first in range(0, self.levels, FRAME_LEVELS):
            count = min(FRAME_LEVELS, self.levels - first)
            append(Part.LEVELS, first, count, packed_bytes(count, self.ring_bits) + SUM_BYTES)
        if self.wide:
            append(Part.WIDE, 0, self.wide, WIDE_BYTES * (self.wide + 1))
        return frames


def apply_masks(arrays: Iterable[AnyArray], masks: Masks, frame: int = 0) -> None:
    """Apply the masks of a frame in place to flat integer arrays that follow one another. Each wraps in its type."""
    streams: list[tuple[np.ufunc, CipherContext]] = [(np.add, keystream(key, frame)) for key in masks.added]
    streams += [(np.subtract, keystream(key, frame)) for key in masks.subtracted]
    buffer = np.empty(BLOCK_BYTES + 16, np.uint8)  # update_into wants room for one more block of the cipher
    for array in arrays:
        block_values = BLOCK_BYTES // array.itemsize
        for begin in range(0, array.size, block_values):
            block = array[begin : begin + block_values]
            zeros = _ZEROS[: block.nbytes]
            mask = buffer[: block.nbytes].view(array.dtype.newbyteorder("<"))
            for combine, stream in streams:
                stream.update_into(zeros, buffer.data)  # encrypted zeros are the stream itself
                combine(block, mask, out=block)
