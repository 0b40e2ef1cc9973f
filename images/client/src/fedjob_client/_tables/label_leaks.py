"""Detect target leakage: an input that gives the label away, so that a model would look perfect and be useless.

A column can leak by its values, as a copy of the label does, or by being filled in at all, as the date of a death
does. The survey sends one flag for each column, and none that would describe fewer than ``min_cell`` patients.
Classes and categories are integers from 0; numbers are floats.
"""

import math
from typing import Final

import numpy as np

from fedjob_client._tables.cells import cells_of
from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients, differing_patients, usual_value
from fedjob_protocol._tables.summary import Leak

LEAK_ROWS: Final = 20
"""The fewest rows or patients for a finding. With fewer, a column may agree with the label by chance."""
FIRST_ROWS: Final = 500
"""The number of rows that are tested first. They rule out most findings, so that few columns are scanned."""
EXPLAINED: Final = 0.8
"""The share of the variance of being filled in that the label has to explain. It leaves room for errors of entry."""
CHANCE: Final = 1e-9
"""A column that is filled in for only one class counts if that is less likely than this."""


def value_leak(values: Array, labels: Array, min_cell: int, patients: Array | None) -> Leak | None:
    """Return how far values, none of them missing, tell the labels; ``None`` if the rows cannot show it."""
    if patients is not None:
        if differing_patients(labels, patients) < min_cell:
            return None
        # With repeated rows, any number that the rows of a patient share would seem to determine the label.
        _, distinct_rows = np.unique(cells_of([patients, values, labels]), return_index=True)
        values = values[distinct_rows]
        labels = labels[distinct_rows]
    if len(values) < max(LEAK_ROWS, 2 * min_cell):
        return None
    if _relation(values[:FIRST_ROWS], labels[:FIRST_ROWS], min_cell) is Leak.NONE:
        return Leak.NONE
    return _relation(values, labels, min_cell)


def missing_values_leak(is_missing: Array, labels: Array, min_cell: int, patients: Array | None) -> bool:
    """Return whether a row's label nearly follows from whether its value is missing."""
    filled = count_patients(~is_missing, patients)
    empty = count_patients(is_missing, patients)
    if min(filled, empty) < min_cell or filled + empty < LEAK_ROWS:
        return False
    if labels.dtype.kind == "f":  # as with a length of stay that is 0 without an admission
        classes = (labels != usual_value(labels, None)).astype(int)
    else:
        _, classes = np.unique(labels, return_inverse=True)
    class_sizes = np.bincount(classes)
    if len(class_sizes) * min_cell > filled + empty:  # so many classes explain anything
        return False
    filled_shares = np.bincount(classes, weights=~is_missing) / class_sizes
    if filled_shares[classes].var() >= EXPLAINED * is_missing.var():
        return True
    sizes_with_values = class_sizes[filled_shares > 0]
    if len(sizes_with_values) != 1:
        return False
    log_probability = filled * math.log(sizes_with_values[0] / len(labels))
    return log_probability < math.log(CHANCE)


def _relation(values: Array, labels: Array, min_cell: int) -> Leak | None:
    """Return how far the values tell the labels; ``None`` if one of the two hardly varies."""
    levels, level_codes = np.unique(values, return_inverse=True)
    classes, class_codes = np.unique(labels, return_inverse=True)
    minority_rows = len(labels) - np.bincount(class_codes).max()
    if len(levels) < 2 or minority_rows < max(min_cell, LEAK_ROWS // 4):
        return None
    pairs = np.unique(level_codes * len(classes) + class_codes)
    determines_label = len(pairs) == len(levels)
    if determines_label and 4 * len(levels) <= len(values):  # values that never recur determine anything
        return Leak.REPEATS if len(levels) == len(classes) else Leak.SEPARATES
    if values.dtype.kind != "f":
        return Leak.NONE
    if labels.dtype.kind == "f":
        return _linear_relation(values, labels)
    # If thresholds separate the classes, each class is one run in the order of the values.
    class_changes = np.count_nonzero(np.diff(class_codes[np.argsort(values)]))
    if determines_label and class_changes < len(classes):
        return Leak.SEPARATES
    return Leak.NONE


def _linear_relation(values: Array, labels: Array) -> Leak:
    with np.errstate(all="ignore"):
        unexplained = 1 - abs(np.corrcoef(values, labels)[0, 1])
    if unexplained < 1e-12:
        return Leak.REPEATS
    if unexplained < 1e-4:
        return Leak.SEPARATES
    return Leak.NONE
