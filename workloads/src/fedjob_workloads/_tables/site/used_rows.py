"""List the sets of rows over which a job on a table sums.

A site compares these sets with those of its earlier jobs: if two differ by one patient, the difference of
their sums is that patient's row. A job sums over its analysed rows, over groups such as the smokers, and over the rows
in which a column has a value.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients
from fedjob_protocol._tables.summary import Outcome
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.strict.row_sets import ANALYSED, GROUP, RowSet

MAX_GROUPS: Final = 100
"""The most groups that a site stores of one job, and also the most columns with missing values."""


def used_rows(site: SiteTable, columns: Sequence[Column], min_cell: int) -> list[RowSet]:
    """Return the sets of a job with these inputs. The first has its training rows."""
    train, test = site.used(column.key for column in columns)
    sets = [RowSet(ANALYSED, train.numbers)]
    evaluates_same_file = site.design.outcome is not Outcome.NONE and site.settings.test_path is None
    if evaluates_same_file and test.patient_count >= min_cell:  # metrics of fewer patients do not leave the site
        sets.append(RowSet(ANALYSED, np.union1d(train.numbers, test.numbers)))
        sets.append(RowSet(GROUP, test.numbers))
    return [*sets, *parts_of(train, site.data_use.summed_groups(train, columns), columns, min_cell)]


def parts_of(train: Rows, groups: Iterable[Array], columns: Sequence[Column], min_cell: int) -> Iterator[RowSet]:
    """Yield the sets within some rows, given a flag for each of these rows in each group."""
    yield from islice(_groups(train, groups, min_cell), MAX_GROUPS)
    yield from islice(_rows_with_values(train, columns), MAX_GROUPS)


def summed_columns(site: SiteTable, columns: Sequence[Column]) -> frozenset[str]:
    """Return the normalised names of a job's inputs and outcome."""
    outcome_keys = filter(None, (site.design.label, site.design.time))
    return frozenset(column.key for column in columns).union(outcome_keys)


def _groups(train: Rows, groups: Iterable[Array], min_cell: int) -> Iterator[RowSet]:
    """Yield the groups that are neither all rows nor below the site's limit, which another rule covers."""
    for is_in_group in groups:
        if not is_in_group.all() and count_patients(is_in_group, train.patients) >= min_cell:
            yield RowSet(GROUP, train.numbers[is_in_group])


def _rows_with_values(train: Rows, columns: Sequence[Column]) -> Iterator[RowSet]:
    for column in columns:
        is_missing = gaps(column)
        if is_missing.any():
            yield RowSet(kind=f"values of {column.key}", rows=train.where(~is_missing).numbers)
