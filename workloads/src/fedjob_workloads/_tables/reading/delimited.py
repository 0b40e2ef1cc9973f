"""Read CSV, TSV and similar text files into a `Grid`: named columns of raw texts.

Delimiter and header are guessed unless the parameters set them, and unusual guesses are added to ``notes``.
pyarrow parses a regular file. Any other goes through the slower module ``csv``, which evens out harmless flaws, and
knows the line number for an error.
"""

import csv
import io
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple

import pyarrow as pa
import pyarrow.csv

from fedjob_client.errors import DataError
from fedjob_workloads._tables.reading.encoding import as_utf8
from fedjob_workloads._tables.reading.grid import Arrow, Grid
from fedjob_workloads._tables.reading.header import NUMERAL, SAMPLE_ROWS, Layout, Row, find_layout
from fedjob_workloads._tables.reading.limits import MAX_CELL_BYTES, MAX_FILE_COLUMNS, MAX_LINE_BYTES, check_limit
from fedjob_workloads._tables.reading.options import FileFormat

_DELIMITERS: Final = {"\t": "tabs", ";": "semicolons", "|": "bars", ",": "commas", " ": "blanks", ":": "colons"}
_SAMPLE_CHARACTERS: Final = 1 << 18
_LINE_END: Final = re.compile(rb"\r\n?|\n")
_HINT: Final = re.compile(rb'"?sep=([\t -~])"?(?=[\r\n])')
"""A first line such as ``sep=;``, which tells Excel the delimiter."""


class _Score(NamedTuple):
    """The evidence for a delimiter, the strongest first. A title may have commas too, so numbers count most."""

    has_only_numbers: bool
    regularity: int
    """The number of rows that it divides, plus that of the rows with the usual width."""
    share_of_numbers: float


@dataclass(frozen=True, slots=True)
class _Text:
    """A file in UTF-8, as the module ``csv`` reads it with one delimiter."""

    content: bytes
    delimiter: str

    def rows(self, first: int = 1) -> Iterator[Row]:
        """Yield the rows from a line on, except lines without any character."""
        has_ended = False
        line = first

        def lines() -> Iterator[str]:
            nonlocal has_ended
            with io.TextIOWrapper(io.BytesIO(self.content), encoding="utf-8", newline="") as file:
                all_lines = iter(lambda: file.readline(MAX_LINE_BYTES), "")
                for text in islice(all_lines, first - 1, None):
                    if len(text) == MAX_LINE_BYTES:
                        raise DataError(f"line {line} is longer than the limit of {MAX_LINE_BYTES:,} bytes")
                    yield text.strip() + "\n" if self.delimiter == " " else text
            has_ended = True

        reader = csv.reader(lines(), delimiter=self.delimiter, skipinitialspace=True)
        try:
            for cells in reader:
                if has_ended:  # the reader looks beyond the last line of a row only within a quote
                    raise DataError(f"line {line} opens a quote that is never closed; close or remove it")
                if cells:
                    yield Row(line, cells)
                line = first + reader.line_num
        except csv.Error:
            raise DataError(
                f"line {line} has a cell of more than {MAX_CELL_BYTES:,} bytes; shorten it, or close its quote"
            ) from None

    def sample(self, header: int) -> Iterator[Row]:
        """Yield the first rows that are not empty; fewer of a wide table."""
        rows_below_header = 0
        characters = 0
        for row in self.rows():
            if text := "".join(row.cells).strip():
                yield row
                if row.line > header:
                    rows_below_header += 1
                characters += len(text)
                enough_rows = 10 if characters > _SAMPLE_CHARACTERS else SAMPLE_ROWS
                if rows_below_header >= enough_rows:
                    return


def read_delimited(
    content: bytes, settings: FileFormat, expected: frozenset[str], notes: list[str], *, allows_short_rows: bool = False
) -> Grid:
    """Return the cells of a text file; raise `DataError`. ``expected`` column names help to find the header."""
    content = as_utf8(content, settings.encoding)
    delimiter = settings.delimiter
    if hint := _HINT.match(content):
        content = content[hint.end() :]
        delimiter = delimiter or hint[1].decode()
    if delimiter is None:
        delimiter = _guess_delimiter(content, settings.header or 0)
        if delimiter != ",":
            notes.append(f"the cells are taken to be separated by {_DELIMITERS[delimiter]} (data.parameters.delimiter)")
    if delimiter in '"\r\n\0':
        raise DataError(f"data.parameters.delimiter: {delimiter!r} cannot separate cells; leave it out")
    text = _Text(content, delimiter)
    layout = find_layout(list(text.sample(settings.header or 0)), settings, expected, notes)
    columns = _columns(text, layout, allows_short_rows=allows_short_rows)
    first = layout.body[0].line
    return Grid(
        names=layout.names and _fitted(layout.names, len(columns)),
        columns=columns,
        header=layout.header,
        line_of=lambda row: next(islice(text.rows(first), row, None)).line,
        suggests_commas=delimiter == ";" and settings.delimiter is None,
    )


def _usual_width(rows: Sequence[Row]) -> tuple[int, int]:
    """Return the most frequent number of cells, and the number of rows that have it."""
    return Counter(len(row.cells) for row in rows).most_common(1)[0]


