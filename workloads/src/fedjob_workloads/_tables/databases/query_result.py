"""Collect the rows of a query in compact columns, and write them as a Parquet file.

SQL promises no order, so the rows are sorted: the same rows give the same file, from either database. The file has an
*untyped twin* with the same rows, whose times are in UTC, whose years have 365 days, and whose texts may count as
numbers. A site recognises its rows by the twin, so its history depends on neither time zone nor release.
This module imports pyarrow.
"""

import math
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import NoneType
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet

from fedjob_client.errors import DataError
from fedjob_workloads._tables.reading.grid import Arrow
from fedjob_workloads._tables.reading.objects import _WITH_COMMA, _without_mark, text_of
from fedjob_workloads._tables.reading.parquet import DECLARED_TEXT

_NOT_SINGLE_VALUES: Final = frozenset({bytes, list, tuple, dict})


class ResultColumn:
    """The cells of one column, of which each batch is converted at once. A column of SQLite may mix types."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._types: set[type] = set()
        self._numbers: list[Arrow] = []
        """For each batch: its numbers or durations, with a null in place of each text."""
        self._texts: list[Arrow] = []
        self.has_only_texts = True
        """False if the database has given a value of another type, such as a date."""

    def add(self, cells: Sequence[object]) -> None:
        """Append a driver's values; raise `DataError`."""
        types = set(map(type, cells)) - {NoneType}
        if types & _NOT_SINGLE_VALUES:
            remedy = "convert it in the query, or leave it out"
            raise DataError(f"column {self._name[:40]!r} has neither numbers nor texts; {remedy}")
        self.has_only_texts &= types <= {str}
        values = cells if types <= {int, str} else list(map(_plain, cells))
        types = set(map(type, values)) - {NoneType}
        self._types |= types

        texts = pa.nulls(len(values), pa.string())
        if str in types:
            texts = pa.array([value if isinstance(value, str) else None for value in values], pa.string())
            values = [None if isinstance(value, str) else value for value in values]
        if types >= {int, float}:
            values = [float(value) if isinstance(value, int) else value for value in values]
        self._texts.append(texts if str in types else pa.nulls(len(values)))
        self._numbers.append(pa.array(values))

    def take_cells(self) -> Arrow:
        """Return whole numbers, floats, durations or texts, and release the batches."""
        numbers = self._numbers
        texts = pa.chunked_array([batch.cast(pa.string()) for batch in self._texts])
        self._numbers = []
        self._texts = []
        has_words = bool(pc.max(pc.binary_length(texts)).as_py())
        if self._types == {timedelta}:
            kind = pa.duration("us")
        elif self._types == {int}:
            kind = pa.int64()
        elif has_words or self._types >= {int, str}:
            return _as_texts(texts, numbers)
        else:
            kind = pa.float64()
        return pa.chunked_array([batch.cast(kind, safe=False) for batch in numbers])


def _as_texts(texts: Arrow, numbers: Sequence[Arrow]) -> Arrow:
    """Fill the nulls among texts with the numbers in their places, as `cells_of` writes them."""
    has_commas = pc.any(pc.match_substring_regex(texts, _WITH_COMMA.pattern)).as_py()
    as_text = _without_mark if has_commas else text_of
    written = [pa.array(map(as_text, batch.to_pylist()), pa.string()) for batch in numbers]
    return pc.coalesce(texts, pa.chunked_array(written))


def _plain(cell: object) -> int | float | timedelta | str | None:
    """Convert a driver's value. Booleans and dates become the words and the ISO texts that the reader knows."""
    if isinstance(cell, bool):
        return "yes" if cell else "no"
    if isinstance(cell, Decimal) and cell.is_finite() and cell == int(cell):
        whole = int(cell)  # as a float, a long id would equal its neighbours
        return whole if whole.bit_length() < 64 else str(Decimal(whole))
    if isinstance(cell, Decimal | float):
        return None if math.isnan(cell) else float(cell) + 0.0  # adding zero turns -0 into 0
    if isinstance(cell, datetime) and cell.tzinfo:
        return str(cell.astimezone(UTC).replace(tzinfo=None))
    if cell is None or isinstance(cell, int | timedelta):
        return cell
    return str(cell)


def write_result(
    names: Sequence[str], columns: Sequence[ResultColumn], typed: Mapping[int, ResultColumn], file: Path, twin: Path
) -> None:
    """Write the untyped ``columns`` to ``twin``. In ``file``, the ``typed`` ones replace those at their positions."""
    cells = [column.take_cells() for column in columns]
    positions = [f"c{place}" for place in range(len(names))]  # pyarrow takes a name such as .a for a path
    order = pc.sort_indices(pa.table(cells, positions), [(position, "ascending") for position in positions])
    for place in range(len(cells)):  # one at a time, so that the table is never in memory twice
        cells[place] = cells[place].take(order)
    pyarrow.parquet.write_table(pa.table(cells, names), twin)

    for place, column in typed.items():
        cells[place] = column.take_cells().take(order)
    fields = [
        pa.field(name, values.type, metadata=DECLARED_TEXT if column.has_only_texts else None)
        for name, values, column in zip(names, cells, columns, strict=True)
    ]
    pyarrow.parquet.write_table(pa.table(cells, schema=pa.schema(fields)), file)
