"""Recognise rows across versions of a file, and compare the sets of rows of two jobs.

A site refuses a job if one of its sets differs from an earlier job's by a few patients, since a subtraction
would show these. Equal sets are harmless. The file may have been sorted or exported anew in between, so a row is
identified by a token. This module does no I/O.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple

import numpy as np

from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import has_repeats
from fedjob_workloads._tables.strict.whole_file import WholeFile

ANALYSED: Final = "analysed"
"""The kind of a set that has all rows of an analysis."""
GROUP: Final = "group"
"""The kind of a part of those rows, such as the smokers."""
PATIENT: Final = "\tpatient"
"""Stands for the patient in a list of columns. No column's key, which is its normalised name, has a tab."""
TELLING_SHARE: Final = 0.9
"""The share of distinct rows that some columns need, so that rows can be recognised by them alone."""
_HALF_BITS: Final = np.uint64(32)
"""The bits in half a token."""
_FIRST_SETS: Final = (0, 0)
"""The positions of the analysed rows among the sets of the old and of the new job."""
_MULTIPLIER: Final = np.uint64(0x9E3779B97F4A7C15)


class RowSet(NamedTuple):
    """Rows over which a job sums."""

    kind: str
    """`ANALYSED`, `GROUP`, or any other name for sets that are compared only with those of that name."""
    rows: Array
    """Positions in the file."""
    model: str = ""
    """The name of a job's further model. The history compares and stores each model like a job of its own."""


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
        owners = self.tokens[rows] >> _HALF_BITS
        is_first = np.ones(len(owners), dtype=bool)
        is_first[1:] = owners[1:] != owners[:-1]
        return np.asarray(owners[is_first])


def recognising_columns(file: WholeFile, offer: Offer) -> list[list[str]]:
    """Return the lists of columns by which later jobs recognise a job's rows.

    A new export may change a column in every row, or number the patients anew, so no single list is enough.
    """
    telling = file.telling_columns(offer)  # the offered columns that are not constant
    key_in_job = dict(zip(file.keys_in_file, file.keys, strict=True))
    summed = [key for key in telling if key_in_job.get(key) in file.summed]
    lists = [telling]
    if summed != telling:
        distinct_rows = len(np.unique(_mixed(file, summed)))
        if distinct_rows >= TELLING_SHARE * file.rows:
            lists.append(summed)
    lists += _list_of_source(file, lists)
    if has_repeats(file.patients):
        lists += [[PATIENT, *columns] for columns in lists]
    if file.patients is not None:
        lists.append([PATIENT])
    return lists


def _list_of_source(file: WholeFile, lists: Sequence[list[str]]) -> list[list[str]]:
    """For a cohort without ids, return its source's list. Another cohort knows that too, whatever columns it has."""
    if file.patients is not None:
        return []
    return [list(columns) for columns in islice(file.mixed, 1) if list(columns) not in lists]


def has_similar_columns(file: WholeFile, columns: Sequence[str]) -> bool:
    """Return whether a file seems to be another export of one with these columns: it has half of them or more."""
    earlier = {*columns} - {PATIENT}
    shared = earlier & {*file.keys, *file.keys_in_file}
    return bool(shared) and 2 * len(shared) >= min(len(earlier), len(file.cells))


def row_digests(file: WholeFile, columns: Sequence[str], key: bytes) -> Array:
    """Hash each row under the site's secret ``key``. An absent column counts as a value that no cell has."""
    if PATIENT not in columns or file.patients is None:
        return _keyed(_mixed(file, columns), key)
    owners = _keyed(file.patients, key) << _HALF_BITS
    # Equal rows later get this hash plus 0, 1, 2, ... One spare bit prevents a carry into the patient's half.
    contents = _keyed(_mixed(file, columns) ^ file.patients, key) >> (_HALF_BITS + np.uint64(1))
    return np.asarray(owners | contents)


def _mixed(file: WholeFile, columns: Iterable[str]) -> Array:
    """Combine the cells of each row into 64 bits."""
    columns = tuple(columns)
    if columns in file.mixed:
        return file.mixed[columns]
    absent = np.uint64(1 << 63)
    mixed = np.zeros(file.rows, dtype=np.uint64)
    for name in columns:
        mixed = mixed ^ (mixed >> np.uint64(29)) ^ file.cells.get(name, absent)
        mixed = mixed * _MULTIPLIER
    return mixed


def _keyed(numbers: Array, key: bytes) -> Array:
    """Hash each number under the site's secret key."""
    distinct, positions = np.unique(numbers, return_inverse=True)
    digests = (hashlib.blake2b(number.to_bytes(8), key=key, digest_size=8).digest() for number in distinct.tolist())
    hashes = np.frombuffer(b"".join(digests), dtype="<u8")
    return np.asarray(hashes[positions])


def usage_of(digests: Array, sets: Sequence[RowSet], *, has_patients: bool = False) -> Usage:
    """Describe some sets by tokens, given the digest of each row of the file.

    Equal rows cannot be told apart, so they get consecutive tokens, of which a set has the first ones. The digests
    [70, 20, 70] give the tokens [20, 70, 71]. A set with only the first row, or only the last, has the token 70.
    """
    distinct, codes, copies = np.unique(digests, return_inverse=True, return_counts=True)
    first_positions = np.cumsum(copies) - copies
    copy_numbers = np.arange(len(digests)) - np.repeat(first_positions, copies)  # [0, 0, 1] in the example
    tokens = np.repeat(distinct, copies) + copy_numbers.astype(np.uint64)
    members = []
    for row_set in sets:
        copies_in_set = np.bincount(codes[row_set.rows], minlength=len(copies))
        members.append(copy_numbers < np.repeat(copies_in_set, copies))
    kinds = [row_set.kind for row_set in sets]
    return Usage(tokens=tokens, kinds=kinds, members=np.array(members), has_patients=has_patients)


