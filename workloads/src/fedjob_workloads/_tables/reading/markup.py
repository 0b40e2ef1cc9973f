"""The parts that the scans of xlsx and ods workbooks share: their result, a size check, and repacking.

The library calamine reads a workbook's values. A scan of the XML adds each sheet's `Markup`: merged cells, hidden rows,
and formulas without a result. calamine allocates the rectangle around all cells, and aborts if it cannot. So each sheet
is measured first, and one with a stray cell far away is handed over without the empty rows between.
"""

import io
import zipfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from fedjob_workloads._tables.reading.limits import check_limit

Position: TypeAlias = tuple[int, int]
"""Row and column, from 0."""
DENSE_CELLS: Final = 100_000
"""A sheet with a rectangle of at most this many cells is small enough to be read with all its empty rows."""


@dataclass(slots=True, kw_only=True)
class Markup:
    """One sheet. Positions are those of the original file."""

    rows: Sequence[int] = range(1 << 32)
    """The position of each row that calamine sees. The default means that none was removed."""
    columns: Sequence[int] = range(1 << 32)
    """The position of each column that calamine sees. The default means that none was removed."""
    merged: list[tuple[Position, Position]] = field(default_factory=list)
    """The top left and the bottom right of each merged cell."""
    hidden: set[int] = field(default_factory=set)
    """The rows that are hidden or filtered out."""
    uncalculated: list[Position] = field(default_factory=list)
    """The formulas without a saved result."""


def check_cells(cells: int, most: int) -> None:
    """Raise `DataError` if a rectangle is too large."""
    remedy = "delete stray cells far from the table, or save it as CSV"
    check_limit(cells, most, "cells in a sheet, with the empty ones", remedy)


def repacked(archive: zipfile.ZipFile, changed: Mapping[str, bytes]) -> bytes:
    """Return an archive with some parts replaced."""
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as packed:
        for name in dict.fromkeys(archive.namelist()):  # a zip file may list a name twice
            packed.writestr(name, changed.get(name) or archive.read(name))
    return file.getvalue()
