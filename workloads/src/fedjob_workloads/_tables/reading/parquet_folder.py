"""Read a folder of parquet files as one table, as Spark, Dask and DuckDB write it.

A subfolder such as ``arm=a`` adds the column ``arm`` to its files (Hive partitioning). Folders with a transaction log,
such as Delta Lake's, and unfinished ones are refused, since their files are not the table's rows.
"""

from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final
from urllib.parse import unquote

import pyarrow as pa

from fedjob_client.errors import DataError, one_line
from fedjob_workloads._tables.reading.grid import Arrow, Grid
from fedjob_workloads._tables.reading.limits import MAX_FILE_BYTES, check_limit
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.parquet import _grid, _unpacked

_MAX_FILES: Final = 100_000
_MAX_DEPTH: Final = 16
_NULLS: Final = frozenset({"__HIVE_DEFAULT_PARTITION__", "NULL"})
"""The ways in which a subfolder's name spells a missing value."""
_TRANSACTION_LOGS: Final = frozenset({"_delta_log", ".hoodie", "_spark_metadata"})


def read_folder(folder: Path, wanted: Wanted) -> Grid:
    """Return the rows of all files in the order of their names; raise `DataError`."""
    files = list(islice(_files(folder, depth=0), _MAX_FILES + 1))
    if not files:
        raise DataError("is a folder without parquet files; name the table's file")
    check_limit(len(files), _MAX_FILES, "files or more", "join them")
    check_limit(sum(file.stat().st_size for file in files), MAX_FILE_BYTES, "bytes", "divide it")
    parts: list[Arrow] = []
    bytes_left = MAX_FILE_BYTES
    for file in files:
        name = file.relative_to(folder)
        part = _part(file.read_bytes(), name, bytes_left)
        if parts and (unshared := sorted({*part.column_names} ^ {*parts[0].column_names})):
            both = f"{files[0].relative_to(folder)} and {name}"
            raise DataError(f"only one of {both} has the column {unshared[0][:40]!r}; keep one table in a folder")
        parts.append(part)
        # Once it is read, a cell takes at least the 8 bytes of a float.
        bytes_left -= max(part.nbytes, 8 * part.num_rows * part.num_columns)
    try:
        return _grid(pa.concat_tables(parts, promote_options="permissive"), wanted)
    except pa.ArrowException as error:
        raise DataError(f"its files differ in the type of a column; write them alike ({one_line(error)})") from None


def _files(folder: Path, depth: int) -> Iterator[Path]:
    check_limit(depth, _MAX_DEPTH, "levels of folders", "remove links that lead in a circle")
    for entry in sorted(folder.iterdir(), key=lambda entry: entry.name):
        if entry.name in _TRANSACTION_LOGS:
            raise DataError(f"has {entry.name}, so its files may hold deleted rows; export the table as plain parquet")
        if entry.name == "_temporary":
            raise DataError("has _temporary, so it is not written completely; wait for its writer, or write it again")
        is_metadata = entry.name.startswith("_") and "=" not in entry.name  # such as _SUCCESS
        if entry.name.startswith(".") or is_metadata:
            continue
        if entry.is_dir():
            yield from _files(entry, depth + 1)
        elif entry.stat().st_size or entry.suffix == ".parquet":  # object stores mark folders with empty files
            yield entry


def _part(content: bytes, name: Path, most_bytes: int) -> Arrow:
    """Return one file, with a column for each folder such as ``arm=a`` above it."""
    if not content.startswith(b"PAR1"):
        raise DataError(f"is a folder, in which {name} is not parquet; name the table's file, or move that one away")
    try:
        table = _unpacked(content, most_bytes)
    except DataError as error:
        raise DataError(f"{name} {error}") from None
    for subfolder in name.parent.parts:
        key, equals_sign, value = map(unquote, subfolder.partition("="))
        if equals_sign and key not in table.column_names:
            table = table.append_column(key, pa.repeat("" if value in _NULLS else value, table.num_rows))
    return table
