"""Find the patient whom a steward names, in the site's table and in the cohorts that were frozen from it.

The steward gives the id in the policy's ``group``, or values as in ``age=63 chol=233``. The source, as it is now, has
all columns, but may have changed or gone. A cohort has only some columns. So each is searched by the values if it has
their columns, and by the hashes of the rows that were found elsewhere.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import date
from typing import Final

import numpy as np

from fedjob_client._datasets.hashing import key_of
from fedjob_client._policy.cohort_state import PatientKeys
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.patients import count_patients
from fedjob_protocol._tables.keys import folded, is_number, key_among, name_key, value_key
from fedjob_protocol._tables.summary import UNUSABLE, Kind
from fedjob_workloads._tables.cohort.freezing import value_hashes
from fedjob_workloads._tables.cohort.source import SourceTable, cohort_keys, hashes, whole_patients
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.frozen import Cohort
from fedjob_workloads._tables.reading.roles import _normalized_id
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.strict.row_sets import _mixed

MAX_COPIES: Final = 4
"""The most equal rows without ids that count as one patient who was entered several times."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sighting:
    """The places in which a patient was found."""

    keys: list[PatientKeys]
    is_in_source: bool
    rows: dict[str, Array]
    """By project: a flag for each row of its cohort."""
    doubts: dict[str, str]
    """By project: why its cohort may have the patient, although no row was found."""


def find_patient(words: Sequence[str], source: SourceTable | None, cohorts: Mapping[str, Cohort]) -> Sighting:
    """Search for an id, or for values; raise `DataError` if they are malformed, or fit several patients."""
    origins = [holder.origin for holder in (source, *cohorts.values()) if holder]
    values = _values(words, group=next((origin.group for origin in origins if origin.group), None))
    known = dict.fromkeys(key for origin in origins for key in origin.keys)
    if unknown := values.keys() - known:
        raise DataError(f"the table has no column {min(unknown)!r}; name some of {shortened(list(known), 30)}")

    in_source = _in_source(values, source) if source else None
    rows = {name: _in_cohort(values, cohort) for name, cohort in cohorts.items()}
    if source and in_source is not None:
        for name, cohort in cohorts.items():
            rows[name] |= np.isin(_owners(cohort, source), _owners_in_source(cohort, source)[in_source])
    sightings = [cohort_keys(cohorts[name], flags) for name, flags in rows.items() if flags.any()]
    doubts = {}
    for name, cohort in cohorts.items():
        flags = whole_patients(rows[name] | _by_keys(sightings, cohort), cohort.table.patients)
        _check_is_one(flags, cohort.table.patients, value_hashes(cohort.table, cohort.table.columns))
        rows[name] = flags
        if not flags.any() and (doubt := _doubt(values, cohort, source)):
            doubts[name] = doubt

    keys = [cohort_keys(cohorts[name], flags) for name, flags in rows.items() if flags.any()]
    if source and in_source is not None:
        keys.append(source.keys_of(in_source))
    return Sighting(keys=keys, is_in_source=in_source is not None, rows=rows, doubts=doubts)


def _values(words: Sequence[str], group: str | None) -> dict[str, str]:
    """Return the values by the normalised names of their columns."""
    if group and len(words) == 1 and "=" not in words[0]:
        return {group: words[0]}
    if not words or not all("=" in word for word in words):
        problem = (
            "expected one id, or values" if group else "the policy names no column of ids as group, so give values"
        )
        raise DataError(f"{problem} that only this patient has, as in age=63 sex=1 chol=233")
    pairs = [word.partition("=") for word in words]
    values = {name_key(name): value.strip() for name, _, value in pairs}
    if len(values) < len(words):
        raise DataError("a column is named twice; forget one patient at a time")
    return values


def _in_source(values: Mapping[str, str], source: SourceTable) -> Array | None:
    """Flag the patient's rows in the source; return ``None`` if it has none."""
    if not values.keys() <= set(source.origin.keys):
        return None
    ids = source.whole.patients
    flags = np.ones(source.whole.rows, dtype=bool)
    for key, text in values.items():
        flags &= _has_id(ids, text) if key == source.origin.group else _has_cell(source, key, text)
    _check_is_one(flags, ids, _mixed(source.whole, source.origin.marked))
    return whole_patients(flags, ids) if flags.any() else None


