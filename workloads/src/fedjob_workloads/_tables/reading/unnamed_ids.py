"""Recognise the column of the patient by its cells, whatever its name. Imports pyarrow.

The reader asks here when no column has a name such as ``patient_id``: a site's limits count patients, so it has to
notice repeated visits. One column *fixes* another if rows with the same code nearly always agree in the other.

Hospitals and diagnoses also have codes that fix other columns. A short code therefore counts only if it fixes a
*trait*: something that belongs to a person, such as the sex.

Without such evidence, a column may still have the mere form of ids. A site has to say whether it names patients.
"""

import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from itertools import islice
from statistics import median
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.column_terms import MAX_LISTED
from fedjob_protocol._tables.keys import GAPS
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.grid import Grid, distinct
from fedjob_workloads._tables.reading.kinds import _DATE, _DATED, _OCCASION, _words
from fedjob_workloads._tables.reading.options import FileFormat
from fedjob_workloads._tables.reading.personal import _BIRTH, _CONTACT, _NAME, are_compact_dates

NEARLY_ALL: Final = 0.9
_SAMPLE_ROWS: Final = 20_000
_FIRST_ROWS: Final = 30
_MAX_CANDIDATES: Final = 20
_MIN_REPEATS: Final = 10
_MAX_SLIPS: Final = 0.05
"""The share of a patient's later rows that may differ from the first, as after a typing error."""
_MIN_VARIETY: Final = 0.2
"""A column in which two random rows differ less often is constant for most patients by chance."""
_MANY_VALUES: Final = 10
_LONG_ID: Final = 6
"""The fewest characters of a long code."""
_USUAL_ROWS: Final = 20
"""The mean number of rows for each code above which only a trait shows that the codes are patients."""
_CODE: Final = re.compile(r"(?=.*[0-9])\w[\w/-]{0,63}|[0-9]{3}[0-9 ]{1,20}")
_TRAIT: Final = re.compile(r"(.* )?(sex|gender|geschlecht)( cd| code)?|height( cm| m| in)?")
_MEASURE: Final = re.compile(r"(.* )?(age|year|days?|time|weight|income|salary|costs?)( .*)?")
_CLASSIFICATION: Final = re.compile(
    r"(.* )?(diag\w*|dx|icd|atc|drg|ops|cpt|loinc|snomed|procedure|drug|ward|unit|site|cent(er|re)|hospital|clinic"
    r"|region|class|label|target|type)\d*( (code|cd|\d+))*"
)
_TWO_NUMBERS: Final = re.compile(r"\d{1,3}[-/]\d{1,3}")
"""A range or a blood pressure."""
_SEXES: Final = ({"f", "m"}, {"w", "m"}, {"female", "male"})


def unnamed_id(grid: Grid, form: FileFormat) -> int | None:
    """Return the position of a column with many repeated codes, within each of which other columns are constant."""
    grid = replace(grid, columns=[cells[:_SAMPLE_ROWS] for cells in grid.columns])
    # A workbook's formulas without a result cannot be read.
    places = [place for place in range(len(grid.columns)) if not grid.facts_of(place).has_uncalculated]
    traits = {place for place in places if _is_trait(grid, place)}
    long_codes = {place for place in places if _code_length(grid, place) >= _LONG_ID}
    coded = (place for place in places if place in long_codes or (traits and _code_length(grid, place)))
    plausible = (place for place in coded if place not in traits and _may_be_id(grid, place))
    candidates = list(islice(plausible, _MAX_CANDIDATES))
    if not candidates:
        return None
    reader = Columns(grid, form, notes=[])
    groups = {place: reader.groups(place) for place in places}  # equal cells share a number from 0; -1 if missing
    ids = [place for place in candidates if _fixes_patients(place, groups, traits, is_long=place in long_codes)]
    if not ids:
        return None
    # The number of a stay has far more values than the patient's, and a measurement at baseline slightly fewer.
    # So take the column with the most values among those that have nearly the fewest.
    fewest = min(groups[place].max() for place in ids)
    coarsest = [place for place in ids if NEARLY_ALL * groups[place].max() <= fewest]
    return max(coarsest, key=lambda place: groups[place].max())


def possible_id(grid: Grid, form: FileFormat, settled: Collection[int]) -> int | None:
    """Return the position of a column with the form of ids that repeat, apart from those at the ``settled`` positions.

    Its many values are codes with letters, long numbers of one length, or whole numbers whose rows are neighbours.
    """
    reader = Columns(grid, form, notes=[])
    value_counts = {}
    for place in range(len(grid.columns)):
        if place in settled or grid.facts_of(place).has_uncalculated or not _has_codes(grid, place):
            continue
        ids = reader.groups(place)
        filled = ids[ids >= 0]
        count = int(ids.max()) + 1
        has_few_rows_each = MAX_LISTED < count < len(filled) <= _USUAL_ROWS * count
        if has_few_rows_each and len(filled) >= NEARLY_ALL * len(ids) and _repeat_like_ids(grid, place, filled):
            value_counts[place] = count
    # There are fewer patients than stays or samples.
    return min(value_counts, key=value_counts.__getitem__, default=None)


