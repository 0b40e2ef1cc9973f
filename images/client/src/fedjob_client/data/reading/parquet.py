"""Read a parquet file."""

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet

from fedjob_client.data.reading.grid import Arrow, Grid
from fedjob_client.data.reading.keys import name_key
from fedjob_client.data.reading.limits import MAX_PARQUET_CELLS, MAX_ROWS, check_limit
from fedjob_client.data.reading.options import Wanted
from fedjob_client.errors import DataError, one_line


def read_parquet(content: bytes, most_bytes: int, wanted: Wanted) -> Grid:
    """Return the cells of a file, whose rows count as lines from 1; raise `DataError`."""
    try:
        metadata = pyarrow.parquet.read_metadata(pa.BufferReader(content))
        groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
        values = sum(group.column(place).num_values for group in groups for place in range(group.num_columns))
        check_limit(metadata.num_rows, MAX_ROWS, "rows", "divide it")
        check_limit(values, min(most_bytes // 8, MAX_PARQUET_CELLS), "cells", "divide it")
        check_limit(sum(group.total_byte_size for group in groups), most_bytes, "bytes unpacked", "divide it")
        # A text that repeats is stored once, so the metadata do not tell the size of all.
        file = pyarrow.parquet.ParquetFile(pa.BufferReader(content), read_dictionary=range(metadata.num_columns))
        table = file.read(use_threads=False)
        check_limit(sum(map(_text_bytes, table.columns)), most_bytes, "bytes unpacked", "divide it")
    except (pa.ArrowException, OSError, ValueError) as error:
        raise DataError(f"cannot be read as parquet; write it again ({one_line(error)})") from None
    table = table.drop_columns([name for name in table.column_names if name.startswith("__index_level_")])  # of pandas
    if not table.num_rows or not table.num_columns:
        raise DataError("has no example")
    columns = [_cells(name, cells, wanted) for name, cells in zip(table.column_names, table.columns, strict=True)]
    return Grid(names=table.column_names, columns=columns, header=0, line_of=lambda row: row + 1)


def _text_bytes(cells: Arrow) -> int:
    if not pa.types.is_dictionary(cells.type):
        return 0
    return sum(pc.sum(pc.binary_length(part.dictionary).take(part.indices)).as_py() or 0 for part in cells.chunks)


def _cells(name: str, cells: Arrow, wanted: Wanted) -> Arrow:
    if pa.types.is_integer(cells.type) or pa.types.is_float64(cells.type):
        return cells
    try:
        texts = cells.cast(pa.string())
    except pa.ArrowException:
        if not wanted.includes(name_key(name)):
            return pa.nulls(len(cells), pa.float64())
        raise DataError(
            f"column {name[:40]!r} has neither numbers nor texts; remove it, or list it in data.parameters.ignore"
        ) from None
    # By way of its digits, 0.1 in 32 bits becomes the number that a text file gives.
    is_number = pa.types.is_floating(cells.type) or pa.types.is_decimal(cells.type)
    return texts.cast(pa.float64()) if is_number else texts.fill_null("")
