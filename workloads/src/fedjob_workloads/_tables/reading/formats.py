"""Read a table of any format into a `Grid`: named columns of raw cells. This is the table reader's first step.

The format is told from the file's first bytes, not from its name, and gzip is unpacked. Empty rows, and rows of units
or totals, are then dropped. Known formats that cannot be read get an error that says how to convert them.
"""

import gzip
import io
import re
import zlib
from dataclasses import replace
from pathlib import Path
from typing import Final

import pyarrow as pa

from fedjob_client.errors import DataError, one_line
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.reading.delimited import read_delimited
from fedjob_workloads._tables.reading.encoding import NO_TABLE
from fedjob_workloads._tables.reading.grid import Grid, tidied, without_empty_rows
from fedjob_workloads._tables.reading.limits import MAX_FILE_BYTES, check_limit, upload_limit
from fedjob_workloads._tables.reading.margins import without_margins
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.parquet import read_parquet
from fedjob_workloads._tables.reading.parquet_folder import read_folder
from fedjob_workloads._tables.reading.readstat import format_of, read_labelled
from fedjob_workloads._tables.reading.workbook import read_workbook

pa.enable_signal_handlers(False)  # it would replace ours while it reads

_FROM_R: Final = "load it in R, and save the table with write.csv(table, 'table.csv', row.names = FALSE)"
_UNREADABLE: Final = {
    rb"RD[ABX][23]\n[ABX]\n|X\n\x00\x00\x00[\x02\x03]": f"is an rda or rds file; {_FROM_R}",
    rb"BZh[1-9]1AY&SY|\xfd7zXZ\x00|\x28\xb5\x2f\xfd": (
        f"is packed, but not with gzip; unpack it, or if it is rda or rds, {_FROM_R}"
    ),
    rb"\x00{12}\xc2\xea\x81\x63": "is a catalogue of SAS; name the sas7bdat file beside it",
    rb"\x93NUMPY": "is an npy file; save the array as npz, with numpy.savez(FILE, x=array), or as CSV",
    rb"SQLite format 3\x00": "is an SQLite database; export a table as CSV, or give it a `query` in a site's policy",
    rb"\*\*COMPRESSED\*\* ": "was written by PROC CPORT; save it as sas7bdat, or with the engine XPORT",
}
"""The error for each format that cannot be read, by a pattern for a file's first bytes."""
_GZIP: Final = b"\x1f\x8b"
_ZIP: Final = b"PK\x03\x04"
"""The first bytes of xlsx and ods."""
_PARQUET: Final = b"PAR1\x15"
_XLS: Final = b"\xd0\xcf\x11\xe0"


def read_grid(source: Path | bytes, settings: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    """Return the cells of a file, and add the guesses to ``notes``; raise `DataError` without the file's name."""
    # The names that `recode` gives as `from` help to find the header; a number there is a position.
    renamed_keys = {name_key(rule.source) for rule in settings.recode.values() if isinstance(rule.source, str)}
    wanted = replace(wanted, expected=wanted.expected | {key for key in renamed_keys if not key.isdecimal()})
    try:
        if isinstance(source, Path) and source.is_dir():
            grid = read_folder(source, wanted)
        else:
            grid = _read_file(source, settings, wanted, notes)
        grid = without_empty_rows(grid)
        grid = without_margins(grid, settings, notes)  # units and totals
        return tidied(grid, settings, notes)
    except (OSError, pa.ArrowException) as error:
        raise DataError(f"cannot be read: {one_line(error)}") from None


def _read_file(source: Path | bytes, form: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    path = source if isinstance(source, Path) else None
    content = _content(source) if isinstance(source, Path) else source
    most_bytes = _most_bytes(source)
    if content.startswith(_GZIP):
        content = _gunzipped(content, most_bytes)
    for start, problem in _UNREADABLE.items():
        if re.match(start, content):
            raise DataError(problem)
    is_upload = path is None
    if content.startswith(_XLS) and is_upload:  # its sheets cannot be measured before they are loaded into memory
        raise DataError("is xls, or has a password; for a prediction, save it as plain xlsx or CSV")
    if content.startswith((_ZIP, _XLS)):
        return read_workbook(content, most_bytes, form, wanted.expected, notes)
    if content.startswith(_PARQUET):
        return read_parquet(content, most_bytes, wanted)
    if format_of(content):  # SPSS, Stata or SAS
        return read_labelled(content, path, most_bytes, form.encoding, notes)
    return read_delimited(content, form, wanted.expected, notes, allows_short_rows=wanted.allows_short_rows)


def unpacked(source: Path | bytes) -> bytes:
    """Return the content of a file, which may be packed with gzip; raise `DataError`."""
    try:
        content = _content(source) if isinstance(source, Path) else source
    except OSError as error:
        raise DataError(f"cannot be opened: {error.strerror}") from None
    return _gunzipped(content, _most_bytes(source)) if content.startswith(_GZIP) else content


def _most_bytes(source: Path | bytes) -> int:
    return MAX_FILE_BYTES if isinstance(source, Path) else min(MAX_FILE_BYTES, upload_limit(len(source)))


def _gunzipped(content: bytes, most_bytes: int) -> bytes:
    """Unpack gzip. The size is measured first, so that a file beyond the limit takes no memory."""
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(content)) as file:
            size = file.seek(most_bytes + 1)
            check_limit(size, most_bytes, "bytes or more unpacked", "divide it")
            file.rewind()
            return file.read(size)
    except (OSError, EOFError, zlib.error) as error:
        raise DataError(f"{NO_TABLE} (gzip: {one_line(error)})") from None


def _content(path: Path) -> bytes:
    if not path.is_file():
        raise DataError("there is no such file")
    check_limit(path.stat().st_size, MAX_FILE_BYTES, "bytes", "divide it, or use npz")
    return path.read_bytes()
