"""Measure the sheets of an ods workbook, and find their merged cells, hidden rows and uncalculated formulas.

The workbook reader runs this scan of the XML before the library calamine reads the values. calamine does not report
these things, and aborts the process if a sheet does not fit into memory. An ods file may repeat an empty row a million
times, so each such run is shortened to one row.
"""

import re
import zipfile
from itertools import pairwise
from typing import Final
from xml.parsers import expat

from fedjob_workloads._tables.reading.markup import Markup, check_cells

_REPEATED: Final = re.compile(rb"""table:number-rows-repeated\s*=\s*["'][^"']*["']""")
_CELLS: Final = frozenset({"table:table-cell", "table:covered-table-cell"})


def scan_ods(archive: zipfile.ZipFile, most_cells: int) -> tuple[dict[str, Markup], dict[str, bytes]]:
    """Return the findings by sheet, and the new content of the archive's files that have to change.

    Raises `DataError` if the sheets are too large.
    """
    xml = archive.read("content.xml")
    scan = _Scan(most_cells)
    scan.parser.Parse(xml, True)
    # Each piece begins with an empty row that repeats, and loses that row's repeat count.
    head, *pieces = [xml[start:end] for start, end in pairwise([0, *scan.empty_runs, len(xml)])]
    compacted = b"".join([head, *(_REPEATED.sub(b"", piece, count=1) for piece in pieces)])
    return scan.markups, {"content.xml": compacted}


def _count(attributes: dict[str, str], name: str) -> int:
    return max(1, int(attributes.get(f"table:number-{name}", 1)))


class _Scan:
    """The handlers of a streaming XML parser, with the sheet, row and column that it has reached."""

    def __init__(self, most_cells: int) -> None:
        self.parser = expat.ParserCreate()
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = self._end
        self.markups: dict[str, Markup] = {}
        self.empty_runs: list[int] = []
        """Offsets of the empty rows that repeat; each is handed over as one row."""
        self._cells_left = most_cells
        self._markup = Markup()
        self._kept_rows = list[int]()
        self._row = 0
        self._column = 0
        self._width = 0
        self._row_offset = 0
        self._row_attributes = dict[str, str]()
        self._is_row_filled = False

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        if tag in _CELLS:
            self._cell(attributes)
        elif tag == "table:table-row":
            self._row_attributes = attributes
            self._row_offset = self.parser.CurrentByteIndex
            self._column = 0
            self._is_row_filled = False
        elif tag == "table:table":
            self._cells_left -= len(self._kept_rows) * self._width  # calamine holds all sheets at once
            self._kept_rows = []
            self._row = 0
            self._width = 0
            self._markup = Markup(rows=self._kept_rows)  # the list grows as the rows are scanned
            self.markups[attributes.get("table:name", "")] = self._markup

    def _cell(self, attributes: dict[str, str]) -> None:
        row = self._row
        column = self._column
        self._column += _count(attributes, "columns-repeated")
        has_value = any(name.startswith("office:") for name in attributes)
        if has_value or "table:formula" in attributes:
            self._is_row_filled = True
            self._width = max(self._width, self._column)
            down = _count(attributes, "rows-spanned")
            across = _count(attributes, "columns-spanned")
            if down * across > 1:
                bottom_right = (row + down - 1, column + across - 1)
                self._markup.merged.append(((row, column), bottom_right))
            if not has_value:
                self._markup.uncalculated.append((row, column))

    def _end(self, tag: str) -> None:
        current_cell = (self._row, self._column - 1)
        if tag == "text:p" and self._markup.uncalculated[-1:] == [current_cell]:
            # A paragraph shows that the formula has a result after all: an empty text, which has no value type.
            self._markup.uncalculated.pop()
        if tag != "table:table-row":
            return
        repeats = _count(self._row_attributes, "rows-repeated")
        kept = repeats if self._is_row_filled else 1
        if kept < repeats:
            self.empty_runs.append(self._row_offset)
        check_cells((len(self._kept_rows) + kept) * self._width, self._cells_left)
        self._kept_rows += range(self._row, self._row + kept)
        if self._row_attributes.get("table:visibility", "visible") != "visible":
            self._markup.hidden.update(self._kept_rows[-kept:])
        self._row += repeats
