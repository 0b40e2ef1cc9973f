"""Read one sheet of an xlsx, xls or ods workbook into a `Grid`: named columns of raw cells.

The library calamine reads the values. A scan of the XML comes first, which checks the sizes, and finds the sheet's
`Markup`: merged cells, hidden rows, and formulas without a saved result. A cell that is merged over several rows counts
for each. An uncalculated formula is an error only if its column is used.

The scan may remove empty rows and columns. `Markup` has their positions in the file, while a place counts only the
columns that remain.
"""

import datetime as dt
import io
import zipfile
import zlib
from bisect import bisect_left, bisect_right
from dataclasses import replace
from itertools import islice
from typing import Final, TypeAlias
from xml.parsers.expat import ExpatError

from python_calamine import CalamineError, CalamineSheet, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

from fedjob_client.errors import DataError, one_line
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.reading.encoding import NO_TABLE
from fedjob_workloads._tables.reading.grid import _DURATIONS, _NO_FACTS, _UNCALCULATED, Arrow, Grid, _Facts
from fedjob_workloads._tables.reading.header import SAMPLE_ROWS, Row, find_layout
from fedjob_workloads._tables.reading.limits import MAX_SHEET_CELLS, MAX_WORKBOOK_BYTES, check_limit
from fedjob_workloads._tables.reading.markup import Markup, check_cells, repacked
from fedjob_workloads._tables.reading.objects import cells_of, text_of
from fedjob_workloads._tables.reading.ods import scan_ods
from fedjob_workloads._tables.reading.options import FileFormat
from fedjob_workloads._tables.reading.xlsx import WORKBOOK, scan_xlsx
from fedjob_workloads._tables.reading.xlsx_layout import in_excel_layout

_Rows: TypeAlias = dict[int, list[object]]
"""The rows that are not empty, by their position from 0."""
_DAY: Final = dt.timedelta(days=1)
_ZIP: Final = b"PK"
"""The first bytes of xlsx and ods, but not of xls."""
_DAMAGE: Final = (
    CalamineError,
    zipfile.BadZipFile,
    zlib.error,
    ExpatError,
    EOFError,
    LookupError,
    RuntimeError,
    ValueError,
)


