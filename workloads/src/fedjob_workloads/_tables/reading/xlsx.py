"""Measure the sheets of an xlsx workbook, and find their hidden rows and uncalculated formulas.

The workbook reader runs this scan of the XML before the library calamine reads the values. calamine does not report
these things, and allocates the whole rectangle around all cells. So a sheet with a stray cell far away is rewritten
without the empty rows and columns; its `Markup` keeps the original positions.

An xlsx file is a zip archive, and its *parts* are the files in it. A cell's XML is ``<c r="B7"><f>…</f><v>…</v></c>``,
with its reference, formula and value. *Rows* count from 0, and *lines* from 1.
"""

import posixpath
import re
import zipfile
from typing import Final
from xml.parsers import expat

from fedjob_workloads._tables.reading.markup import DENSE_CELLS, Markup, Position, check_cells

WORKBOOK: Final = "xl/workbook.xml"
WORKBOOK_LINKS: Final = "xl/_rels/workbook.xml.rels"
_FILLED_CELL: Final = re.compile(rb"""r\s*=\s*["']([A-Za-z]{1,7})([0-9]{1,10})["'](?=[^<>/]*>)""")
"""The letters and the line of a reference, in an element that is not empty."""
_UNPLACED_CELL: Final = re.compile(rb"<(?:\w+:)?c(?=[\s>])(?![^<>]*\br\s*=)")
"""A cell without a reference. Its position follows from its neighbour's, so its sheet cannot be compacted."""
_HIDDEN_ROW: Final = re.compile(rb"""<(?:\w+:)?row(?=[^<>]*\shidden=["'][1t])[^<>]*\sr=["'](\d{1,10})""")
_FORMULA: Final = re.compile(
    rb"<(?:\w+:)?c(\s[^<>]*>)\s*<(?:\w+:)?f\b(?:[^<>]*/>|[^<>]*>[^<]*<[^<>]*>)\s*(<(?:\w+:)?v\b[^<>]*>)?([^<]*)"
)
"""A cell with a formula: its attributes, the opening tag of its value, and the value."""
_BLOCK: Final = 1 << 22


def scan_xlsx(archive: zipfile.ZipFile, most_cells: int) -> tuple[dict[str, Markup], dict[str, bytes]]:
    """Return the markup by sheet, and the parts to replace; raise `DataError` if a sheet is too large."""
    book = element_attributes(archive.read(WORKBOOK))
    links = element_attributes(archive.read(WORKBOOK_LINKS))
    part_of_link = {link.get("Id"): _part_name(link.get("Target", "")) for link in links}
    sheets = [element for element in book if "id" in element and "name" in element]
    sheet_of_part = {part_of_link.get(sheet["id"]): sheet["name"] for sheet in sheets}
    is_stale = any(element.get("fullCalcOnLoad") in {"1", "true"} for element in book)
    markups = {}
    changed = {}
    for part in archive.infolist():
        xml = archive.read(part)
        name = sheet_of_part.get(part.filename.lower())
        rows, columns = _used(xml)
        cells = (rows[-1] + 1) * (columns[-1] + 1) if rows else 0
        if name is not None:
            hidden = {int(line) - 1 for line in _HIDDEN_ROW.findall(xml)} if b"hidden=" in xml else set()
            markup = Markup(hidden=hidden, uncalculated=_uncalculated(xml, is_stale=is_stale))
            markups[name] = markup
            is_large_and_sparse = cells > max(DENSE_CELLS, 2 * len(rows) * len(columns))
            if is_large_and_sparse and not _UNPLACED_CELL.search(xml):
                has_few_empty_columns = columns[-1] < 2 * len(columns)
                if has_few_empty_columns:  # they stay, so that the others keep their numbers
                    columns = list(range(columns[-1] + 1))
                markup.rows = rows
                markup.columns = columns
                cells = len(rows) * len(columns)
                changed[part.filename] = _compacted(xml, rows, columns)
        check_cells(cells, most_cells)
    return markups, changed


def _part_name(target: str) -> str:
    """Return the name in the archive for a link's target, which is absolute, or relative to the folder ``xl``."""
    return posixpath.join("/xl", target).removeprefix("/").lower()


def element_attributes(xml: bytes) -> list[dict[str, str]]:
    """Return the attributes of each element, without their prefixes."""
    elements: list[dict[str, str]] = []

    def add_element(_tag: str, attributes: dict[str, str]) -> None:
        elements.append({name.split(":")[-1]: value for name, value in attributes.items()})

    parser = expat.ParserCreate()
    parser.StartElementHandler = add_element
    parser.Parse(xml, True)
    return elements


def _used(xml: bytes) -> tuple[list[int], list[int]]:
    """Return the rows and the columns that have a cell."""
    letters = set[bytes]()
    lines = set[bytes]()
    # Blocks limit the memory for the matches. They overlap, so that no reference is cut in two.
    for start in range(0, len(xml), _BLOCK):
        if references := _FILLED_CELL.findall(xml, start, start + _BLOCK + 2048):
            block_letters, block_lines = zip(*references, strict=True)
            letters.update(block_letters)
            lines.update(block_lines)
    return sorted({int(line) - 1 for line in lines}), sorted(set(map(_column, letters)))


def _column(letters: bytes) -> int:
    """Return 0 for A, and 26 for AA."""
    number = 0
    for letter in letters.upper():
        number = 26 * number + letter - ord("A") + 1
    return number - 1


def _letters(column: int) -> bytes:
    """Return A for 0, and AA for 26."""
    prefix = _letters(column // 26 - 1) if column >= 26 else b""
    return prefix + bytes([ord("A") + column % 26])


def _compacted(xml: bytes, rows: list[int], columns: list[int]) -> bytes:
    """Renumber the cells of a sheet, so that these rows and columns follow each other."""
    new_lines = {row + 1: line for line, row in enumerate(rows, 1)}
    new_letters = {column: _letters(place) for place, column in enumerate(columns)}

    def moved(reference: re.Match[bytes]) -> bytes:
        letters, line = reference.groups()
        return b'r="%s%d"' % (new_letters[_column(letters)], new_lines[int(line)])

    return _FILLED_CELL.sub(moved, xml)


def _uncalculated(xml: bytes, *, is_stale: bool) -> list[Position]:
    """Find formulas without a result.

    XlsxWriter saves 0 for each, and asks the next program to calculate: the workbook ``is_stale``. A 0 then counts as
    a result only if another formula in its column has a different one.
    """
    if b"f>" not in xml:
        return []
    empty = []
    zeros = []
    calculated_columns = set()
    for formula in _FORMULA.finditer(xml):
        attributes, value_tag, result = formula.groups()
        reference = _FILLED_CELL.search(attributes)
        if not reference:
            continue
        letters, line = reference.groups()
        row = int(line) - 1
        column = _column(letters)
        has_text_result = (value_tag and b"str" in attributes) or b"inlineStr" in attributes  # which may be empty
        if not result.strip() and not has_text_result:
            empty.append((row, column))
        elif is_stale and result == b"0":
            zeros.append((row, column))
        else:
            calculated_columns.add(column)
    return empty + [(row, column) for row, column in zeros if column not in calculated_columns]
