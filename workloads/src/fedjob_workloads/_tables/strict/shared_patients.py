"""Find the patients and columns that a job shares with an earlier one. This module does no I/O.

A project's rules know only its own sums. With those of all patients and of ``weight > 80``, another job's sums of
``weight < 80`` give the patient who weighs 80, although no two of these sets are alike. So a site lets nothing outside
a project sum any of its columns over any of its patients.

The history describes a job's rows several times, each as a `Usage` with the tokens of another list of columns.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.strict.row_sets import PATIENT, Usage
from fedjob_workloads._tables.strict.whole_file import WholeFile

_CHANCE_MATCHES_OF_A_COPY: Final = 2
"""Two files of different patients share about as many rows as they have copies of their own. This is a margin."""


class UsedRows(NamedTuple):
    """One description of an earlier job's rows."""

    keys: Sequence[str]
    """The list of columns behind its tokens."""
    usage: Usage


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierUse:
    """What one job, or one version of a project's cohort, has summed."""

    data: str
    columns: Collection[str]
    """Empty if they are unknown."""
    descriptions: Sequence[UsedRows]
    is_project: bool

    @property
    def is_whole(self) -> bool:
        """False for a job's extra description by its summed columns. Its others may stand under another job."""
        return self.is_project or any(not set(rows.keys) <= set(self.columns) for rows in self.descriptions)


@dataclass(frozen=True, slots=True, kw_only=True)
class PresentFile:
    """The file of the present job, in which the rows of earlier ones are sought."""

    file: WholeFile
    data: str
    digests_by: Callable[[Sequence[str]], Array]
    """Hashes each row by a list of columns."""
    min_cell: int

    def shared_rows(self, earlier: EarlierUse, columns: Collection[str]) -> Array:
        """Flag the rows over which an earlier job has summed one of some columns; an empty list stands for all."""
        is_same_data = earlier.data == self.data
        names = {*columns, *self._names_in_file(columns)}
        is_unknown = not columns or not earlier.columns
        shares_name = not names.isdisjoint(earlier.columns)
        # Another offer of the same rows may have renamed a column.
        may_be_renamed = not is_same_data and not set(earlier.columns) <= set(self.file.keys_in_file)

        flags = np.zeros(self.file.rows, dtype=bool)
        comparable = [rows for rows in earlier.descriptions if self._can_hash(rows.keys)]
        if not comparable:  # nothing shows that these are other patients
            return flags | (earlier.is_whole and is_same_data and (shares_name or is_unknown))
        for rows in comparable:
            if PATIENT not in rows.keys:
                if shares_name or is_unknown or may_be_renamed:
                    flags |= self._equal_rows(rows, is_same_data=is_same_data)
            elif shares_name or (is_unknown and is_same_data):
                flags |= np.isin(self.digests_by(rows.keys), _used_tokens(rows.usage))
        return flags

    def has_other_patients(self, earlier: EarlierUse, columns: Collection[str]) -> bool:
        """Return whether ids, or the values of some columns, show that an earlier job had none of these patients."""
        can_tell = any(
            self._can_hash(rows.keys) and set(rows.keys) <= {PATIENT, *columns} for rows in earlier.descriptions
        )
        return can_tell and not self.shared_rows(earlier, columns=()).any()

    def _names_in_file(self, columns: Collection[str]) -> list[str]:
        pairs = zip(self.file.keys, self.file.keys_in_file, strict=True)
        return [in_file for key, in_file in pairs if key in columns]

    def _can_hash(self, keys: Sequence[str]) -> bool:
        if PATIENT in keys:
            return len(keys) == 1 and self.file.patients is not None
        return bool(keys) and (tuple(keys) in self.file.mixed or set(keys) <= self.file.cells.keys())

    def _equal_rows(self, rows: UsedRows, *, is_same_data: bool) -> Array:
        """Flag the rows with the content of a used one, unless so few are what chance gives for other patients."""
        digests = self.digests_by(rows.keys)
        used = _used_tokens(rows.usage)
        is_equal = np.isin(digests, used)
        has_ids = self.file.patients is not None
        if is_same_data and not has_ids:  # equal content is then all that makes a patient
            return is_equal
        # Copies have consecutive tokens.
        copies = len(digests) - len(np.unique(digests)) + int((np.diff(rows.usage.tokens) == 1).sum())
        by_chance = _CHANCE_MATCHES_OF_A_COPY * copies
        if not has_ids:  # where most rows look alike, nothing else tells the patients apart
            by_chance = min(by_chance, min(len(digests), len(used)) // 2)
        return np.asarray(is_equal & (is_equal.sum() >= by_chance + self.min_cell))


def _used_tokens(usage: Usage) -> Array:
    return np.asarray(usage.tokens[usage.members.any(axis=0)])
