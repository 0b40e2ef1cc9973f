"""Standardised differences between groups (Yang and Dalton, SAS Global Forum 2012, paper 335)."""

import math
from collections.abc import Sequence
from itertools import combinations
from statistics import fmean

import numpy as np

from fedjob_protocol._schemas.study_result import Summary


def standardised_difference(groups: Sequence[Summary]) -> float | None:
    """Return the absolute difference; of more than two groups, its mean over all pairs."""
    pairs = [_of_levels(*pair) if pair[0].counts else _of_numbers(*pair) for pair in combinations(groups, 2)]
    return fmean(pairs) if pairs and all(map(math.isfinite, pairs)) else None


def _of_numbers(first: Summary, second: Summary) -> float:
    if first.mean is None or second.mean is None or None in (first.standard_deviation, second.standard_deviation):
        return math.nan
    spread = math.hypot(first.standard_deviation or 0, second.standard_deviation or 0) / math.sqrt(2)
    return abs(first.mean - second.mean) / spread if spread > 1e-12 * abs(first.mean) else math.nan


def _of_levels(first: Summary, second: Summary) -> float:
    counts = np.array([first.counts, second.counts], dtype=float)
    if not counts.all(axis=0).any():  # groups without a common level are infinitely far apart
        return math.nan
    shares = (counts / counts.sum(axis=1, keepdims=True))[:, counts.any(axis=0)][:, 1:]
    covariance, difference = (np.diag(shares.sum(axis=0)) - shares.T @ shares) / 2, shares[0] - shares[1]
    return math.sqrt(max(difference @ np.linalg.solve(covariance, difference), 0))
