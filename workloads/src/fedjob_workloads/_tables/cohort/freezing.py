"""Select a project's sample from the site's table, and count the rows that each step leaves out.

Of the offered rows, those in the project's ``subset`` are *eligible*. Those of them with a value in each column of
``complete`` are the sample, apart from those that `few_gaps` leaves out. Its order follows from the values, so results
do not depend on the order of the source.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.hashing import keys_of
from fedjob_client._policy.cohort_state import CohortFlow, CohortState, Gap, definition_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import count_patients
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import UNUSABLE, Kind
from fedjob_workloads._tables.cohort.analyses import rows_in_subset
from fedjob_workloads._tables.cohort.few_gaps import few_gaps, rows_with
from fedjob_workloads._tables.cohort.missing_shares import rounded_share
from fedjob_workloads._tables.cohort.orders import FreezeOrder
from fedjob_workloads._tables.cohort.source import SourceTable
from fedjob_workloads._tables.reading.frozen import Cohort
from fedjob_workloads._tables.reading.table import Table, gaps
from fedjob_workloads._tables.strict.history import RowHistory
from fedjob_workloads._tables.strict.row_sets import _mixed, recognising_columns
from fedjob_workloads._tables.strict.whole_file import WholeFile


class Candidate(NamedTuple):
    """A cohort that still has all rows of its source, in their order."""

    cohort: Cohort
    is_in_sample: Array


def candidate_of(
    source: SourceTable,
    order: FreezeOrder,
    keys: frozenset[str],
    is_offered: Array,
    min_cell: int,
    own_gaps: tuple[Gap, ...] | None,
) -> Candidate:
    """Read the columns with these keys, and find the sample among the offered rows; raise `ClientError`.

    Patients who have been analysed keep their gaps, since a difference of two samples would show the few between.
    ``own_gaps`` are given if this project has analysed them.
    """
    project = order.project
    definition = definition_of(project)
    if outside := definition.complete - definition.columns:
        raise DataError(f"complete names {min(outside)!r}, which is no column of the project; ask for an amendment")
    table = source.table(keys)
    is_eligible = is_offered & rows_in_subset(project, table)
    lacks = {key: _gaps(table, key) & is_eligible for key in definition.columns}
    is_in_sample = is_eligible.copy()
    for key in definition.complete:
        is_in_sample &= ~lacks[key]
    limits = Disclosure(min_cell=min_cell)
    history = RowHistory(folder=order.state_dir, job="", offer=source.offer, limits=limits, is_trial=True)
    chosen = history.earlier_gaps(source.whole, is_in_sample, keys) if own_gaps is None else own_gaps
    if chosen is None:
        chosen = few_gaps(project.protected_models, lacks, is_in_sample, table.patients, min_cell)
    if others := frozenset(key for gap in chosen for key in (*gap.has, *gap.lacks)) - definition.columns:
        other_table = source.table(others)
        lacks |= {key: _gaps(other_table, key) for key in others}
    has_gap = is_in_sample & rows_with(chosen, lacks)
    is_in_sample &= ~has_gap
    flow = CohortFlow(
        subset=project.subset,
        offered=int(is_offered.sum()),
        eligible=int(is_eligible.sum()),
        complete=int(is_in_sample.sum()),
        few_gaps=int(has_gap.sum()),
        missing={key: int(lacks[key].sum()) for key in sorted(definition.complete)},
    )

    patients = count_patients(is_eligible, table.patients)
    lacking = {name: count_patients(lacks[name_key(name)], table.patients) for name in project.columns}
    rounded = {name: rounded_share(count, patients, min_cell) for name, count in lacking.items()}
    shares = {name: share for name, share in rounded.items() if share is not None}

    whole = source.whole
    key_in_job = dict(zip(whole.keys_in_file, whole.keys, strict=True))
    column_lists = [*recognising_columns(whole, source.offer), *history.recognising_lists()]
    cohort = Cohort(
        state=CohortState(version=1, definition=definition, rules=order.rules, flow=flow, missing=shares),
        project=project,
        origin=source.origin,
        table=table,
        since=np.zeros(table.rows, dtype=np.int64),
        marks=source.marks,
        seen=np.sort(source.marks),
        cells={key: codes for key, codes in whole.cells.items() if key_in_job[key] in keys},
        mixed={tuple(columns): _mixed(whole, columns) for columns in column_lists},
    )
    return Candidate(with_state(cohort, gaps=chosen, models=project.protected_models), is_in_sample)


def selected(cohort: Cohort, flags: Array) -> Cohort:
    """Return the flagged rows, in an order that depends only on their content."""
    rows = np.flatnonzero(flags)
    table = cohort.table
    owners = cohort.marks if table.patients is None else table.patients
    return cohort.of(rows[np.lexsort((owners[rows], value_hashes(table, table.columns)[rows]))])


def value_hashes(table: Table, keys: Iterable[str]) -> Array:
    """Hash the exact values that each row has in some columns."""
    cells = {}
    for key in sorted(keys):
        column = table.columns[key]
        if column.kind is Kind.CATEGORY:
            cells[key] = keys_of([*column.levels, ""])[column.values]
        else:
            numbers = column.values if column.days is None else column.days
            distinct, positions = np.unique(numbers + 0.0, return_inverse=True)
            cells[key] = keys_of("" if np.isnan(number) else repr(number) for number in distinct.tolist())[positions]
    return _mixed(WholeFile(rows=table.rows, cells=cells), cells)


def with_state(cohort: Cohort, **fields: object) -> Cohort:
    """Return a cohort with other fields in its state."""
    return replace(cohort, state=cohort.state.model_copy(update=fields))


def _gaps(table: Table, key: str) -> Array:
    column = table.columns[key]
    if column.days is not None:
        return np.asarray(np.isnan(column.days))
    if column.kind in UNUSABLE:  # such as the id of a cluster, of which only codes are read
        return np.asarray(table.groups[key] < 0)
    return gaps(column)
