"""Find the line with the names of the columns, in a text file or a sheet that may begin with titles.

Unless ``data.parameters.header`` says where it is, the header is a row that differs from those below it as names differ
from values, such as words above numbers. Names that the caller *expects* help. The guess is cautious, since column
names leave the site: a patient's row must not be taken for them.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from fedjob_client._datasets.reading.keys import GAPS, GAPS_AMONG_NUMBERS, folded, name_key
from fedjob_client._datasets.reading.options import FileFormat
from fedjob_client.errors import DataError

SAMPLE_ROWS: Final = 200
MAX_TITLE_ROWS: Final = 50
_EDGE: Final = 50
"""Of a wide table, this many columns at each side are looked at."""
NUMERAL: Final = re.compile(r"[-+\u2212]?([.,]?[0-9][0-9.,]*([eE][-+]?[0-9]+)?|inf)")


class Row(NamedTuple):
    """A row that is not empty."""

    line: int
    cells: Sequence[str]


@dataclass(frozen=True, slots=True)
class Layout:
    """The beginning of a table."""

    header: int | None
    """Line of the names."""
    names: Sequence[str] | None
    body: Sequence[Row]
    """The rows of the sample below the header."""


def find_layout(sample: Sequence[Row], settings: FileFormat, expected: frozenset[str], notes: list[str]) -> Layout:
    """Divide the first rows into titles, header and data; raise `DataError` if there are no data."""
    if not sample:
        raise DataError("is empty; expected a table")
    if settings.header is None:
        declared_keys = frozenset(map(name_key, settings.columns or ()))
        gaps = GAPS | GAPS_AMONG_NUMBERS | {folded(str(cell)) for cell in settings.missing_values or ()}
        start, has_header = _guess(sample, expected | declared_keys, gaps)
        if start:
            notes.append(f"the lines above line {sample[start].line} are taken for a title (data.parameters.header)")
        if not has_header and not declared_keys:
            notes.append("no header was found, so the columns are numbered from 0 (data.parameters.header)")
    else:
        lines = [row.line for row in sample]
        has_header = settings.header > 0
        if has_header and settings.header not in lines:
            raise DataError(f"line {settings.header} is empty; set data.parameters.header to the line with the names")
        start = lines.index(settings.header) if has_header else 0
    if not (body := sample[start + has_header :]):
        raise DataError(f"has no example below the names in line {sample[start].line}")
    return Layout(*sample[start], body) if has_header else Layout(None, None, body)


def _guess(sample: Sequence[Row], expected: frozenset[str], gaps: frozenset[str]) -> tuple[int, bool]:
    """Return the position of the table's first row, and whether it is a header."""
    width = Counter(len(row.cells) for row in reversed(sample)).most_common(1)[0][0]
    places = [place for place in range(width) if not _EDGE <= place < width - _EDGE]
    rows = [[folded(row.cells[place]) if place < len(row.cells) else "" for place in places] for row in sample]
    words = {key for key in expected if not NUMERAL.fullmatch(key)}
    header = None
    widest = 0
    for position, row in enumerate(rows[:MAX_TITLE_ROWS]):
        cells = sample[position].cells
        if row[0].startswith("#") and position + 1 < len(rows) and len(cells) != width:
            continue
        filled = sum(bool(cell.strip()) for cell in cells[:width])
        is_named = not words.isdisjoint(map(name_key, cells))
        if filled > widest and _has_names(row, rows[position + 1 :], gaps, is_named=is_named):
            # The header of an index column is empty, and the data below it are wider.
            is_below_header = header is not None and filled == widest + 1 and not rows[header][0] and widest > 1
            header = header if is_below_header and not is_named else position
        elif not any(_is_word(cell, gaps) for cell in row) and filled > 1:
            break
        widest = max(widest, filled)
    if header is not None and (width < 3 or sum(map(bool, rows[header])) > 1 or header + 1 == len(rows)):
        return header, True
    if header is not None and not words.isdisjoint(rows[header]):
        return header, True
    are_titles = [width > 2 and _is_word(row[0], gaps) and not any(row[1:]) for row in rows]
    return (0 if all(are_titles) else are_titles.index(False)), False


def _is_word(cell: str, gaps: frozenset[str]) -> bool:
    return cell not in gaps and any(map(str.isalpha, cell)) and not NUMERAL.fullmatch(cell)


def _has_measurements(row: list[str]) -> bool:
    """Return whether most cells are numbers, and not in order as years or wavelengths are."""
    numbers = [float(cell.replace(",", ".")) for cell in row if re.fullmatch(r"-?[0-9]*[.,]?[0-9]+", cell)]
    return 2 * len(numbers) > len(row) and sorted(set(numbers)) not in (numbers, numbers[::-1])


def _are_numbers(column: list[str]) -> bool:
    return 2 * sum(bool(NUMERAL.fullmatch(cell)) for cell in column) > len(column)


def _has_names(row: list[str], below: list[list[str]], gaps: frozenset[str], *, is_named: bool) -> bool:
    """Return whether a row differs from the rows below it as names differ from values."""
    if not is_named and _has_measurements(row):
        return False  # a stray word does not make them names, which would leave the site
    below = [other for other in below if other != row]
    has_numbers = any(map(NUMERAL.fullmatch, row))
    recurring = 0
    symbols = 0
    for place, cell in enumerate(row):
        column = [other[place] for other in below if other[place] and other[place] not in gaps]
        if cell in column:
            recurring += 1
        elif cell and cell not in gaps and not NUMERAL.fullmatch(cell) and _are_numbers(column):
            symbols += 1  # such as 0-9, or a date
            if _is_word(cell, gaps) or 2 * symbols > len(row):
                return True
    counted = row[:_EDGE] if row[0] else row[1:_EDGE]
    if len(counted) > (4 if row[0] else 2) and counted == [str(place) for place in range(len(counted))]:  # by pandas
        return (
            bool(below) and (not row[0] or all(other[-1] != row[-1] for other in below)) and row[-1] not in counted[:-1]
        )
    if has_numbers or not any(_is_word(cell, gaps) for cell in row):
        return is_named and not recurring
    return 2 * recurring < len(row) if is_named else not recurring
