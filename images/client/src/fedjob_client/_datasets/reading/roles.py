"""Find and read the two columns that organise a table's rows: the patient's id, and a given train/test split.

A site's limits count patients, not rows, and a patient's rows must stay on one side of the split. If
``data.parameters.group`` names the id, `patient_keys` reads it. `likely_group` and `likely_split` find such columns
where the parameters name none, so that the site can point them out.

A `Grid` is the file's raw cells, and a *place* is a column's position. A column's *codes* number its distinct values
from 0, with -1 for a missing one: ``a, b, a, NA`` has the codes ``0, 1, 0, -1``. This module imports pyarrow, so import
it only after a fork.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final
from unicodedata import normalize

import numpy as np

from fedjob_client._datasets.hashing import keys_of
from fedjob_client._datasets.reading.columns import Columns
from fedjob_client._datasets.reading.grid import Grid, distinct, is_text
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.kinds import _NUMBERED, _PATIENT_INDEX, _PERSON, _words
from fedjob_client._datasets.reading.options import FileFormat
from fedjob_client._datasets.reading.terms import MAX_LISTED
from fedjob_client._datasets.reading.unnamed_ids import NEARLY_ALL, unnamed_id
from fedjob_client._datasets.split_column import Side, is_split_column, side_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._tables.patients import has_repeats

MAX_WITHOUT_ID: Final = 0.1
"""The share of rows that may lack an id. With more, it may stand only in each patient's first row."""
_FIRST_ROWS: Final = 20
_PERSON_ID: Final = re.compile(rf"mrn|ssn|pseudonym|{_PERSON}|(.* )?{_PERSON}{_NUMBERED}|id {_PERSON}")
_PERSON_NAME: Final = re.compile(r"patient|(pat|pt|patient|patienten|participant|person|full) ?name")
_OTHER_ID: Final = re.compile(rf"(seq|study|case|fall){_NUMBERED}")
_WHOLE_NUMBER: Final = re.compile(r"^0*(\d+)(\.0)?$")


def place_of(grid: Grid, key: str, parameter: str, *, is_secret: bool = False) -> int:
    """Return the position of the column that a parameter names; raise `DataError` unless there is exactly one."""
    places = [place for place in range(len(grid.columns)) if name_key(grid.name(place)) == key]
    renamed = [place for place, facts in grid.facts.items() if facts.former_name and name_key(facts.former_name) == key]
    if renamed and not places and not is_secret:
        new_name = grid.name(renamed[0])
        raise DataError(f"column {key!r} is renamed by `from`; set data.parameters.{parameter} to {new_name!r}")
    if len(places) != 1:
        problem = "two columns" if places else "no column"
        name = "" if is_secret else f" {key!r}"
        raise DataError(f"has {problem}{name} for data.parameters.{parameter}; correct the name or the file")
    return places[0]


def patient_keys(grid: Grid, place: int, form: FileFormat, notes: list[str]) -> Array:
    """Return a hash of each row's id, the same in every export; raise `DataError` if many rows have none."""
    is_gap = Columns(grid, form, []).groups(place) < 0
    if is_gap.mean() > MAX_WITHOUT_ID:
        raise DataError(
            f"more than {MAX_WITHOUT_ID:.0%} of the rows have no id in the column of data.parameters.group, first in "
            f"line {grid.line_of(int(is_gap.argmax()))}; fill them in, or name another column"
        )
    if is_gap.any():
        notes.append("the rows without an id count as one patient (data.parameters.group)")
    texts, codes = distinct(grid.columns[place])
    # A spreadsheet turns 007 into 7, and pandas into 7.0.
    ids = (_WHOLE_NUMBER.sub(r"\1", normalize("NFC", text).strip()) for text in texts.to_pylist())
    return np.where(is_gap, np.uint64(0), keys_of(ids)[codes])


def by_patient(grid: Grid, patients: Array) -> Grid:
    """Return a grid whose columns are judged by patient, so that a name is no category for being repeated."""
    return replace(grid, patients=patients) if has_repeats(patients) else grid


