"""Measure how well a weighted sum of a model's columns can isolate a few rows.

A server has the sums of products of all columns, and so those of each weighted sum. One that is zero in all but a few
rows gives the values of these. It exists if one of them has leverage 1 once the others are deleted.
"""

from collections.abc import Callable, Iterable
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array

EXACT: Final = 1e-9
"""A `concealment` below this is a rounding error."""
_RANK_TOLERANCE: Final = 1e-11
_SEARCHED_ROWS: Final = 1000
"""The search is among the rows with the highest leverage."""


def concealment(blocks: Callable[[], Iterable[Array]], cell: int) -> float:
    """Return 1 minus the highest leverage that a row reaches if up to ``cell - 2`` others are deleted.

    The others are chosen greedily, so the result is an upper bound. ``blocks`` yields the matrix, some rows at a time.
    """
    rows = _outlying_rows(blocks)
    residuals = np.eye(len(rows)) - rows @ rows.T
    # The leverages of an isolated group add up to at least 1.
    starts = np.flatnonzero(residuals.diagonal() <= 1 - 1 / cell).tolist() or [0]
    return min(_after_deletions(residuals, start, cell - 2) for start in starts)


def _outlying_rows(blocks: Callable[[], Iterable[Array]]) -> Array:
    """Return the longest rows of an orthonormal basis of the columns, the longest first."""
    triangle: list[Array] = []
    for block in blocks():
        triangle = [np.asarray(np.linalg.qr(np.vstack([*triangle, block]), mode="r"))]
    scales = np.abs(triangle[0]).max(axis=0)
    scales[scales == 0] = 1
    _, sizes, directions = np.linalg.svd(triangle[0] / scales, full_matrices=False)
    is_kept = sizes > _RANK_TOLERANCE * sizes[0]
    whitening = (directions[is_kept] / scales).T / sizes[is_kept]
    rows = np.zeros((0, whitening.shape[1]))
    for block in blocks():
        rows = np.vstack([rows, block @ whitening])
        rows = rows[np.argsort(-np.square(rows).sum(axis=1))[:_SEARCHED_ROWS]]
    return rows


def _after_deletions(residuals: Array, row: int, deletions: int) -> float:
    """Deleting a row is a step of Cholesky's method on the matrix that gives the residuals."""
    diagonal, own, steps = residuals.diagonal().copy(), residuals[row].copy(), np.zeros((0, len(residuals)))
    for _ in range(deletions):
        gains = np.where(diagonal > EXACT, own**2 / np.maximum(diagonal, EXACT), 0)
        gains[row] = 0
        if own[row] < EXACT or not gains[other := int(gains.argmax())]:
            break
        step = (residuals[other] - steps[:, other] @ steps) / np.sqrt(diagonal[other])
        diagonal, own, steps = diagonal - step**2, own - step[row] * step, np.vstack([steps, step])
    return float(own[row])
