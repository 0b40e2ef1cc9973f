"""Find and read the two columns that organise a table's rows: the patient's id, and a given train/test split.

A site's limits count patients, not rows, and a patient's rows must stay on one side of the split. If
``data.parameters.group`` names the id, `patient_keys` reads it. `likely_group` and `likely_split` find such columns
where the parameters name none, so that the site can point them out.

This module imports pyarrow, so import it only after a fork.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final
from unicodedata import normalize

import numpy as np

from fedjob_client._datasets.hashing import keys_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import has_repeats
from fedjob_protocol._tables.column_terms import MAX_LISTED
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.grid import Grid, distinct, is_text
from fedjob_workloads._tables.reading.kinds import _NUMBERED, _PATIENT_INDEX, _PERSON, _words
from fedjob_workloads._tables.reading.options import FileFormat
from fedjob_workloads._tables.reading.split_column import Side, is_split_column, side_of
from fedjob_workloads._tables.reading.unnamed_ids import NEARLY_ALL, possible_id, unnamed_id

MAX_WITHOUT_ID: Final = 0.1
"""The share of rows that may lack an id. If more do, the id may be written only in each patient's first row."""
_FIRST_ROWS: Final = 20
_PERSON_ID: Final = re.compile(rf"mrn|ssn|pseudonym|{_PERSON}|(.* )?{_PERSON}{_NUMBERED}|id {_PERSON}")
_PERSON_NAME: Final = re.compile(r"patient|(pat|pt|patient|patienten|participant|person|full) ?name")
_OTHER_ID: Final = re.compile(rf"(seq|study|case|fall){_NUMBERED}")
_WHOLE_NUMBER: Final = re.compile(r"^0*(\d+)(\.0)?$")


def place_of(grid: Grid, key: str, parameter: str, *, is_secret: bool = False) -> int:
    """Return the position of the column that a parameter names; raise `DataError` unless there is exactly one.

    With ``is_secret``, the error names no column, since it may leave the site.
    """
    places = [place for place, other in enumerate(grid.all_keys()) if other == key]
    if len(places) == 1:
        return places[0]
    if not places and not is_secret:
        _refuse_former_name(grid, key, parameter)
    problem = "two columns" if places else "no column"
    name = "" if is_secret else f" {key!r}"
    raise DataError(f"has {problem}{name} for data.parameters.{parameter}; correct the name or the file")


def _refuse_former_name(grid: Grid, key: str, parameter: str) -> None:
    """Raise `DataError` if a parameter uses the name that a column had before ``recode``."""
    for place, facts in grid.facts.items():
        if facts.former_name and name_key(facts.former_name) == key:
            new_name = grid.name(place)
            raise DataError(f"column {key!r} is renamed by `from`; set data.parameters.{parameter} to {new_name!r}")


def patient_keys(grid: Grid, place: int, form: FileFormat, notes: list[str]) -> Array:
    """Return a hash of each row's id, the same in every export; raise `DataError` if many rows have none."""
    lacks_id = Columns(grid, form, notes=[]).groups(place) < 0  # `groups` returns the codes
    if lacks_id.mean() > MAX_WITHOUT_ID:
        raise DataError(
            f"more than {MAX_WITHOUT_ID:.0%} of the rows have no id in the column of data.parameters.group, first in "
            f"line {grid.line_of(int(lacks_id.argmax()))}; fill them in, or name another column"
        )
    if lacks_id.any():
        notes.append("the rows without an id count as one patient (data.parameters.group)")
    texts, codes = distinct(grid.columns[place])
    hashes = keys_of(_normalized_id(text) for text in texts.to_pylist())
    return np.where(lacks_id, np.uint64(0), hashes[codes])


def _normalized_id(text: str) -> str:
    """Return one spelling for all exports of an id: a spreadsheet turns 007 into 7, and pandas into 7.0."""
    text = normalize("NFC", text).strip()
    return _WHOLE_NUMBER.sub(r"\1", text)


def by_patient(grid: Grid, patients: Array) -> Grid:
    """Return a grid in which a value counts once for each patient. A name that repeats is then still no category."""
    return replace(grid, patients=patients) if has_repeats(patients) else grid


def identifier_codes(grid: Grid, form: FileFormat) -> dict[int, Array]:
    """Return the codes of each column that seems to identify patients, by its position."""
    reader = Columns(grid, form, notes=[])
    by_place = {place: _named_codes(reader, grid, place) for place in range(len(grid.columns))}
    identifiers = {place: codes for place, codes in by_place.items() if codes is not None}
    return identifiers | _unnamed_codes(grid, form, identifiers)


def _named_codes(reader: Columns, grid: Grid, place: int) -> Array | None:
    """Return the codes of a column if its name says that it identifies patients, and its values agree."""
    codes = reader.patients(place)  # for the usual names, such as patient_id
    if codes is not None:
        return codes
    names_patients = _is_named(grid, place, _PERSON_NAME) or _is_named(grid, place, _PATIENT_INDEX)
    has_formulas_without_result = grid.facts_of(place).has_uncalculated
    if not names_patients or has_formulas_without_result:
        return None
    codes = reader.groups(place)
    return codes if _distinct_count(codes) > 2 else None  # two values may be patients and controls


