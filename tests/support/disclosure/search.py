"""Search all linear combinations of a project's totals for one in which only one to four patients have a weight.

The hub reads the totals, and each site can subtract its own part. A researcher's reports follow from the totals, so
they show no more.
"""

from typing import NamedTuple

import numpy as np
import pandas as pd
from scipy.linalg import orth

from tests.support.disclosure.weights import weights_of

HUB = "hub"
MIN_CELL = 5
ZERO = 1e-10
NEARLY_ALONE = 0.99
"""The share of a combination's squared weights from which one patient counts as shown."""


class Leak(NamedTuple):
    observer: str
    values: frozenset
    """The true values of the patients in the combination."""


def leaks(project, column):
    """Return a leak of a column for each observer who has one."""
    measured = [weights_of(analysis, column) for analysis in project.analyses]
    weights = pd.concat([part for part in measured if not part.empty], axis=1).fillna(0)
    weights /= np.linalg.norm(weights, axis=0)
    found = []
    sites = weights.index.get_level_values(0)
    views = [(observer, sites != observer) for observer in (HUB, *project.sites)]
    if not getattr(project, "is_masked", True):  # the hub reads each site's part
        views = [(HUB, sites == site) for site in project.sites]
    for observer, rows_seen in views:
        seen = weights[rows_seen]
        if rows := few_rows(seen.to_numpy()):
            found.append(Leak(observer, frozenset(value for _, value in seen.index[rows])))
    return found


def few_rows(matrix):
    """Return up to four rows outside which a combination of the columns is zero, or one that dominates it."""
    basis = orth(matrix, rcond=1e-8)
    residuals = np.eye(len(matrix)) - basis @ basis.T
    if residuals.diagonal().min() < 1 - NEARLY_ALONE:
        return [int(residuals.diagonal().argmin())]
    return next(filter(None, (_dependent(residuals, size, []) for size in range(2, MIN_CELL))), [])


def _dependent(residuals, size, chosen):
    """Add ``size`` rows to the chosen ones, so that their block of the residual projection is singular.

    The search is exhaustive: one of such rows has a leverage of at least 1 / size, so only those are tried.
    """
    diagonal = residuals.diagonal().copy()
    diagonal[chosen] = 1
    if size == 2:
        determinants = np.outer(diagonal, diagonal) - residuals**2
        np.fill_diagonal(determinants, 1)
        pair = np.unravel_index(determinants.argmin(), determinants.shape)
        return [*chosen, *map(int, pair)] if determinants[pair] < ZERO else []
    for row in np.flatnonzero(1 - diagonal >= 1 / size - ZERO):
        without_row = residuals - np.outer(residuals[row], residuals[row]) / diagonal[row]
        if rows := _dependent(without_row, size - 1, [*chosen, int(row)]):
            return rows
    return []
