"""Find how many rows a report has to hide, so that none of its cells describes only a few patients."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.site_table import Rows, SiteTable
from fedjob_client._tables.small_groups import withheld_columns
from fedjob_client._tables.strict.sample import cells_of, is_binary
from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.patients import (
    has_repeats,
    patients_by_code,
    patients_of,
    usual_value,
)
from fedjob_protocol._tables.summary import MIN_CELL, UNUSABLE, Kind
from fedjob_workloads._studies.design.evaluation import evaluate

if TYPE_CHECKING:
    from fedjob_workloads._studies.design.model_frame import Frame

MAX_PATIENT_ROWS: Final = 1 << 15
"""A secure sum has room for no more."""


def patient_rows(site: SiteTable, train: Rows, test: Rows, limits: Disclosure) -> int | None:
    """Return `SiteSummary.patient_rows`: the most rows per patient in any cell that has few patients, rounded up."""
    if not (has_repeats(train.patients) or has_repeats(test.patients)):
        return None if site.design.data_set or site.settings.group is None else 0
    most = 1.0
    for cells, patients in _partitions(site, train, test, limits):
        sizes = patients_by_code(cells, patients)
        is_small = (sizes > 0) & (sizes < max(limits.min_cell, MIN_CELL))
        most = (np.bincount(cells)[is_small] / sizes[is_small]).max(initial=most)
    return min(1 << math.ceil(math.log2(most)), MAX_PATIENT_ROWS)


def _partitions(site: SiteTable, train: Rows, test: Rows, limits: Disclosure) -> Iterator[tuple[Array, Array | None]]:
    """Yield the ways in which a report divides rows, each as the cell and the patient of each row."""
    patients = train.patients
    frame: Frame | None = getattr(site, "frame", None)
    if frame is not None:
        withheld = withheld_columns(site, limits.min_cell)
        shown = (frame.values[node.key] for node in frame.selection.variables if withheld.isdisjoint(node.columns))
        variables = [(values.data, values.kind == "Category") for values in shown]
        by = frame.selection.by
        arms = None if by is None else cells_of([frame.values[by.key].data])
        yield from ((cells, frame.offered_patients) for cells in _flow(frame))
    else:
        columns = [column for column in (train.outcome, *site.features) if column.kind not in UNUSABLE]
        variables = [(column.values[train.numbers], column.kind is Kind.CATEGORY) for column in columns]
        arms = None
        stage = gaps(train.label).astype(int)  # otherwise 0, for a row that is dropped for its gaps
        stage[train.numbers] = 2
        if test.label is train.label:
            stage[test.numbers] = 3
        yield stage, train.table.patients
        if test.outcome.kind is Kind.CATEGORY:
            yield test.outcome.values[test.numbers], test.patients
    for values, is_category in variables:
        for cells in _cells(values, patients, is_category=is_category):
            yield cells, patients
            if arms is not None:
                yield cells_of([arms, cells]), patients


def _flow(frame: "Frame") -> Iterator[Array]:
    """Yield the offered rows by their fate, and by the gaps in each column."""
    subset = frame.selection.parameters.subset
    is_eligible = (
        np.ones(frame.offered, bool) if subset is None else evaluate(subset, frame.columns).numbers(subset) == 1
    )
    yield cells_of([is_eligible, np.isin(np.arange(frame.offered), frame.rows)])
    for key in {key for node in frame.selection.required for key in node.columns} & frame.columns.keys():
        yield (is_eligible & np.isnan(frame.columns[key].data)).astype(int)


def _cells(values: Array, patients: Array | None, *, is_category: bool) -> Iterator[Array]:
    is_gap = np.isnan(values)
    yield is_gap.astype(int)
    if is_category or is_binary(values[~is_gap]):
        yield cells_of([values])
        return
    is_usual = values == usual_value(values[~is_gap], patients_of(patients, ~is_gap))
    if 2 * is_usual.sum() > (~is_gap).sum():  # the mean then tells the others
        yield (is_usual | is_gap).astype(int)
