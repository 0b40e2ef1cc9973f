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


class Intervals(NamedTuple):
    """Each is ``None`` if the examples cannot give one."""

    first: Interval | None = None
    second: Interval | None = None
    difference: Interval | None = None
    """Of the first less the second."""


def of_shares(first: Array, second: Array) -> Intervals:
    """Return the intervals for two arrays of booleans.

    Wilson, JASA 22, 1927; for the difference, Bonett and Price, J. Educ. Behav. Stat. 37, 2012.
    """
    size = len(first) + 2
    gained = (int((first & ~second).sum()) + 1) / size
    lost = (int((second & ~first).sum()) + 1) / size
    error = math.sqrt((gained + lost - (gained - lost) ** 2) / size)
    return Intervals(_wilson(first), _wilson(second), _around(gained - lost, _critical(None) * error, -1, 1))


def _wilson(hits: Array) -> Interval | None:
    z = _critical(None)
    size = len(hits)
    count = int(hits.sum())
    margin = z * math.sqrt(count * (size - count) / size + z * z / 4)
    return _around((count + z * z / 2) / (size + z * z), margin / (size + z * z), 0, 1)


def of_means(first: Array, second: Array, weights: Array | None = None, groups: Array | None = None) -> Intervals:
    """Return Student's intervals for two means, of values that may have weights and depend on each other in groups.

    The variance is that of a ratio of the groups' sums (Cochran, "Sampling Techniques", 1977, section 6.4). Losses are
    skewed, so an interval is extended on the side where that of Hall, J. R. Stat. Soc. B 54, 1992, reaches further.
    """
    weights = np.ones(len(first)) if weights is None else weights
    place = np.arange(len(first)) if groups is None else np.unique(groups, return_inverse=True)[1]
    sizes = np.bincount(place, weights)
    count = len(sizes)
    if count < MIN_FOR_MEANS:
        return Intervals()

    def interval(values: Array, low: float = -math.inf) -> Interval | None:
        sums = np.bincount(place, values * weights)
        mean = float(sums.sum() / sizes.sum())
        residuals = sums - mean * sizes
        spread = math.sqrt(float(residuals @ residuals))
        error = math.sqrt(count / (count - 1)) * spread / float(sizes.sum())
        critical = _critical(count - 1)
        if _around(mean, critical * error, low, math.inf) is None:
            return None
        skew = float(((residuals / spread) ** 3).sum())
        below, above = (max(critical, abs(_unskewed(side * critical, skew))) for side in (1, -1))
        return max(mean - below * error, low), mean + above * error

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
        return _around(float(of_yes.mean()), _critical(None) * error, low, 1)

    yes, no = zip(*(_placements(scores[is_yes], scores[~is_yes]) for scores in (first, second)), strict=True)
    return Intervals(
        interval(yes[0], no[0], 0), interval(yes[1], no[1], 0), interval(yes[0] - yes[1], no[0] - no[1], -1)
    )


def _placements(yes: Array, no: Array) -> tuple[Array, Array]:
    """Return for each example the share of the other class that is rightly ordered with it; ties count half."""

    def below(own: Array, others: Array) -> Array:
        ordered = np.sort(others)
        return (np.searchsorted(ordered, own, "left") + np.searchsorted(ordered, own, "right")) / (2 * len(others))

    return below(yes, no), 1 - below(no, yes)


def _around(middle: float, margin: float, low: float, high: float) -> Interval | None:
    """Return none without a width: examples that are all alike say nothing about the variance."""
    if not 1e-12 * abs(middle) < margin < 1e90:
        return None
    return max(middle - margin, low), min(middle + margin, high)
