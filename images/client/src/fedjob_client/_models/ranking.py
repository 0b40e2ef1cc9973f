"""AUC, sensitivity, specificity and concordance of a client's held-out examples, and the sums that pool them.

The AUC is the share of pairs of a positive and a negative example in which the positive has the higher prediction. With
positives at 0.9 and 0.4, and negatives at 0.5 and 0.1, it is 3/4. Pairs across sites count too, so `class_sums` gives a
histogram of the predictions, from which `fedjob_protocol._numerics.scores` computes the pooled value. ``probabilities``
are ``(rows, classes)``; ``least`` is the fewest patients that a metric or a bin may describe.
"""

import numpy as np

from fedjob_client.trainer import Array, Metrics
from fedjob_protocol._numerics.patients import (
    count_patients,
    patients_of,
)
from fedjob_protocol._numerics.scores import BINS, LOGIT_RANGE, Bin, ordered_pairs


def _ordered(probabilities: Array, is_yes: Array) -> float:
    """Count the pairs in which the yes has the higher probability; ties count half."""
    negatives = np.sort(probabilities[~is_yes])
    positives = np.sort(probabilities[is_yes])  # searches in order are faster
    return (
        float(
            np.searchsorted(negatives, positives, "left").sum() + np.searchsorted(negatives, positives, "right").sum()
        )
        / 2
    )


def class_metrics(probabilities: Array, y: Array, least: int = 1, patients: Array | None = None) -> Metrics:
    """Return AUC, sensitivity and specificity, each if its classes have ``least`` patients.

    Of two classes, the second is the yes. Of more, they are the means over each class against the rest.
    """
    by_metric: dict[str, list[float]] = {"auc": [], "sensitivity": [], "specificity": []}
    predicted = probabilities.argmax(axis=1)
    for label in [1] if probabilities.shape[1] == 2 else np.unique(y).tolist():
        is_yes = y == label
        says_yes = predicted == label
        yes = int(is_yes.sum())
        no = int((~is_yes).sum())
        has_yes = count_patients(is_yes, patients) >= least
        has_no = count_patients(~is_yes, patients) >= least
        if has_yes:
            by_metric["sensitivity"].append(float(says_yes[is_yes].mean()))
        if has_no:
            by_metric["specificity"].append(float((~says_yes[~is_yes]).mean()))
        if has_yes and has_no:
            by_metric["auc"].append(_ordered(probabilities[:, label], is_yes) / (yes * no))
    return {name: sum(values) / len(values) for name, values in by_metric.items() if values}


def class_sums(probabilities: Array, y: Array, least: int, patients: Array | None = None) -> dict[str, float]:
    """Return the sums of two classes. Neighbours go into a bin in groups of ``least`` patients or more."""
    chance = probabilities[:, 1].astype(np.float64)
    is_yes = y == 1
    says_yes = probabilities.argmax(axis=1) == 1
    order = np.argsort(chance, kind="stable")
    group = _neighbour_groups(len(y), least, patients_of(patients, order))
    columns = [np.bincount(group, weights) for weights in (None, is_yes[order], chance[order])]
    mean = np.clip(columns[2] / columns[0], 1e-9, 1 - 1e-9)
    place = np.clip((np.log(mean / (1 - mean)) / LOGIT_RANGE + 1) * BINS / 2, 0, BINS - 1).astype(int)
    bins = [Bin(*row) for row in np.stack([np.bincount(place, column) for column in columns], axis=1).tolist()]
    counts = {"yes": is_yes, "no": ~is_yes, "trueYes": is_yes & says_yes, "trueNo": ~is_yes & ~says_yes}
    sums = {name: float(flags.sum()) for name, flags in counts.items()}
    sums["unbinned"] = _ordered(chance, is_yes) - ordered_pairs(bins)
    for number in np.unique(place).tolist():
        sums |= {f"{kind}/{number}": value for kind, value in zip("nyp", bins[number], strict=True)}
    return sums


def _neighbour_groups(rows: int, least: int, patients: Array | None) -> Array:
    """Number runs of consecutive rows, each with at least ``least`` patients. The last one takes the rest."""
    if patients is None:
        return np.arange(rows) * max(rows // least, 1) // rows
    groups = []
    complete = 0
    members = set()
    for patient in patients.tolist():
        groups.append(complete)
        members.add(patient)
        if len(members) >= least:
            complete += 1
            members.clear()
    return np.asarray(np.minimum(groups, max(complete - 1, 0)))


def concordance_sums(risks: Array, y: Array) -> dict[str, float]:
    """Count the pairs in which one row has its event first, and those in which it also has the higher risk.

    Harrell et al., JAMA 247, 1982. A row that is censored at the time of an event outlives it; equal risks count half.
    """
    place = np.unique(2 * np.abs(y) + (y < 0), return_inverse=True)[1].astype(np.int64)
    rank = np.unique(risks, return_inverse=True)[1]
    size = len(y)
    pairs = concordant = 0.0
    # Each pair is counted at the highest bit in which its places differ, which takes n log² n steps instead of n².
    for bit in range(int(place.max()).bit_length()):
        block = (place >> (bit + 1)) * size
        is_later = (place >> bit) & 1 == 1
        later = np.sort((block + rank)[is_later])
        first = ~is_later & (y > 0)
        begin, lower, upper, end = (
            float(np.searchsorted(later, block[first] + at).sum()) for at in (0, rank[first], rank[first] + 1, size)
        )
        pairs = pairs + end - begin
        concordant = concordant + (lower + upper) / 2 - begin
    return {"pairs": pairs, "concordant": concordant}
