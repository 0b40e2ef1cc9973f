"""The linear algebra of the pooled rules. Matrices have the shape (rows, columns).

A row's *leverage* is its squared length in an orthonormal basis of the columns. It is 1 if some combination of the
columns is zero in all other rows, and 1/m for each of the m patients of a category.
"""

from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.pooled.ledger import Column
from fedjob_workloads._tables.pooled.submission import ColumnSource

ROUNDING: Final = 1e-10
"""Among `scaled` columns, a smaller difference is a rounding error."""
DISTINCT: Final = 1e-7
"""Only a larger difference counts as one. A column between these two limits neither passes nor is explained."""
_BLOCK_ROWS: Final = 8192
_SMALL_SITE_ROWS: Final = 1000
_OVERSAMPLING: Final = 10


def scales_of(matrix: Array) -> Array:
    """Return the largest magnitude in each column, or 1 for a column of zeros."""
    largest = np.abs(matrix).max(axis=0, initial=0)
    return np.where(largest > 0, largest, 1)


def scaled(matrix: Array) -> Array:
    """Return the columns between -1 and 1, so that no result depends on their units."""
    return np.asarray(matrix / scales_of(matrix))


def orthonormal(matrix: Array) -> Array:
    """Return an orthonormal basis of scaled columns, as ``(rows, rank)``."""
    vectors, singular_values, _ = np.linalg.svd(matrix, full_matrices=False)
    return np.asarray(vectors[:, singular_values > ROUNDING])


def leverages(basis: Array) -> Array:
    """Return the squared length of each row."""
    return np.asarray(np.square(basis).sum(axis=1))


def triangle_of(matrix: Array) -> Array:
    """Return a matrix with no more rows than columns, whose columns have the same lengths, angles and relations."""
    return np.asarray(np.linalg.qr(matrix, mode="r"))


def are_new(matrix: Array) -> Array:
    """Flag the scaled columns that are no combination of those before them, by the method of Gram and Schmidt."""
    triangle = triangle_of(matrix)
    directions = np.zeros(triangle.T.shape)
    distances = np.zeros(matrix.shape[1])
    rank = 0
    for position, column in enumerate(triangle.T):
        earlier = directions[:rank]
        rest = column - (earlier @ column) @ earlier
        rest -= (earlier @ rest) @ earlier  # a second pass removes the rounding errors of the first
        distances[position] = np.linalg.norm(rest)
        if distances[position] > ROUNDING:
            directions[rank] = rest / distances[position]
            rank += 1
    return np.asarray(distances > DISTINCT)


def owners_of(source: ColumnSource, rows: Array) -> Array:
    """Number the patients of some rows from 0."""
    if source.patients is None:
        return np.arange(len(rows))
    return np.asarray(np.unique(source.patients[rows], return_inverse=True)[1])


def blocks_of(source: ColumnSource) -> list[slice]:
    """Divide the rows, so that the matrix of a large site is never in memory at once."""
    return [slice(start, start + _BLOCK_ROWS) for start in range(0, len(source), _BLOCK_ROWS)]


def whitening(blocks: Iterable[Array]) -> Array:
    """Return the ``(columns, rank)`` by which to multiply a matrix for an orthonormal basis. It needs a row."""
    triangle = np.zeros(0)
    rows = 0
    for block in blocks:
        triangle = triangle_of(np.vstack([triangle, block]) if rows else block)
        rows += len(block)
    _, singular_values, directions = np.linalg.svd(scaled(triangle), full_matrices=False)
    is_kept = singular_values > ROUNDING / np.sqrt(rows)
    return np.asarray((directions[is_kept] / scales_of(triangle)).T / singular_values[is_kept])


def telling_rows(source: ColumnSource, columns: Sequence[Column], min_cell: int) -> Array:
    """Return the positions of all rows, or at a large site of a sample in which each rare group is complete.

    Rows are drawn in proportion to their leverage. With a limit of 5, that keeps about 50 patients of each group, or
    all of a smaller one. A group that is large enough in the sample is large enough in the cohort.
    """
    if len(source) <= _SMALL_SITE_ROWS or not columns:
        return np.arange(len(source))
    blocks = blocks_of(source)
    to_basis = whitening(source.matrix(columns, block) for block in blocks)
    leverage = np.concatenate([leverages(source.matrix(columns, block) @ to_basis) for block in blocks])
    chances = _OVERSAMPLING * max(min_cell, 5) * leverage
    return np.flatnonzero(np.random.default_rng(0).random(len(source)) < chances)
