"""Find a few patients whom some combination of columns *isolates*: it is zero in all others, but not in them.

This is the test for sums that one site gives alone. Some patients can be isolated exactly if deleting them lowers the
rank of the matrix. Their leverages then add up to at least 1, which rules out most sets without trying them.

`IsolationSearch` takes scaled matrices, and misses no set. A training can have too many columns for that, so
`isolates_few` tries only the likeliest sets.
"""

from collections.abc import Callable, Iterable
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.pooled.algebra import are_new, leverages, orthonormal, whitening
from fedjob_workloads._tables.pooled.depth import depths

_NOTHING: Final = 1e-9
"""If other rows have less than this share of a combination's squares, they hide nothing."""
_WORK_OF_A_CALL: Final = 200_000
_MAX_SEARCHED_SIZE: Final = 30
_PAIR: Final = 2
_SEARCHED_PATIENTS: Final = 1000


class TooLongError(Exception):
    """A search has used up its work without an answer."""


class IsolationSearch:
    """Searches with one allowance of ``work``, which is roughly a number of multiplications."""

    def __init__(self, min_cell: int, work: float = 1e10) -> None:
        self._min_cell = min_cell
        self.work_left = work

    def is_safe(self, matrix: Array, owners: Array) -> bool:
        """Return whether each combination of the columns selects no patient, or ``min_cell``; false if in doubt."""
        try:
            return not self.isolated(matrix, owners)
        except TooLongError:
            found = np.array(depths(matrix, owners, self._min_cell))
            has_full_rank = are_new(matrix).sum() == orthonormal(matrix).shape[1]
            return bool(has_full_rank and np.isin(found, (0, self._min_cell)).all())

    def isolated(self, matrix: Array, owners: Array) -> list[int]:
        """Return a smallest set of fewer than ``min_cell`` isolated owners, or none; raise `TooLongError`."""
        self._spend(10 * matrix.size * min(matrix.shape))
        basis = orthonormal(matrix)
        for size in range(1, self._min_cell):
            if found := self._among(basis, owners, size):
                return found
        return []

    def _among(self, basis: Array, owners: Array, size: int) -> list[int]:
        """Try each patient as the one with the highest leverage in an isolated set of up to ``size``."""
        if size == _PAIR and _has_no_isolated_pair(basis, owners):
            return []
        leverage = np.bincount(owners, weights=leverages(basis))
        order = np.argsort(-leverage, kind="stable")
        for place, owner in enumerate(order):
            if leverage[order[place : place + size]].sum() < 1 - _NOTHING:
                break
            if size > _MAX_SEARCHED_SIZE:
                raise TooLongError
            self._spend(20 * basis.size)
            is_own = owners == owner
            _, lengths, directions = np.linalg.svd(basis[is_own], full_matrices=False)
            shares_of_others = 1 - np.square(lengths)
            if shares_of_others[0] < _NOTHING:
                return [int(owner)]
            # The sets with this patient are tried now, so no later one needs these rows.
            basis = basis[~is_own]
            owners = owners[~is_own]
            if size > 1:
                stretch = 1 / np.sqrt(shares_of_others) - 1  # makes the basis orthonormal without this patient
                others = self._among(basis + (basis @ directions.T * stretch) @ directions, owners, size - 1)
                if others:
                    return [int(owner), *others]
        return []

    def _spend(self, work: int) -> None:
        self.work_left -= work + _WORK_OF_A_CALL
        if self.work_left < 0:
            raise TooLongError


def _has_no_isolated_pair(basis: Array, owners: Array) -> bool:
    """Rule out all pairs with one product of matrices; false if in doubt, or if a patient has several rows."""
    if len(owners) < _PAIR or np.bincount(owners).max() > 1:
        return False
    shares_of_others = 1 - leverages(basis)
    suspects = np.flatnonzero(shares_of_others < 1 / _PAIR + _NOTHING)  # each isolated pair has one
    determinants = np.outer(shares_of_others[suspects], shares_of_others) - np.square(basis[suspects] @ basis.T)
    determinants[np.arange(len(suspects)), suspects] = 1
    return bool((determinants > 10 * _NOTHING).all())


def isolates_few(blocks: Callable[[], Iterable[Array]], min_cell: int, patients: Array | None = None) -> bool:
    """Return whether a greedy search finds fewer than ``min_cell`` isolated patients.

    ``blocks`` yields the matrix, some rows at a time, and is called several times. ``patients`` has each row's patient.
    """
    to_basis = whitening(blocks())
    of_rows = [leverages(block @ to_basis) for block in blocks()]
    leverage = np.concatenate(of_rows)
    owners = np.arange(len(leverage)) if patients is None else np.unique(patients, return_inverse=True)[1]
    is_searched = np.isin(owners, np.argsort(-np.bincount(owners, weights=leverage))[:_SEARCHED_PATIENTS])
    by_block = np.split(is_searched, np.cumsum([len(each) for each in of_rows])[:-1])
    basis = np.vstack([block[flags] @ to_basis for block, flags in zip(blocks(), by_block, strict=True)])
    _, owners = np.unique(owners[is_searched], return_inverse=True)
    suspects = np.flatnonzero(np.bincount(owners, weights=leverages(basis)) >= 1 / min_cell)
    return any(_grows_isolated(basis, owners, suspect, min_cell - 1) for suspect in suspects.tolist())


def _grows_isolated(basis: Array, owners: Array, first: int, size: int) -> bool:
    """Grow a group from one patient, each time by the one who most hides the combinations that nearly isolate it.

    Each singular vector of the group's rows is a combination. Its squared singular value is the share of that
    combination's squares that lies inside the group.
    """
    group = [first]
    while True:
        _, lengths, directions = np.linalg.svd(basis[np.isin(owners, group)], full_matrices=False)
        shares_of_others = 1 - np.square(lengths)
        if shares_of_others[0] < _NOTHING or len(group) >= size:
            return bool(shares_of_others[0] < _NOTHING)
        gains = np.bincount(owners, weights=np.square(basis @ directions.T) @ np.square(lengths / shares_of_others))
        gains[group] = -1
        group.append(int(gains.argmax()))