def _has_codes(grid: Grid, place: int) -> bool:
    """Return whether a column begins with several codes or whole numbers, and its name gives them no other meaning."""
    words = _words(grid.name(place))
    if any(pattern.fullmatch(words) for pattern in (_MEASURE, _TRAIT, _CONTACT, _DATED, _OCCASION, _CLASSIFICATION)):
        return False
    return bool(_code_length(grid, place)) and not all(map(_TWO_NUMBERS.fullmatch, _texts(grid, place, _FIRST_ROWS)))


def _repeat_like_ids(grid: Grid, place: int, ids: Array) -> bool:
    """Tell ids from whole measurements, which repeat too. ``ids`` numbers the values of the filled cells."""
    texts = _texts(grid, place, _SAMPLE_ROWS)
    numbers = [text for text in texts if text.isdecimal()]
    if 2 * len(numbers) < len(texts):
        return sum(bool(_CODE.fullmatch(text)) for text in texts) >= NEARLY_ALL * len(texts)
    repeated_values = int(np.count_nonzero(np.bincount(ids) > 1))
    if repeated_values < _MIN_REPEATS:  # chance, or one common value such as 0
        return False
    repeats = len(ids) - int(ids.max()) - 1
    if np.count_nonzero(ids[1:] == ids[:-1]) >= NEARLY_ALL * repeats:
        return True
    are_long = len({len(text) for text in numbers}) == 1 and len(numbers[0]) >= _LONG_ID
    are_rounded = 2 * sum(text.endswith("0") for text in numbers) > len(numbers)
    return are_long and not are_rounded and not are_compact_dates(np.array([float(text) for text in numbers]))


def _texts(grid: Grid, place: int, rows: int) -> set[str]:
    """Return the different filled cells among the first rows of a column."""
    texts, _ = distinct(grid.columns[place][:rows])
    return {text.strip().lower().removesuffix(".0") for text in texts.to_pylist()} - GAPS - {""}


def _is_trait(grid: Grid, place: int) -> bool:
    """Return whether a column has a lasting property of a person. A mere ``name`` may be that of a hospital."""
    words = _words(grid.name(place))
    is_named = words != "name" and any(pattern.fullmatch(words) for pattern in (_TRAIT, _BIRTH, _NAME))
    return is_named or _texts(grid, place, _FIRST_ROWS) in _SEXES


def _code_length(grid: Grid, place: int) -> float:
    """Return the usual length of a column's first cells, or 0 unless they are whole numbers or codes with digits."""
    texts = _texts(grid, place, _FIRST_ROWS)
    if not texts or not all(map(_CODE.fullmatch, texts)) or all(map(_DATE.fullmatch, texts)):
        return 0
    return median(map(len, texts))


def _may_be_id(grid: Grid, place: int) -> bool:
    """Return whether a column of codes has many that repeat, and that look neither measured nor like dates."""
    words = _words(grid.name(place))
    if any(pattern.fullmatch(words) for pattern in (_MEASURE, _CONTACT, _DATED)):
        return False
    texts = _texts(grid, place, grid.rows)
    if not MAX_LISTED < len(texts) <= grid.rows - _MIN_REPEATS:
        return False
    are_numbers = all(text.isdecimal() and _CODE.fullmatch(text) for text in texts)
    if not are_numbers:
        return True
    numbers = np.array([float(text) for text in texts])
    is_numbering = np.ptp(numbers) < 2 * len(numbers)  # they fill over half of their range
    are_too_large_for_measurements = np.median(numbers) >= 10_000
    looks_like_id = place == 0 or is_numbering or are_too_large_for_measurements
    return bool(looks_like_id) and not are_compact_dates(numbers)


def _fixes_patients(place: int, groups: Mapping[int, Array], traits: Collection[int], *, is_long: bool) -> bool:
    """Return whether the columns that are constant for each value of one column seem to describe a patient."""
    ids = groups[place]
    _, first_row_of_id, id_of_row = np.unique(ids, return_index=True, return_inverse=True)
    has_id = ids >= 0
    # Pair each later row of an id with its first: the ids 5, 5, 8, 5 pair the rows 1 and 3 with row 0.
    is_later = first_row_of_id[id_of_row] != np.arange(len(ids))
    later_rows = np.flatnonzero(is_later & has_id)
    first_rows = first_row_of_id[id_of_row[later_rows]]
    if has_id.mean() < NEARLY_ALL:
        return False
    fixed = [other for other in groups if other != place and _is_fixed(groups[other], first_rows, later_rows)]
    fixes_varied_column = any(groups[other].max() >= _MANY_VALUES for other in fixed)
    if not fixes_varied_column:  # a sampling weight fixes sex and race too, but no column with many values
        return False
    if any(other in traits for other in fixed):
        return len(fixed) >= 2
    if traits:  # the patient's id would have fixed one
        return False
    has_few_rows_per_id = len(ids) <= _USUAL_ROWS * len(first_row_of_id)
    return is_long and len(fixed) >= 3 and has_few_rows_per_id


def _is_fixed(groups: Array, first_rows: Array, later_rows: Array) -> bool:
    """Return whether a column varies, but hardly ever between these pairs of rows."""
    first = groups[first_rows]
    later = groups[later_rows]
    are_filled = (first >= 0) & (later >= 0)
    if are_filled.sum() < _MIN_REPEATS or (first != later)[are_filled].mean() > _MAX_SLIPS:
        return False
    shares = np.bincount(later[are_filled]) / are_filled.sum()
    chance_to_differ = 1 - shares @ shares  # for two random rows
    return bool(chance_to_differ >= _MIN_VARIETY)
