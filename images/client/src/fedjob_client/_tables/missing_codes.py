"""Detect codes among numbers, and repeated patients. Only flags leave the site."""

import logging
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.site_table import Rows, SiteTable
from fedjob_client.data.dataset import Array
from fedjob_protocol._formula.functions import source_column
from fedjob_protocol._schemas.study_parameters import ORDINAL
from fedjob_protocol._survey.rules import CODINGS, ENOUGH_ROWS
from fedjob_protocol._survey.warnings import missing_code, repeated
from fedjob_protocol._tables.columns import spread
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.patients import (
    count_patients,
    patients_by_code,
    patients_of,
)
from fedjob_protocol._tables.summary import MIN_CELL, UNUSABLE, ColumnSummary, Kind, Outcome, Sign

if TYPE_CHECKING:
    from fedjob_workloads._studies.design.model_frame import Frame

_NINES: Final = (99.9, 99.99, 999.9, 999.99, 9999.9, *(10**digits - 1 for digits in range(1, 10)))
_OTHERS: Final = tuple(
    int(text) for more in range(5) for text in ("7" * more + "7", "8" * more + "8", "9" * more + "7", "9" * more + "8")
)
_CODES: Final = frozenset({-1, *(sign * code for code in (*_NINES, *_OTHERS) for sign in (1, -1))})
_TAIL: Final = 10
"""The number of extreme values whose spacing shows how far a further one may lie."""
_HERE: Final = "this site (not in the survey)"
_WITHHELD: Final = "(withheld)"
_HEAP: Final = 3
_MOST_CODES: Final = 7

_log = logging.getLogger(__name__)


class Inspection:
    """Looks at the rows that a job uses."""

    def __init__(self, site: SiteTable, train: Rows, limits: Disclosure, *, logs: bool) -> None:
        self._site, self._train, self._cell, self._logs = site, train, limits.min_cell, logs
        # One 999 ruins a slope, and the job's owner has the files of its own clients.
        self._fewest = 1 if limits == OWN_CLIENT else limits.min_cell
        self._frame: Frame | None = getattr(site, "frame", None)
        self._inputs = {column.key for column in site.features if site.fits_regression}
        self._times, self._ordered = {site.design.time}, frozenset[str]()
        if self._frame is not None:
            selection, formula = self._frame.selection, self._frame.selection.formula
            self._inputs = {*selection.plain} - formula.outcome.columns
            times = filter(None, (formula.start, formula.time, *formula.offsets))
            self._times = {key for node in times for key in node.columns}
            self._ordered = formula.outcome.columns if selection.parameters.model == ORDINAL else frozenset()
        self._numeric = {*map(name_key, site.settings.numeric)}

    def fields(self, column: Column, part: ColumnSummary) -> dict[str, object]:
        """Return ``signs`` and ``coding`` of the summary of a column, which has only the rows in use."""
        if column.kind in UNUSABLE or not column.key:
            return {}
        key, numbers = column.key, self._numbers(column)
        patients = patients_of(self._train.patients, ~gaps(column)) if len(numbers) else None
        counts = _small_numbers(numbers, patients)
        coded_gaps = missing_code_rows(numbers)
        if coded_gaps:
            coded_gaps = count_patients(np.isin(numbers, missing_codes(numbers)), patients)
        if 0 < coded_gaps < self._fewest and self._logs:
            _log.warning("%s", missing_code(_HERE, repr(column.name)))
        common = sum(rows >= max(self._cell, MIN_CELL) for rows in counts.values())
        signs = {
            Sign.MISSING_CODE: coded_gaps >= self._fewest,
            Sign.PER_UNIT: common > 2 and key in self._inputs and key not in self._numeric,
            Sign.FILLED: part.missing > 0 and key in self._inputs,
            Sign.TIME: key in self._times,
            Sign.UNUSED: self._frame is not None and key not in self._frame.selection.surveyed,
        }
        return {
            "signs": tuple(sign.value for sign, holds in signs.items() if holds) or None,
            "coding": _coding(part, counts, self._cell) if column.kind is Kind.NUMBER else None,
        }

    def _numbers(self, column: Column) -> Array:
        if column.kind is not Kind.CATEGORY:
            is_gap = np.isnan(column.values)
            return column.values[~is_gap] if is_gap.any() else column.values
        if column.key in self._ordered and all(map(is_number, column.levels)):
            return np.asarray(np.array([*map(float, column.levels)])[column.values[column.values >= 0]])
        return np.zeros(0)

    def repeated(self) -> Iterator[str]:
        """Yield the identifiers that several rows share, unless the model allows for that."""
        frame, rows, modelled = self._frame, self._train.numbers, set[str | None]()
        has_group = self._train.table.patients is not None
        if frame is None and (has_group or self._site.design.outcome is Outcome.NONE):
            return
        if frame is not None:
            formula = frame.selection.formula
            if formula.cluster is not None:
                return
            modelled = {*frame.selection.categorical, *map(source_column, formula.strata)}
            if formula.start is not None and len(rows):  # a patient's intervals are independent until the first event
                rows = rows[_is_event(frame)]
        for key, codes in self._train.table.identifiers.items():
            patients = 0 if key in modelled else np.count_nonzero(np.bincount(codes[rows] + 1)[1:] > 1)
            if patients >= self._fewest and self._site.offers(key):
                yield key
            elif patients >= self._fewest and has_group:
                yield _WITHHELD
            elif patients and self._logs:
                _log.warning("%s", repeated(_HERE, [repr(key)], self._site.design))


