"""Metrics over the held-out examples of all clients, from their sums (`fedjob_protocol._numerics.sums`).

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
    """Count the pairs in which the yes has the higher bin; pairs within a bin count half."""
    pairs = lower = 0.0
    for item in ascending:
        pairs += item.yes * (lower + (item.rows - item.yes) / 2)
        lower += item.rows - item.yes
    return pairs


def pooled_metrics(sums: Mapping[str, int]) -> dict[str, float]:
    """Return the metrics that follow from the sums."""
    of = {name: from_fixed(total) for name, total in sums.items() if "/" not in name}
    shares = {
        "loss": ("loss", "rows"),
        "accuracy": ("correct", "rows"),
        "sensitivity": ("trueYes", "yes"),
        "specificity": ("trueNo", "no"),
        "concordance": ("concordant", "pairs"),
    }
    found = {
        name: of[part] / of[whole] for name, (part, whole) in shares.items() if part in of and of.get(whole, 0) >= 1
    }
    if of.get("yes", 0) >= 1 and of.get("no", 0) >= 1:
        found["auc"] = (ordered_pairs(bins(sums)) + of.get("unbinned", 0)) / (of["yes"] * of["no"])
    if found.get("loss", -1) >= 0 and {"y", "yy"} <= of.keys():
        found["rmse"] = math.sqrt(found["loss"])
        if spread := centred(round(of["rows"]), sums["y"], sums["yy"])[1]:
            found["r2"] = 1 - of["loss"] / spread
    return found
