"""95 % intervals for a metric of two models on the same examples, and for its difference.

``training.localBaseline`` uses them to tell whether the federated model is better than a client's own. ``first`` and
``second`` have one value for each example, in the same order. The difference is paired: if both models are right on the
same 80 of 100 examples and only the first on 10 more, its interval rests on those 10, and excludes zero.
"""

import math
from functools import lru_cache
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.trainer import Array
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol._records.local_baseline import Interval

MIN_FOR_MEANS: Final = 30
"""Independent examples. Fewer say too little about the long tail of a loss."""
MIN_FOR_AUC: Final = 10
"""Examples of each class."""

_critical: Final = lru_cache(maxsize=256)(critical_value)
"""The 97.5 % quantile of Student's t with some degrees of freedom; for ``None``, of the normal distribution."""


class Intervals(NamedTuple):
    """Each is ``None`` if the examples cannot give one."""

    first: Interval | None = None
    second: Interval | None = None
    difference: Interval | None = None
    """The interval of the first model's metric less the second's."""


def of_shares(first: Array, second: Array) -> Intervals:
    """Return the intervals for two arrays of booleans.

    Wilson, JASA 22, 1927; for the difference, Bonett and Price, J. Educ. Behav. Stat. 37, 2012.
    """
    size = len(first) + 2  # the method adds one example that only the first gets right, and one for the second
    gained = (int((first & ~second).sum()) + 1) / size
    lost = (int((second & ~first).sum()) + 1) / size
    error = math.sqrt((gained + lost - (gained - lost) ** 2) / size)
    difference = _around(gained - lost, _critical(None) * error, low=-1, high=1)
    return Intervals(_wilson(first), _wilson(second), difference)


def _wilson(hits: Array) -> Interval | None:
    z = _critical(None)
    size = len(hits)
    count = int(hits.sum())
    margin = z * math.sqrt(count * (size - count) / size + z * z / 4)
    return _around((count + z * z / 2) / (size + z * z), margin / (size + z * z), low=0, high=1)


def of_means(
    first: Array, second: Array, weights: Array | None = None, groups: Array | None = None, high: float = math.inf
) -> Intervals:
    """Return Student's intervals for two means, of values that may have weights and depend on each other in groups.

    The variance is that of a ratio of the groups' sums (Cochran, "Sampling Techniques", 1977, section 6.4). Losses are
    skewed, so an interval is extended on the side where that of Hall, J. R. Stat. Soc. B 54, 1992, reaches further.
    None ends above ``high``.
    """
    weights = np.ones(len(first)) if weights is None else weights
    if groups is None:
        group_index = np.arange(len(first))
    else:
        _, group_index = np.unique(groups, return_inverse=True)
    sizes = np.bincount(group_index, weights)
    num_groups = len(sizes)
    if num_groups < MIN_FOR_MEANS:
        return Intervals()

    def interval(values: Array, low: float = -math.inf) -> Interval | None:
        sums = np.bincount(group_index, values * weights)
        mean = float(sums.sum() / sizes.sum())
        residuals = sums - mean * sizes
        spread = math.sqrt(float(residuals @ residuals))
        error = math.sqrt(num_groups / (num_groups - 1)) * spread / float(sizes.sum())
        critical = _critical(num_groups - 1)
        if _around(mean, critical * error, low, math.inf) is None:
            return None
        skew = float(((residuals / spread) ** 3).sum())
        below = max(critical, abs(_unskewed(critical, skew)))
        above = max(critical, abs(_unskewed(-critical, skew)))
        return max(mean - below * error, low), min(mean + above * error, high)

    low = 0 if min(first.min(), second.min()) >= 0 else -math.inf
    return Intervals(interval(first, low), interval(second, low), interval(first.astype(float) - second))


def _unskewed(quantile: float, skew: float) -> float:
    """Invert Hall's cubic transformation; ``skew`` is the skewness of the mean."""
    return 3 * (math.cbrt(1 + skew * (quantile - skew / 6)) - 1) / skew if abs(skew) > 1e-9 else quantile


def of_aucs(first: Array, second: Array, is_yes: Array) -> Intervals:
    """Return the intervals of DeLong et al., Biometrics 44, 1988, for two arrays of scores."""
    if min(is_yes.sum(), (~is_yes).sum()) < MIN_FOR_AUC:
        return Intervals()

    def interval(of_yes: Array, of_no: Array, low: float) -> Interval | None:
        error = math.sqrt(of_yes.var(ddof=1) / len(of_yes) + of_no.var(ddof=1) / len(of_no))
        return _around(float(of_yes.mean()), _critical(None) * error, low, high=1)

    first_yes, first_no = _placements(first[is_yes], first[~is_yes])
    second_yes, second_no = _placements(second[is_yes], second[~is_yes])
    return Intervals(
        first=interval(first_yes, first_no, low=0),
        second=interval(second_yes, second_no, low=0),
        difference=interval(first_yes - second_yes, first_no - second_no, low=-1),
    )


def _placements(yes: Array, no: Array) -> tuple[Array, Array]:
    """Return for each example the share of the other class that is rightly ordered with it; ties count half."""

    def share_below(scores: Array, others: Array) -> Array:
        ordered = np.sort(others)
        num_lower = np.searchsorted(ordered, scores, "left")
        num_lower_or_tied = np.searchsorted(ordered, scores, "right")
        return (num_lower + num_lower_or_tied) / (2 * len(others))

    return share_below(yes, no), 1 - share_below(no, yes)


def _around(middle: float, margin: float, low: float, high: float) -> Interval | None:
    """Return the interval of a margin on both sides, cut to ``low`` and ``high``.

    There is none if the margin is huge, or about zero: examples that are all alike say nothing about the variance.
    """
    if not 1e-12 * abs(middle) < margin < 1e90:
        return None
    return max(middle - margin, low), min(middle + margin, high)
