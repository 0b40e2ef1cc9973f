"""Keep jobs from using a site's identifiers, dates and free text.

A job could declare a column of names to be a category, and read the names in the site's summary. So the table reader
judges such columns here, without the job's settings. Exempt are the released columns. Without a policy,
`Wanted.released` is ``None``, and nothing is checked.

`Columns` reads the cells as numbers or categories, and infers each column's kind. This module imports pyarrow.
"""

import logging
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress

from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._tables.column_terms import CONTENTS, MAX_LISTED
from fedjob_protocol._tables.summary import MAX_LEVELS, UNUSABLE, Kind
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.grid import Grid, distinct, is_text
from fedjob_workloads._tables.reading.kinds import kind_by_variety
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.personal import identifies_patients, stand_ins
from fedjob_workloads._tables.reading.table import Column

_log = logging.getLogger(__name__)


def refuse_identifying(
    grid: Grid, places: Iterable[int], form: FileFormat, wanted: Wanted, lists: Sequence[str]
) -> None:
    """Raise `RefusedError` if one of some columns has identifiers, dates or free text, and is not released.

    ``lists`` are the fields of the policy that can release a column, for the error's advice.
    """
    if wanted.released is None:
        return
    reader = Columns(grid, form, notes=[])
    for place in places:
        if _is_released(grid, place, wanted.released):
            continue
        if (kind := _inferred_kind(reader, grid, place, wanted)) in UNUSABLE:
            raise RefusedError(
                f"data: column {grid.name(place)!r} has {CONTENTS[kind]}, which a job cannot use; leave it out, or, "
                f"if it has none, name it in {' or '.join(lists)} in the site's policy"
            )


def with_names_as_identifiers(grid: Grid, places: Iterable[int], form: FileFormat, wanted: Wanted) -> Grid:
    """Mark those of some columns as identifiers that seem to name patients, and return the new grid.

    With several rows for each patient, names repeat, and would otherwise pass for a category.
    """
    if wanted.released is None:
        return grid
    reader = Columns(grid, form, notes=[])
    unreleased = [place for place in places if not _is_released(grid, place, wanted.released)]
    text_places = [place for place in unreleased if is_text(grid.columns[place])]
    candidates = _usable_columns(reader, text_places)

    # A stand-in is a column that behaves like the patient's id: rows that agree in it agree in age, sex and the like.
    stand_in_keys = set()
    has_large_category = any(len(column.levels) > MAX_LISTED for column in candidates.values())
    are_patients_known = grid.patients is not None
    if has_large_category and not are_patients_known:
        all_columns = _usable_columns(reader, range(len(grid.columns)))
        stand_in_keys = stand_ins({column.key: column for column in all_columns.values()})

    for place, column in candidates.items():
        if identifies_patients(column, is_stand_in=column.key in stand_in_keys):
            _log.warning(
                "column %r seems to identify patients; if not, list it in the policy's categorical", column.key
            )
            grid = grid.changed(place, kind=Kind.IDENTIFIER)
    return grid


def _is_released(grid: Grid, place: int, released: Collection[str | int]) -> bool:
    """Return whether the site's policy names a column, by its position or by its name."""
    return place in released or grid.key(place) in released


def _usable_columns(reader: Columns, places: Iterable[int]) -> dict[int, Column]:
    """Read some columns, and return those with numbers or categories, by position."""
    columns = {}
    for place in places:
        with suppress(DataError):  # a job that reads this column reports it
            columns[place] = reader.read(place)
    return {place: column for place, column in columns.items() if column.kind in (Kind.NUMBER, Kind.CATEGORY)}


def _inferred_kind(reader: Columns, grid: Grid, place: int, wanted: Wanted) -> Kind:
    """Return the kind that a column has without the job's settings."""
    with suppress(DataError):  # raised if the column mixes numbers and words
        return reader.read(place).kind
    if grid.key(place) not in wanted.categorical:
        return Kind.NUMBER  # the job's own reading then fails, and names the line with the word
    texts, _ = distinct(grid.columns[place])
    return kind_by_variety(texts[:MAX_LEVELS].to_pylist(), different=len(texts), filled=grid.rows)
