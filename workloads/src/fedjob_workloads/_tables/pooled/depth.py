"""Count in how many of a site's patients a column differs from every combination of the columns before it.

A *witness* is a set of patients on whom the column is no such combination. Whatever combination one subtracts, some
patient of each witness remains. The *depth* is a number of witnesses that share no patient. Take::

    patient     A  B  C  D  E
    everyone    1  1  1  1  1
    women       1  1  0  0  0

A woman and a man are a witness for ``women``, since no multiple of ``everyone`` fits both. So its depth is 2.

Each witness is verified by `are_new`. The rest of this module only looks for them, and a poor search only refuses more.
Matrices are scaled.
"""

from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.pooled.algebra import DISTINCT, are_new, leverages, orthonormal

_ATTEMPTS: Final = 4
_SEARCHED_ROWS: Final = 400
_MAX_WORK: Final = 1e10
"""Roughly the multiplications of all searches in one call. Unlike a time limit, it gives the same verdict each time."""
_WORK_OF_A_CALL: Final = 20_000


def depths(matrix: Array, owners: Array, enough: int, first: int = 0) -> list[int]:
    """Return the depth of each column from the position ``first``, up to ``enough``."""
    is_new = are_new(matrix)
    if not is_new[first:].any():
        return [0] * (matrix.shape[1] - first)
    found = np.where(is_new, _dealt_depths(matrix, owners, enough).clip(min=1), 0)
    work = 0
    for position in (first + np.flatnonzero(is_new[first:])).tolist():
        columns = matrix[:, : position + 1]
        possible = min(enough, len(np.unique(owners[columns[:, -1] != 0])))
        rank = int(is_new[: position + 1].sum())
        searched_rows = min(len(matrix), _SEARCHED_ROWS + enough * rank)
        for seed in range(_ATTEMPTS):
            if found[position] >= possible or work > _MAX_WORK:
                break
            work += (len(matrix) + enough * searched_rows) * position**2 + enough * rank * _WORK_OF_A_CALL
            random = np.random.default_rng(seed)
            rows = _promising_rows(columns, searched_rows, random)
            found[position] = max(found[position], _searched_depth(columns[rows], owners[rows], possible, random))
    return [int(depth) for depth in found[first:]]


def _dealt_depths(matrix: Array, owners: Array, piles: int) -> Array:
    """Deal the patients to piles, the unusual ones first, and count the piles that are witnesses for each column."""
    leverage = np.bincount(owners, weights=leverages(orthonormal(matrix)))
    pile_of_row = np.argsort(np.argsort(-leverage, kind="stable"))[owners] % piles
    return np.asarray(np.sum([are_new(matrix[pile_of_row == pile]) for pile in np.unique(pile_of_row)], axis=0))


def _promising_rows(matrix: Array, count: int, random: np.random.Generator) -> Array:
    """Draw some rows, preferring those in which the last column is far from the others."""
    if count == len(matrix):
        return np.arange(count)
    distances = np.abs(_residuals(orthonormal(matrix[:, :-1]), matrix[:, -1]))
    return np.argsort(random.exponential(size=len(matrix)) / (distances + distances.mean() + DISTINCT))[:count]


def _searched_depth(matrix: Array, owners: Array, enough: int, random: np.random.Generator) -> int:
    """Take out one small witness for the last column after another, and count them."""
    for count in range(enough):
        rows = _small_witness(matrix, random)
        if not len(rows) or not are_new(matrix[rows])[-1]:
            return count
        is_left = ~np.isin(owners, owners[rows])
        matrix = matrix[is_left]
        owners = owners[is_left]
    return enough


def _small_witness(matrix: Array, random: np.random.Generator) -> Array:
    """Return the rows of a witness that uses up few unusual patients; none if there is no witness.

    In the earlier columns, each row is a combination of some *anchors*. A row whose last column does not follow the
    same combination is a witness, together with the anchors that it needs.
    """
    basis = orthonormal(matrix[:, :-1])
    residuals = _residuals(basis, matrix[:, -1])
    length = np.linalg.norm(residuals)
    if length <= DISTINCT:
        return np.zeros(0, dtype=int)
    residuals /= length
    costs = leverages(basis) + np.square(residuals) + DISTINCT
    anchors = spanning_rows(basis, preference=random.uniform(0.25, 1, len(costs)) / costs**3)
    combinations = basis @ np.linalg.pinv(basis[anchors])  # (rows, anchors)
    needs_anchor = np.abs(combinations) > DISTINCT
    is_misfit = np.abs(residuals - combinations @ residuals[anchors]) > DISTINCT
    cheapest = np.where(is_misfit, costs + needs_anchor @ costs[anchors], np.inf).argmin()
    return np.append(anchors[needs_anchor[cheapest]], cheapest)


def _residuals(basis: Array, column: Array) -> Array:
    return np.asarray(column - basis @ (column @ basis))


def spanning_rows(basis: Array, preference: Array) -> Array:
    """Choose as many independent rows as the basis has columns, as a QR decomposition with pivoting does."""
    rank = basis.shape[1]
    chosen = np.zeros(rank, dtype=int)
    directions = np.zeros((rank, rank))
    remaining = leverages(basis)  # each row's squared distance from the chosen ones
    for step in range(rank):
        chosen[step] = np.where(remaining > DISTINCT, remaining * preference, 0).argmax()
        rest = _residuals(directions.T, basis[chosen[step]])
        directions[step] = rest / np.linalg.norm(rest)
        remaining -= np.square(basis @ directions[step])
    return chosen