def _has_cell(source: SourceTable, key: str, text: str) -> Array:
    """Compare a column of the source as it is written, and as it is read."""
    place = source.origin.keys.index(key)
    cells = Columns(source.grid, source.settings, notes=[])
    wanted = folded(_normalized_id(text))
    flags = np.array([folded(_normalized_id(cell)) == wanted for cell in cells.texts(place)])
    with suppress(DataError):  # a column that is not offered need not be readable
        column = cells.read(place)
        if column.kind is Kind.DATE:
            column = replace(column, days=cells.days(place))
        if _has_values(column):
            flags |= _has_value(column, text)
    return flags


def _in_cohort(values: Mapping[str, str], cohort: Cohort) -> Array:
    """Flag the rows with these values; none if the cohort lacks one of the columns."""
    table = cohort.table
    if not values.keys() <= set(_searchable(cohort)):
        return np.zeros(table.rows, dtype=bool)
    flags = np.ones(table.rows, dtype=bool)
    for key, text in values.items():
        flags &= _has_id(table.patients, text) if key == cohort.origin.group else _has_value(table.columns[key], text)
    return flags


def _searchable(cohort: Cohort) -> list[str]:
    keys = [key for key, column in cohort.table.columns.items() if _has_values(column)]
    return [cohort.origin.group, *keys] if cohort.origin.group else keys


def _has_values(column: Column) -> bool:
    return column.kind not in UNUSABLE or column.days is not None


def _has_id(ids: Array | None, text: str) -> Array:
    return np.asarray(ids == np.uint64(key_of(_normalized_id(text))))


def _has_value(column: Column, text: str) -> Array:
    """Flag the rows with a value. An empty text stands for a missing one, and a date is written as 1960-12-31."""
    if not text:
        return gaps(column) if column.days is None else np.asarray(np.isnan(column.days))
    key = key_among(value_key(text), column.levels)
    if column.days is not None:
        with suppress(ValueError):
            return np.asarray(np.floor(column.days) == (date.fromisoformat(text) - date(1970, 1, 1)).days)
    elif key in column.levels:
        return np.asarray(column.values == column.levels.index(key))
    elif column.kind is Kind.NUMBER and is_number(key):
        return np.asarray(column.values == float(key))
    return np.zeros(len(column.values), dtype=bool)


def _owners(cohort: Cohort, source: SourceTable) -> Array:
    """Return the hashes by which a cohort's rows are compared with the source: ids if both have them, else marks."""
    ids = cohort.table.patients
    return ids if ids is not None and source.has_ids(cohort.origin.group) else cohort.marks


def _owners_in_source(cohort: Cohort, source: SourceTable) -> Array:
    ids = source.whole.patients
    return ids if ids is not None and source.has_ids(cohort.origin.group) else source.marks_by(cohort.origin.marked)


def _by_keys(sightings: Sequence[PatientKeys], cohort: Cohort) -> Array:
    """Flag the rows that other cohorts have shown to be the patient's."""
    ids = cohort.table.patients
    flags = np.zeros(cohort.table.rows, dtype=bool)
    for keys in sightings:
        if ids is not None and keys.group == cohort.origin.group:
            flags |= np.isin(ids, hashes(keys.patients))
        elif keys.columns == cohort.origin.marked:
            flags |= np.isin(cohort.marks, hashes(keys.marks))
    return flags


def _check_is_one(flags: Array, ids: Array | None, contents: Array) -> None:
    patients = count_patients(flags, ids)
    are_copies = ids is None and patients <= MAX_COPIES and len(np.unique(contents[flags])) == 1
    if patients > 1 and not are_copies:
        raise DataError(f"{patients} patients have these values, so none was removed; add a further COLUMN=VALUE")


def _doubt(values: Mapping[str, str], cohort: Cohort, source: SourceTable | None) -> str | None:
    """Say why a cohort in which nothing was found may have the patient all the same."""
    if values.keys() == {cohort.origin.group}:
        return None
    if source and np.isin(_owners(cohort, source), _owners_in_source(cohort, source)).all():
        return None
    return (
        "the table has changed since the cohort was frozen; to be sure, name the patient by the values of that time "
        f"in some of {shortened(_searchable(cohort), 30)}"
    )
