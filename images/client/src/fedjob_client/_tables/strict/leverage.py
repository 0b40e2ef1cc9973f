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
_SEARCHED_PATIENTS: Final = 200


def concealment(blocks: Callable[[], Iterable[Array]], cell: int, patients: Array | None = None) -> float:
    """Return 1 minus the highest leverage that a row reaches if up to ``cell - 2`` others are deleted.

    The others are chosen greedily, so the result is an upper bound. ``blocks`` yields the matrix, some rows at a time.
    With the patient of each row, the same is measured for all rows of up to ``cell - 1`` patients.
    """
    whitening = _whitening(blocks)
    rows = _outlying_rows(blocks, whitening)
    residuals = np.eye(len(rows)) - rows @ rows.T
    # The leverages of an isolated group add up to at least 1.
    starts = np.flatnonzero(residuals.diagonal() <= 1 - 1 / cell).tolist() or [0]
    least = min(_after_deletions(residuals, start, cell - 2) for start in starts)
    if patients is None:
        return least
    return min(least, _of_patients(*_outlying_patients(blocks, whitening, patients), cell))


def _whitening(blocks: Callable[[], Iterable[Array]]) -> Array:
    """Return the matrix that turns the columns into an orthonormal basis."""
    triangle: list[Array] = []
    for block in blocks():
        triangle = [np.asarray(np.linalg.qr(np.vstack([*triangle, block]), mode="r"))]
    scales = np.abs(triangle[0]).max(axis=0)
    scales[scales == 0] = 1
    _, sizes, directions = np.linalg.svd(triangle[0] / scales, full_matrices=False)
    is_kept = sizes > _RANK_TOLERANCE * sizes[0]
    return np.asarray((directions[is_kept] / scales).T / sizes[is_kept])


def _outlying_rows(blocks: Callable[[], Iterable[Array]], whitening: Array) -> Array:
    """Return the longest rows of the orthonormal basis, the longest first."""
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


def _outlying_patients(blocks: Callable[[], Iterable[Array]], whitening: Array, patients: Array) -> tuple[Array, Array]:
    """Return the rows of the basis that belong to the patients with the highest leverage, and their owners from 0."""
    owners = np.unique(patients, return_inverse=True)[1]
    leverages = np.concatenate([np.square(block @ whitening).sum(axis=1) for block in blocks()])
    is_searched = np.isin(owners, np.argsort(-np.bincount(owners, leverages))[:_SEARCHED_PATIENTS])
    parts = []
    begin = 0
    for block in blocks():
        parts.append(block[is_searched[begin : begin + len(block)]] @ whitening)
        begin += len(block)
    return np.vstack(parts), np.unique(owners[is_searched], return_inverse=True)[1]


def _of_patients(rows: Array, owners: Array, cell: int) -> float:
    """Return the smallest share of a weighted sum's squares that was found outside ``cell - 1`` patients."""
    leverages = np.bincount(owners, np.square(rows).sum(axis=1))
    starts = np.flatnonzero(leverages >= 1 / cell).tolist()
    return min((_outside_group(rows, owners, start, cell - 1) for start in starts), default=1.0)


def _outside_group(rows: Array, owners: Array, first: int, size: int) -> float:
    """Grow a group from one patient, each time by the one who most conceals the sums that nearly isolate it."""
    group = [first]
    while True:
        _, lengths, directions = np.linalg.svd(rows[np.isin(owners, group)], full_matrices=False)
        outside = 1 - lengths**2
        if outside[0] < EXACT or len(group) >= size:
            return float(outside[0])
        along = np.square(rows @ directions.T)
        gains = np.bincount(owners, along @ np.square(lengths / outside))
        gains[group] = -1
        group.append(int(gains.argmax()))
