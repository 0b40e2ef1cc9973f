"""Compute the standardised differences of Table 1, which show how much the groups differ in a variable.

The aggregator derives them from the groups' pooled summaries (Yang and Dalton, SAS Global Forum 2012, paper 335). For
numbers, it divides the difference of two means by the root of their mean variance: the mean ages 60 and 65, each with
the standard deviation 10, give 0.5. For categories, it takes the Mahalanobis distance of the levels' shares: 20 % and
80 % smokers, each with the variance 0.16, give 0.6 / 0.4 = 1.5.
"""

import math
from collections.abc import Sequence
from itertools import combinations
from statistics import fmean

import numpy as np

from fedjob_workloads._studies.schemas.result import Summary


def standardised_difference(groups: Sequence[Summary]) -> float | None:
    """Return the absolute difference; of more than two groups, its mean over all pairs."""
    pairs = combinations(groups, 2)
    differences = [_of_levels(first, second) if first.counts else _of_numbers(first, second) for first, second in pairs]
    if not differences or not all(map(math.isfinite, differences)):
        return None
    return fmean(differences)


def _of_numbers(first: Summary, second: Summary) -> float:
    if first.mean is None or first.standard_deviation is None:
        return math.nan
    if second.mean is None or second.standard_deviation is None:
        return math.nan
    spread = math.hypot(first.standard_deviation, second.standard_deviation) / math.sqrt(2)
    varies = spread > 1e-12 * abs(first.mean)
    return abs(first.mean - second.mean) / spread if varies else math.nan


def _of_levels(first: Summary, second: Summary) -> float:
    counts = np.array([first.counts, second.counts], dtype=float)
    have_common_level = counts.all(axis=0).any()
    if not have_common_level:  # such groups are infinitely far apart
        return math.nan
    shares = counts / counts.sum(axis=1, keepdims=True)  # of the shape (2, levels)
    shares = shares[:, counts.any(axis=0)]  # only the levels that occur
    shares = shares[:, 1:]  # the first level follows from the others
    # The mean of the two groups' multinomial covariances, diag(p) - p pᵀ.
    covariance = (np.diag(shares.sum(axis=0)) - shares.T @ shares) / 2
    difference = shares[0] - shares[1]
    return math.sqrt(max(difference @ np.linalg.solve(covariance, difference), 0))
