"""Measure the sheets of an xlsx workbook, and find their hidden rows and uncalculated formulas.

The workbook reader runs this scan of the XML before the library calamine reads the values. calamine does not report
these things, and allocates the whole rectangle around all cells. So a sheet with a stray cell far away is rewritten
without the empty rows and columns; its `Markup` keeps the original positions.
"""

import posixpath
import re
import zipfile
from functools import reduce
from typing import Final
from xml.parsers import expat

from fedjob_client._datasets.reading.markup import DENSE_CELLS, Markup, Position, check_cells

WORKBOOK: Final = "xl/workbook.xml"
WORKBOOK_LINKS: Final = "xl/_rels/workbook.xml.rels"
_FILLED_CELL: Final = re.compile(rb"""r\s*=\s*["']([A-Za-z]{1,7})([0-9]{1,10})["'](?=[^<>/]*>)""")
_UNPLACED_CELL: Final = re.compile(rb"<(?:\w+:)?c(?=[\s>])(?![^<>]*\br\s*=)")
_HIDDEN_ROW: Final = re.compile(rb"""<(?:\w+:)?row(?=[^<>]*\shidden=["'][1t])[^<>]*\sr=["'](\d{1,10})""")
_FORMULA: Final = re.compile(
    rb"<(?:\w+:)?c(\s[^<>]*>)\s*<(?:\w+:)?f\b(?:[^<>]*/>|[^<>]*>[^<]*<[^<>]*>)\s*(<(?:\w+:)?v\b[^<>]*>)?([^<]*)"
)
_BLOCK: Final = 1 << 22


def scan_xlsx(archive: zipfile.ZipFile, most_cells: int) -> tuple[dict[str, Markup], dict[str, bytes]]:
    """Return the markup by sheet, and the parts to replace; raise `DataError` if a sheet is too large."""
    book, links = (element_attributes(archive.read(name)) for name in (WORKBOOK, WORKBOOK_LINKS))
    targets = {link.get("Id"): posixpath.join("/xl", link.get("Target", ""))[1:].lower() for link in links}
    sheets = {targets.get(each["id"]): each["name"] for each in book if {"id", "name"} <= each.keys()}
    is_stale = any(each.get("fullCalcOnLoad") in {"1", "true"} for each in book)
    markups = {}
    changed = {}
    for part in archive.infolist():
        xml = archive.read(part)
        name = sheets.get(part.filename.lower())
        rows, columns = _used(xml)
        cells = (rows[-1] + 1) * (columns[-1] + 1) if rows else 0
        if name is not None:
            hidden = {int(line) - 1 for line in _HIDDEN_ROW.findall(xml)} if b"hidden=" in xml else set()
            markup = markups[name] = Markup(hidden=hidden, uncalculated=_uncalculated(xml, is_stale=is_stale))
            if cells > max(DENSE_CELLS, 2 * len(rows) * len(columns)) and not _UNPLACED_CELL.search(xml):
                columns = [*range(columns[-1] + 1)] if columns[-1] < 2 * len(columns) else columns
                markup.rows = rows
                markup.columns = columns
                cells = len(rows) * len(columns)
                changed[part.filename] = _compacted(xml, rows, columns)
        check_cells(cells, most_cells)
    return markups, changed


def element_attributes(xml: bytes) -> list[dict[str, str]]:
    """Return the attributes of each element, without their prefixes."""
    elements: list[dict[str, str]] = []
    parser = expat.ParserCreate()
    parser.StartElementHandler = lambda _, given: elements.append({key.split(":")[-1]: given[key] for key in given})
    parser.Parse(xml, True)
    return elements


def _used(xml: bytes) -> tuple[list[int], list[int]]:
    """Return the rows and the columns that have a cell."""
    letters = set[bytes]()
    lines = set[bytes]()
    for start in range(0, len(xml), _BLOCK):
        if references := _FILLED_CELL.findall(xml, start, start + _BLOCK + 2048):
            across, down = zip(*references, strict=True)
            letters.update(across)
            lines.update(down)
    return sorted({int(line) - 1 for line in lines}), sorted(set(map(_column, letters)))


def _column(letters: bytes) -> int:
    return reduce(lambda number, letter: 26 * number + letter - ord("A") + 1, letters.upper(), 0) - 1


def _letters(column: int) -> bytes:
    return (_letters(column // 26 - 1) if column >= 26 else b"") + bytes([ord("A") + column % 26])


def _compacted(xml: bytes, rows: list[int], columns: list[int]) -> bytes:
    lines = {row + 1: line for line, row in enumerate(rows, 1)}
    letters = {column: _letters(place) for place, column in enumerate(columns)}
    return _FILLED_CELL.sub(lambda cell: b'r="%s%d"' % (letters[_column(cell[1])], lines[int(cell[2])]), xml)


def _uncalculated(xml: bytes, *, is_stale: bool) -> list[Position]:
    """Find formulas without a result. XlsxWriter saves 0 for each, and asks the next program to calculate."""
    empty = []
    zeros = []
    calculated = set()
    for formula in _FORMULA.finditer(xml) if b"f>" in xml else ():
        attributes, has_result, result = formula.groups()
        if cell := _FILLED_CELL.search(attributes):
            position = int(cell[2]) - 1, _column(cell[1])
            if not result.strip() and not (has_result and b"str" in attributes) and b"inlineStr" not in attributes:
                empty.append(position)
            elif is_stale and result == b"0":
                zeros.append(position)
            else:
                calculated.add(position[1])
    return empty + [position for position in zeros if position[1] not in calculated]
