"""Recognise the column of the patient by its cells, whatever its name. Imports pyarrow.

Hospitals and diagnoses also have codes that fix other columns. A short code therefore counts only if it fixes something
that belongs to a person, such as the sex.

One column *fixes* another if rows with the same code nearly always agree in the other. The reader asks here when no
column has a name such as ``patient_id``: a site's limits count patients, so it has to notice repeated visits. A *place*
is a column's position.
"""

import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from itertools import islice
from statistics import median
from typing import Final

import numpy as np

from fedjob_client._datasets.reading.columns import Columns
from fedjob_client._datasets.reading.grid import Grid, distinct
from fedjob_client._datasets.reading.keys import GAPS
from fedjob_client._datasets.reading.kinds import _DATE, _DATED, _words
from fedjob_client._datasets.reading.options import FileFormat
from fedjob_client._datasets.reading.personal import _BIRTH, _CONTACT, _NAME, are_compact_dates
from fedjob_client._datasets.reading.terms import MAX_LISTED
from fedjob_client.data.dataset import Array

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
_USUAL_ROWS: Final = 20
_CODE: Final = re.compile(r"(?=.*[0-9])\w[\w/-]{0,63}|[0-9]{3}[0-9 ]{1,20}")
_TRAIT: Final = re.compile(r"(.* )?(sex|gender|geschlecht)( cd| code)?|height( cm| m| in)?")
_MEASURE: Final = re.compile(r"(.* )?(age|year|days?|time|weight|income|salary|costs?)( .*)?")
_SEXES: Final = ({"f", "m"}, {"w", "m"}, {"female", "male"})


def unnamed_id(grid: Grid, form: FileFormat) -> int | None:
    """Return the position of a column with many repeated codes, within each of which other columns are constant."""
    grid = replace(grid, columns=[cells[:_SAMPLE_ROWS] for cells in grid.columns])
    places = [place for place in range(len(grid.columns)) if not grid.facts_of(place).has_uncalculated]
    traits = {place for place in places if _is_trait(grid, place)}
    long_codes = {place for place in places if _code_length(grid, place) >= _LONG_ID}
    coded = (place for place in places if place in long_codes or (traits and _code_length(grid, place)))
    plausible = (place for place in coded if place not in traits and _may_be_id(grid, place))
    candidates = list(islice(plausible, _MAX_CANDIDATES))
    if not candidates:
        return None
    cells = Columns(grid, form, [])
    codes = {place: cells.groups(place) for place in places}
    ids = [place for place in candidates if _fixes_patients(place, codes, traits, is_long=place in long_codes)]
    if not ids:
        return None
    # The number of a stay has far more values than the patient's, and a measurement at baseline slightly fewer.
    fewest = min(codes[place].max() for place in ids)
    coarsest = [place for place in ids if NEARLY_ALL * codes[place].max() <= fewest]
    return max(coarsest, key=lambda place: codes[place].max())


def _texts(grid: Grid, place: int, rows: int) -> set[str]:
    """Return the different filled cells among the first rows of a column."""
    texts = distinct(grid.columns[place][:rows])[0].to_pylist()
    return {text.strip().lower().removesuffix(".0") for text in texts} - GAPS - {""}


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
    if not all(text.isdecimal() and _CODE.fullmatch(text) for text in texts):
        return True
    numbers = np.array([float(text) for text in texts])
    is_numbering = np.ptp(numbers) < 2 * len(numbers)
    return bool(place == 0 or is_numbering or np.median(numbers) >= 10_000) and not are_compact_dates(numbers)


def _fixes_patients(place: int, codes: Mapping[int, Array], traits: Collection[int], *, is_long: bool) -> bool:
    """Return whether the columns that are constant for each value of one column seem to describe a patient."""
    ids = codes[place]
    _, starts, groups = np.unique(ids, return_index=True, return_inverse=True)
    later_rows = np.flatnonzero((starts[groups] != np.arange(len(ids))) & (ids >= 0))
    first_rows = starts[groups[later_rows]]
    if (ids >= 0).mean() < NEARLY_ALL:
        return False
    fixed = [other for other in codes if other != place and _is_fixed(codes[other], first_rows, later_rows)]
    if not any(codes[other].max() >= _MANY_VALUES for other in fixed):  # a survey's weight fixes sex and race
        return False
    if any(other in traits for other in fixed):
        return len(fixed) >= 2
    return is_long and not traits and len(fixed) >= 3 and len(ids) <= _USUAL_ROWS * len(starts)


def _is_fixed(codes: Array, first_rows: Array, later_rows: Array) -> bool:
    """Return whether a column varies, but hardly ever between these pairs of rows."""
    first = codes[first_rows]
    later = codes[later_rows]
    are_filled = (first >= 0) & (later >= 0)
    if are_filled.sum() < _MIN_REPEATS or (first != later)[are_filled].mean() > _MAX_SLIPS:
        return False
    shares = np.bincount(later[are_filled]) / are_filled.sum()
    return bool(1 - shares @ shares >= _MIN_VARIETY)
