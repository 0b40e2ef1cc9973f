"""Choose the patients whom a site leaves out together with one who withdraws.

An analysis before a withdrawal, minus the same one after it, gives the sums of those who have left. So these patients
must not be chosen to suit the one who withdraws: if all of them are men who have survived, then so is he.

Instead, the site deals its patients at random to *piles*, without regard to who withdraws, and leaves out that
patient's pile. Each of its members would have caused the same change. A pile has to be

    safe     each combination of the ledger's columns selects none of its patients, or at least k
    mixed    it has 2k patients, and some of each category that is common at the site

A patient whom some combination isolates moves on to the next pile, until enough of a rare group have met. One who fits
into no pile, such as one of the site's three women, cannot be hidden.
"""

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.pooled.algebra import DISTINCT, blocks_of, orthonormal, owners_of, scaled
from fedjob_workloads._tables.pooled.depth import spanning_rows
from fedjob_workloads._tables.pooled.isolation import IsolationSearch, TooLongError
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Column, Ledger, unique
from fedjob_workloads._tables.pooled.submission import CohortRows

_COMMON_SHARE: Final = 0.1
"""A category is *common* if it has this share of a site's patients, and at least 2k."""
_LARGEST_SHARE: Final = 2 / 3
"""A site pauses rather than leave out more of its patients."""
_HANDS_OF_A_PILE: Final = 6
"""Patients are dealt in small *hands*, so that a pile can stop growing as soon as it is safe and mixed."""
_HANDS_OF_A_RING: Final = 100
"""At a large site, patients move on only within a *ring* of hands, so the other rings need no work."""
_DEALS: Final = 4
_TRIES: Final = 4
_WORK_OF_DEALING: Final = 2e10
"""Roughly a number of multiplications. Unlike a time limit, it gives the same answer each time."""
_WORK_OF_IMPROVING: Final = 2e9
_WORK_OF_A_GLANCE: Final = 2e8
_WORK_OF_A_PROOF: Final = 6e9
_WORK_OF_A_STEP: Final = 60_000
_JOINED_PILES: Final = (1, 2, 4)
_NOBODY: Final = np.zeros(0, dtype=int)


def hiding_set(ledger: Ledger | None, rows: CohortRows, withdrawn: Array, min_cell: int) -> Array | None:
    """Flag the rows to leave out, given the flags of the withdrawn ones; ``None`` if no such set is found.

    A project with fewer than three sites has no ledger. The table's own columns then stand in for it.
    """
    ledger = (ledger or Ledger(has_unlisted_sums=True)).in_epoch(rows.epoch)
    min_cell = max(min_cell, ledger.min_cell)
    unlisted = [EVERYONE, *rows.plain_columns()] if ledger.has_unlisted_sums else []
    columns = unique([*ledger.columns, *unlisted])
    if not rows.can_compute(columns):
        return None
    if min_cell == 1 or not rows.matrix(columns, withdrawn).any():  # such as a patient whom a refresh has just added
        return withdrawn.copy()
    try:
        return _Dealer(rows, columns, min_cell).rows_with(withdrawn)
    except TooLongError:
        return None


