"""Turn two evaluations into the figures that leave a site. Pure.

With ``training.localBaseline``, a client evaluates the federated model and the one that it has trained alone on the
same examples. The figures are their metrics with intervals, confusion matrices and ROC curves. ``least`` is the site's
smallest permitted count of patients: no cell and no step of a curve may stand for fewer. ``patients`` has the patient
of each example. It is ``None`` if each example counts alone, and empty if the patients cannot be assigned to them.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_client._baseline.intervals import Intervals, of_aucs, of_means, of_shares
from fedjob_client._baseline.outcomes import Outcomes
from fedjob_client._models.ranking import rightly_ordered_pairs
from fedjob_client.trainer import Array
from fedjob_protocol._codes.metric_names import is_loss
from fedjob_protocol._numerics.patients import (
    count_patients,
    patients_by_code,
    rows_for_patients,
)
from fedjob_protocol._records.local_baseline import (
    MAX_CLASSES,
    MAX_COMPARED_METRICS,
    MAX_ROC_STEPS,
    ComparedMetric,
    Confusions,
    Roc,
    Rocs,
    coarsened,
)

_LARGEST: Final = 1e99
"""Larger metrics count as not finite."""
_MAIN_METRICS: Final = ("loss", "accuracy", "auc", "concordance")
_CLASS_BY_RATE: Final = {"sensitivity": 1, "specificity": 0}
"""Each of these rates is the accuracy within one class."""


@dataclass(frozen=True, slots=True)
class Evaluated:
    """One model on the held-out examples."""

    metrics: Mapping[str, float]
    outcomes: Outcomes

    def values(self, name: str) -> Array | None:
        """Return each example's value of a metric, if their mean is what the trainer has reported."""
        values = self.outcomes.values.get(name)
        weights = self.outcomes.weights
        if name in _CLASS_BY_RATE and self.outcomes.classes == 2:
            is_in_class = self.outcomes.y == _CLASS_BY_RATE[name]
            values = self.outcomes.values["accuracy"][is_in_class]
        if values is None or not len(values) or name not in self.metrics or not np.isfinite(values).all():
            return None
        mean = float(np.average(values, weights=weights))
        return values if math.isclose(mean, self.metrics[name], rel_tol=1e-4, abs_tol=1e-6) else None

    @property
    def is_classified(self) -> bool:
        """True if the outcomes have the classes that the trainer predicts."""
        name = "accuracy" if "accuracy" in self.metrics else "loss"
        return self.outcomes.predicted is not None and self.values(name) is not None


def compared_metrics(
    federated: Evaluated, alone: Evaluated, least: int, groups: Array | None = None
) -> dict[str, ComparedMetric]:
    """Compare the metrics that both have. ``groups`` has the patient of each example, if some have several."""
    names = [name for name, value in federated.metrics.items() if abs(value) <= _LARGEST]
    names = [name for name in names if abs(alone.metrics.get(name, math.inf)) <= _LARGEST]
    if _has_small_cell(alone.outcomes, least, groups):  # the rates would tell the cells that its confusion matrix hides
        names = [name for name in names if name not in _CLASS_BY_RATE]
    names.sort(key=lambda name: not (name in _MAIN_METRICS or is_loss(name)))  # main metrics and losses first
    compared = {}
    for name in names[:MAX_COMPARED_METRICS]:
        intervals = _intervals(name, federated, alone, groups) if _are_paired(federated, alone) else Intervals()
        compared[name] = ComparedMetric(
            federated=federated.metrics[name],
            alone=alone.metrics[name],
            federated_interval=intervals.first,
            alone_interval=intervals.second,
            difference_interval=intervals.difference,
        )
    return compared


def _has_small_cell(outcomes: Outcomes, least: int, patients: Array | None) -> bool:
    """Return whether the confusion matrix of two classes may have a cell with some, but too few, patients."""
    if outcomes.y is None or outcomes.classes != 2:
        return False
    if _are_unassigned(patients):
        return True
    cells = 2 * outcomes.y + outcomes.predicted
    return any(0 < count < least for count in patients_by_code(cells, patients))


def _are_unassigned(patients: Array | None) -> bool:
    return patients is not None and not len(patients)


def _are_paired(federated: Evaluated, alone: Evaluated) -> bool:
    """Return whether both models seem to have seen the same examples in the same order."""
    one = federated.outcomes
    other = alone.outcomes
    return all(np.array_equal(getattr(one, name), getattr(other, name)) for name in ("y", "weights", "classes"))


