"""Find the line with the names of the columns, in a text file or a sheet that may begin with titles.

Unless ``data.parameters.header`` says where it is, the header is a row that differs from those below it as names differ
from values, such as words above numbers. Names that the caller expects help. The guess is cautious, since column names
leave the site: a patient's row must not be taken for them.

``gaps`` are the spellings of a missing value. Cells are compared in lower case.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import GAPS, folded, name_key
from fedjob_workloads._tables.reading.options import GAPS_AMONG_NUMBERS, FileFormat

SAMPLE_ROWS: Final = 200
MAX_TITLE_ROWS: Final = 50
_EDGE: Final = 50
"""The number of columns that are examined at each side of a wide table."""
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
    body = sample[start + 1 :] if has_header else sample[start:]
    if not body:
        raise DataError(f"has no example below the names in line {sample[start].line}")
    if not has_header:
        return Layout(header=None, names=None, body=body)
    return Layout(header=sample[start].line, names=sample[start].cells, body=body)


def _guess(sample: Sequence[Row], expected: frozenset[str], gaps: frozenset[str]) -> tuple[int, bool]:
    """Return the position of the table's first row, and whether it is a header."""
    widths = Counter(len(row.cells) for row in reversed(sample))  # at a tie, later rows win over titles
    width, _ = widths.most_common(1)[0]
    places = [place for place in range(width) if not _EDGE <= place < width - _EDGE]
    rows = [[folded(row.cells[place]) if place < len(row.cells) else "" for place in places] for row in sample]
    expected_names = {key for key in expected if not NUMERAL.fullmatch(key)}
    header = None
    widest = 0
    for position, row in enumerate(rows[:MAX_TITLE_ROWS]):
        cells = sample[position].cells
        is_comment = row[0].startswith("#") and len(cells) != width
        if is_comment and position + 1 < len(rows):
            continue
        filled = sum(bool(cell.strip()) for cell in cells[:width])
        has_expected_name = not expected_names.isdisjoint(map(name_key, cells))
        if filled > widest and _has_names(row, rows[position + 1 :], gaps, has_expected_name=has_expected_name):
            # A wider row of names replaces an earlier one, which was a title. But an index column has no name, so
            # below such a header, rows of data are one cell wider.
            has_index_column = header is not None and not rows[header][0] and widest > 1
            is_row_with_index = has_index_column and filled == widest + 1
            if has_expected_name or not is_row_with_index:
                header = position
        elif not any(_is_word(cell, gaps) for cell in row) and filled > 1:
            break  # the data have begun
        widest = max(widest, filled)
    if header is not None:
        has_one_cell = sum(map(bool, rows[header])) <= 1
        may_be_title = has_one_cell and width >= 3 and header + 1 < len(rows)
        if not may_be_title or not expected_names.isdisjoint(rows[header]):
            return header, True
    are_titles = [width > 2 and _is_word(row[0], gaps) and not any(row[1:]) for row in rows]
    first_data_row = 0 if all(are_titles) else are_titles.index(False)
    return first_data_row, False


def _is_word(cell: str, gaps: frozenset[str]) -> bool:
    return cell not in gaps and any(map(str.isalpha, cell)) and not NUMERAL.fullmatch(cell)


def _has_measurements(row: list[str]) -> bool:
    """Return whether most cells are numbers, and not in order as years or wavelengths are."""
    numbers = [float(cell.replace(",", ".")) for cell in row if re.fullmatch(r"-?[0-9]*[.,]?[0-9]+", cell)]
    are_in_order = sorted(set(numbers)) in (numbers, numbers[::-1])
    return 2 * len(numbers) > len(row) and not are_in_order


def _are_mostly_numbers(column: list[str]) -> bool:
    return 2 * sum(bool(NUMERAL.fullmatch(cell)) for cell in column) > len(column)


def _has_names(row: list[str], below: list[list[str]], gaps: frozenset[str], *, has_expected_name: bool) -> bool:
    """Return whether a row differs from the rows below it as names differ from values."""
    if not has_expected_name and _has_measurements(row):
        return False  # a stray word does not make them names, which would leave the site
    below = [other for other in below if other != row]
    has_numbers = any(map(NUMERAL.fullmatch, row))
    recurring = 0  # cells that occur again in their column, as values do and names do not
    texts_above_numbers = 0
    for place, cell in enumerate(row):
        column = [other[place] for other in below if other[place] and other[place] not in gaps]
        if cell in column:
            recurring += 1
        elif cell and cell not in gaps and not NUMERAL.fullmatch(cell) and _are_mostly_numbers(column):
            texts_above_numbers += 1
            # One word settles it. Texts without letters, such as 0-9 or a date, have to be the majority.
            if _is_word(cell, gaps) or 2 * texts_above_numbers > len(row):
                return True

    # pandas names columns 0, 1, 2 and so on, after an empty cell if it writes its index.
    has_index_column = not row[0]
    numbering = row[1:_EDGE] if has_index_column else row[:_EDGE]
    fewest_columns = 3 if has_index_column else 5
    if len(numbering) >= fewest_columns and numbering == [str(place) for place in range(len(numbering))]:
        if not below or row[-1] in numbering[:-1]:
            return False
        return has_index_column or all(other[-1] != row[-1] for other in below)

    if has_numbers or not any(_is_word(cell, gaps) for cell in row):
        return has_expected_name and not recurring
    if has_expected_name:
        return 2 * recurring < len(row)
    return not recurring
