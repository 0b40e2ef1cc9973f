"""Encode rows for a model that takes its inputs as they are, which its checkpoint says by `Preparation.is_raw`.

Each column gives one input: a number in the file's unit, or a category's position among the model's levels. Nothing
is standardised or filled in, and a missing value is NaN. Evaluations and predictions both encode their rows here.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.reading.table import Table, as_category
from fedjob_workloads._tables.site.cells import column_of, level_lookup

_LARGEST: Final = float(np.finfo(np.float32).max)
_BLOCK_CELLS: Final = 1 << 17
"""The number of inputs that are written at a time, so that they stay in the processor's cache."""


class RawColumn(NamedTuple):
    """A column of the file that gives one input."""

    values: Array
    level_inputs: Array | None
    """For a category, the input of each of the site's levels, and then that of a missing value."""

    def inputs(self, rows: Array) -> Array:
        """Return the input of each of some rows."""
        if self.level_inputs is None:
            return np.asarray(self.values[rows])
        return np.asarray(self.level_inputs[self.values[rows]])


def raw_inputs(table: Table, rows: Array, preparation: Preparation) -> Array:
    """Return the inputs in float32, with the shape (rows, columns)."""
    columns = list(raw_columns(table, preparation))
    x = np.empty((len(rows), len(columns)), np.float32)
    rows_in_cache = _BLOCK_CELLS // max(len(columns), 1)
    block_size = max(rows_in_cache, 1024)
    for start in range(0, len(rows), block_size):
        block = x[start : start + block_size]
        block_rows = rows[start : start + block_size]
        with np.errstate(over="ignore"):
            for position, column in enumerate(columns):
                block[:, position] = column.inputs(block_rows)
        block.clip(-_LARGEST, _LARGEST, out=block)  # numbers beyond float32 have become infinite
    return x


def raw_columns(table: Table, preparation: Preparation) -> Iterator[RawColumn]:
    """Yield the column of each input; raise `ColumnError` if one is absent or of another kind."""
    for feature in preparation.inputs:
        column = column_of(table, feature.key, "that the model needs")
        if feature.levels is not None:
            category = as_category(column)
            yield RawColumn(category.values, level_lookup(category, feature.levels, unknown=np.nan, missing=np.nan))
        elif column.kind in (Kind.NUMBER, Kind.EMPTY):
            yield RawColumn(column.values, level_inputs=None)
        else:
            raise ColumnError(f"column {feature.key!r} has no numbers, unlike at the other sites; code it alike")