def read_workbook(
    content: bytes, most_bytes: int, settings: FileFormat, expected: frozenset[str], notes: list[str]
) -> Grid:
    """Return the cells of the one filled sheet, or of the one that is named; raise `DataError`."""
    most_cells = min(most_bytes // 8, MAX_SHEET_CELLS)
    try:
        content, markups = _scanned(content, min(most_bytes, MAX_WORKBOOK_BYTES), most_cells)
        with _opened(content) as workbook:
            sheet = _sheet(workbook, settings.sheet)
            markup = markups.get(sheet.name) or Markup()
            markup.merged += sheet.merged_cell_ranges or ()
            rows = _rows(sheet, markup)
    except BaseException as error:
        is_rust_panic = type(error).__name__ == "PanicException"  # the class cannot be imported
        if not isinstance(error, _DAMAGE) and not is_rust_panic:
            raise
        remedy = "save it again as xlsx, without a password"
        raise DataError(f"cannot be read as a workbook; {remedy} ({one_line(error)})") from None
    # A name may be merged with the cell below it. So the header is sought in a copy of the first rows with merged
    # cells filled in, and the data are filled separately, so that no name spreads into them.
    first_rows = {row: [*cells] for row, cells in islice(rows.items(), SAMPLE_ROWS + (settings.header or 0))}
    _fill_merged(first_rows, markup, most_cells)
    sample = [Row(row + 1, list(map(text_of, cells))) for row, cells in first_rows.items()]
    layout = find_layout(sample, settings, expected, notes)
    first_data_line = layout.body[0].line
    rows = {row: cells for row, cells in rows.items() if row + 1 >= first_data_line}
    notes += _fill_merged(rows, markup, most_cells)
    if not markup.hidden.isdisjoint(rows):
        notes.append("the sheet has hidden or filtered rows, which are read like the others")
    values_by_column = zip(*rows.values(), strict=True)
    columns, facts = zip(*(_column(values, settings) for values in values_by_column), strict=True)
    lines = [row + 1 for row in rows]
    return Grid(
        names=layout.names,
        columns=columns,
        header=layout.header,
        line_of=lines.__getitem__,
        facts=dict(enumerate(facts)),
    )


def _scanned(content: bytes, most_bytes: int, most_cells: int) -> tuple[bytes, dict[str, Markup]]:
    """Check the limits, and return the workbook for calamine with the markup of its sheets."""
    if not content.startswith(_ZIP):
        return content, {}
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        check_limit(sum(part.file_size for part in archive.infolist()), most_bytes, "bytes unpacked", "save it as CSV")
        is_xlsx = WORKBOOK in archive.namelist()
        is_ods = "content.xml" in archive.namelist()
        # An xlsx file may have its parts under other paths than Excel uses.
        if not is_xlsx and not is_ods and (moved := in_excel_layout(archive)):
            return _scanned(moved, most_bytes, most_cells)
        if is_xlsx == is_ods:  # neither, or both
            raise DataError(f"{NO_TABLE}, and not in a zip archive")
        scan = scan_xlsx if is_xlsx else scan_ods
        markups, changed_parts = scan(archive, most_cells)
        if changed_parts:
            content = repacked(archive, changed_parts)
        return content, markups


def _opened(content: bytes) -> CalamineWorkbook:
    try:
        return CalamineWorkbook.from_filelike(io.BytesIO(content))
    except CalamineError:
        if not content.startswith(_ZIP):
            raise
        # A zip file has two headers for each part, and calamine fails if they differ, even in the time. Repacking
        # makes them equal, and still verifies each checksum.
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            return CalamineWorkbook.from_filelike(io.BytesIO(repacked(archive, changed={})))


def _rows(sheet: CalamineSheet, markup: Markup) -> _Rows:
    """Return the filled rows, all of one width, with `_UNCALCULATED` for each formula without a result."""
    rows: _Rows = {}
    for row, values in zip(markup.rows, sheet.to_python(skip_empty_area=False), strict=False):
        is_empty = values.count("") == len(values)  # much faster than the test for blanks
        if not is_empty and any(not isinstance(cell, str) or cell.strip() for cell in values):
            rows[row] = [*values]
        values.clear()  # so that the sheet is not in memory twice
    formulas = [(row, bisect_left(markup.columns, column)) for row, column in markup.uncalculated]
    width = max([*map(len, rows.values()), *(place + 1 for _, place in formulas)], default=0)
    for cells in rows.values():
        cells.extend([""] * (width - len(cells)))
    for row, place in formulas:
        rows.setdefault(row, [""] * width)[place] = _UNCALCULATED
    return dict(sorted(rows.items()))


def _fill_merged(rows: _Rows, markup: Markup, most_cells: int) -> list[str]:
    """Give each row the value of a merged cell that begins in these rows, and return the notes."""
    positions = list(rows)
    filled = 0
    notes = set()
    for (top, left), (bottom, right) in markup.merged:
        place = bisect_left(markup.columns, left)
        has_value = top in rows and left in markup.columns and place < len(rows[top])
        if not has_value:
            continue
        below = positions[bisect_right(positions, top) : bisect_right(positions, bottom)]
        filled += len(below)
        check_cells(filled, most_cells)
        for row in below:
            rows[row][place] = rows[top][place]
        if below:
            notes.add("a cell that is merged over several rows counts for each of them")
        if right > left:
            notes.add("a cell that is merged over several columns counts for the first; the others have missing values")
    return sorted(notes)


def _column(values: tuple[object, ...], settings: FileFormat) -> tuple[Arrow, _Facts]:
    """Return the cells of a column, with durations in days, and its metadata."""
    types = set(map(type, values))
    facts = _NO_FACTS
    if dt.timedelta in types:
        facts = _DURATIONS
        values = tuple(cell / _DAY if isinstance(cell, dt.timedelta) else cell for cell in values)
    if int in types:  # in xls
        values = tuple(float(cell) if type(cell) is int else cell for cell in values)
    return cells_of(values, settings), replace(facts, has_uncalculated=str in types and _UNCALCULATED in values)


def _sheet(workbook: CalamineWorkbook, wanted: str | None) -> CalamineSheet:
    sheets = [sheet for sheet in workbook.sheets_metadata if sheet.typ == SheetTypeEnum.WorkSheet]
    listed = shortened([repr(sheet.name) for sheet in sheets], 10)
    remedy = f"set data.parameters.sheet to one of {listed}, as with --set spec.data.parameters.sheet=NAME"
    if wanted is not None:
        for sheet in sheets:
            if name_key(sheet.name) == name_key(wanted):
                return workbook.get_sheet_by_name(sheet.name)
        raise DataError(f"has no sheet {wanted!r}; {remedy}")
    visible = (workbook.get_sheet_by_name(sheet.name) for sheet in sheets if sheet.visible == SheetVisibleEnum.Visible)
    filled = list(islice((sheet for sheet in visible if sheet.height), 2))
    if len(filled) > 1:
        raise DataError(f"has several filled sheets; {remedy}")
    if not filled:
        raise DataError("is empty; expected a table")
    return filled[0]