def _unnamed_codes(grid: Grid, form: FileFormat, named: Mapping[int, Array]) -> dict[int, Array]:
    """Return the codes of a column that only its values show to be the patient's id, by its position.

    The result is empty if there is none, or if one of the ``named`` identifiers serves as well.
    """
    if any(_is_person_id(grid, place) for place in named):
        return {}
    place = unnamed_id(grid, form)
    if place is None:
        return {}
    codes = Columns(grid, form, notes=[]).groups(place)
    for named_place, named_codes in named.items():
        if not is_repeated(named_codes) or _is_named(grid, named_place, _PERSON_NAME):
            continue
        has_about_as_many_values = NEARLY_ALL * named_codes.max() <= codes.max() <= named_codes.max()
        if has_about_as_many_values:
            return {}
    return {place: codes}


def likely_group(grid: Grid, identifiers: Mapping[int, Array], released: Collection[str | int]) -> int | None:
    """Return the position of the identifier that most likely names the patient.

    A column such as ``id`` counts only if it repeats, since it may number the visits. ``released`` are the keys of
    the columns that a policy declares to be ordinary ones.
    """
    person_ids = []
    repeating_ids = []
    for place, codes in identifiers.items():
        if grid.key(place) in released:
            continue
        missing_share = (codes < 0).mean()
        if missing_share > MAX_WITHOUT_ID:
            continue
        # A few values of study_id or case_no are more likely studies or kinds of cases.
        is_category = _distinct_count(codes) <= MAX_LISTED and _is_named(grid, place, _OTHER_ID)
        if _is_person_id(grid, place):
            person_ids.append(place)
        elif is_repeated(codes) and not is_category:
            repeating_ids.append(place)
    # There are fewer patients than stays or samples, so the id with the fewest values wins.
    candidates = person_ids or repeating_ids
    return min(candidates, key=lambda place: _distinct_count(identifiers[place]), default=None)


def suspected_group(
    grid: Grid, form: FileFormat, declared: Collection[str | int], categories: Collection[str], *, has_group: bool
) -> int | None:
    """Return the position of the column that a site should name as ``group``, if there is one.

    Args:
        grid: The cells, with the patients by the site's present ``group``.
        form: The site's parameters.
        declared: The keys or positions of the columns that the policy names as ordinary ones.
        categories: The keys of the columns that it offers as categories. The form of ids does not count against them.
        has_group: True if the policy names a column. Another is then suspected only if it shows more repeats.
    """
    if form.one_row_per_patient or grid.patients is not None:
        return None
    identifiers = identifier_codes(grid, form)
    likely = likely_group(grid, identifiers, declared)
    if has_group:
        return likely if likely is not None and is_repeated(identifiers[likely]) else None
    if likely is not None:
        return likely
    settled = {*declared, *categories}
    keys = grid.all_keys()
    return possible_id(grid, form, {place for place, key in enumerate(keys) if key in settled or place in settled})


def repeated_id(
    grid: Grid, form: FileFormat, patients: Array | None, declared: Collection[str | int], categories: Collection[str]
) -> int | None:
    """Return the `suspected_group` if two rows share one of its values. ``patients`` are those by ``group``."""
    if patients is not None:
        grid = by_patient(grid, patients)
    place = suspected_group(grid, form, declared, categories, has_group=patients is not None)
    return place if place is not None and is_repeated(Columns(grid, form, notes=[]).groups(place)) else None


def means_person(grid: Grid, place: int) -> bool:
    """Return whether the name of a column clearly says that it identifies people, unlike ``id``."""
    return _is_named(grid, place, _PERSON_ID) or _is_named(grid, place, _PERSON_NAME)


def is_repeated(codes: Array) -> bool:
    """Return whether two rows have the same id, given the codes of its column."""
    rows_with_id = int(np.count_nonzero(codes >= 0))
    return _distinct_count(codes) < rows_with_id


def _distinct_count(codes: Array) -> int:
    return int(codes.max()) + 1


def likely_split(grid: Grid) -> int | None:
    """Return the position of the first column that seems to state a split, with words such as train and test."""
    for place, cells in enumerate(grid.columns):
        if not is_text(cells):
            continue
        first_words, _ = distinct(cells[:_FIRST_ROWS])
        if not any(side_of(word) for word in first_words.to_pylist()):
            continue
        all_words, _ = distinct(cells)
        if is_split_column(grid.name(place), all_words.to_pylist()):
            return place
    return None


def parts_patients(cells: Sequence[str], patients: Array | None) -> bool:
    """Return whether a split, given as its column's cells, puts some patient both in the training and outside it."""
    if patients is None:
        return False
    training_words = [word for word in set(cells) if side_of(word) is Side.TRAINING]
    is_training = np.isin(cells, training_words)
    is_also_trained_on = np.isin(patients[~is_training], patients[is_training])
    return bool(is_also_trained_on.any())


def _is_person_id(grid: Grid, place: int) -> bool:
    return _is_named(grid, place, _PERSON_ID) or _is_named(grid, place, _PATIENT_INDEX)


def _is_named(grid: Grid, place: int, pattern: re.Pattern[str]) -> bool:
    """Return whether a column's name matches a pattern, before or after ``recode``."""
    names = (grid.name(place), grid.facts_of(place).former_name)
    return any(pattern.fullmatch(_words(name)) for name in names)
