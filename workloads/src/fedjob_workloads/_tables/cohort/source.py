"""Read the source of a cohort as the site's policy describes it; and recognise its patients.

A patient is recognised by the id in the policy's ``group``. Without one, a row is recognised by its *mark*: a hash of
all its numbers, categories and dates. Marks survive another order, file format or numbering, but not a corrected cell.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property
from pathlib import Path

import numpy as np

from fedjob_agent._policy.data_files import file_version
from fedjob_client._datasets.database_urls import untyped_twin
from fedjob_client._datasets.downloads import local_table
from fedjob_client._policy.cohort_state import PatientKeys
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.cohort.orders import CohortSource
from fedjob_workloads._tables.reading.formats import read_grid
from fedjob_workloads._tables.reading.frozen import Cohort, CohortOrigin
from fedjob_workloads._tables.reading.grid import Grid
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.reader import naming, read_table
from fedjob_workloads._tables.reading.recoding import recoded
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.opening.settings import column_keys, table_settings
from fedjob_workloads._tables.strict.row_sets import _mixed
from fedjob_workloads._tables.strict.whole_file import read_whole


class SourceTable:
    """One reading of a source, for a new cohort or a ``stored`` one. Its methods raise `ClientError`."""

    def __init__(self, source: CohortSource, stored: Cohort | None = None) -> None:
        self.offer = source.offer
        keeps_types = stored is None or stored.origin.keeps_types
        file = Path(local_table(source.path, source.query))
        self._file = file if keeps_types else untyped_twin(file)
        self._version = file_version(self._file)
        data = DataConfig(name=TABLE, path=str(self._file), parameters=source.parameters)
        self.settings = table_settings(data)
        # A stored cohort has its patients already, and one of them may have to be removed whatever the file is like.
        offer = source.offer.model_copy(update={"demands_group": False}) if stored else source.offer
        self.whole = read_whole(data, self.settings, offer, self.settings.group)
        # A constant column may be the date of the export.
        varying = [key for key, codes in self.whole.cells.items() if (codes != codes[0]).any()]
        self.origin = CohortOrigin(
            group=Wanted().with_roles(self.settings.group).group,
            marked=tuple(sorted(varying)),
            keys=self.whole.keys,
            keys_in_file=self.whole.keys_in_file,
            keeps_types=keeps_types,
        )
        self.marks = self.marks_by(self.origin.marked)

    def table(self, keys: frozenset[str]) -> Table:
        """Read some columns under all the rules that a job meets."""
        self.whole.check_names(self.offer)
        table = read_table(self._file, self.settings, self._wanted(keys))
        self._check_unchanged(table.rows)
        if lacking := keys - table.columns.keys():
            problem = f"the policy offers no column {min(lacking)!r} of {self.offer.data}"
            raise DataError(f"{problem}; offer it, or ask for a project without it")
        return table

    @cached_property
    def grid(self) -> Grid:
        """The cells of all columns, including those that are not offered."""
        wanted = self._wanted(None)
        with naming(str(self._file)):
            grid = recoded(read_grid(self._file, self.settings, wanted, notes=[]), self.settings, wanted, notes=[])
        self._check_unchanged(grid.rows)
        return grid

    def marks_by(self, columns: Sequence[str]) -> Array:
        """Return the marks that an earlier reading with these columns would have given."""
        return numbered(_mixed(self.whole, columns))

    def has_ids(self, group: str | None) -> bool:
        """Return whether the source has the same ids as an earlier reading with this ``group``."""
        return group is not None and group == self.origin.group

    def rows_of(self, patients: Iterable[PatientKeys]) -> Array:
        """Flag all rows of some patients."""
        ids = self.whole.patients
        flags = np.zeros(self.whole.rows, dtype=bool)
        for keys in patients:
            if ids is not None and self.has_ids(keys.group):
                flags |= np.isin(ids, hashes(keys.patients))
                has_equal_rows = len(np.unique(_mixed(self.whole, keys.columns))) < self.whole.rows
                if has_equal_rows:  # a mark may then be another patient's
                    continue
            flags |= np.isin(self.marks_by(keys.columns), hashes(keys.marks))
        return whole_patients(flags, ids)

    def has_lost_track(self, keys: PatientKeys) -> bool:
        """Return whether some of these patients may be in the source under another mark."""
        return not self.has_ids(keys.group) and not np.isin(hashes(keys.marks), self.marks_by(keys.columns)).all()

    def keys_of(self, flags: Array) -> PatientKeys:
        """Return the hashes of some rows."""
        return _keys(self.offer.data, self.origin, self.marks, self.whole.patients, flags)

    def _wanted(self, keys: frozenset[str] | None) -> Wanted:
        settings = self.settings
        wanted = Wanted(
            expected=self.offer.header_names,
            ignored=column_keys(settings.ignore),
            only=keys,
            categorical=column_keys(settings.categorical),
            numeric=column_keys(settings.numeric),
            dates=keys or frozenset(),
            groups=keys or frozenset(),
        )
        return wanted.within(self.offer).with_roles(settings.group, settings.split)

    def _check_unchanged(self, rows: int) -> None:
        if rows != self.whole.rows or file_version(self._file) != self._version:
            raise DataError(f"{self._file}: has changed while it was read; try again when its export has ended")


def cohort_keys(cohort: Cohort, flags: Array) -> PatientKeys:
    """Return the hashes of some rows of a cohort."""
    return _keys(cohort.state.definition.data, cohort.origin, cohort.marks, cohort.table.patients, flags)


def _keys(data: str, origin: CohortOrigin, marks: Array, ids: Array | None, flags: Array) -> PatientKeys:
    return PatientKeys(
        data=data,
        group=origin.group,
        patients=() if ids is None else tuple(np.unique(ids[flags]).tolist()),
        columns=origin.marked,
        marks=tuple(np.sort(marks[flags]).tolist()),
    )


def hashes(numbers: Sequence[int]) -> Array:
    """Return stored hashes as an array. Left to itself, NumPy would round large ones to floats."""
    return np.array(numbers, dtype=np.uint64)


def numbered(contents: Array) -> Array:
    """Tell equal hashes apart by counting them: [70, 20, 70] gives [70, 20, 71]."""
    order = np.argsort(contents, kind="stable")
    ascending = contents[order]
    copy_numbers = np.empty(len(contents), dtype=np.uint64)
    copy_numbers[order] = np.arange(len(contents)) - np.searchsorted(ascending, ascending)
    return np.asarray(contents + copy_numbers)


def whole_patients(flags: Array, ids: Array | None) -> Array:
    """Extend some flagged rows to all rows of their patients."""
    return flags if ids is None else np.isin(ids, ids[flags])