class _Dealer:
    """Deals the patients of one cohort. Sets of patients are arrays of their *owners*, which number them from 0."""

    def __init__(self, rows: CohortRows, columns: Sequence[Column], min_cell: int) -> None:
        self._rows = rows
        self._columns = columns
        self._min_cell = min_cell
        self._owners = owners_of(rows, np.arange(len(rows)))
        self._work = 0.0

        # Only those who have all rows know this seed, and repeating an interrupted withdrawal gives the same piles.
        seed = hashlib.sha256()
        self._is_summed = np.zeros(len(rows), dtype=bool)
        for block in blocks_of(rows):
            matrix = rows.matrix(columns, block)
            seed.update(matrix.tobytes())
            self._is_summed[block] = matrix.any(axis=1)
        self._random = np.random.default_rng(int.from_bytes(seed.digest()))
        self._patients = np.unique(self._owners[self._is_summed])
        self._categories = self._common_categories()

    def rows_with(self, withdrawn: Array) -> Array | None:
        """Flag the rows of the piles that have the withdrawn ones; raise `TooLongError`."""
        leaving = np.unique(self._owners[withdrawn & self._is_summed])
        piles = self._best_piles(self._ring_of(leaving))
        places = np.flatnonzero([np.isin(pile, leaving).any() for pile in piles])
        if not len(places):
            return None
        for joined in _JOINED_PILES:  # a larger set is easier to prove safe
            patients = np.concatenate([pile for place, pile in enumerate(piles) if place // joined in places // joined])
            if len(patients) > _LARGEST_SHARE * len(self._patients):
                return None
            if len(patients := self._proved(patients)):
                return withdrawn | np.isin(self._owners, patients) if np.isin(leaving, patients).all() else None
        return None

    def _common_categories(self) -> list[Array]:
        """Flag the patients of each common category. Each part of a column has two: where it is 0, and the rest."""
        parts = {part for column in self._columns for part in column}
        expressions = {part.expression for part in parts}
        # The ledger lacks the last level of a factor, which follows from the others.
        parts |= {part for column in self._rows.plain_columns() for part in column if part.expression in expressions}
        least = max(_COMMON_SHARE * len(self._patients), 2 * self._min_cell)
        categories = []
        for part in parts:
            is_inside = self._rows.column((part,)) != 0
            for side in (is_inside, ~is_inside):
                is_member = np.bincount(self._owners, weights=side & self._is_summed) > 0
                if is_member.sum() >= least:
                    categories.append(is_member)
        return categories

    def _is_mixed(self, patients: Array) -> bool:
        return len(patients) >= 2 * self._min_cell and all(is_member[patients].any() for is_member in self._categories)

    def _usual_size(self) -> int:
        """Estimate how many patients it takes to make a pile, by drawing ever more."""
        order = self._random.permutation(self._patients)
        size = 2 * self._min_cell
        while size < len(order) and not len(self._pile_among(order[:size])):
            size += size // 4
        return size

    def _ring_of(self, leaving: Array) -> list[Array]:
        """Deal all patients, and return the ring of those who leave. Several, as in a refresh, share one hand."""
        hands = -(-len(self._patients) * _HANDS_OF_A_PILE // self._usual_size())
        hand_of = self._random.permutation(len(self._patients)) % hands
        is_leaving = np.isin(self._patients, leaving)
        own_hand = hand_of[is_leaving][0]
        hand_of[is_leaving] = own_hand
        rings = -(-hands // _HANDS_OF_A_RING)
        return [self._patients[hand_of == hand] for hand in range(own_hand % rings, hands, rings)]

    def _best_piles(self, hands: Sequence[Array]) -> list[Array]:
        """Gather the hands in several orders, and keep the piles that cost the average patient's withdrawal least."""

        def saving(piles: Sequence[Array]) -> float:
            shares = np.array([len(pile) for pile in piles]) / len(self._patients)
            return float((shares * (1 - shares))[shares <= _LARGEST_SHARE].sum())

        deals: list[list[Array]] = []
        with suppress(TooLongError):
            while len(deals) < _DEALS and (not deals or self._work < _WORK_OF_IMPROVING):
                deals.append(self._piles_of([hands[place] for place in self._random.permutation(len(hands))]))
        return max(deals, key=saving, default=[])

    def _piles_of(self, hands: Sequence[Array]) -> list[Array]:
        """Gather hands until they have a pile, and start the next one with the patients who do not fit."""
        piles = []
        waiting = _NOBODY
        for hand in hands:
            waiting = np.union1d(waiting, hand)
            if len(pile := self._pile_among(waiting)):
                piles.append(pile)
                waiting = np.setdiff1d(waiting, pile)

        # Those left over are first shared evenly. Then each pile may take any of the rest.
        for takers in (range(len(piles), 0, -1), [1] * len(piles)):
            for place, count in enumerate(takers):
                offered = self._random.permutation(waiting)[::count]
                if len(offered) and len(pile := self._pile_among(np.union1d(piles[place], offered))):
                    waiting = np.setdiff1d(np.union1d(waiting, piles[place]), pile)
                    piles[place] = pile
        return piles

    def _pile_among(self, patients: Array) -> Array:
        """Drop the isolated patients that a quick search finds; all, unless the rest is mixed."""
        while self._is_mixed(patients):
            isolated = self._some_isolated(*self._matrix_of(patients))
            if not len(isolated):
                return patients
            patients = np.delete(patients, isolated)  # they would be isolated in each smaller set too
        return _NOBODY

    def _some_isolated(self, matrix: Array, owners: Array) -> Array:
        """Draw rows that span all others, and try each combination that is zero in all but one of them."""
        self._spend(10 * matrix.size * min(matrix.shape) + 10 * len(self._owners))
        basis = orthonormal(matrix)
        rank = basis.shape[1]
        for _ in range(_TRIES):
            self._spend(rank * (5 * basis.size + _WORK_OF_A_STEP))
            anchors = spanning_rows(basis, preference=self._random.lognormal(sigma=3, size=len(basis)))
            rows, combinations = np.nonzero(np.abs(basis @ np.linalg.inv(basis[anchors])) > DISTINCT)
            is_selected = np.zeros((owners.max() + 1, rank), dtype=bool)
            is_selected[owners[rows], combinations] = True
            is_small = is_selected.sum(axis=0) < self._min_cell
            if is_small.any():
                return np.flatnonzero(is_selected[:, is_small].any(axis=1))
        # That rarely finds a group if there are few more rows than columns, where the full search soon does.
        search = IsolationSearch(self._min_cell, _WORK_OF_A_GLANCE)
        try:
            isolated = search.isolated(matrix, owners)
        except TooLongError:
            isolated = []
        self._spend(_WORK_OF_A_GLANCE - search.work_left)
        return np.array(isolated, dtype=int)

    def _proved(self, patients: Array) -> Array:
        """Drop the isolated patients that the quick search has missed; all, if the rest cannot be proved safe."""
        search = IsolationSearch(self._min_cell, _WORK_OF_A_PROOF)
        while len(patients):
            matrix, owners = self._matrix_of(patients)
            try:
                isolated = search.isolated(matrix, owners)
            except TooLongError:  # `is_safe` then uses a test that needs more patients, but no search
                return patients if search.is_safe(matrix, owners) else _NOBODY
            if not isolated:
                break
            patients = self._pile_among(np.delete(patients, isolated))
        return patients

    def _matrix_of(self, patients: Array) -> tuple[Array, Array]:
        """Return the scaled rows of some patients, and for each row its patient's position among them."""
        positions = np.full(len(self._owners), -1)
        positions[patients] = np.arange(len(patients))
        rows = np.flatnonzero(positions[self._owners] >= 0)
        return scaled(self._rows.matrix(self._columns, rows)), positions[self._owners[rows]]

    def _spend(self, work: float) -> None:
        self._work += work
        if self._work > _WORK_OF_DEALING:
            raise TooLongError
