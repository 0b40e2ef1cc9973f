"""Mask and unmask the updates of a secure sum, which are arrays of integers modulo 2^64.

Each party calls `masked_blocks` before its upload. The masks that pairs of parties share cancel in the total. The
aggregator removes the rest, each party's self mask, with `unmask_array` once the parties have revealed its seed. Every
input ends with a zero, whose total shows whether all masks are gone.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Final

import numpy as np
from cryptography.hazmat.primitives.ciphers import CipherContext

from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._numerics.fixed_point import SUM_BYTES, SUM_TYPE
from fedjob_protocol._privacy.masks import Masks, MasksError, keystream, removal

BLOCK_ELEMENTS: Final = 1 << 14
"""A block, its mask and the zeros stay in the CPU's cache while all masks are applied."""


def _masking(masks: Masks) -> Callable[[Sums], None]:
    """Return a function that applies masks in place. Each call continues them where the last one has ended."""
    streams: list[tuple[np.ufunc, CipherContext]] = [(np.add, keystream(key)) for key in masks.added]
    streams += [(np.subtract, keystream(key)) for key in masks.subtracted]
    zeros = memoryview(bytes(SUM_BYTES * BLOCK_ELEMENTS))
    buffer = bytearray(len(zeros) + 16)  # update_into wants room for one more block of the cipher
    mask = np.frombuffer(buffer, dtype=SUM_TYPE)  # a view, which each update_into refills

    def apply(array: Sums) -> None:
        for begin in range(0, array.size, BLOCK_ELEMENTS):
            block = array[begin : begin + BLOCK_ELEMENTS]
            for combine, stream in streams:
                stream.update_into(zeros[: SUM_BYTES * block.size], buffer)  # encrypted zeros are the stream itself
                combine(block, mask[: block.size], out=block)

    return apply


def apply_masks(arrays: Iterable[Sums], masks: Masks) -> None:
    """Apply masks in place to arrays that follow one another."""
    apply = _masking(masks)
    for array in arrays:
        apply(array)


def masked_blocks(blocks: Iterable[bytes | memoryview], masks: Masks) -> Iterator[memoryview]:
    """Yield what a party sends for an encoded array, which comes in blocks of whole values."""
    apply = _masking(masks)
    final_zero = bytes(SUM_BYTES)
    for block in chain(blocks, [final_zero]):
        masked = np.frombuffer(block, dtype=SUM_TYPE).copy()
        apply(masked)
        yield masked.view(np.uint8).data


def unmask_array(total: Sums, check: Sums, seeds: Iterable[str]) -> None:
    """Remove the self masks in place from a sum of masked arrays. Raises `MasksError` if any mask is left.

    ``check`` has the sum's last element, to which every party has added a zero, and ``total`` all others.
    """
    apply_masks([total, check], removal(seeds))
    if check.any():
        raise MasksError