def _guess_delimiter(content: bytes, header: int) -> str:
    """Return the delimiter with the most regular rows. Blanks and colons are also usual inside of cells."""
    scores: dict[str, _Score] = {}
    start = content[:_SAMPLE_CHARACTERS]
    for delimiter in _DELIMITERS:
        rows: list[Row] = []
        if delimiter.encode() in start:
            with suppress(DataError):  # reported once the delimiter is chosen
                rows.extend(row for row in _Text(content, delimiter).sample(header) if row.line >= header)
        if not (divided := [row for row in rows if len(row.cells) > 1]):
            continue
        cells = [cell.strip() for row in divided[-5:] for cell in row.cells[:100]]
        numbers = sum(cell.count(",") < 2 and bool(NUMERAL.fullmatch(cell)) and cell[-1] != "," for cell in cells)
        divides_most_rows = 2 * len(divided) > len(rows)
        divides_last_rows = len(divided) > 1 and divided[-2:] == rows[-2:]
        may_be_within_cells = delimiter in " :" and 2 * numbers < len(cells)
        if (divides_most_rows or divides_last_rows) and not may_be_within_cells:
            _, rows_of_usual_width = _usual_width(divided)
            scores[delimiter] = _Score(
                has_only_numbers=numbers == len(cells),
                regularity=len(divided) + rows_of_usual_width,
                share_of_numbers=numbers / len(cells),
            )
    best = max(scores, key=scores.__getitem__, default=",")
    if best == ":":  # times of the day have colons, but the names above them have none
        best = max(scores, key=lambda delimiter: (scores[delimiter].regularity, delimiter == ":"))
    if best == ",":  # decimal commas are as regular as the delimiter between them
        return next((other for other in "\t;|" if other in scores and _rivals(scores[other], scores[best])), best)
    return best


def _rivals(score: _Score, best: _Score) -> bool:
    """Return whether a delimiter is nearly as regular as the best one, and gives more numbers."""
    return score.regularity > 0.8 * best.regularity and score.share_of_numbers > best.share_of_numbers


def _fitted(cells: Sequence[str], width: int) -> list[str]:
    """Cut or pad a row to a number of cells."""
    return [*cells[:width], *[""] * (width - len(cells))]


def _used(cells: Sequence[str]) -> int:
    """Return the number of cells without the empty ones at the end."""
    return next((place for place in range(len(cells), 0, -1) if cells[place - 1].strip()), 0)


def _columns(text: _Text, layout: Layout, *, allows_short_rows: bool) -> list[Arrow]:
    """Parse the rows below the header: with pyarrow alone if they are regular, else after evening them out."""
    first = layout.body[0].line
    width, _ = _usual_width(layout.body)
    if allows_short_rows and not layout.names:
        width = max(len(row.cells) for row in layout.body)
    # The cells that a row may have. Columns at the end that have no name are optional.
    fewest = _used(layout.names) if layout.names else width
    most = len(layout.names) if layout.names else width
    check_limit(max(width, most), MAX_FILE_COLUMNS, "columns", "expected one example in each line")
    line_ends_above = islice(_LINE_END.finditer(text.content), first - 1)
    start = max((line_end.end() for line_end in line_ends_above), default=0)
    has_quotes = text.content.find(b'"', start) >= 0
    # pyarrow accepts a quote that is never closed, and takes one after a blank for a letter.
    has_odd_quotes = has_quotes and (
        text.content.count(b'"', start) % 2 or f'{text.delimiter} "'.encode() in text.content
    )
    has_plain_delimiter = text.delimiter.isascii() and text.delimiter != " "
    if width >= fewest and has_plain_delimiter and not has_odd_quotes:
        block = min(max(1 << 20, width << 15), MAX_LINE_BYTES)  # small blocks stay in the cache
        with suppress(pa.ArrowInvalid):
            columns = _parse(memoryview(text.content)[start:], text.delimiter, width, block, has_quotes=has_quotes)
            are_extra_columns_empty = all(cells.unique().to_pylist() == [""] for cells in columns[most:])
            if are_extra_columns_empty:
                return columns[:most]
    evened = io.StringIO()
    fewest = 0 if allows_short_rows else fewest
    writer = csv.writer(evened)
    for line, cells in text.rows(first):
        if len(cells) == most:
            writer.writerow(cells)
            continue
        used = _used(cells)
        ends_early = used > 0 and len(cells) < fewest
        if used > most or ends_early:
            raise DataError(_wrong_width(line, cells, layout, most, text.delimiter))
        writer.writerow(_fitted(cells, most))
    return _parse(memoryview(evened.getvalue().encode()), ",", most, MAX_LINE_BYTES, has_quotes=True)


def _wrong_width(line: int, cells: Sequence[str], layout: Layout, width: int, delimiter: str) -> str:
    fault = f"line {line} has {len(cells)} cells, but {'the header has' if layout.names else 'most lines have'} {width}"
    place = min(len(cells), width - 1)
    column = repr(layout.names[place].strip()[:40]) if layout.names else place
    if len(cells) < width:
        return (
            f"{fault}: it ends before column {column}; write an empty cell for each missing value, or delete the line"
        )
    remedy = f"put cells that contain {delimiter!r} in quotes, or name all columns"
    return f"{fault}: it goes on after column {column}; {remedy}"


def _parse(content: memoryview, delimiter: str, width: int, block: int, *, has_quotes: bool) -> list[Arrow]:
    names = [str(place) for place in range(width)]
    table = pyarrow.csv.read_csv(
        pa.BufferReader(pa.py_buffer(content)),
        pyarrow.csv.ReadOptions(column_names=names, block_size=block, use_threads=len(content) > 4 * block),
        pyarrow.csv.ParseOptions(delimiter=delimiter, newlines_in_values=has_quotes),
        pyarrow.csv.ConvertOptions(column_types=dict.fromkeys(names, pa.string()), check_utf8=False),
    )
    return list(table.columns)
