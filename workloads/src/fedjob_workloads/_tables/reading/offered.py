"""Check that a site's file has the columns that the ``offer`` in its policy describes.

The policy may state each column's kind, unit and categories: its *terms*. Jobs are drafted from these, but the file may
have been replaced since. So the table reader applies the terms, and refuses a column that contradicts them. The details
may quote values, so they stay in the site's log.

A column's *title* is the variable label or unit in the file. This module imports pyarrow.
"""

import logging
from collections.abc import Mapping

from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.patients import patients_by_value, patients_of
from fedjob_protocol._tables.column_terms import CONTENTS, ColumnTerms
from fedjob_protocol._tables.summary import UNUSABLE, Kind
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.grid import Grid
from fedjob_workloads._tables.reading.table import Column, as_category, gaps

_log = logging.getLogger(__name__)


def with_terms(grid: Grid, terms: Mapping[int, ColumnTerms]) -> Grid:
    """Return the grid with the policy's units and identifiers."""
    for place, stated in terms.items():
        facts = grid.facts_of(place)
        is_renamed = bool(facts.former_name)  # its title may repeat the former name, which jobs must not learn
        lacks_unit = bool(stated.unit) and not facts.title
        if is_renamed or lacks_unit:
            grid = grid.changed(place, title=stated.unit or "")
        if stated.kind is Kind.IDENTIFIER:
            grid = grid.changed(place, kind=stated.kind)
    return grid


def as_stated(cells: Columns, place: int, terms: ColumnTerms, *, is_released: bool) -> Column:
    """Read a column as the kind that the policy states, whatever a job asks for; raise `DataError` if that fails.

    A column that looks like identifiers, dates or free text keeps that kind, unless it is released.
    """
    if terms.kind not in (Kind.NUMBER, Kind.CATEGORY):
        return cells.read(place)
    try:
        column = cells.read(place)
    except DataError:  # codes such as 1, 2 and 2a may be a category
        return cells.read(place, terms.kind)
    keeps_its_kind = column.kind is terms.kind or (column.kind in UNUSABLE and not is_released)
    return column if keeps_its_kind else cells.read(place, terms.kind)


def value_counts(column: Column, patients: Array | None) -> dict[str, int]:
    """Return the number of patients with each value of a column, by the value's key, in the order of the values."""
    category = as_category(column)
    is_filled = ~gaps(category)
    counts = patients_by_value(category.values[is_filled], patients_of(patients, is_filled))
    return dict(zip(category.levels, counts.tolist(), strict=True))


def contradiction(column: Column, terms: ColumnTerms, patients: Array | None) -> str | None:
    """Return how a column differs from its terms, if it does. The text may quote values, so it stays at the site."""
    if terms.kind and column.kind not in (terms.kind, Kind.EMPTY):
        return f"it has {CONTENTS[column.kind]}, not {CONTENTS[terms.kind]}"
    if not terms.categories:
        return None
    unlisted = [repr(value) for value in terms.unlisted(value_counts(column, patients))]
    return f"its categories lack {shortened(unlisted, 5)}" if unlisted else None


def check_terms(
    cells: Columns, place: int, key: str, terms: ColumnTerms, patients: Array | None, *, is_released: bool
) -> None:
    """Raise `RefusedError` if a column differs from its terms. The answer is the same for every job."""
    try:
        column = as_stated(cells, place, terms, is_released=is_released)
        problem = contradiction(column, terms, patients)
    except DataError as error:
        problem = str(error)
    if problem:
        _log.warning("column %r contradicts the policy's offer: %s", key, problem)
        raise RefusedError(
            f"offer: column {key!r} has another kind or other categories than the site's policy states; "
            "the site's log has the details: correct the file or the policy"
        )
