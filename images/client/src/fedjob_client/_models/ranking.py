"""AUC, sensitivity, specificity and concordance of a client's held-out examples, and the sums that pool them.

The AUC is the share of pairs of a positive and a negative example in which the positive has the higher prediction. With
positives at 0.9 and 0.4, and negatives at 0.5 and 0.1, it is 3/4. Pairs across sites count too, so `class_sums` gives a
histogram of the predictions, from which `fedjob_protocol._numerics.scores` computes the pooled value. ``probabilities``
are ``(rows, classes)``; ``least`` is the fewest patients that a metric or a bin may describe. ``patients`` identifies
each row's patient, and is ``None`` if each row is another. The sums call a positive example a *yes*.
"""

import numpy as np

from fedjob_client.trainer import Array, Metrics
from fedjob_protocol._numerics.patients import (
    count_patients,
    patients_of,
)
from fedjob_protocol._numerics.scores import BINS, LOGIT_RANGE, Bin, ordered_pairs


def rightly_ordered_pairs(probabilities: Array, is_yes: Array) -> float:
    """Count the pairs in which the yes has the higher probability; ties count half."""
    negatives = np.sort(probabilities[~is_yes])
    positives = np.sort(probabilities[is_yes])  # searches in order are faster
    lower = np.searchsorted(negatives, positives, "left").sum()
    lower_or_tied = np.searchsorted(negatives, positives, "right").sum()
    return float(lower + lower_or_tied) / 2


def class_metrics(probabilities: Array, y: Array, least: int = 1, patients: Array | None = None) -> Metrics:
    """Return AUC, sensitivity and specificity, each if its classes have ``least`` patients.

    Of two classes, the second is the yes. Of more, they are the means over each class against the rest.
    """
    by_metric: dict[str, list[float]] = {"auc": [], "sensitivity": [], "specificity": []}
    predicted = probabilities.argmax(axis=1)
    is_binary = probabilities.shape[1] == 2
    positive_labels = [1] if is_binary else np.unique(y).tolist()
    for label in positive_labels:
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
            by_metric["auc"].append(rightly_ordered_pairs(probabilities[:, label], is_yes) / (yes * no))
    return {name: sum(values) / len(values) for name, values in by_metric.items() if values}


def class_sums(probabilities: Array, y: Array, least: int, patients: Array | None = None) -> dict[str, float]:
    """Return the counts and the histogram of the predictions for two classes.

    Rows with neighbouring predictions enter a bin together, in groups of at least ``least`` patients, so that no bin
    shows a single patient's outcome.
    """
    chance = probabilities[:, 1].astype(np.float64)
    is_yes = y == 1
    says_yes = probabilities.argmax(axis=1) == 1
    order = np.argsort(chance, kind="stable")
    group = _neighbour_groups(len(y), least, patients_of(patients, order))
    group_rows = np.bincount(group)
    group_yes = np.bincount(group, weights=is_yes[order])
    group_expected = np.bincount(group, weights=chance[order])
    bin_of_group = _bin_numbers(group_expected / group_rows)
    columns = [np.bincount(bin_of_group, weights=column) for column in (group_rows, group_yes, group_expected)]
    bins = [Bin(*row) for row in np.stack(columns, axis=1).tolist()]
    counts = {"yes": is_yes, "no": ~is_yes, "trueYes": is_yes & says_yes, "trueNo": ~is_yes & ~says_yes}
    sums = {name: float(flags.sum()) for name, flags in counts.items()}
    # Bins lose the order of their rows. This term restores it for the pairs within this client.
    sums["unbinned"] = rightly_ordered_pairs(chance, is_yes) - ordered_pairs(bins)
    for number in np.unique(bin_of_group).tolist():
        sums[f"n/{number}"] = bins[number].rows
        sums[f"y/{number}"] = bins[number].yes
        sums[f"p/{number}"] = bins[number].expected
    return sums


def _bin_numbers(probabilities: Array) -> Array:
    """Return the bin of each probability. The bins divide the log odds within ±`LOGIT_RANGE` evenly."""
    clipped = np.clip(probabilities, 1e-9, 1 - 1e-9)
    log_odds = np.log(clipped / (1 - clipped))
    position = (log_odds / LOGIT_RANGE + 1) * BINS / 2
    return np.asarray(np.clip(position, 0, BINS - 1).astype(int))


def _neighbour_groups(rows: int, least: int, patients: Array | None) -> Array:
    """Number runs of consecutive rows, each with at least ``least`` patients. The last one takes the rest."""
    if patients is None:
        group_count = max(rows // least, 1)
        return np.arange(rows) * group_count // rows
    groups = []
    complete = 0
    members = set()
    for patient in patients.tolist():
        groups.append(complete)
        members.add(patient)
        if len(members) >= least:
            complete += 1
            members.clear()
    last_complete = max(complete - 1, 0)
    return np.asarray(np.minimum(groups, last_complete))


def concordance_sums(risks: Array, y: Array) -> dict[str, float]:
    """Count the pairs in which one row has its event first, and those in which it also has the higher risk.

    Harrell et al., JAMA 247, 1982. A row that is censored at the time of an event outlives it; equal risks count half.
    ``|y|`` is the rank of a row's time, and ``y`` is negative if the row is censored.
    """
    is_censored = y < 0
    _, time_rank = np.unique(2 * np.abs(y) + is_censored, return_inverse=True)  # at equal times, events first
    place = time_rank.astype(np.int64)
    _, risk_rank = np.unique(risks, return_inverse=True)
    size = len(y)
    pairs = 0.0
    concordant = 0.0
    # Each pair is counted at the highest bit in which its places differ, which takes n log² n steps instead of n².
    # Rows that agree in all higher bits form a block, and this bit divides it into an earlier and a later half.
    for bit in range(int(place.max()).bit_length()):
        block_start = (place >> (bit + 1)) * size
        key = block_start + risk_rank  # sorts by block, and within a block by risk
        is_later = (place >> bit) & 1 == 1
        is_earlier_event = ~is_later & (y > 0)
        later_keys = np.sort(key[is_later])
        before_block = _count_below(later_keys, block_start[is_earlier_event])
        through_block = _count_below(later_keys, block_start[is_earlier_event] + size)
        lower_risk = _count_below(later_keys, key[is_earlier_event])
        lower_or_equal_risk = _count_below(later_keys, key[is_earlier_event] + 1)
        pairs = pairs + through_block - before_block
        concordant = concordant + (lower_risk + lower_or_equal_risk) / 2 - before_block
    return {"pairs": pairs, "concordant": concordant}


def _count_below(ascending: Array, limits: Array) -> float:
    """Count the values below each limit, and return the total."""
    return float(np.searchsorted(ascending, limits).sum())
