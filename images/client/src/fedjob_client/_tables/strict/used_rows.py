"""List the sets of rows over which a job on a table sums."""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

import numpy as np

from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.site_table import SiteTable
from fedjob_client._tables.strict.row_sets import ANALYSED, GROUP, RowSet
from fedjob_client._tables.strict.sample import is_binary
from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.patients import (
    count_patients,
)
from fedjob_protocol._tables.summary import Kind, Outcome
from fedjob_workloads._studies.site.model_columns import ModelColumns
from fedjob_workloads._studies.site.table import StudyTable

MAX_GROUPS: Final = 100
"""Of one job, the history keeps so many groups, and as many columns with gaps."""


def used_rows(site: SiteTable, columns: Sequence[Column], cell: int) -> list[RowSet]:
    """Return the sets of a job with these inputs."""
    train, test = site.used(column.key for column in columns)
    rows = train.numbers
    sets = [RowSet(ANALYSED, rows)]
    if site.design.outcome is not Outcome.NONE and site.settings.test_path is None and test.patient_count >= cell:
        sets += [RowSet(ANALYSED, np.union1d(rows, test.numbers)), RowSet(GROUP, test.numbers)]
    groups = (
        ModelColumns(site.frame).groups() if isinstance(site, StudyTable) else _groups([train.outcome, *columns], rows)
    )
    parts = (flags for flags in groups if not flags.all() and count_patients(flags, train.patients) >= cell)
    sets += islice((RowSet(GROUP, rows[flags]) for flags in parts), MAX_GROUPS)
    filled = (RowSet(f"values of {each.key}", rows[~is_gap[rows]]) for each in columns if (is_gap := gaps(each)).any())
    return [*sets, *islice(filled, MAX_GROUPS)]


def summed_columns(site: SiteTable, columns: Sequence[Column]) -> frozenset[str]:
    """Return the keys of a job's inputs and outcome."""
    outcome = filter(None, (site.design.label, site.design.time))
    return frozenset({*outcome, *(column.key for column in columns)})


def _groups(columns: Sequence[Column], rows: Array) -> Iterator[Array]:
    for column in columns:
        values = column.values[rows]
        known = values[~gaps(column)[rows]]
        if column.kind is Kind.CATEGORY or is_binary(known):
            yield from (values == level for level in np.unique(known))
