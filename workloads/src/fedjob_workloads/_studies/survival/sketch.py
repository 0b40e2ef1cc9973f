"""Find the union of the sites' keys from one sum.

This is the table of Goodrich and Mitzenmacher, "Invertible Bloom Lookup Tables", Allerton 2011. Each key is added to
three cells. A cell that holds only one key gives it away, and removing that key frees further cells.
"""

from typing import Any, Final

import numpy as np

LIMB_BITS: Final = 21
"""A key is a row of whole numbers of this size, so that float64 holds the sum of 2^32 of them."""
_PARTS: Final = 3
_MAX_PASSES: Final = 200


def sketch_shape(capacity: int, limbs: int) -> tuple[int, int]:
    """Return the shape for some number of distinct keys. A cell has a count, the key, and two checksums."""
    return _PARTS * (capacity * 9 // 20 + 32), limbs + 3


def sketch(keys: Any, counts: Any, cells: int, salt: int) -> Any:
    """Return the table in which each key occurs as often as ``counts`` says."""
    places, checksums = _hashed(keys, cells, salt)
    entries = np.column_stack([np.ones_like(counts), keys, checksums]) * counts[:, None]
    table = np.zeros((cells, entries.shape[1]), dtype=np.int64)
    for part in places.T:
        np.add.at(table, part, entries)
    return table


def listed(total: Any, salt: int) -> tuple[Any, Any] | None:
    """Return the keys of a sum of tables with their counts; ``None`` if they are too many, or rarely by chance."""
    table, found = total.astype(np.int64), []
    for _ in range(_MAX_PASSES):
        used = table[table[:, 0] > 0]
        means, rest = np.divmod(used[:, 1:], used[:, :1])
        is_single = ~rest.any(axis=1) & (_hashed(means[:, :-2], len(table), salt)[1] == means[:, -2:]).all(axis=1)
        keys, first = np.unique(means[is_single, :-2], axis=0, return_index=True)
        found.append((keys, used[is_single, 0][first]))
        if not len(keys):
            break
        table -= sketch(*found[-1], len(table), salt)
    keys, counts = map(np.concatenate, zip(*found, strict=True))
    return None if table.any() else (keys, counts)


def _hashed(keys: Any, cells: int, salt: int) -> tuple[Any, Any]:
    state: Any = _mixed(np.arange(_PARTS + 2, dtype=np.uint64) + (salt << 8))
    for limb in keys.astype(np.uint64).T:
        state = _mixed(state + limb[:, None])
    numbers, width = (state >> (64 - LIMB_BITS)).astype(np.int64), cells // _PARTS
    return numbers[:, :_PARTS] % width + width * np.arange(_PARTS), numbers[:, _PARTS:]


def _mixed(words: Any) -> Any:
    """The output function of SplitMix64."""
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        words = (words ^ (words >> shift)) * np.uint64(factor)
    return words ^ (words >> 31)
