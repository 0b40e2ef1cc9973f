"""Recognise rows across versions of a file, and compare the sets of rows of two jobs. Pure."""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.tables._strict.whole_file import WholeFile

ANALYSED: Final = "analysed"
GROUP: Final = "group"
_MULTIPLIER: Final = np.uint64(0x9E3779B97F4A7C15)


class RowSet(NamedTuple):
    """Rows over which a job sums."""

    kind: str
    """`ANALYSED`, `GROUP`, or any other name for sets that are compared only with those of that name."""
    rows: Array
    """Positions in the file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """The sets of one job, in a form that does not depend on the order of the file."""

    tokens: Array
    """One for each row of the file, ascending."""
    kinds: Sequence[str]
    members: Array
    """For each set, a flag for each token. The first set has the analysed rows."""


def row_digests(file: WholeFile, columns: Iterable[str], key: bytes) -> Array:
    """Return a keyed hash of each row. If the file lacks one of the columns, it matches no hash that had it."""
    mixed = np.zeros(file.rows, dtype=np.uint64)
    for name in columns:
        mixed = (mixed ^ (mixed >> np.uint64(29)) ^ file.cells.get(name, np.uint64(1 << 63))) * _MULTIPLIER
    digests = (hashlib.blake2b(each.to_bytes(8), key=key, digest_size=8).digest() for each in mixed.tolist())
    return np.frombuffer(b"".join(digests), dtype="<u8")


def usage_of(digests: Array, sets: Sequence[RowSet]) -> Usage:
    """Describe some sets. Equal rows get consecutive tokens, of which a set has the first ones."""
    distinct, codes, counts = np.unique(digests, return_inverse=True, return_counts=True)
    ranks = np.arange(len(digests)) - np.repeat(np.cumsum(counts) - counts, counts)
    members = [ranks < np.repeat(np.bincount(codes[each.rows], minlength=len(counts)), counts) for each in sets]
    tokens = np.repeat(distinct, counts) + ranks.astype(np.uint64)
    return Usage(tokens=tokens, kinds=[each.kind for each in sets], members=np.array(members))


def are_similar(old: Usage, new: Usage, cell: int, *, is_same_data: bool, with_groups: bool) -> bool:
    """Return whether a set of one job differs from one of the other, by fewer than ``cell`` rows."""
    _, in_old, in_new = np.intersect1d(old.tokens, new.tokens, assume_unique=True, return_indices=True)
    kept_old, kept_new = old.members[:, in_old], new.members[:, in_new]
    old_sizes, new_sizes = old.members.sum(axis=1).tolist(), new.members.sum(axis=1).tolist()
    distances = {}
    for (first, one), (second, other) in product(enumerate(old.kinds), enumerate(new.kinds)):
        is_comparable = with_groups and {one, other} <= {ANALYSED, GROUP} if GROUP in (one, other) else one == other
        if is_comparable and abs(old_sizes[first] - new_sizes[second]) < cell:
            moved = int((kept_old[first] ^ kept_new[second]).sum())
            gone, come = old_sizes[first] - int(kept_old[first].sum()), new_sizes[second] - int(kept_new[second].sum())
            distances[first, second] = moved + max(gone, come)
            # Rows that are not recognised may be the same patients, with changes in columns that neither job sums.
            if one == other == ANALYSED and (is_same_data or 2 * len(in_old) > len(old.tokens)):
                distances[first, second] = moved + abs(gone - come) or gone
    # The sets of a single job are a matter for the rule on small groups.
    repeated = {first for (first, _), distance in distances.items() if not distance}
    # Whenever two jobs differ by a dozen rows, some of their groups differ by a few.
    has_same_rows = distances.get((0, 0)) == 0
    return any(
        0 < distance < cell and (has_same_rows or not old.kinds[first] == new.kinds[second] == GROUP)
        for (first, second), distance in distances.items()
        if first not in repeated or first == second == 0
    )
