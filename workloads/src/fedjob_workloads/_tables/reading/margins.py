"""Find the rows that are no examples: units below the names, and totals at the end.

Spreadsheets often have these *margins*, and a row of sums would count as an extreme patient. The table reader drops a
closing row only if its label, such as ``Mean``, and its numbers both fit the rows above. A row that only seems to be
one is an error. ``data.parameters.subheader`` and ``footer`` override the guesses.

A *figure* is a statistic of a column, such as its sum.
"""

import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import GAPS, folded
from fedjob_workloads._tables.reading.grid import _UNCALCULATED, Grid, as_numpy, is_text
from fedjob_workloads._tables.reading.objects import text_of
from fedjob_workloads._tables.reading.options import GAPS_AMONG_NUMBERS, FileFormat

_SAMPLE_ROWS: Final = 60
_SAMPLE_COLUMNS: Final = 50
_MAX_CLOSING: Final = 12
_MIN_ROWS: Final = 5
"""The fewest rows above a number for it to count as their statistic. With fewer, it may match by chance."""
_NUMBER: Final = re.compile(r"^-?[0-9]{1,30}([.,][0-9]+)?(e[-+]?[0-9]{1,2})?$")
_UNIT: Final = re.compile(
    r"[(\[].*[)\]]|(in )?([kdcmμunpf]?(g|l|m|s|mol|eq|i?u|pa|hz|gy|cal|j|v|w)\^?[23]?|%|°[cf]?|mm ?hg|bpm|ppm|lbs?"
    r"|oz|ft|(year|yr|month|week|day|hour|minute|second|point)s?|y|d|h|min|sec|jahre|monate|wochen|tage|inch(es)?"
    r"|eur|usd|[$€£])|\S*/ ?([kdcmμun]?[lgm]\^?[23]?|min|h|s|d|day|week|m?mol)(/.*)?"
)
_TOTAL: Final = re.compile(r"(grand )?totals?|sum|summe|gesamt|mean|average|mittelwert")
_SUBTOTAL: Final = r"(?i)total|summe|ergebnis"
_SUBTOTAL_ROWS: Final = 10_000
_FIGURES: Final[Mapping[str, Callable[[Array], Sequence[Any]]]] = {
    r"(grand )?totals?|sum|summe|(ins)?gesamt|ergebnis": lambda values: [values.sum(), len(values)],
    r"means?|average|avg|mittel(wert)?|mw|durchschnitt|moyenne": lambda values: [values.mean()],
    r"s\.?d|std|st(d|andard)?\.? ?(dev(iation)?|abw(eichung)?)": lambda values: [values.std(), values.std(ddof=1)],
    r"sem?": lambda values: [values.std(ddof=1) / math.sqrt(len(values))],
    r"median": lambda values: [np.median(values)],
    r"min(imum)?": lambda values: [values.min()],
    r"max(imum)?": lambda values: [values.max()],
    r"n|count|anzahl": lambda values: [len(values)],
    r"var(iance)?|range|iqr|cv|q[13]|(25|50|75) ?%": lambda _: [],
}
"""By the label of a closing row: the figures that it may have."""


def without_margins(grid: Grid, settings: FileFormat, notes: list[str]) -> Grid:
    """Return the examples among rows that are not empty; raise `DataError` if some only seem to be totals."""
    may_have_units = grid.header and settings.subheader != 0
    units = _units(grid) if may_have_units else {}
    for place, unit in units.items():
        grid = grid.changed(place, title=grid.facts_of(place).title or unit)
    unit_rows = 1 if units else 0
    subheader_rows = settings.subheader or unit_rows
    if subheader_rows:
        note = "rows below the names are left out"
        if units and subheader_rows == 1:
            note = "the row below the names is taken for units"
        notes.append(f"{note} (data.parameters.subheader)")
    if subheader_rows + (settings.footer or 0) >= grid.rows:
        raise DataError("has no example between data.parameters.subheader and footer; lower them")
    grid = _rows(grid, subheader_rows, grid.rows)
    closing = settings.footer
    if closing is None:
        closing = _Ending(grid).closing_rows()
    if closing:
        note = "the last row is" if closing == 1 else f"the last {closing} rows are"
        notes.append(f"{note} left out as totals or the like (data.parameters.footer)")
    grid = _rows(grid, 0, grid.rows - closing)
    if settings.footer != 0:
        _refuse_subtotal(grid)
    return grid


