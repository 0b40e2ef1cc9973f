"""Compute the ROC curve, the calibration curve and the interval of the AUC, for the report of a model of two classes.

Sites send no single predictions. They sort their rows into *bins* by predicted probability, and the evaluation's sums
have three totals for each bin: its ``rows``, the positive ones (``yes``), and the sum of the predictions
(``expected``). A step of a curve shows the counts of a bin, so neighbouring bins are joined until no count is small, so
that no patient can be recognised.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from itertools import accumulate
from typing import Final

from fedjob_operator._report.document import RiskGroup, RocPoint
from fedjob_operator._report.suppression import is_small
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol._numerics.scores import Bin, bins

RISK_GROUPS: Final = 10
"""The most points of a calibration curve."""


def auc_interval(auc: float | None, sums: Mapping[str, int]) -> tuple[float, float] | None:
    """Return the 95 % interval of DeLong et al., Biometrics 44, 1988; predictions in one bin count as tied."""
    groups = bins(sums)
    positives = [group.yes for group in groups]
    negatives = [group.rows - group.yes for group in groups]
    if auc is None or min(sum(positives), sum(negatives)) < 2:
        return None
    variance = _placement_variance(positives, negatives) + _placement_variance(negatives, positives)
    normal_quantile = critical_value(None)  # 1.96
    margin = normal_quantile * math.sqrt(variance)
    if margin > 1e-9:  # perfectly separated classes give a variance of 0, which is no usable interval
        return max(auc - margin, 0.0), min(auc + margin, 1.0)
    return None


def _placement_variance(counts: Sequence[float], other_counts: Sequence[float]) -> float:
    """Return the variance of the mean placement of one class. Both arguments have a count for each ascending bin.

    A row's placement is the share of the other class that has a lower prediction, with ties counted half. If the
    negatives are ``[6, 4]``, a positive row in the second bin has (6 + 4 / 2) / 10 = 0.8. The mean placement of the
    positive rows is the AUC.
    """
    other_rows = sum(other_counts)
    placements = [
        (lower_or_tied - tied / 2) / other_rows
        for lower_or_tied, tied in zip(accumulate(other_counts), other_counts, strict=True)
    ]
    weighted = list(zip(counts, placements, strict=True))
    rows = sum(counts)
    mean = sum(count * placement for count, placement in weighted) / rows
    squares = sum(count * (placement - mean) ** 2 for count, placement in weighted)
    return squares / (rows - 1) / rows


def curves(sums: Mapping[str, int], min_count: int) -> tuple[tuple[RocPoint, ...], tuple[RiskGroup, ...]]:
    """Return the points of the ROC curve and of the calibration curve.

    Each point of the calibration joins whole steps of the ROC, so comparing the curves reveals no small count.
    """

    def has_no_small_class(group: Bin) -> bool:
        return not any(is_small(round(count), min_count) for count in (group.yes, group.rows - group.yes))

    steps = _merged(bins(sums), has_no_small_class)
    # Each threshold lies between two steps, and calls the rows below it negative.
    false_negatives = list(accumulate((step.yes for step in steps), initial=0.0))
    true_negatives = list(accumulate((step.rows - step.yes for step in steps), initial=0.0))
    positives = false_negatives[-1]
    negatives = true_negatives[-1]
    if len(steps) < 2 or not positives or not negatives:
        return (), ()
    roc = tuple(
        RocPoint(specificity=cleared / negatives, sensitivity=1 - missed / positives)
        for missed, cleared in zip(false_negatives, true_negatives, strict=True)
    )

    def has_its_share_of_rows(group: Bin) -> bool:
        return group.rows * RISK_GROUPS >= positives + negatives

    risk_groups = _merged(steps, has_its_share_of_rows)
    calibration = tuple(
        RiskGroup(rows=round(group.rows), predicted=group.expected / group.rows, observed=group.yes / group.rows)
        for group in risk_groups
    )
    return roc, calibration


def _merged(ascending: Sequence[Bin], is_enough: Callable[[Bin], bool]) -> list[Bin]:
    """Join neighbouring bins until each is large enough; return none if even all together are not."""
    groups: list[Bin] = []
    for following in ascending:
        if groups and not is_enough(groups[-1]):
            groups[-1] = _joined(groups[-1], following)
        else:
            groups.append(following)
    while len(groups) > 1 and not is_enough(groups[-1]):
        remainder = groups.pop()
        groups[-1] = _joined(remainder, groups[-1])
    return [group for group in groups if is_enough(group)]


def _joined(one: Bin, other: Bin) -> Bin:
    return Bin(one.rows + other.rows, one.yes + other.yes, one.expected + other.expected)