def are_similar(old: Usage, new: Usage, min_cell: int, *, is_same_data: bool, with_groups: bool) -> bool:
    """Return whether a set of one job differs from one of the other, but by fewer than ``min_cell`` patients.

    Args:
        old: The sets of an earlier job.
        new: The sets of this job, with tokens from the same columns.
        min_cell: The fewest patients by whom sets may differ.
        is_same_data: Both files are known to be versions of one data set, even if few tokens match.
        with_groups: Also compare the sets of the kind `GROUP`.
    """
    distances = _JobPair(old, new, min_cell, is_same_data=is_same_data).distances(with_groups=with_groups)
    repeated_sets = {old_set for (old_set, _), distance in distances.items() if distance == 0}
    has_same_rows = distances.get(_FIRST_SETS) == 0
    for (old_set, new_set), distance in distances.items():
        # If the new job has the old set too, the old job adds nothing to this pair. Two sets of one job are checked
        # elsewhere, by the rule on small groups.
        if old_set in repeated_sets and (old_set, new_set) != _FIRST_SETS:
            continue
        # Whenever two jobs differ by a dozen rows, some of their groups differ by a few. Refusing that would refuse
        # nearly every updated file, so groups are compared only between jobs with the same rows.
        are_groups = old.kinds[old_set] == new.kinds[new_set] == GROUP
        if are_groups and not has_same_rows:
            continue
        if 0 < distance < min_cell:
            return True
    return False


def have_equal_set(old: Usage, new: Usage, min_cell: int, *, is_same_data: bool) -> bool:
    """Return whether two jobs sum over exactly the same rows, be that as a whole or in some group."""
    distances = _JobPair(old, new, min_cell, is_same_data=is_same_data).distances(with_groups=True)
    return any(distance == 0 and old.members[old_set].any() for (old_set, _), distance in distances.items())


def _are_comparable(old_kind: str, new_kind: str, *, with_groups: bool) -> bool:
    if GROUP in (old_kind, new_kind):
        return with_groups and {old_kind, new_kind} <= {ANALYSED, GROUP}
    return old_kind == new_kind


class _JobPair:
    """Counts the patients by whom the sets of two jobs differ. Sets are named by their positions."""

    def __init__(self, old: Usage, new: Usage, min_cell: int, *, is_same_data: bool) -> None:
        self._old = old
        self._new = new
        self._min_cell = min_cell
        shared_tokens, self._shared_in_old, self._shared_in_new = np.intersect1d(
            old.tokens, new.tokens, assume_unique=True, return_indices=True
        )
        has_most_old_rows = 2 * len(shared_tokens) > len(old.tokens)
        self._is_same_data = is_same_data or has_most_old_rows

    def distances(self, *, with_groups: bool) -> dict[tuple[int, int], int]:
        """Return the distance of each pair of comparable sets that have about the same size."""
        old_sizes = [len(self._old.owners(flags)) for flags in self._old.members]
        new_sizes = [len(self._new.owners(flags)) for flags in self._new.members]
        distances = {}
        for old_set, old_kind in enumerate(self._old.kinds):
            for new_set, new_kind in enumerate(self._new.kinds):
                has_similar_size = abs(old_sizes[old_set] - new_sizes[new_set]) < self._min_cell
                if has_similar_size and _are_comparable(old_kind, new_kind, with_groups=with_groups):
                    distances[old_set, new_set] = self._distance(old_set, new_set)
        return distances

    def _distance(self, old_set: int, new_set: int) -> int:
        old_flags = self._old.members[old_set]
        new_flags = self._new.members[new_set]
        are_analysed = self._old.kinds[old_set] == self._new.kinds[new_set] == ANALYSED
        if are_analysed and self._old.has_patients:
            # However many visits the others have gained, the few patients whom only one job has stand out.
            in_only_one = np.setxor1d(self._old.owners(old_flags), self._new.owners(new_flags))
            if 0 < len(in_only_one) < self._min_cell:
                return len(in_only_one)
        moved, removed, added = self._changed_patients(old_flags, new_flags)
        if not (are_analysed and self._is_same_data):
            return moved + max(removed, added)
        # Rows that are not recognised may be the same patients, with changes in columns that neither job sums.
        certainly_different = moved + abs(removed - added)
        if certainly_different:
            return certainly_different
        return removed  # as many were added, so these patients may have had a cell corrected

    def _changed_patients(self, old_flags: Array, new_flags: Array) -> tuple[int, int, int]:
        """Count the patients by whom two sets differ.

        Returns:
            The patients with a row that both files have, but only one set; the further ones with a row that only the
            old file has; and the further ones with a row that only the new file has.
        """
        is_moved = old_flags[self._shared_in_old] ^ new_flags[self._shared_in_new]
        moved = len(self._old.owners(self._shared_in_old[is_moved]))
        is_moved_or_removed = old_flags.copy()
        is_moved_or_removed[self._shared_in_old] = is_moved
        is_moved_or_added = new_flags.copy()
        is_moved_or_added[self._shared_in_new] = is_moved
        removed = len(self._old.owners(is_moved_or_removed)) - moved
        added = len(self._new.owners(is_moved_or_added)) - moved
        return moved, removed, added