def _refuse_subtotal(grid: Grid) -> None:
    """Raise `DataError` if the first row with a word such as Subtotal has the sums of the rows above it."""
    for place, cells in enumerate(grid.columns[:_SAMPLE_COLUMNS]):
        if not is_text(cells):
            continue
        row = pc.index(pc.match_substring_regex(cells[:_SUBTOTAL_ROWS], _SUBTOTAL), value=True).as_py()
        if row >= _MIN_ROWS and _Ending(_rows(grid, 0, row + 1)).sums_up(-1):
            raise grid.refusal(row, place, "marks a row of totals, which would count as a patient; delete such rows")


def _rows(grid: Grid, start: int, end: int) -> Grid:
    if end - start == grid.rows:
        return grid
    line_of = grid.line_of  # a lambda that referred to `grid` would keep all its cells in memory
    return replace(grid, columns=[cells[start:end] for cells in grid.columns], line_of=lambda row: line_of(start + row))


def _texts(grid: Grid, place: int, start: int, end: int) -> list[str]:
    """Return some cells in lower case, with empty texts for missing values."""
    texts = (text_of(cell).strip().lower() for cell in grid.columns[place][start:end].to_pylist())
    return ["" if text in GAPS else text for text in texts]


def _units(grid: Grid) -> dict[int, str]:
    """Return the units by column, if the first row has them above numbers, and no value."""
    units = {}
    other_words = 0
    for place, cells in enumerate(grid.columns):
        first, *below = _texts(grid, place, 0, _SAMPLE_ROWS)
        if not first:
            continue
        is_value = _NUMBER.match(first) or first in below
        if is_value:
            return {}
        is_above_numbers = 2 * sum(bool(_NUMBER.match(text)) for text in below) > sum(map(bool, below))
        if first in GAPS_AMONG_NUMBERS or not is_above_numbers:
            continue
        if _UNIT.fullmatch(folded(first)):
            units[place] = cells[0].as_py().strip(" ()[]")
        else:
            other_words += 1
    return units if len(units) >= other_words else {}


def _number(text: str) -> float:
    return float(text.replace(",", "."))


def _decimals(text: str) -> int:
    """Return the number of decimals without zeros at the end: 1 for 2.50."""
    return max(0, -int(Decimal(text.replace(",", ".")).normalize().as_tuple().exponent))


def _equals(text: str, figure: float) -> bool:
    """Return whether a figure, rounded to the decimals of a text, gives that text's number."""
    return math.isclose(_number(text), figure, rel_tol=1e-9, abs_tol=0.5001 * 10.0 ** -_decimals(text))


