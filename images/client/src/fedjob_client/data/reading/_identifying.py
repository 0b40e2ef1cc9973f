"""Keep jobs from using a member's identifiers, dates and free text. Imports pyarrow."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from fedjob_client.data.reading.columns import Columns
from fedjob_client.data.reading.grid import Grid, distinct
from fedjob_client.data.reading.keys import name_key
from fedjob_client.data.reading.kinds import kind_by_variety
from fedjob_client.data.reading.options import FileFormat, Wanted
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol.tables.summary import MAX_LEVELS, Kind

_WORDS: Final = {Kind.DATE: "dates", Kind.IDENTIFIER: "identifiers", Kind.TEXT: "free text"}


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


def _shown_kind(columns: Columns, grid: Grid, place: int, wanted: Wanted) -> Kind:
    """Return the kind that a column has without the job's settings."""
    with suppress(DataError):  # it mixes numbers and words
        return columns.read(place).kind
    if name_key(grid.name(place)) not in wanted.categorical:
        return Kind.NUMBER  # reading it will name the wrong cell
    texts, _ = distinct(grid.columns[place])
    return kind_by_variety(texts[:MAX_LEVELS].to_pylist(), len(texts), grid.rows)
