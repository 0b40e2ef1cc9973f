"""Check that a site's file has the columns that the ``offer`` in its policy describes.

The policy may state each column's kind, unit and categories: its *terms*. Jobs are drafted from these, but the file may
have been replaced since. So the table reader applies the terms, and refuses a column that contradicts them. The details
may quote values, so they stay in the site's log.

A *place* is a column's position. A column is *released* if the policy declares it to be an ordinary one, whatever it
looks like. This module imports pyarrow.
"""

import logging
from collections.abc import Mapping

import numpy as np

from fedjob_client._datasets.reading.columns import Columns
from fedjob_client._datasets.reading.grid import Grid
from fedjob_client._datasets.reading.keys import value_key
from fedjob_client._datasets.reading.table import Column
from fedjob_client._datasets.reading.terms import CONTENTS, ColumnTerms
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.patients import patients_by_value, patients_of
from fedjob_protocol._tables.summary import UNUSABLE, Kind

_log = logging.getLogger(__name__)


def with_terms(grid: Grid, terms: Mapping[int, ColumnTerms]) -> Grid:
    """Return the grid with the policy's units and identifiers."""
    for place, stated in terms.items():
        facts = grid.facts_of(place)
        if facts.former_name or (stated.unit and not facts.title):  # a title may repeat the file's name
            grid = grid.changed(place, title=stated.unit or "")
        if stated.kind is Kind.IDENTIFIER:
            grid = grid.changed(place, kind=stated.kind)
    return grid


def as_stated(cells: Columns, place: int, terms: ColumnTerms, *, is_released: bool) -> Column:
    """Read a column without a job's settings. A stated kind does not make identifiers usable. Raises `DataError`."""
    if terms.kind not in (Kind.NUMBER, Kind.CATEGORY):
        return cells.read(place)
    try:
        column = cells.read(place)
    except DataError:  # codes such as 1, 2 and 2a may be a category
        return cells.read(place, terms.kind)
    is_settled = not is_released if column.kind in UNUSABLE else column.kind is terms.kind
    return column if is_settled else cells.read(place, terms.kind)


def value_counts(column: Column, patients: Array | None) -> dict[str, int]:
    """Return the number of patients by the key of each value, in their order."""
    is_category = column.kind is Kind.CATEGORY
    is_filled = column.values >= 0 if is_category else ~np.isnan(column.values)
    values = column.values[is_filled]
    keys = column.levels if is_category else map(value_key, np.unique(values).tolist())
    counts = patients_by_value(values, patients_of(patients, is_filled))
    return dict(zip(keys, counts.tolist(), strict=True))


def contradiction(column: Column, terms: ColumnTerms, patients: Array | None) -> str | None:
    """Say how a column differs from its terms. Only the site may read this."""
    if terms.kind and column.kind not in (terms.kind, Kind.EMPTY):
        return f"it has {CONTENTS[column.kind]}, not {CONTENTS[terms.kind]}"
    if terms.categories and (others := terms.unlisted(value_counts(column, patients))):
        return f"its categories lack {shortened([*map(repr, others)], 5)}"
    return None


def check_terms(
    cells: Columns, place: int, key: str, terms: ColumnTerms, patients: Array | None, *, is_released: bool
) -> None:
    """Raise `RefusedError` if a column differs from its terms. The answer is the same for every job."""
    try:
        problem = contradiction(as_stated(cells, place, terms, is_released=is_released), terms, patients)
    except DataError as error:
        problem = str(error)
    if problem:
        _log.warning("column %r contradicts the policy's offer: %s", key, problem)
        raise RefusedError(
            f"offer: column {key!r} has another kind or other categories than the site's policy states; "
            "the site's log has the details: correct the file or the policy"
        )
