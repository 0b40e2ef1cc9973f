"""Find the rows that are no examples: units below the names, and totals at the end.

Spreadsheets often have these *margins*, and a row of sums would count as an extreme patient. The table reader drops a
closing row only if its label, such as ``Mean``, and its numbers both fit the rows above. A row that only seems to be
one is an error. ``data.parameters.subheader`` and ``footer`` override the guesses.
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

from fedjob_client._datasets.reading.grid import _UNCALCULATED, Grid, as_numpy, is_text
from fedjob_client._datasets.reading.keys import GAPS, GAPS_AMONG_NUMBERS, folded
from fedjob_client._datasets.reading.objects import text_of
from fedjob_client._datasets.reading.options import FileFormat
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError

_SAMPLE_ROWS: Final = 60
_SAMPLE_COLUMNS: Final = 50
_MAX_CLOSING: Final = 12
_MIN_ROWS: Final = 5
"""Of fewer rows, a figure equals a statistic by chance."""
_NUMBER: Final = re.compile(r"^-?[0-9]{1,30}([.,][0-9]+)?(e[-+]?[0-9]{1,2})?$")
_UNIT: Final = re.compile(
    r"[(\[].*[)\]]|(in )?([kdcmμunpf]?(g|l|m|s|mol|eq|i?u|pa|hz|gy|cal|j|v|w)\^?[23]?|%|°[cf]?|mm ?hg|bpm|ppm|lbs?"
    r"|oz|ft|(year|yr|month|week|day|hour|minute|second|point)s?|y|d|h|min|sec|jahre|monate|wochen|tage|inch(es)?"
    r"|eur|usd|[$€£])|\S*/ ?([kdcmμun]?[lgm]\^?[23]?|min|h|s|d|day|week|m?mol)(/.*)?"
)
_TOTAL: Final = re.compile(r"(grand )?totals?|sum|summe|gesamt|mean|average|mittelwert")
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
    units = _units(grid) if grid.header and settings.subheader != 0 else {}
    for place, unit in units.items():
        grid = grid.changed(place, title=grid.facts_of(place).title or unit)
    first = settings.subheader or int(bool(units))
    if first:
        note = (
            "the row below the names is taken for units"
            if units and first == 1
            else "rows below the names are left out"
        )
        notes.append(f"{note} (data.parameters.subheader)")
    if first + (settings.footer or 0) >= grid.rows:
        raise DataError("has no example between data.parameters.subheader and footer; lower them")
    grid = _rows(grid, first, grid.rows)
    closing = settings.footer
    if closing is None:
        closing = _Ending(grid).closing_rows()
    if closing:
        note = "the last row is" if closing == 1 else f"the last {closing} rows are"
        notes.append(f"{note} left out as totals or the like (data.parameters.footer)")
    return _rows(grid, 0, grid.rows - closing)


def _rows(grid: Grid, start: int, end: int) -> Grid:
    if end - start == grid.rows:
        return grid
    line_of = grid.line_of
    return replace(grid, columns=[cells[start:end] for cells in grid.columns], line_of=lambda row: line_of(start + row))


def _texts(grid: Grid, place: int, start: int, end: int) -> list[str]:
    """Return some cells in lower case, with empty texts for gaps."""
    texts = (text_of(cell).strip().lower() for cell in grid.columns[place][start:end].to_pylist())
    return ["" if text in GAPS else text for text in texts]


def _units(grid: Grid) -> dict[int, str]:
    """Return the units by column, if the first row has them above numbers, and no value."""
    units = {}
    others = 0
    for place, cells in enumerate(grid.columns):
        first, *below = _texts(grid, place, 0, _SAMPLE_ROWS)
        if first and (_NUMBER.match(first) or first in below):
            return {}
        if (
            first
            and first not in GAPS_AMONG_NUMBERS
            and 2 * sum(bool(_NUMBER.match(at)) for at in below) > sum(map(bool, below))
        ):
            if _UNIT.fullmatch(folded(first)):
                units[place] = cells[0].as_py().strip(" ()[]")
            else:
                others += 1
    return units if len(units) >= others else {}


def _number(text: str) -> float:
    return float(text.replace(",", "."))


def _decimals(text: str) -> int:
    return max(0, -int(Decimal(text.replace(",", ".")).normalize().as_tuple().exponent))


def _equals(text: str, figure: float) -> bool:
    """Return whether a number is a figure, as far as its digits go."""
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
        run = 0
        while run < most and (self._label(-run - 1) or self._is_remark(-run - 1)):
            run += 1
        for row in range(-most, 0):
            label = self._label(row)
            if label and self._is_confirmed(row, label):
                if row >= -run:
                    return -row
                raise self._refusal(row)
            # In a few rows, "average" may be a value that occurs once.
            is_total = row >= -run and _TOTAL.fullmatch(label) and (label != "average" or grid.rows > 31)
            if is_total or self._sums_up(row):
                raise self._refusal(row)
        return 0

    def _refusal(self, row: int) -> DataError:
        remedy = (
            f"with the data set table, set data.parameters.footer to {-row} to end above it, or to 0 if it has data"
        )
        problem = f"seems to begin a row of totals; delete the row, or, {remedy}"
        return self._grid.refusal(self._grid.rows + row, min(self._cells(row)), problem)

    def _cells(self, row: int) -> dict[int, str]:
        return {place: column[row] for place, column in enumerate(self._columns) if column[row]}

    def _numbers(self, row: int) -> dict[int, str]:
        return {place: text for place, text in self._cells(row).items() if _NUMBER.match(text)}

    def _is_remark(self, row: int) -> bool:
        return len(self._columns) > 1 and len(self._cells(row)) == 1 and not self._numbers(row)

    def _label(self, row: int) -> str:
        """Return the first cell of a row if it names a statistic, and no earlier row has it."""
        place, text = min(self._cells(row).items(), default=(0, ""))
        label = re.sub(r" ?[(±].*", "", text).rstrip(":.= ")
        cells = self._grid.columns[place]
        is_known = any(re.fullmatch(pattern, label) for pattern in _FIGURES)
        return label if is_known and pc.index(cells, cells[row]).as_py() == self._grid.rows + row else ""

    def _has_category(self, row: int) -> bool:
        words = self._cells(row).items() - self._numbers(row).items()
        return any(text in self._columns[place][:row] for place, text in words if text != _UNCALCULATED)

    def _above(self, place: int, row: int) -> Array:
        if place not in self._values:
            cells = self._grid.columns[place]
            if is_text(cells):
                cells = pc.replace_substring(pc.utf8_trim_whitespace(cells), ",", ".")
                cells = pc.if_else(pc.match_substring_regex(cells, _NUMBER.pattern), cells, None).cast(pa.float64())
            self._values[place] = as_numpy(cells).astype(np.float64)
        values = self._values[place][:row]
        return np.asarray(values[np.abs(values) < 1e100])

    def _matches(self, row: int, figures: Callable[[Array], Sequence[Any]]) -> set[int]:
        """Return the columns in which a row has a figure of the rows above it, if most have."""
        numbers = self._numbers(row)
        matching = set()
        for place, text in numbers.items():
            values = self._above(place, row)
            if len(values) >= _MIN_ROWS and any(_equals(text, figure) for figure in figures(values)):
                matching.add(place)
        return matching if 2 * len(matching) > len(numbers) else set()

    def _is_ordinary(self, row: int) -> bool:
        return all(_number(text) in self._above(place, row) for place, text in self._numbers(row).items())

    def _is_confirmed(self, row: int, label: str) -> bool:
        # Max may be a name, and SD a state, whose small codes equal a figure by chance.
        is_doubtful = len(label) <= 3 and label not in {"sum", "avg"} and (row == -1 or not self._label(row + 1))
        if self._has_category(row) or (is_doubtful and self._is_ordinary(row)):
            return False
        return any(self._matches(row, figures) for pattern, figures in _FIGURES.items() if re.fullmatch(pattern, label))

    def _sums_up(self, row: int) -> bool:
        """Return whether a row has sums or means, whatever its label. Some must be unlike any value above them."""
        if self._has_category(row):
            return False
        cells = self._cells(row)
        numbers = self._numbers(row)
        large = set()
        fine = set()
        is_short = any(
            all(column[:row]) and at not in numbers and (at not in cells or _NUMBER.match(column[0]))
            for at, column in enumerate(self._columns)
        )
        for place, text in numbers.items():
            if text in self._columns[place][:row]:
                continue
            above = list(filter(_NUMBER.match, self._columns[place][:row]))
            if len(above) >= _MIN_ROWS and all(abs(_number(text)) > 2 * abs(_number(each)) for each in above):
                large.add(place)
            digits = _decimals(text)
            if (is_short and digits > 3) or (
                len(above) >= 4 * _MIN_ROWS and all(digits > _decimals(each) for each in above)
            ):
                fine.add(place)
        if large and large & self._matches(row, lambda values: [values.sum()]):
            return True
        # A patient whose gap was filled with the mean has further values, of which whole ones prove nothing.
        is_mean = fine and all(_decimals(text) or abs(_number(text)) > 9 for text in numbers.values())
        return bool(is_mean) and self._matches(row, lambda values: [values.mean()]) == numbers.keys()
