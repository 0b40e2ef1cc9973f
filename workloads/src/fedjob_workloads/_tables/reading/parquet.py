"""Read a parquet file into a `Grid`: named columns of raw numbers or texts, as a CSV file would give them.

A small file can unpack to a huge table, so its size is checked before the values are expanded. The index columns of
pandas and Dask are dropped, and durations become days.
"""

import json
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet

from fedjob_client.errors import DataError, one_line
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.reading.dates import DAY_SECONDS
from fedjob_workloads._tables.reading.grid import _DECLARED_TEXTS, _DURATIONS, Arrow, Grid, as_numpy
from fedjob_workloads._tables.reading.limits import MAX_PARQUET_CELLS, MAX_ROWS, check_limit
from fedjob_workloads._tables.reading.options import Wanted

DECLARED_TEXT: Final = {b"fedjob": b"text"}
"""The metadata of a column that a database has given as texts."""
_INDEXES: Final = ("__index_level_", "__null_dask_index__")
"""Row numbers of pandas and Dask."""
_DELTAS: Final = frozenset({"DELTA_LENGTH_BYTE_ARRAY", "DELTA_BYTE_ARRAY"})
"""Encodings that pyarrow cannot read into a dictionary."""
_TICKS_PER_SECOND: Final = {"s": 1, "ms": 1e3, "us": 1e6, "ns": 1e9}


def read_parquet(content: bytes, most_bytes: int, wanted: Wanted) -> Grid:
    """Return the cells of a file, whose rows count as lines from 1; raise `DataError`."""
    return _grid(_unpacked(content, most_bytes), wanted)