def identifier_codes(grid: Grid, form: FileFormat) -> dict[int, Array]:
    """Return `Columns.groups` of each column that seems to identify patients, by its position."""
    cells = Columns(grid, form, [])
    identifiers = {}
    for place in range(len(grid.columns)):
        codes = cells.patients(place)
        is_named = _is_named(grid, place, _PERSON_NAME) or _is_named(grid, place, _PATIENT_INDEX)
        if codes is None and is_named and not grid.facts_of(place).has_uncalculated:
            names = cells.groups(place)
            codes = names if names.max() >= 2 else None  # two values may be patients and controls
        if codes is not None:
            identifiers[place] = codes
    return identifiers | _unnamed_codes(grid, form, identifiers)


def _unnamed_codes(grid: Grid, form: FileFormat, named: Mapping[int, Array]) -> dict[int, Array]:
    """Return the column that only behaves as the patient's, unless one of the named identifiers does as well."""
    if any(_is_person_id(grid, place) for place in named):
        return {}
    place = unnamed_id(grid, form)
    if place is None:
        return {}
    codes = Columns(grid, form, []).groups(place)
    rivals = [ids for at, ids in named.items() if is_repeated(ids) and not _is_named(grid, at, _PERSON_NAME)]
    if any(NEARLY_ALL * ids.max() <= codes.max() <= ids.max() for ids in rivals):
        return {}
    return {place: codes}


def likely_group(grid: Grid, identifiers: Mapping[int, Array], released: Collection[str | int]) -> int | None:
    """Return the position of the identifier that most likely names the patient.

    A column such as ``id`` counts only if it repeats, since it may number the visits. ``released`` are the keys of
    the columns that a policy declares to be ordinary ones.
    """
    candidates = [place for place in identifiers if name_key(grid.name(place)) not in released]
    filled = [place for place in candidates if (identifiers[place] < 0).mean() <= MAX_WITHOUT_ID]
    ids = [place for place in filled if _is_person_id(grid, place)]
    repeating = [place for place in filled if is_repeated(identifiers[place])]
    # A few values of study_id or case_no are more likely studies or kinds of cases.
    repeating = [at for at in repeating if identifiers[at].max() >= MAX_LISTED or not _is_named(grid, at, _OTHER_ID)]
    return min(ids or repeating, key=lambda place: identifiers[place].max(), default=None)


def means_person(grid: Grid, place: int) -> bool:
    """Return whether the name of a column clearly says that it identifies people, unlike ``id``."""
    return _is_named(grid, place, _PERSON_ID) or _is_named(grid, place, _PERSON_NAME)


def is_repeated(codes: Array) -> bool:
    """Return whether two rows have the same id, given `Columns.groups` of its column."""
    return bool(codes.max() + 1 < np.count_nonzero(codes >= 0))


def likely_split(grid: Grid) -> int | None:
    """Return the position of the first column that seems to state a split."""
    for place, cells in enumerate(grid.columns):
        may_be_split = is_text(cells) and any(map(side_of, distinct(cells[:_FIRST_ROWS])[0].to_pylist()))
        if may_be_split and is_split_column(grid.name(place), distinct(cells)[0].to_pylist()):
            return place
    return None


def parts_patients(cells: Sequence[str], patients: Array | None) -> bool:
    """Return whether the cells of a split's column have a patient both in the training and outside it."""
    if patients is None:
        return False
    is_training = np.isin(cells, [cell for cell in set(cells) if side_of(cell) is Side.TRAINING])
    return bool(np.isin(patients[~is_training], patients[is_training]).any())


def _is_person_id(grid: Grid, place: int) -> bool:
    return _is_named(grid, place, _PERSON_ID) or _is_named(grid, place, _PATIENT_INDEX)


def _is_named(grid: Grid, place: int, pattern: re.Pattern[str]) -> bool:
    return any(pattern.fullmatch(_words(name)) for name in (grid.name(place), grid.facts_of(place).former_name))
