"""Recover the union of the sites' keys, with their counts, from one sum of tables that have a fixed shape.

A survival study finds its event times in this way, since secure aggregation carries sums and no lists. The table, or
*sketch*, is that of Goodrich and Mitzenmacher, "Invertible Bloom Lookup Tables", Allerton 2011. A site adds each key,
with a count and checksums, to three *cells* that hashes of the key choose. A *salt* changes these hashes.

A cell with the count 2 and the sum 14 may hold 7 twice, or 5 and 9; the checksums tell which. A cell with only one key
gives that key away, and subtracting it from its three cells frees further ones. Keys have the shape ``(keys, limbs)``,
where a *limb* is a small integer, and a table has the shape ``(cells, 1 + limbs + 2)``.
"""

from typing import Any, Final

import numpy as np

LIMB_BITS: Final = 21
"""A key is a row of whole numbers of this size, so that float64 holds the sum of 2^32 of them."""
_PARTS: Final = 3
"""The table has so many equal parts, and a key has one cell in each."""
_CHECKSUMS: Final = 2
_MAX_PASSES: Final = 200


def sketch_shape(capacity: int, limbs: int) -> tuple[int, int]:
    """Return the shape for some number of distinct keys. A cell has a count, the key, and two checksums."""
    # That is 1.35 cells for each key, where a large table needs about 1.22. A small one needs the spare cells.
    cells = _PARTS * (capacity * 9 // 20 + 32)
    return cells, 1 + limbs + _CHECKSUMS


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
    table = total.astype(np.int64)
    all_keys = []
    all_counts = []
    for _ in range(_MAX_PASSES):
        keys, counts = _single_keys(table, salt)
        all_keys.append(keys)
        all_counts.append(counts)
        if not len(keys):
            break
        table -= sketch(keys, counts, len(table), salt)
    if table.any():
        return None
    return np.concatenate(all_keys), np.concatenate(all_counts)


def _single_keys(table: Any, salt: int) -> tuple[Any, Any]:
    """Return the keys that have a cell to themselves, with their counts."""
    is_used = table[:, 0] > 0  # column 0 has the counts
    used = table[is_used]
    counts = used[:, 0]
    # If a cell has a single key, dividing by the count gives that key and its checksums.
    means, remainders = np.divmod(used[:, 1:], counts[:, None])
    candidates = means[:, :-_CHECKSUMS]
    _, checksums = _hashed(candidates, len(table), salt)
    is_single = ~remainders.any(axis=1) & (checksums == means[:, -_CHECKSUMS:]).all(axis=1)
    keys, first_cells = np.unique(candidates[is_single], axis=0, return_index=True)
    return keys, counts[is_single][first_cells]


def _hashed(keys: Any, cells: int, salt: int) -> tuple[Any, Any]:
    """Return the cells of each key, ``(keys, 3)``, and its checksums, ``(keys, 2)``."""
    state: Any = _mixed(np.arange(_PARTS + _CHECKSUMS, dtype=np.uint64) + (salt << 8))
    for limb in keys.astype(np.uint64).T:
        state = _mixed(state + limb[:, None])
    numbers = (state >> (64 - LIMB_BITS)).astype(np.int64)
    width = cells // _PARTS
    part_starts = width * np.arange(_PARTS)
    places = numbers[:, :_PARTS] % width + part_starts
    checksums = numbers[:, _PARTS:]
    return places, checksums


def _mixed(words: Any) -> Any:
    """Scramble words of 64 bits with the output function of SplitMix64."""
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        words = (words ^ (words >> shift)) * np.uint64(factor)
    return words ^ (words >> 31)
