"""The program that reads a site's files for `fedjob_client._agent.offer.profiles`."""

import re
import sys
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._agent.offer.profiles import NPZ, PROFILES, QUERIES, ColumnProfile, FileProfile, FileQuery
from fedjob_client.data._groups import singles_out
from fedjob_client.data._picture_folders import list_folder
from fedjob_client.data.dataset import Array
from fedjob_client.data.downloads import local_copy
from fedjob_client.data.npz import read_array
from fedjob_client.data.reading._margins import _UNIT
from fedjob_client.data.reading._offered import as_stated, contradiction, value_counts, with_terms
from fedjob_client.data.reading._recoding import recoded
from fedjob_client.data.reading._terms import ColumnTerms
from fedjob_client.data.reading.columns import Columns
from fedjob_client.data.reading.formats import read_grid
from fedjob_client.data.reading.grid import Grid, distinct
from fedjob_client.data.reading.header import SAMPLE_ROWS
from fedjob_client.data.reading.keys import folded, key_among, name_key, value_key
from fedjob_client.data.reading.limits import check_limit
from fedjob_client.data.reading.options import Wanted
from fedjob_client.data.reading.reader import naming
from fedjob_client.data.reading.table import Column
from fedjob_client.data.table import TableParameters
from fedjob_client.errors import ClientError, DataError
from fedjob_client.site.offers import EXAMPLES
from fedjob_client.tables._example_table import ExampleTable
from fedjob_client.tables._signs import missing_codes
from fedjob_client.tables.cells import gaps
from fedjob_protocol.config import DataConfig
from fedjob_protocol.tables._rules import ENOUGH_ROWS
from fedjob_protocol.tables.summary import IMAGES, MAX_COLUMNS, NO, YES, Kind
from fedjob_protocol.wire import integral

MAX_CODES: Final = 12
"""Whole numbers with more values are measurements."""
_ANSWERS: Final = {NO: "no", YES: "yes"}


def profiles_json(queries: bytes) -> bytes:
    """Answer the parent."""
    return PROFILES.dump_json({name: _file(query) for name, query in QUERIES.validate_json(queries).items()})


def _file(query: FileQuery) -> FileProfile:
    try:
        path = Path(local_copy(query.path))
        if query.format == NPZ:
            return FileProfile(rows=read_array(path, "y_train").size)
        if query.format in EXAMPLES:
            return _examples(path, query)
        with naming(query.path):
            return _table(path, query)
    except ClientError as error:
        return FileProfile(problem=str(error))


def _examples(path: Path, query: FileQuery) -> FileProfile:
    if query.only_counts and query.format == IMAGES and path.is_dir() and "file" not in query.parameters:
        return FileProfile(rows=len(list_folder(path, only_held_out=False, classes=frozenset()).files))  # decodes none
    parameters = {key: value for key, value in query.parameters.items() if key != "classes"}
    site = ExampleTable(DataConfig(name=query.format, path=query.path, parameters=parameters))
    unusable = [f"{site.unreadable} examples cannot be used, and are left out"] if site.unreadable else []
    found = FileProfile(rows=site.train.table.rows, notes=(*site.train.table.notes, *unusable))
    if site.train.listing.label is None:
        return found
    train, test = (
        Counter(at.label.levels[code] for code in at.label.values[at.numbers]) for at in (site.train, site.test)
    )
    column, counts = site.train.label, train + test
    label = ColumnProfile(
        name=column.name,
        common=tuple(_spelt(column, key) for key in column.levels if counts[key] >= query.min_cell),
        has_rare=any(count < query.min_cell for count in counts.values()),
        has_small_group=any(train[key] < query.min_cell for key in counts),
    )
    return found.model_copy(update={"label": label})


def _table(path: Path, query: FileQuery) -> FileProfile:
    settings, notes = TableParameters.model_validate(query.parameters), list[str]()
    outcome = (name_key(name) for name in (settings.label, settings.time, settings.event) if name is not None)
    released = {*query.listed, *outcome}
    expected = frozenset(key for key in (*query.offered, *released) if not key.isdecimal())
    raw = read_grid(path, settings, Wanted(expected=expected, only=frozenset()), notes)
    if query.only_counts:
        return FileProfile(rows=raw.rows)
    ignored = frozenset(map(name_key, settings.ignore))
    if not query.offered:
        remedy = "list some in data.parameters.offer, or set data.parameters.name to csv"
        check_limit(len(raw.columns) - len(ignored), MAX_COLUMNS, "columns", remedy)
    terms = {key: ColumnTerms(kind=kind) for key, kind in query.listed.items()} | query.offered
    numeric = frozenset(key for key, each in terms.items() if each.kind is Kind.NUMBER)
    grid = recoded(raw, settings, Wanted(ignored=ignored, numeric=numeric), [])
    keys = [name_key(grid.name(place)) for place in range(len(grid.columns))]
    identifiers = {key for key, each in terms.items() if each.kind is Kind.IDENTIFIER}
    grid = with_terms(grid, {place: terms[key] for place, key in enumerate(keys) if key in identifiers})
    cells, counts = Columns(grid, settings, notes), Counter(keys)
    columns = {
        key: _column(grid, cells, place, terms.get(key), query.min_cell, is_released=key in released)
        if counts[key] == 1
        else ColumnProfile(name=grid.name(place), problem="two columns have this name")
        for place, key in enumerate(keys)
    }
    return FileProfile(
        rows=grid.rows,
        columns=columns,
        has_header=grid.header is not None,
        begins_with_row=grid.header is None and grid.line_of(0) == 1,
        has_doubtful_header=bool(raw.header) and settings.header is None and _has_row_as_names(raw),
        notes=tuple(dict.fromkeys(notes)),
    )