def _is_event(frame: "Frame") -> Array:
    """Guess the rows with an event. Only the census settles whether 1 means none, so a constant 1 counts as that."""
    outcome, positive = frame.selection.formula.outcome, frame.selection.parameters.positive
    values = frame.values[outcome.key]
    if positive:
        return np.asarray(~np.isnan(values.positions(outcome, positive)))
    return np.asarray(values.data > values.data.min())


def _small_numbers(numbers: Array, patients: Array | None = None) -> dict[int, int]:
    """Return the patients who have each number, if all are among a few whole ones from -1 to 9."""
    for part in (numbers[:100], numbers):
        if not len(part) or part.min() < -1 or part.max() > 9 or (part != part.astype(np.int8)).any():
            return {}
    sizes = patients_by_code(numbers.astype(np.int8) + 1, patients)
    counts = {code: size for code, size in enumerate(sizes.tolist(), -1) if size}
    return counts if len(counts) <= _MOST_CODES else {}


def _coding(part: ColumnSummary, counts: dict[int, int], cell: int) -> tuple[int, int] | None:
    if part.is_masked:  # the mean tells the usual number, and the rare ones must not matter
        return (1, 2) if part.counted >= ENOUGH_ROWS and spread([part])[0] == 2 else None
    low, high, rows = min(counts, default=0), max(counts, default=0), sum(counts.values())
    if (low, high) not in CODINGS or (low < 0 and 0 in counts):
        return None
    if min(counts[low], counts[high]) < cell and not part.levels:  # levels tell that there are only 0 and 1
        return None
    # A few rows of a longer scale lack its first or last code by chance.
    is_evident = counts[high if low == 1 else low] >= MIN_CELL and rows >= ENOUGH_ROWS * (len(counts) - 1)
    return (low, high) if is_evident else None


def missing_code_rows(numbers: Array) -> int:
    """Return the number of rows with a usual code for a gap that lies apart from all other numbers."""
    return sum(rows for _, rows in _coded_ends(numbers))


def missing_codes(numbers: Array) -> list[float]:
    """Return these codes."""
    ends = (side * np.sort(side * numbers)[-rows:] for side, rows in _coded_ends(numbers) if rows)
    return sorted({code for end in ends for code in end.tolist()})


def _coded_ends(numbers: Array) -> list[tuple[int, int]]:
    if len(numbers) <= _TAIL:
        return []
    ends = ((1, float(numbers.max())), (-1, float(numbers.min())))
    return [(side, _apart(side * numbers, side)) for side, end in ends if end in _CODES and side * end > 0]


def _apart(numbers: Array, side: int) -> int:
    """Count the rows of the largest numbers, as far as these are isolated codes. ``side`` has turned the signs."""
    values, counts = np.unique(numbers, return_counts=True)
    found = 0
    for first in range(len(values) - 1, 0, -1):
        code, rows = float(values[first]), int(counts[first:].sum())
        if side * code not in _CODES or code <= 0 or 2 * rows > len(numbers) or len(numbers) - rows < _TAIL:
            break
        is_typical = rows >= _HEAP or code in _NINES or code > 100
        if is_typical and _is_isolated(code, rows, values[:first], counts[:first]):
            found = rows
    return found


def _is_isolated(code: float, rows: int, values: Array, counts: Array) -> bool:
    gap, width = code - values[-1], values[-1] - values[0]
    if code < 10 and len(values) < _TAIL:  # unlike a count, a list of codes ends abruptly
        is_list = len(values) > 1 and (np.diff(values) == 1).all()
        is_abrupt = counts[-1] >= MIN_CELL and (rows >= _HEAP or len(values) <= 3)
        return bool(is_list and gap >= 4 and (is_abrupt or rows >= MIN_CELL))
    if gap > 5 * width:
        return bool(width or code > 100)
    if len(values) < _TAIL:
        return False
    tail = np.repeat(values[-_TAIL:], np.minimum(counts[-_TAIL:], _TAIL))[-_TAIL:]
    # The step from the largest value of an exponential tail to the next is about the mean excess in that tail.
    steps = gap / max(tail.mean() - tail[0], np.diff(values[-_TAIL:]).mean())
    if rows >= _HEAP:
        return bool(steps > 1.5 and rows * steps > 10)
    return bool(steps > 10 and (gap > width or values[-1] <= 0))
