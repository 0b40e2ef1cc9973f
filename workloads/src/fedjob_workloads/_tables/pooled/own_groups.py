"""Find where an analysis sets apart the fewest of one site's patients, for the steward who decides on an exception.

These figures stay at the site. They are no verdict: the other sites may have many patients in the same group.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._tables.pooled.algebra import owners_of, scaled, telling_rows
from fedjob_workloads._tables.pooled.depth import depths
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Ledger, unique
from fedjob_workloads._tables.pooled.submission import CohortRows, Figure, Submission, columns_of


class OwnGroup(NamedTuple):
    """Some of the site's patients, whom a term sets apart."""

    patients: int
    term: str
    model: str
    """Empty for the main one."""


def smallest_group(submission: Submission, rows: CohortRows) -> OwnGroup | None:
    """Return the first of the smallest groups that have a patient here."""
    groups = (
        OwnGroup(count_patients(flags, rows.patients), figure.name, fit.name)
        for fit in submission.fits
        for figure in (*fit.required, *fit.fitted)
        for flags in _groups_of(figure, rows, rows.column(fit.analysed) != 0)
        if flags.any()
    )
    return min(groups, key=lambda group: group.patients, default=None)


def smallest_difference(submission: Submission, ledger: Ledger, rows: CohortRows, min_cell: int) -> OwnGroup | None:
    """Return the term that differs from earlier ones in the fewest patients here, if these may be below the limit."""
    earlier = unique([EVERYONE, *ledger.columns])
    columns = unique([*earlier, *columns_of(submission.all_required)])
    if not len(rows):
        return None
    sample = telling_rows(rows, columns, min_cell)
    found = depths(scaled(rows.matrix(columns, sample)), owners_of(rows, sample), min_cell, first=len(earlier))
    depth_of = dict(zip(columns[len(earlier) :], found, strict=True))
    groups = (
        OwnGroup(depth_of[column], figure.name, fit.name)
        for fit in submission.fits
        for figure in fit.required
        for column in figure.columns
        if 0 < depth_of.get(column, 0) < min_cell
    )
    return min(groups, key=lambda group: group.patients, default=None)


def _groups_of(figure: Figure, rows: CohortRows, is_analysed: Array) -> Iterator[Array]:
    """Flag the rows in which each column is not 0, and the cells into which those with two values divide the rows."""
    cells = np.zeros(len(rows), dtype=np.int64)
    for column in figure.columns:
        values = rows.column(column)
        yield values != 0
        distinct = np.unique(values[is_analysed])
        if len(distinct) == 2:
            _, cells = np.unique(2 * cells + (values == distinct[0]), return_inverse=True)
    for cell in np.unique(cells[is_analysed]):
        yield is_analysed & (cells == cell)