def _has_row_as_names(grid: Grid) -> bool:
    """Return whether many names have the form of cells below them. One word among numbers misleads the reader."""
    alike = []
    for place, cells in enumerate(grid.columns):
        texts = grid.name(place), *distinct(cells[:SAMPLE_ROWS])[0].to_pylist()
        name, *below = (re.sub(r"\d+([.,]\d+)?", "0", folded(text)) for text in texts)
        alike += [name] if name in below else []
    # A column "smoker" may have the value "smoker".
    return 3 * len(alike) >= len(grid.columns) and (len(alike) > 1 or "0" in alike[0])


def _column(
    grid: Grid, cells: Columns, place: int, terms: ColumnTerms | None, cell: int, *, is_released: bool
) -> ColumnProfile:
    try:
        column = as_stated(cells, place, terms or ColumnTerms(), is_released=is_released)
    except DataError as error:
        return ColumnProfile(name=grid.name(place), problem=str(error))
    if terms is None and not is_released and cells.patients(place) is not None:  # each may have many rows
        column = replace(column, kind=Kind.IDENTIFIER)
    found = ColumnProfile(
        name=column.name, kind=column.kind, problem=terms and contradiction(column, terms, grid.patients)
    )
    if column.kind not in (Kind.NUMBER, Kind.CATEGORY):
        return found
    values, is_number = column.values[~gaps(column)], column.kind is Kind.NUMBER
    has_levels = not is_number or (not (values % 1).any() and len(np.unique(values)) <= MAX_CODES)
    rows, listed = value_counts(column, grid.patients) if has_levels else {}, (terms and terms.categories) or ()
    figures = {
        "unit": _unit(grid, place, column) if is_number else None,
        "common": tuple(_spelt(column, key) for key, count in rows.items() if count >= cell),
        "has_rare": any(count < cell for count in rows.values()),
        "rarely_used": tuple(name for name in listed if rows.get(key_among(value_key(name), rows), cell) < cell),
        "has_small_group": len(values) < cell or singles_out(values, cell),
        "gap_codes": _gap_codes(values) if is_number and not column.is_worded else (),
    }
    return found.model_copy(update=figures)


def _spelt(column: Column, key: str) -> int | str:
    if column.kind is Kind.NUMBER and column.is_worded:
        return _ANSWERS[key]
    word = column.spellings[column.levels.index(key)] if column.levels else key
    if value_key(word) != key:  # a y means yes only beside an n, which may be too rare to be named
        return _ANSWERS.get(key, key) if word.isalpha() else key
    return int(key) if word == key and re.fullmatch("-?[0-9]{1,15}", key) else word


def _unit(grid: Grid, place: int, column: Column) -> str | None:
    rule = grid.facts_of(place).rule
    if rule.factor != 1 or rule.shift:
        return None
    if grid.header and column.title:  # from the row below the names
        return column.title
    endings = (re.findall(r"[(\[]([^()\[\]]+)[)\]]$", text) for text in (column.title, column.name))
    texts = (*(text for found in endings for text in found), *[column.title] * (name_key(column.title) != column.key))
    return next((text.strip().removeprefix("in ") for text in texts if _UNIT.fullmatch(folded(text))), None)


def _gap_codes(values: Array) -> tuple[object, ...]:
    """Return codes such as 999; and 0, if it is the only number or far below the measurements."""
    codes = missing_codes(values)
    others = values[~np.isin(values, [0, *codes])]
    is_apart = len(np.unique(others)) > MAX_CODES and others.min() > others.std()
    is_only = not len(others) and len(values) >= ENOUGH_ROWS
    return tuple(map(integral, [0, *codes] if (values == 0).any() and (is_apart or is_only) else codes))


if __name__ == "__main__":
    sys.stdout.buffer.write(profiles_json(sys.stdin.buffer.read()))
