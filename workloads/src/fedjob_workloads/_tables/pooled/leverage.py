"""Refuse a number in which one patient has most of the leverage. This is the only check of leverage.

The rule on exact combinations accepts any column with many values. But with one CRP of 412 among values below 50, the
coefficient of ``marker ~ crp`` gives that patient's marker. So does that of ``pmax(weight, 94)``, if four patients
weigh 94.1 and one weighs 150. So a site compares the squared deviation of its most extreme patient with the
*cover*: the squared deviations of all others, at all sites.

The hub must not learn the extreme values, nor subtract two exact sums. So each site leaves out its most extreme
patient, and sends only the nearest power of two of the rest. The sum of these exponents gives the geometric mean of
the sites' covers, which is never above their mean. A site that subtracts its own sums has less cover than is tested.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.pooled.algebra import owners_of
from fedjob_workloads._tables.pooled.exchange import Counts
from fedjob_workloads._tables.pooled.submission import ColumnSource, Spread

FOR_SEVERAL: Final = 20
"""The factor on `max_of_one` for several patients who are fewer than a group needs."""
_OFFSET: Final = 1100
"""Makes the exponent of every float positive."""
_USUAL: Final = (0.05, 0.95)


def max_of_one(patients: int) -> float:
    """Return the largest ratio of one patient's squared deviation to the cover.

    It is 11 for 20 patients, 3 for 100, and falls towards 1, which is a leverage of one half. There, the others blur a
    patient's outcome in the fit by as much as outcomes vary. In a small sample of skewed values, the largest one often
    has most of the variance.
    """
    return min(50, 1 + 200 / patients)


class _Extremes(NamedTuple):
    """The patients of a spread's cell at one site."""

    patients: int
    squares: list[tuple[float, float]]
    """The squared deviations of the most extreme patient and of the others; then of two, and so on."""


class LeverageTest:
    """One site's part in testing some spreads. Without the totals of `covers`, only its own patients give cover."""

    def __init__(self, spreads: Sequence[Spread], rows: ColumnSource, min_cell: int) -> None:
        self._spreads = spreads
        self._extremes = [_extremes(spread, rows, min_cell) for spread in spreads]
        self._sent: Counts = {}

    def covers(self, *, gives_cover: bool) -> Counts:
        """Return the exponent of each cover here, and whether there is any."""
        for position, extremes in enumerate(self._extremes):
            cover = extremes.squares[0][1] if extremes.patients and gives_cover else 0
            has_cover = 0 < cover < math.inf
            self._sent[self, position, "sites"] = has_cover
            self._sent[self, position, "exponent"] = round(math.log2(cover)) + _OFFSET if has_cover else 0
        return self._sent

    def dominated(self, totals: Counts) -> dict[str, bool]:
        """Say for each name whether a patient here dominates one of its spreads. The cell is not told."""
        flags = dict.fromkeys((spread.name for spread in self._spreads), False)
        for position, (spread, extremes) in enumerate(zip(self._spreads, self._extremes, strict=True)):
            sites, elsewhere = self._cover_elsewhere(position, totals)
            for size, (of_extreme, of_others) in enumerate(extremes.squares, 1):
                # The other sites do not tell their numbers of patients, so they count as equally large.
                ratio = max_of_one(extremes.patients * (1 + sites)) * (1 if size == 1 else FOR_SEVERAL)
                is_hidden = of_extreme <= ratio * (of_others + elsewhere) and of_extreme < math.inf
                flags[spread.name] |= not is_hidden
        return flags

    def _cover_elsewhere(self, position: int, totals: Counts) -> tuple[int, float]:
        """Return the number of other sites that give cover, and its sum."""
        keys = [(self, position, "sites"), (self, position, "exponent")]
        sites, exponents = (totals.get(key, 0) - self._sent.get(key, 0) for key in keys)
        return (sites, sites * 2.0 ** min(exponents / sites - _OFFSET, 1000)) if sites > 0 else (0, 0.0)


def _extremes(spread: Spread, rows: ColumnSource, min_cell: int) -> _Extremes:
    in_cell = np.flatnonzero(rows.column(spread.cell))
    if not len(in_cell):
        return _Extremes(0, [])
    owners = owners_of(rows, in_cell)
    patients = int(owners.max()) + 1
    if not rows.can_compute([spread.factors]):  # as if huge, so that no term goes unjudged
        return _Extremes(patients, [(math.inf, 0)])
    factors = [rows.column((part,))[in_cell] for part in spread.factors]
    with np.errstate(over="ignore", invalid="ignore"):
        deviations = np.prod([values - np.median(values) for values in factors], axis=0)
        distances = deviations
        if patients < min_cell:  # the cell's other patients are elsewhere, and may have any usual value
            distances = np.prod(list(_farthest(spread, rows, factors)), axis=0)
        squares = np.bincount(owners, weights=np.square(distances))
        order = np.argsort(-squares, kind="stable")
        # Among a handful of patients, a few rightly have nearly all the spread.
        sizes = range(1, max(1, min(min_cell - 1, patients // 3)) + 1)
        others = (deviations[~np.isin(owners, order[:size])] for size in sizes)
        found = [(squares[order[:size]].sum(), _sum_of_squares(rest)) for size, rest in zip(sizes, others, strict=True)]
    return _Extremes(patients, found)


def _farthest(spread: Spread, rows: ColumnSource, factors: Iterable[Array]) -> Iterator[Array]:
    for part, values in zip(spread.factors, factors, strict=True):
        is_known = rows.column((part._replace(role="known"),)) != 0
        known = rows.column((part,))[is_known] if is_known.any() else values
        low, high = np.quantile(known, _USUAL)
        yield np.maximum(values - low, high - values)


def _sum_of_squares(values: Array) -> float:
    return float(np.square(values - values.mean()).sum()) if len(values) else 0.0
