"""A sparse matrix that becomes dense one batch at a time, so that training on it gives bit-identical results.

One-hot columns for categories with many values would fill the memory with zeros. `SparseRows` stores the row
``[1.5, 0, 0, 1]`` as the positions ``[0, 3]`` and the values ``[1.5, 1]``. It stands in for the features of a table,
and has only those methods of an array that the built-in models use.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np

from fedjob_client.data.dataset import Array

BLOCK_ROWS: Final = 1024


@dataclass(frozen=True, slots=True, eq=False)
class SparseRows:
    """Each row has one entry for each number or category, in ascending columns. Indexing rows gives an array."""

    positions: Array
    """``(rows, entries)``: the column of each entry."""
    values: Array
    """``(rows, entries)``."""
    width: int
    """The number of columns of the dense matrix."""
    ndim = 2

    @property
    def shape(self) -> tuple[int, int]:
        return len(self), self.width

    @property
    def size(self) -> int:
        return len(self) * self.width

    def __len__(self) -> int:
        return len(self.values)

    def astype(self, dtype: Any) -> "SparseRows":
        return replace(self, values=self.values.astype(dtype, copy=False))

    def __getitem__(self, rows: slice | Array | tuple[slice, slice]) -> Any:
        if isinstance(rows, tuple):
            # x[rows, columns] stays sparse. The columns must not cut through a category; then all rows keep the same
            # entries, and the first row tells which.
            row_slice, column_slice = rows
            begin, end, _ = column_slice.indices(self.width)
            first_entry, end_entry = np.searchsorted(self.positions[0], [begin, end])
            entries = row_slice, slice(first_entry, end_entry)
            return SparseRows(self.positions[entries] - begin, self.values[entries], width=end - begin)
        values = self.values[rows]
        x = np.zeros((len(values), self.width), values.dtype)
        np.put_along_axis(x, self.positions[rows], values, axis=1)
        return x

    def __matmul__(self, other: Array) -> Array:
        return np.concatenate([self[row : row + BLOCK_ROWS] @ other for row in range(0, len(self), BLOCK_ROWS)])

    def __array__(self, dtype: Any = None, *, copy: bool | None = None) -> Array:
        return np.asarray(self[:], dtype)


def is_sparse(x: object) -> bool:
    """Return whether inputs that are declared as an array are `SparseRows`."""
    return isinstance(x, SparseRows)
