"""Small helpers for the flat arrays in which boosted trees keep their nodes, bins and sets of categories.

Parts of different sizes follow each other in one array, and `offsets` finds them: the sizes 3 and 2 give 0, 3 and 5.
A set of categories has one bit for each level, in *words* of 32 bits: the levels 0 and 2 are the single word 5.
"""

from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

Array: TypeAlias = NDArray[Any]

WORD: Final = 32
"""A set of categories is stored as whole numbers of so many bits."""


def offsets(sizes: Array) -> Array:
    """Return where each of several parts begins, and where the last one ends."""
    result = np.zeros(len(sizes) + 1, np.int64)
    np.cumsum(sizes, out=result[1:])
    return result


def words_for(levels: Any) -> Any:
    """Return the number of words in a set of categories, for one number of levels or an array of them."""
    return (levels + WORD - 1) // WORD


def as_bits(words: Any) -> Array:
    """Return 0 or 1 for each level of a set."""
    as_bytes = np.asarray(words).astype("<u4").view(np.uint8)  # little-endian, so that level 0 comes first
    return np.unpackbits(as_bytes, bitorder="little")


def as_words(bits: Array) -> tuple[int, ...]:
    """Return the words of the set of those levels whose entry is not 0."""
    padded = np.zeros(words_for(len(bits)) * WORD, np.uint8)
    padded[: len(bits)] = bits
    return tuple(np.packbits(padded, bitorder="little").view("<u4").tolist())
