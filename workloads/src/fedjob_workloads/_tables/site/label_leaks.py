"""Detect target leakage: an input that gives the label away, so that a model would look perfect and be useless.

A column can leak by its values, as a copy of the label does, or by being filled in at all, as the date of a death
does. The survey sends one flag for each column, and none that would describe fewer than ``min_cell`` patients.
A column *repeats* the label if each follows from the other, and *separates* it if the label (nearly) follows from the
column. Classes and categories are integers from 0; numbers are floats. ``patients`` has the patient of each row.
"""

import math
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients, differing_patients, usual_value
from fedjob_protocol._tables.summary import Leak
from fedjob_workloads._tables.site.cells import cells_of

LEAK_ROWS: Final = 20
"""The fewest rows or patients for a finding. With fewer, a column may agree with the label by chance."""
FIRST_ROWS: Final = 500
"""The number of rows that are tested first. They rule out most findings, so that few columns are scanned."""
EXPLAINED: Final = 0.8
"""The least R² of "this cell is filled in" on the label, for a finding. Being below 1, it allows for entry errors."""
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
    if _are_numbers(labels):  # split them into the usual one and the rest, as a length of stay into 0 and more
        classes = (labels != usual_value(labels, None)).astype(int)
    else:
        _, classes = np.unique(labels, return_inverse=True)
    class_sizes = np.bincount(classes)
    has_tiny_classes = len(class_sizes) * min_cell > filled + empty
    if has_tiny_classes:  # they would explain any pattern of missing values
        return False
    filled_shares = np.bincount(classes, weights=~is_missing) / class_sizes
    explained_variance = filled_shares[classes].var()
    if explained_variance >= EXPLAINED * is_missing.var():
        return True
    sizes_with_values = class_sizes[filled_shares > 0]
    if len(sizes_with_values) != 1:
        return False
    # All values lie in one class. By chance, that happens with the probability class_share ** filled.
    class_share = sizes_with_values[0] / len(labels)
    log_probability = filled * math.log(class_share)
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
    do_values_recur = 4 * len(levels) <= len(values)  # values that never recur would determine any label
    if determines_label and do_values_recur:
        return Leak.REPEATS if len(levels) == len(classes) else Leak.SEPARATES
    if not _are_numbers(values):
        return Leak.NONE
    if _are_numbers(labels):
        return _linear_relation(values, labels)
    # If thresholds separate the classes, each class is one run in the order of the values.
    class_changes = np.count_nonzero(np.diff(class_codes[np.argsort(values)]))
    if determines_label and class_changes < len(classes):
        return Leak.SEPARATES
    return Leak.NONE


def _are_numbers(values: Array) -> bool:
    return values.dtype.kind == "f"


def _linear_relation(values: Array, labels: Array) -> Leak:
    with np.errstate(all="ignore"):
        correlation = np.corrcoef(values, labels)[0, 1]
        unexplained = 1 - abs(correlation)
    if unexplained < 1e-12:
        return Leak.REPEATS
    if unexplained < 1e-4:
        return Leak.SEPARATES
    return Leak.NONE
