"""Measure how well a weighted sum of a model's columns can isolate a few rows. A strict site refuses such a model.

A server learns the sums of products of all columns, and so those of each weighted sum of columns. Take::

    dose   planned   dose - planned   outcome
      10        10                0         3
      20        20                0         5
      21        20                1         8

The sum of (dose - planned) * outcome is 8, the last patient's outcome, although no column is zero anywhere.

Let Q, with the shape (rows, rank), be an orthonormal basis of the columns. The *leverage* of a row is its squared
length in Q, between 0 and 1. It is 1 exactly if some weighted sum is zero in all other rows. Likewise, a few rows can
be isolated together if one of them has leverage 1 once the others are deleted. *Concealment* is 1 minus that leverage.
"""

from collections.abc import Callable, Iterable
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array

EXACT: Final = 1e-9
"""A `concealment` below this is a rounding error."""
_RANK_TOLERANCE: Final = 1e-11
_SEARCHED_ROWS: Final = 1000
"""The number of rows that are searched, from the highest leverage down."""
_SEARCHED_PATIENTS: Final = 200


def concealment(blocks: Callable[[], Iterable[Array]], min_cell: int, patients: Array | None = None) -> float:
    """Return 1 minus the highest leverage that a row reaches if up to ``min_cell - 2`` others are deleted.

    The others are chosen greedily, so the result is an upper bound.

    Args:
        blocks: Yields the matrix, some rows at a time. It is called several times.
        min_cell: The size of the smallest group that may be isolated.
        patients: The patient of each row, to measure the same for all rows of up to ``min_cell - 1`` patients.
    """
    whitening = _whitening(blocks)
    rows = _outlying_rows(blocks, whitening)
    residuals = np.eye(len(rows)) - rows @ rows.T  # its diagonal is 1 minus each leverage
    # The leverages of an isolated group add up to at least 1, so one of its rows has more than 1 / min_cell.
    suspects = np.flatnonzero(residuals.diagonal() <= 1 - 1 / min_cell).tolist()
    if not suspects:
        suspects = [0]  # the row with the highest leverage
    of_rows = min(_after_deletions(residuals, row, deletions=min_cell - 2) for row in suspects)
    if patients is None:
        return of_rows
    patient_rows, owners = _outlying_patients(blocks, whitening, patients)
    return min(of_rows, _of_patients(patient_rows, owners, min_cell))


def _whitening(blocks: Callable[[], Iterable[Array]]) -> Array:
    """Return W with the shape (columns, rank), such that the matrix times W is the orthonormal basis Q."""
    # The triangle of a QR decomposition has the same sums of products as all rows so far.
    triangle: Array | None = None
    for block in blocks():
        stacked = block if triangle is None else np.vstack([triangle, block])
        triangle = np.asarray(np.linalg.qr(stacked, mode="r"))
    assert triangle is not None
    scales = np.abs(triangle).max(axis=0)  # so that the rank does not depend on units
    scales[scales == 0] = 1
    _, singular_values, directions = np.linalg.svd(triangle / scales, full_matrices=False)
    is_kept = singular_values > _RANK_TOLERANCE * singular_values[0]
    return np.asarray((directions[is_kept] / scales).T / singular_values[is_kept])


def _outlying_rows(blocks: Callable[[], Iterable[Array]], whitening: Array) -> Array:
    """Return the rows of Q with the highest leverage, in descending order."""
    rows = np.zeros((0, whitening.shape[1]))
    for block in blocks():
        rows = np.vstack([rows, block @ whitening])
        leverages = np.square(rows).sum(axis=1)
        rows = rows[np.argsort(-leverages)[:_SEARCHED_ROWS]]
    return rows


def _after_deletions(residuals: Array, row: int, deletions: int) -> float:
    """Return the concealment of one row after deleting the rows that conceal it most.

    With M = I - QQ', deleting row j lowers M[i, i] by M[i, j]² / M[j, j]. That is a step of Cholesky's method, of
    which only the diagonal and the suspect's row are computed.
    """
    diagonal = residuals.diagonal().copy()
    suspect = residuals[row].copy()
    steps = np.zeros((0, len(residuals)))  # (deleted rows, searched rows)
    for _ in range(deletions):
        gains = np.where(diagonal > EXACT, suspect**2 / np.maximum(diagonal, EXACT), 0)
        gains[row] = 0
        deleted = int(gains.argmax())
        if suspect[row] < EXACT or not gains[deleted]:
            break
        step = (residuals[deleted] - steps[:, deleted] @ steps) / np.sqrt(diagonal[deleted])
        diagonal = diagonal - step**2
        suspect = suspect - step[row] * step
        steps = np.vstack([steps, step])
    return float(suspect[row])


def _outlying_patients(blocks: Callable[[], Iterable[Array]], whitening: Array, patients: Array) -> tuple[Array, Array]:
    """Return the rows of Q of the patients with the highest leverage, and each row's *owner*: its patient, from 0."""
    _, owners = np.unique(patients, return_inverse=True)
    row_leverages = np.concatenate([np.square(block @ whitening).sum(axis=1) for block in blocks()])
    patient_leverages = np.bincount(owners, weights=row_leverages)
    is_searched = np.isin(owners, np.argsort(-patient_leverages)[:_SEARCHED_PATIENTS])
    parts = []
    start = 0
    for block in blocks():
        end = start + len(block)
        parts.append(block[is_searched[start:end]] @ whitening)
        start = end
    _, searched_owners = np.unique(owners[is_searched], return_inverse=True)
    return np.vstack(parts), searched_owners


def _of_patients(rows: Array, owners: Array, min_cell: int) -> float:
    """Return the smallest share of a weighted sum's squares that was found outside ``min_cell - 1`` patients."""
    leverages = np.bincount(owners, weights=np.square(rows).sum(axis=1))
    suspects = np.flatnonzero(leverages >= 1 / min_cell).tolist()
    return min((_outside_group(rows, owners, first=suspect, size=min_cell - 1) for suspect in suspects), default=1.0)


def _outside_group(rows: Array, owners: Array, first: int, size: int) -> float:
    """Grow a group from one patient, each time by the one who most conceals the sums that nearly isolate it.

    Each singular vector of the group's rows is a weighted sum of columns. Its squared singular value is the share of
    that sum's squares that lies inside the group. The result is the smallest share outside.
    """
    group = [first]
    while True:
        _, singular_values, directions = np.linalg.svd(rows[np.isin(owners, group)], full_matrices=False)
        shares_outside = 1 - singular_values**2
        smallest_share = shares_outside[0]  # singular values descend
        if smallest_share < EXACT or len(group) >= size:
            return float(smallest_share)
        squares = np.square(rows @ directions.T)  # (rows, weighted sums)
        importance = np.square(singular_values / shares_outside)  # highest for the sums that nearly isolate the group
        gains = np.bincount(owners, weights=squares @ importance)
        gains[group] = -1
        group.append(int(gains.argmax()))