def _intervals(name: str, federated: Evaluated, alone: Evaluated, groups: Array | None) -> Intervals:
    one = federated.outcomes
    other = alone.outcomes
    if name == "auc" and one.scores is not None and other.scores is not None:
        if groups is None and _has_auc(federated) and _has_auc(alone):  # the intervals assume independent examples
            return of_aucs(one.scores, other.scores, np.asarray(one.y == 1))
        return Intervals()
    first = federated.values(name)
    second = alone.values(name)
    if first is None or second is None or len(first) != len(second):
        return Intervals()
    if groups is not None and len(groups) != len(first):
        return Intervals()
    are_shares = bool(np.isin(first, (0, 1)).all() and np.isin(second, (0, 1)).all())
    if are_shares and groups is None and one.weights is None:
        return of_shares(first == 1, second == 1)
    return of_means(first, second, one.weights, groups, high=1 if name == "accuracy" else math.inf)


def _has_auc(model: Evaluated) -> bool:
    """Return whether the trainer's AUC is that of the scores, and not a mean over batches."""
    scores = model.outcomes.scores
    is_yes = np.asarray(model.outcomes.y == 1)
    assert scores is not None
    auc = rightly_ordered_pairs(scores, is_yes) / max(is_yes.sum() * (~is_yes).sum(), 1)
    return math.isclose(auc, model.metrics["auc"], abs_tol=1e-4)


def confusions(federated: Evaluated, alone: Evaluated, least: int, patients: Array | None = None) -> Confusions | None:
    """Return the matrices of two classifiers, without the cells of fewer than ``least`` patients."""
    classes = federated.outcomes.classes
    are_comparable = federated.is_classified and alone.is_classified and _are_paired(federated, alone)
    if not are_comparable or classes > MAX_CLASSES or _are_unassigned(patients):
        return None

    def matrix(outcomes: Outcomes) -> list[list[int]]:
        assert outcomes.y is not None
        cells = outcomes.y * classes + outcomes.predicted
        counts = np.bincount(cells, minlength=classes**2)
        counts[patients_by_code(cells, patients, classes**2) < least] = 0  # so small cells look like empty ones
        return [[int(count) for count in row] for row in counts.reshape(classes, classes)]

    return Confusions(
        federated=coarsened(matrix(federated.outcomes), least),
        alone=coarsened(matrix(alone.outcomes), least),
        min_cell=least,
    )


def rocs(federated: Evaluated, alone: Evaluated, least: int, patients: Array | None = None) -> Rocs | None:
    """Return the curves of two classifiers with two classes, if each class has ``least`` patients."""
    one = federated.outcomes
    other = alone.outcomes
    if one.scores is None or other.scores is None or not _are_paired(federated, alone) or _are_unassigned(patients):
        return None
    is_yes = np.asarray(one.y == 1)
    fewest = min(count_patients(is_yes, patients), count_patients(~is_yes, patients))
    if not (federated.is_classified and alone.is_classified) or fewest < least:
        return None
    step = rows_for_patients(least, patients)  # so many examples always include enough patients
    return Rocs(federated=_roc(one.scores, is_yes, step), alone=_roc(other.scores, is_yes, step), min_cell=least)


def _roc(scores: Array, is_yes: Array, least: int) -> Roc:
    """Return the false and true positive rates at thresholds that fall from the highest score."""
    _, rank = np.unique(-scores, return_inverse=True)
    false_positives = np.bincount(rank, ~is_yes).cumsum().astype(int).tolist()
    true_positives = np.bincount(rank, is_yes).cumsum().astype(int).tolist()
    num_no = false_positives[-1]
    num_yes = true_positives[-1]
    corners = _corners(list(zip(false_positives, true_positives, strict=True)), least)
    return tuple((round(false / num_no, 3), round(true / num_yes, 3)) for false, true in corners)


def _corners(counts: list[tuple[int, int]], least: int) -> Iterator[tuple[int, int]]:
    """Yield the numbers of no and yes above some thresholds, of which no two differ by a small count."""

    def is_safe_step(lower: tuple[int, int], upper: tuple[int, int]) -> bool:
        return not any(0 < more - fewer < least for fewer, more in zip(lower, upper, strict=True))

    last = (0, 0)
    end = counts[-1]
    yield last
    for corner in counts[:-1]:
        is_far = (sum(corner) - sum(last)) * MAX_ROC_STEPS >= sum(end)
        if is_far and is_safe_step(last, corner) and is_safe_step(corner, end):
            last = corner
            yield corner
    yield end
