"""Metrics over the held-out examples of all clients, from their sums.

A mean of the clients' AUCs is not the AUC of their pooled examples. So each client sends the sums below, as integers in
units of 2^-128, and `pooled_metrics` derives the metrics from their totals.

| name | sum of |
| --- | --- |
| ``rows``, ``loss``, ``correct`` | examples, their loss, those that are classified correctly |
| ``trained`` | examples that the model was trained on, if none are held out |
| ``y``, ``yy`` | values to predict, and their squares |
| ``yes``, ``no``, ``trueYes``, ``trueNo`` | examples of two classes, and those that are classified correctly |
| ``n/BIN``, ``y/BIN``, ``p/BIN`` | examples in a bin of the probability, those with yes, their probabilities |
| ``unbinned`` | rightly ordered pairs within a client, less those that its bins show |
| ``pairs``, ``concordant`` | comparable pairs of survival times within a client, and those rightly ordered |
"""

import math
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from fedjob_protocol._numerics.sums import centred, from_fixed

BINS: Final = 200
LOGIT_RANGE: Final = 10.0
"""The bins divide the log odds from minus to plus this evenly, so rare outcomes are resolved as well as common ones."""
_BIN_NAMES: Final = tuple((f"n/{number}", f"y/{number}", f"p/{number}") for number in range(BINS))
NAMES: Final = frozenset(
    {"rows", "loss", "correct", "trained", "y", "yy", "yes", "no", "trueYes", "trueNo", "unbinned"}
    | {"pairs", "concordant", *(name for names in _BIN_NAMES for name in names)}
)


class Bin(NamedTuple):
    """Examples with similar probabilities."""

    rows: float
    yes: float
    expected: float
    """Sum of the probabilities."""


def bins(sums: Mapping[str, int]) -> list[Bin]:
    """Return the bins that have examples, from the lowest probability up."""
    return [
        Bin(from_fixed(sums[rows]), from_fixed(sums.get(yes, 0)), from_fixed(sums.get(expected, 0)))
        for rows, yes, expected in _BIN_NAMES
        if sums.get(rows, 0) > 0
    ]


def ordered_pairs(ascending: Sequence[Bin]) -> float:
    """Count the pairs of a yes and a no in which the yes has the higher bin; pairs within a bin count half.

    With 2 no in the lower bin, and 1 no and 1 yes in the higher one, that is 2.5 of 3 pairs. This share is the AUC.
    """
    pairs = 0.0
    negatives_below = 0.0
    for group in ascending:
        negatives = group.rows - group.yes
        pairs += group.yes * (negatives_below + negatives / 2)
        negatives_below += negatives
    return pairs


def pooled_metrics(sums: Mapping[str, int]) -> dict[str, float]:
    """Return the metrics that follow from the sums."""
    totals = {name: from_fixed(total) for name, total in sums.items() if "/" not in name}  # without the bins
    ratios = {
        "loss": ("loss", "rows"),
        "accuracy": ("correct", "rows"),
        "sensitivity": ("trueYes", "yes"),
        "specificity": ("trueNo", "no"),
        "concordance": ("concordant", "pairs"),
    }
    metrics = {}
    for name, (numerator, denominator) in ratios.items():
        if numerator in totals and totals.get(denominator, 0) >= 1:
            metrics[name] = totals[numerator] / totals[denominator]
    has_both_classes = totals.get("yes", 0) >= 1 and totals.get("no", 0) >= 1
    if has_both_classes:
        # Bins lose the order of similar probabilities. "unbinned" restores it for the pairs within each client.
        rightly_ordered = ordered_pairs(bins(sums)) + totals.get("unbinned", 0)
        metrics["auc"] = rightly_ordered / (totals["yes"] * totals["no"])
    predicts_values = "y" in totals and "yy" in totals
    if predicts_values and "loss" in metrics and metrics["loss"] >= 0:
        metrics["rmse"] = math.sqrt(metrics["loss"])  # the loss is the mean squared error
        _, squared_deviations = centred(round(totals["rows"]), sums["y"], sums["yy"])
        if squared_deviations:
            metrics["r2"] = 1 - totals["loss"] / squared_deviations
    return metrics
