"""Recognise rows across versions of a file, and compare the sets of rows of two jobs. Pure."""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Final, NamedTuple

import numpy as np

from fedjob_client._datasets.offer import StrictTerms
from fedjob_client._tables.strict.whole_file import WholeFile
from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.patients import (
    has_repeats,
)

ANALYSED: Final = "analysed"
GROUP: Final = "group"
PATIENT: Final = "\tpatient"
"""Stands for the patient in a list of columns. No key of a column has a tab."""
TELLING_SHARE: Final = 0.9
"""The share of distinct rows that some columns need, so that rows can be recognised by them alone."""
_HALF: Final = np.uint64(32)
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
    has_patients: bool = False
    """True if the upper half of each token stands for the row's patient."""

    def owners(self, rows: Array) -> Array:
        """Return the distinct patients of some rows, in ascending order; without patients, their tokens."""
        if not self.has_patients:
            return np.asarray(self.tokens[rows])
        owners = self.tokens[rows] >> _HALF
        is_first = np.ones(len(owners), dtype=bool)
        is_first[1:] = owners[1:] != owners[:-1]
        return np.asarray(owners[is_first])


def recognising_columns(file: WholeFile, terms: StrictTerms) -> list[list[str]]:
    """Return the lists of columns by which later jobs recognise a job's rows.

    A new export may change a column in every row, or number the patients anew, so no single list is enough.
    """
    telling = file.telling_columns(terms)
    names = dict(zip(file.keys_in_file, file.keys, strict=True))
    summed = [key for key in telling if names.get(key) in file.summed]
    lists = [telling]
    if summed != telling and len(np.unique(_mixed(file, summed))) >= TELLING_SHARE * file.rows:
        lists.append(summed)
    if has_repeats(file.patients):
        lists += [[PATIENT, *columns] for columns in lists]
    if file.patients is not None:
        lists.append([PATIENT])
    return lists


def has_similar_columns(file: WholeFile, columns: Sequence[str]) -> bool:
    """Return whether a file seems to be another export of one with these columns: it has half of them or more."""
    earlier = {*columns} - {PATIENT}
    shared = earlier & {*file.keys, *file.keys_in_file}
    return bool(shared) and 2 * len(shared) >= min(len(earlier), len(file.cells))


def row_digests(file: WholeFile, columns: Sequence[str], key: bytes) -> Array:
    """Return a keyed hash of each row. If the file lacks one of the columns, it matches no hash that had it."""
    if PATIENT not in columns or file.patients is None:
        return _keyed(_mixed(file, columns), key)
    owners = _keyed(file.patients, key) << _HALF
    # One spare bit keeps the consecutive tokens of equal rows within their patient's range.
    contents = _keyed(_mixed(file, columns) ^ file.patients, key) >> (_HALF + np.uint64(1))
    return np.asarray(owners | contents)


def _mixed(file: WholeFile, columns: Iterable[str]) -> Array:
    mixed = np.zeros(file.rows, dtype=np.uint64)
    for name in columns:
        mixed = (mixed ^ (mixed >> np.uint64(29)) ^ file.cells.get(name, np.uint64(1 << 63))) * _MULTIPLIER
    return mixed


def _keyed(numbers: Array, key: bytes) -> Array:
    distinct, positions = np.unique(numbers, return_inverse=True)
    digests = (hashlib.blake2b(each.to_bytes(8), key=key, digest_size=8).digest() for each in distinct.tolist())
    return np.asarray(np.frombuffer(b"".join(digests), dtype="<u8")[positions])


def usage_of(digests: Array, sets: Sequence[RowSet], *, has_patients: bool = False) -> Usage:
    """Describe some sets. Equal rows get consecutive tokens, of which a set has the first ones."""
    distinct, codes, counts = np.unique(digests, return_inverse=True, return_counts=True)
    ranks = np.arange(len(digests)) - np.repeat(np.cumsum(counts) - counts, counts)
    members = [ranks < np.repeat(np.bincount(codes[each.rows], minlength=len(counts)), counts) for each in sets]
    tokens = np.repeat(distinct, counts) + ranks.astype(np.uint64)
    return Usage(
        tokens=tokens, kinds=[each.kind for each in sets], members=np.array(members), has_patients=has_patients
    )


def are_similar(old: Usage, new: Usage, cell: int, *, is_same_data: bool, with_groups: bool) -> bool:
    """Return whether a set of one job differs from one of the other, by fewer than ``cell`` patients."""
    _, in_old, in_new = np.intersect1d(old.tokens, new.tokens, assume_unique=True, return_indices=True)
    is_same_data = is_same_data or 2 * len(in_old) > len(old.tokens)
    old_sizes = [len(old.owners(flags)) for flags in old.members]
    new_sizes = [len(new.owners(flags)) for flags in new.members]
    distances = {}
    for (first, one), (second, other) in product(enumerate(old.kinds), enumerate(new.kinds)):
        is_comparable = with_groups and {one, other} <= {ANALYSED, GROUP} if GROUP in (one, other) else one == other
        if is_comparable and abs(old_sizes[first] - new_sizes[second]) < cell:
            moved, gone, come = _changes(old, first, in_old, new, second, in_new)
            distances[first, second] = moved + max(gone, come)
            # Rows that are not recognised may be the same patients, with changes in columns that neither job sums.
            if one == other == ANALYSED and is_same_data:
                distances[first, second] = moved + abs(gone - come) or gone
            # However many visits the others have gained, the few patients whom only one job has stand out.
            if one == other == ANALYSED and old.has_patients:
                only_in_one = np.setxor1d(old.owners(old.members[first]), new.owners(new.members[second]))
                if 0 < len(only_in_one) < cell:
                    distances[first, second] = len(only_in_one)
    # The sets of a single job are a matter for the rule on small groups.
    repeated = {first for (first, _), distance in distances.items() if not distance}
    # Whenever two jobs differ by a dozen rows, some of their groups differ by a few.
    has_same_rows = distances.get((0, 0)) == 0
    return any(
        0 < distance < cell and (has_same_rows or not old.kinds[first] == new.kinds[second] == GROUP)
        for (first, second), distance in distances.items()
        if first not in repeated or first == second == 0
    )


def _changes(old: Usage, first: int, in_old: Array, new: Usage, second: int, in_new: Array) -> tuple[int, int, int]:
    """Count the patients by whom two sets differ, given the positions of the rows that both files have.

    Returns:
        Those with such a row in only one set; the further ones with a row that only the old file has; and those with
        a row that only the new file has.
    """
    is_moved = old.members[first, in_old] ^ new.members[second, in_new]
    moved = len(old.owners(in_old[is_moved]))
    old_changes = old.members[first].copy()
    old_changes[in_old] = is_moved
    new_changes = new.members[second].copy()
    new_changes[in_new] = is_moved
    return moved, len(old.owners(old_changes)) - moved, len(new.owners(new_changes)) - moved
