"""Keep jobs from using a site's identifiers, dates and free text.

A job could declare a column of names to be a category, and read the names in the site's summary. So the table reader
judges such columns here, without the job's settings. Exempt are the *released* columns, which the site's own policy
names. Without a policy, `Wanted.released` is ``None``, and nothing is checked.

A `Grid` is the file's raw cells, and a *place* is a column's position. This module imports pyarrow.
"""

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from fedjob_client._datasets.reading.columns import Columns
from fedjob_client._datasets.reading.grid import Grid, distinct, is_text
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.kinds import kind_by_variety
from fedjob_client._datasets.reading.options import FileFormat, Wanted
from fedjob_client._datasets.reading.personal import identifies_patients, stand_ins
from fedjob_client._datasets.reading.table import Column
from fedjob_client._datasets.reading.terms import MAX_LISTED
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._tables.summary import MAX_LEVELS, Kind

_WORDS: Final = {Kind.DATE: "dates", Kind.IDENTIFIER: "identifiers", Kind.TEXT: "free text"}

_log = logging.getLogger(__name__)


def refuse_identifying(
    grid: Grid, places: Iterable[int], form: FileFormat, wanted: Wanted, lists: Sequence[str]
) -> None:
    """Raise `RefusedError` if a column identifies rows, unless the site has named it in one of its ``lists``."""
    if wanted.released is None:
        return
    own = grid if wanted.trusts_names else replace(grid, names=grid.names_in_file)
    views = [Columns(each, form, []) for each in ([grid] if own is grid else [own, grid])]
    for place in places:
        if place in wanted.released or name_key(own.name(place)) in wanted.released:
            continue
        for view in views:
            if words := _WORDS.get(_shown_kind(view, grid, place, wanted)):
                raise RefusedError(
                    f"data: column {grid.name(place)!r} has {words}, which a job cannot use; leave it out, or, if it "
                    f"has none, name it in {' or '.join(lists)} in the site's policy"
                )


def with_names_as_identifiers(grid: Grid, places: Iterable[int], form: FileFormat, wanted: Wanted) -> Grid:
    """Return a member's grid in which those of some categories that the catalogue would withhold are identifiers."""
    if wanted.released is None:
        return grid
    cells = Columns(grid, form, [])
    undeclared = [at for at in places if at not in wanted.released and name_key(grid.name(at)) not in wanted.released]
    columns = _usable(cells, (place for place in undeclared if is_text(grid.columns[place])))
    suspects = set()
    if grid.patients is None and any(len(column.levels) > MAX_LISTED for column in columns.values()):
        suspects = stand_ins({column.key: column for column in _usable(cells, range(len(grid.columns))).values()})
    for place, column in columns.items():
        if identifies_patients(column, is_stand_in=column.key in suspects):
            _log.warning(
                "column %r seems to identify patients; if not, list it in the policy's categorical", column.key
            )
            grid = grid.changed(place, kind=Kind.IDENTIFIER)
    return grid


def _usable(cells: Columns, places: Iterable[int]) -> dict[int, Column]:
    columns = {}
    for place in places:
        with suppress(DataError):  # a job that reads this column reports it
            columns[place] = cells.read(place)
    return {place: column for place, column in columns.items() if column.kind in (Kind.NUMBER, Kind.CATEGORY)}


def _shown_kind(columns: Columns, grid: Grid, place: int, wanted: Wanted) -> Kind:
    """Return the kind that a column has without the job's settings."""
    with suppress(DataError):  # it mixes numbers and words
        return columns.read(place).kind
    if name_key(grid.name(place)) not in wanted.categorical:
        return Kind.NUMBER  # reading it will name the wrong cell
    texts, _ = distinct(grid.columns[place])
    return kind_by_variety(texts[:MAX_LEVELS].to_pylist(), len(texts), grid.rows)
