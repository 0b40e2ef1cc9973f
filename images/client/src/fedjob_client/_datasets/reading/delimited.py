"""Read CSV, TSV and similar text files into a `Grid`: named columns of raw texts.

Encoding, delimiter and header are guessed unless the parameters set them, and unusual guesses are added to ``notes``.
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
from typing import Final

import pyarrow as pa
import pyarrow.csv

from fedjob_client._datasets.reading.encoding import as_utf8
from fedjob_client._datasets.reading.grid import Arrow, Grid
from fedjob_client._datasets.reading.header import NUMERAL, SAMPLE_ROWS, Layout, Row, find_layout
from fedjob_client._datasets.reading.limits import MAX_CELL_BYTES, MAX_FILE_COLUMNS, MAX_LINE_BYTES, check_limit
from fedjob_client._datasets.reading.options import FileFormat
from fedjob_client.errors import DataError

_DELIMITERS: Final = {"\t": "tabs", ";": "semicolons", "|": "bars", ",": "commas", " ": "blanks", ":": "colons"}
_SAMPLE_CHARACTERS: Final = 1 << 18
_LINE_END: Final = re.compile(rb"\r\n?|\n")
_HINT: Final = re.compile(rb'"?sep=([\t -~])"?(?=[\r\n])')
"""A first line for Excel."""


@dataclass(frozen=True, slots=True)
class _Text:
    content: bytes
    delimiter: str

    def rows(self, first: int = 1) -> Iterator[Row]:
        """Yield the rows from a line on, except lines without any character."""
        has_ended = False
        line = first

        def lines() -> Iterator[str]:
            nonlocal has_ended
            with io.TextIOWrapper(io.BytesIO(self.content), encoding="utf-8", newline="") as file:
                for text in islice(iter(lambda: file.readline(MAX_LINE_BYTES), ""), first - 1, None):
                    if len(text) == MAX_LINE_BYTES:
                        raise DataError(f"line {line} is longer than the limit of {MAX_LINE_BYTES:,} bytes")
                    yield text.strip() + "\n" if self.delimiter == " " else text
            has_ended = True

        reader = csv.reader(lines(), delimiter=self.delimiter, skipinitialspace=True)
        try:
            for cells in reader:
                if has_ended:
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
        count = size = 0
        for row in self.rows():
            if text := "".join(row.cells).strip():
                yield row
                count = count + (row.line > header)
                size = size + len(text)
                if count >= SAMPLE_ROWS or (count >= 10 and size > _SAMPLE_CHARACTERS):
                    return


def read_delimited(
    content: bytes, settings: FileFormat, expected: frozenset[str], notes: list[str], *, allows_short_rows: bool = False
) -> Grid:
    """Return the cells of a text file; raise `DataError`."""
    content = as_utf8(content, settings.encoding, notes)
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
    scores: dict[str, tuple[bool, int, float]] = {}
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
        is_table = 2 * len(divided) > len(rows) or (len(divided) > 1 and divided[-2:] == rows[-2:])
        if is_table and (delimiter not in " :" or 2 * numbers >= len(cells)):
            regular = len(divided) + _usual_width(divided)[1]
            # A title may have commas too, so cells that are all numbers count most.
            scores[delimiter] = (numbers == len(cells), regular, numbers / len(cells))
    best = max(scores, key=scores.__getitem__, default=",")
    if best == ":":  # times of the day have colons, but the names above them have none
        best = max(scores, key=lambda delimiter: (scores[delimiter][1], delimiter == ":"))
    if best == ",":  # decimal commas are as regular as the delimiter between them
        return next((other for other in "\t;|" if other in scores and _rivals(scores[other], scores[best])), best)
    return best


def _rivals(score: tuple[bool, int, float], best: tuple[bool, int, float]) -> bool:
    return score[1] > 0.8 * best[1] and score[2] > best[2]


def _fitted(cells: Sequence[str], width: int) -> list[str]:
    return [*cells[:width], *[""] * (width - len(cells))]


def _used(cells: Sequence[str]) -> int:
    """Return the number of cells without the empty ones at the end."""
    return next((place for place in range(len(cells), 0, -1) if cells[place - 1].strip()), 0)


def _columns(text: _Text, layout: Layout, *, allows_short_rows: bool) -> list[Arrow]:
    first = layout.body[0].line
    width, _ = _usual_width(layout.body)
    if allows_short_rows and not layout.names:
        width = max(len(row.cells) for row in layout.body)
    fewest, most = (_used(layout.names), len(layout.names)) if layout.names else (width, width)
    check_limit(max(width, most), MAX_FILE_COLUMNS, "columns", "expected one example in each line")
    start = max((end.end() for end in islice(_LINE_END.finditer(text.content), first - 1)), default=0)
    has_quotes = text.content.find(b'"', start) >= 0
    # pyarrow accepts a quote that is never closed, and takes one after a blank for a letter.
    has_odd_quotes = has_quotes and (
        text.content.count(b'"', start) % 2 or f'{text.delimiter} "'.encode() in text.content
    )
    if width >= fewest and text.delimiter.isascii() and text.delimiter != " " and not has_odd_quotes:
        block = min(max(1 << 20, width << 15), MAX_LINE_BYTES)  # small blocks stay in the cache
        with suppress(pa.ArrowInvalid):
            columns = _parse(memoryview(text.content)[start:], text.delimiter, width, block, has_quotes=has_quotes)
            if all(cells.unique().to_pylist() == [""] for cells in columns[most:]):
                return columns[:most]
    evened = io.StringIO()
    fewest = 0 if allows_short_rows else fewest
    writer = csv.writer(evened)
    for line, cells in text.rows(first):
        if len(cells) != most and (used := _used(cells)) and (used > most or len(cells) < fewest):
            raise DataError(_wrong_width(line, cells, layout, most, text.delimiter))
        writer.writerow(cells if len(cells) == most else _fitted(cells, most))
    return _parse(memoryview(evened.getvalue().encode()), ",", most, MAX_LINE_BYTES, has_quotes=True)


def _wrong_width(line: int, cells: Sequence[str], layout: Layout, width: int, delimiter: str) -> str:
    fault = f"line {line} has {len(cells)} cells, but {'the header has' if layout.names else 'most lines have'} {width}"
    place = min(len(cells), width - 1)
    column = repr(layout.names[place].strip()[:40]) if layout.names else place
    if len(cells) < width:
        return f"{fault}: it ends before column {column}; write an empty cell for each gap, or delete the line"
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