class _Ending:
    """The last rows of a grid, counted backwards from -1. Whole columns are read only to confirm a suspicion."""

    def __init__(self, grid: Grid) -> None:
        self._grid = grid
        self._values = dict[int, Array]()
        places = range(min(len(grid.columns), _SAMPLE_COLUMNS))
        self._columns = [_texts(grid, place, max(0, grid.rows - _SAMPLE_ROWS), grid.rows) for place in places]

    def closing_rows(self) -> int:
        """Return the number of rows whose labels and figures both show that they are totals."""
        grid = self._grid
        most = min(_MAX_CLOSING, self._grid.rows - 2)
        footer_start = 0  # from this row on, each has the label of a statistic, or is a remark
        while footer_start > -most and (self._label(footer_start - 1) or self._is_remark(footer_start - 1)):
            footer_start -= 1
        for row in range(-most, 0):
            label = self._label(row)
            if label and self._is_confirmed(row, label):
                if row >= footer_start:
                    return -row
                raise self._refusal(row)
            may_be_rating = label == "average" and grid.rows <= 31  # in a small table, a value may occur only once
            is_total = row >= footer_start and _TOTAL.fullmatch(label) and not may_be_rating
            if is_total or self.sums_up(row):
                raise self._refusal(row)
        return 0

    def _refusal(self, row: int) -> DataError:
        remedy = (
            f"with the data set table, set data.parameters.footer to {-row} to end above it, or to 0 if it has data"
        )
        problem = f"seems to begin a row of totals; delete the row, or, {remedy}"
        first_filled_place = min(self._cells(row))
        return self._grid.refusal(self._grid.rows + row, first_filled_place, problem)

    def _cells(self, row: int) -> dict[int, str]:
        """Return the filled cells of a row, by place."""
        return {place: column[row] for place, column in enumerate(self._columns) if column[row]}

    def _numbers(self, row: int) -> dict[int, str]:
        return {place: text for place, text in self._cells(row).items() if _NUMBER.match(text)}

    def _is_remark(self, row: int) -> bool:
        """Return whether a row has one text and nothing else, as a footnote does."""
        return len(self._columns) > 1 and len(self._cells(row)) == 1 and not self._numbers(row)

    def _label(self, row: int) -> str:
        """Return the first cell of a row if it names a statistic, and no earlier row has it."""
        place, text = min(self._cells(row).items(), default=(0, ""))
        label = re.sub(r" ?[(±].*", "", text).rstrip(":.= ")
        cells = self._grid.columns[place]
        is_known = any(re.fullmatch(pattern, label) for pattern in _FIGURES)
        if not is_known:
            return ""
        first_row_with_text = pc.index(cells, cells[row]).as_py()
        return label if first_row_with_text == self._grid.rows + row else ""

    def _has_category(self, row: int) -> bool:
        """Return whether a row repeats a word from above, such as "female", and so is an example."""
        words = self._cells(row).items() - self._numbers(row).items()
        return any(text in self._columns[place][:row] for place, text in words if text != _UNCALCULATED)

    def _above(self, place: int, row: int) -> Array:
        """Return all numbers of a column above a row, without NaN and without huge ones that could overflow."""
        if place not in self._values:
            cells = self._grid.columns[place]
            if is_text(cells):
                cells = pc.replace_substring(pc.utf8_trim_whitespace(cells), ",", ".")
                cells = pc.if_else(pc.match_substring_regex(cells, _NUMBER.pattern), cells, None).cast(pa.float64())
            self._values[place] = as_numpy(cells).astype(np.float64)
        values = self._values[place][:row]
        return np.asarray(values[np.abs(values) < 1e100])

    def _matches(self, row: int, figures: Callable[[Array], Sequence[Any]]) -> set[int]:
        """Return the places where a row has a figure of the rows above; none unless most of its numbers are such."""
        numbers = self._numbers(row)
        matching = set()
        for place, text in numbers.items():
            values = self._above(place, row)
            if len(values) >= _MIN_ROWS and any(_equals(text, figure) for figure in figures(values)):
                matching.add(place)
        return matching if 2 * len(matching) > len(numbers) else set()

    def _repeats_earlier_numbers(self, row: int) -> bool:
        return all(_number(text) in self._above(place, row) for place, text in self._numbers(row).items())

    def _is_confirmed(self, row: int, label: str) -> bool:
        """Return whether the numbers of a row are the statistic that its label names."""
        # Max may be a name, and SD a state, whose small codes equal a figure by chance.
        is_short_label = len(label) <= 3 and label not in {"sum", "avg"}
        precedes_another_label = row < -1 and self._label(row + 1)
        is_doubtful = is_short_label and not precedes_another_label
        if self._has_category(row) or (is_doubtful and self._repeats_earlier_numbers(row)):
            return False
        return any(self._matches(row, figures) for pattern, figures in _FIGURES.items() if re.fullmatch(pattern, label))

    def sums_up(self, row: int) -> bool:
        """Return whether a row has sums or means, whatever its label. Some must be unlike any value above them."""
        if self._has_category(row):
            return False
        numbers = self._numbers(row)
        possible_sums = set()
        has_unusual_decimals = False
        is_incomplete = self._is_incomplete(row)
        for place, text in numbers.items():
            if text in self._columns[place][:row]:
                continue
            above = list(filter(_NUMBER.match, self._columns[place][:row]))
            if len(above) >= _MIN_ROWS and all(abs(_number(text)) > 2 * abs(_number(other)) for other in above):
                possible_sums.add(place)
            decimals = _decimals(text)
            has_most_decimals = len(above) >= 4 * _MIN_ROWS and all(decimals > _decimals(other) for other in above)
            if has_most_decimals or (is_incomplete and decimals > 3):
                has_unusual_decimals = True
        if possible_sums and possible_sums & self._matches(row, lambda values: [values.sum()]):
            return True
        if not has_unusual_decimals:
            return False
        # A patient's missing value may have been filled with the mean, so all of the row's numbers have to be means.
        # A code such as 1 equals its column's rounded mean by chance, and so speaks for a patient.
        has_small_code = any(not _decimals(text) and abs(_number(text)) <= 9 for text in numbers.values())
        return not has_small_code and self._matches(row, lambda values: [values.mean()]) == numbers.keys()

    def _is_incomplete(self, row: int) -> bool:
        """Return whether a column that is always filled above a row is empty there, or has a word for its number."""
        cells = self._cells(row)
        numbers = self._numbers(row)
        always_filled = {place: column for place, column in enumerate(self._columns) if all(column[:row])}
        without_number = always_filled.keys() - numbers.keys()
        return any(place not in cells or _NUMBER.match(always_filled[place][0]) for place in without_number)
