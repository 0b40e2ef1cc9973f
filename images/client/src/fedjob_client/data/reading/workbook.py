"""Read one sheet of an xlsx workbook."""

import io
import re
import zipfile
import zlib
from functools import reduce
from itertools import islice
from typing import Final

from python_calamine import CalamineError, CalamineSheet, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

from fedjob_client.data.reading.encoding import NO_TABLE
from fedjob_client.data.reading.grid import Grid
from fedjob_client.data.reading.header import SAMPLE_ROWS, Row, find_layout
from fedjob_client.data.reading.keys import name_key
from fedjob_client.data.reading.limits import MAX_SHEET_CELLS, MAX_WORKBOOK_BYTES, check_limit
from fedjob_client.data.reading.objects import cells_of, text_of
from fedjob_client.data.reading.options import FileFormat
from fedjob_client.errors import DataError, one_line
from fedjob_protocol.errors import shortened

_FILLED_CELL: Final = re.compile(rb"""r\s*=\s*["']([A-Za-z]{1,7})([0-9]{1,10})["'][^<>/]*>""")
_BLOCK: Final = 1 << 22


def read_workbook(
    content: bytes, most_bytes: int, settings: FileFormat, expected: frozenset[str], notes: list[str]
) -> Grid:
    """Return the cells of the one filled sheet, or of the one that is named; raise `DataError`."""
    try:
        _check_size(content, min(most_bytes, MAX_WORKBOOK_BYTES), min(most_bytes // 8, MAX_SHEET_CELLS))
        with CalamineWorkbook.from_filelike(io.BytesIO(content)) as workbook:
            values = _sheet(workbook, settings.sheet).to_python(skip_empty_area=False)
    except (CalamineError, zipfile.BadZipFile, zlib.error, EOFError, RuntimeError, ValueError) as error:
        raise DataError(f"cannot be read as a workbook; save it again as xlsx ({one_line(error)})") from None
    rows = (Row(line, list(map(text_of, row))) for line, row in enumerate(values, 1))
    sample = islice((row for row in rows if "".join(row.cells).strip()), SAMPLE_ROWS + (settings.header or 0))
    layout = find_layout(list(sample), settings, expected, notes)
    first = layout.body[0].line
    return Grid(
        names=layout.names,
        columns=[cells_of(column, settings) for column in zip(*values[first - 1 :], strict=True)],
        header=layout.header,
        line_of=lambda row: first + row,
    )


def _check_size(content: bytes, most_bytes: int, most_cells: int) -> None:
    """Check the limits first: calamine allocates the rectangle around all cells, and aborts if it cannot."""
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        parts = archive.infolist()
        if "xl/workbook.xml" not in archive.namelist():
            raise DataError(NO_TABLE)
        check_limit(sum(part.file_size for part in parts), most_bytes, "bytes unpacked", "save it as CSV")
        for part in parts:
            height, width, tail = 0, 0, b""
            with archive.open(part) as file:
                while block := file.read(_BLOCK):
                    if found := _FILLED_CELL.findall(tail + block):
                        letters, lines = map(set, zip(*found, strict=True))
                        height, width = max(height, *map(int, lines)), max(width, *map(_column_number, letters))
                    tail = block[-1024:]
                    remedy = "delete stray cells far from the table, or save it as CSV"
                    check_limit(height * width, most_cells, "cells in a sheet, with the empty ones", remedy)


def _column_number(letters: bytes) -> int:
    return reduce(lambda number, letter: 26 * number + letter - ord("A") + 1, letters.upper(), 0)


def _sheet(workbook: CalamineWorkbook, wanted: str | None) -> CalamineSheet:
    sheets = [sheet for sheet in workbook.sheets_metadata if sheet.typ == SheetTypeEnum.WorkSheet]
    listed = shortened([repr(sheet.name) for sheet in sheets], 10)
    if wanted is not None:
        for sheet in sheets:
            if name_key(sheet.name) == name_key(wanted):
                return workbook.get_sheet_by_name(sheet.name)
        raise DataError(f"has no sheet {wanted!r}; set data.parameters.sheet to one of {listed}")
    visible = (workbook.get_sheet_by_name(sheet.name) for sheet in sheets if sheet.visible == SheetVisibleEnum.Visible)
    filled = list(islice((sheet for sheet in visible if sheet.height), 2))
    if len(filled) > 1:
        raise DataError(f"has several filled sheets; set data.parameters.sheet to one of {listed}")
    if not filled:
        raise DataError("is empty; expected a table")
    return filled[0]
