"""Tell the format of a file from its content."""

from dataclasses import replace
from pathlib import Path

import pyarrow as pa

from fedjob_client.data.reading.delimited import read_delimited
from fedjob_client.data.reading.grid import Grid, tidied
from fedjob_client.data.reading.keys import name_key
from fedjob_client.data.reading.limits import MAX_FILE_BYTES, check_limit, upload_limit
from fedjob_client.data.reading.options import FileFormat, Wanted
from fedjob_client.data.reading.parquet import read_parquet
from fedjob_client.data.reading.workbook import read_workbook
from fedjob_client.errors import DataError, one_line

pa.enable_signal_handlers(False)  # it would replace ours while it reads


def read_grid(source: Path | bytes, settings: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    """Return the cells of a file, and add the guesses to ``notes``; raise `DataError` without the file's name."""
    form = settings
    if settings.columns and not wanted.trusts_names:  # unlike names, numbers never mark a row as the header
        form = settings.model_copy(update={"columns": tuple(range(len(settings.columns)))})
    sources = {name_key(rule.source) for rule in settings.recode.values() if isinstance(rule.source, str)}
    wanted = replace(wanted, expected=wanted.expected | {key for key in sources if not key.isdecimal()})
    try:
        content = _content(source) if isinstance(source, Path) else source
        most = MAX_FILE_BYTES if isinstance(source, Path) else min(MAX_FILE_BYTES, upload_limit(len(content)))
        if content.startswith(b"PK\x03\x04"):
            grid = read_workbook(content, most, form, wanted.expected, notes)
        elif content.startswith(b"PAR1\x15"):
            grid = read_parquet(content, most, wanted)
        else:
            grid = read_delimited(content, form, wanted.expected, notes, allows_short_rows=wanted.allows_short_rows)
        return tidied(grid, settings, notes)
    except (OSError, pa.ArrowException) as error:
        raise DataError(f"cannot be read: {one_line(error)}") from None


def _content(path: Path) -> bytes:
    if not path.is_file():
        raise DataError("is a folder; name the table's file" if path.is_dir() else "there is no such file")
    check_limit(path.stat().st_size, MAX_FILE_BYTES, "bytes", "divide it, or use npz")
    return path.read_bytes()
