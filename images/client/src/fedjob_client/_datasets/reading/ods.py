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

from fedjob_client._datasets.reading.markup import Markup, check_cells

_REPEATED: Final = re.compile(rb"""table:number-rows-repeated\s*=\s*["'][^"']*["']""")
_CELLS: Final = frozenset({"table:table-cell", "table:covered-table-cell"})


def scan_ods(archive: zipfile.ZipFile, most_cells: int) -> tuple[dict[str, Markup], dict[str, bytes]]:
    """Return the markup by sheet, and the parts to replace; raise `DataError` if the sheets are too large."""
    xml = archive.read("content.xml")
    scan = _Scan(most_cells)
    scan.parser.Parse(xml, True)
    pieces = [xml[start:end] for start, end in pairwise([0, *scan.empty_runs, len(xml)])]
    compacted = b"".join([pieces[0], *(_REPEATED.sub(b"", piece, count=1) for piece in pieces[1:])])
    return scan.markups, {"content.xml": compacted}


def _count(attributes: dict[str, str], name: str) -> int:
    return max(1, int(attributes.get(f"table:number-{name}", 1)))


class _Scan:
    def __init__(self, most_cells: int) -> None:
        self.parser = expat.ParserCreate()
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = self._end
        self.markups: dict[str, Markup] = {}
        self.empty_runs: list[int] = []
        """Offsets of the empty rows that repeat; each is handed over as one row."""
        self._room = most_cells
        self._markup = Markup()
        self._rows = list[int]()
        self._row = self._column = self._width = self._offset = 0
        self._attributes = dict[str, str]()
        self._is_filled = False

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        if tag in _CELLS:
            self._cell(attributes)
        elif tag == "table:table-row":
            self._attributes = attributes
            self._offset = self.parser.CurrentByteIndex
            self._column = 0
            self._is_filled = False
        elif tag == "table:table":
            self._room -= len(self._rows) * self._width  # calamine holds all sheets at once
            self._rows = []
            self._row = 0
            self._width = 0
            self._markup = self.markups[attributes.get("table:name", "")] = Markup(rows=self._rows)

    def _cell(self, attributes: dict[str, str]) -> None:
        here = self._row, self._column
        self._column += _count(attributes, "columns-repeated")
        has_value = any(name.startswith("office:") for name in attributes)
        if has_value or "table:formula" in attributes:
            self._is_filled = True
            self._width = max(self._width, self._column)
            down = _count(attributes, "rows-spanned")
            across = _count(attributes, "columns-spanned")
            if down * across > 1:
                self._markup.merged.append((here, (here[0] + down - 1, here[1] + across - 1)))
            if not has_value:
                self._markup.uncalculated.append(here)

    def _end(self, tag: str) -> None:
        if tag == "text:p" and self._markup.uncalculated[-1:] == [(self._row, self._column - 1)]:
            self._markup.uncalculated.pop()  # its result is an empty text, which has no type
        if tag != "table:table-row":
            return
        repeats = _count(self._attributes, "rows-repeated")
        kept = repeats if self._is_filled else 1
        if kept < repeats:
            self.empty_runs.append(self._offset)
        check_cells((len(self._rows) + kept) * self._width, self._room)
        self._rows += range(self._row, self._row + kept)
        if self._attributes.get("table:visibility", "visible") != "visible":
            self._markup.hidden.update(self._rows[-kept:])
        self._row += repeats