def _unpacked(content: bytes, most_bytes: int) -> Arrow:
    """Return a file as a table of pyarrow; raise `DataError` if it is damaged or too large."""
    try:
        metadata = pyarrow.parquet.read_metadata(pa.BufferReader(content))
        groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
        values = sum(group.column(place).num_values for group in groups for place in range(group.num_columns))
        check_limit(metadata.num_rows, MAX_ROWS, "rows", "divide it")
        check_limit(values, min(most_bytes // 8, MAX_PARQUET_CELLS), "cells", "divide it")
        check_limit(sum(group.total_byte_size for group in groups), most_bytes, "bytes unpacked", "divide it")
        # A text that repeats is stored once, so the metadata do not tell the size of all. Such columns are read as
        # dictionaries, and measured before they are expanded.
        dictionary_places = [
            place
            for place in range(metadata.num_columns)
            if all(_DELTAS.isdisjoint(group.column(place).encodings) for group in groups)
        ]
        file = pyarrow.parquet.ParquetFile(pa.BufferReader(content), read_dictionary=dictionary_places)
        _check_prefixes(file, groups, most_bytes)
        table = file.read(use_threads=False)
        check_limit(sum(map(_text_bytes, table.columns)), most_bytes, "bytes unpacked", "divide it")
        types = {column.path: str(column.logical_type).upper() for column in file.schema}
        kept = [
            (field, _decoded(cells, types.get(field.name)))
            for field, cells in zip(table.schema, table.columns, strict=True)
            if not field.name.startswith(_INDEXES)
        ]
        schema = pa.schema([field.with_type(cells.type).with_nullable(True) for field, cells in kept])
        return pa.table([cells for _, cells in kept], schema=schema)
    except (pa.ArrowException, OSError, ValueError) as error:
        raise DataError(f"cannot be read as parquet; write it again ({one_line(error)})") from None


def _check_prefixes(file: Any, groups: list[Any], most_bytes: int) -> None:
    """Check the size of texts in DELTA_BYTE_ARRAY, where each may share a long prefix with the one before it.

    No text is longer than its column chunk. If that bound is not enough, they are measured in batches.
    """
    chunks = [group.column(place) for group in groups for place in range(group.num_columns)]
    chunks = [chunk for chunk in chunks if "DELTA_BYTE_ARRAY" in chunk.encodings]
    size = 0
    upper_bound = sum(chunk.total_uncompressed_size * chunk.num_values for chunk in chunks)
    if upper_bound <= most_bytes:
        return
    batch_rows = max(1, most_bytes // max(chunk.total_uncompressed_size for chunk in chunks))
    for name in {chunk.path_in_schema for chunk in chunks}:
        for batch in file.iter_batches(batch_rows, columns=[name], use_threads=False):
            size += batch.nbytes
            check_limit(size, most_bytes, "bytes or more unpacked", "divide it")


def _decoded(cells: Arrow, logical_type: str | None) -> Arrow:
    """Expand a dictionary, and turn UUIDs into texts and intervals into durations."""
    if pa.types.is_dictionary(cells.type):
        return cells.cast(cells.type.value_type)
    if logical_type == "UUID":
        uuids = cells.cast(pa.binary(16)).to_pylist()
        return pa.array([None if uuid is None else uuid.hex() for uuid in uuids], pa.string())
    if logical_type == "INTERVAL":
        packed = b"".join(cell or bytes(12) for cell in cells.to_pylist())  # three 32-bit numbers; zeros for a null
        months, days, milliseconds = np.frombuffer(packed, "<u4").reshape(-1, 3).astype(np.int64).T
        ticks = ((months * 365.25 / 12 + days) * (1000 * DAY_SECONDS)).astype(np.int64) + milliseconds
        return pa.array(ticks, pa.duration("ms"), mask=as_numpy(cells.is_null()))
    return cells


def _grid(table: Arrow, wanted: Wanted) -> Grid:
    if not table.num_rows or not table.num_columns:
        raise DataError("has no example")
    columns = [_cells(name, cells, wanted) for name, cells in zip(table.column_names, table.columns, strict=True)]
    facts = {place: _DURATIONS for place, cells in enumerate(table.columns) if pa.types.is_duration(cells.type)}
    facts |= {place: _DECLARED_TEXTS for place, field in enumerate(table.schema) if field.metadata == DECLARED_TEXT}
    # The header's line is 0, since parquet has names but no lines. `facts` are the columns' metadata.
    return Grid(names=table.column_names, columns=columns, header=0, line_of=lambda row: row + 1, facts=facts)


def _text_bytes(cells: Arrow) -> int:
    """Return the size that the texts of a dictionary column will have once they are expanded."""
    if not pa.types.is_dictionary(cells.type):
        return 0
    return sum(pc.sum(pc.binary_length(part.dictionary).take(part.indices)).as_py() or 0 for part in cells.chunks)


def _cells(name: str, cells: Arrow, wanted: Wanted) -> Arrow:
    """Return a column as numbers or texts. One that is neither is an error only if it is wanted."""
    if pa.types.is_integer(cells.type) or pa.types.is_float64(cells.type):
        return cells
    if pa.types.is_duration(cells.type):
        return pc.divide(
            cells.cast(pa.int64()).cast(pa.float64(), safe=False), DAY_SECONDS * _TICKS_PER_SECOND[cells.type.unit]
        )
    if pa.types.is_nested(cells.type) and name_key(name) in wanted.nested:
        values = (
            "" if cell is None else json.dumps(cell, ensure_ascii=False, default=repr) for cell in cells.to_pylist()
        )
        return pa.array(values, pa.string())
    try:
        texts = cells.cast(pa.string())
    except pa.ArrowException:
        if not wanted.includes(name_key(name)):
            return pa.nulls(len(cells), pa.float64())
        raise DataError(
            f"column {name[:40]!r} has neither numbers nor texts; remove it, or list it in data.parameters.ignore"
        ) from None
    # A float32 goes through its text, so that 0.1 becomes the 0.1 of a CSV file, and not 0.10000000149.
    is_number = pa.types.is_floating(cells.type) or pa.types.is_decimal(cells.type)
    return texts.cast(pa.float64()) if is_number else texts.fill_null("")
