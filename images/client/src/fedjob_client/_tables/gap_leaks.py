"""Find a column whose gaps give the label away, such as the date of a death."""

import math
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.patients import (
    count_patients,
    usual_value,
)

EXPLAINED: Final = 0.8
"""The share of the variance of being filled in that the label has to explain. It leaves room for errors of entry."""
CHANCE: Final = 1e-9
"""A column that is filled in for only one class counts if that is less likely than this."""
FEWEST_PATIENTS: Final = 20


def gaps_tell_label(is_gap: Array, label: Array, cell: int, patients: Array | None) -> bool:
    """Return whether a row's label nearly follows from whether its cell is empty. Classes are integers from 0."""
    filled = count_patients(~is_gap, patients)
    empty = count_patients(is_gap, patients)
    if min(filled, empty) < cell or filled + empty < FEWEST_PATIENTS:
        return False
    if label.dtype.kind == "f":  # as with a length of stay that is 0 without an admission
        classes = (label != usual_value(label, None)).astype(int)
    else:
        classes = np.unique(label, return_inverse=True)[1]
    sizes = np.bincount(classes)
    if len(sizes) * cell > filled + empty:  # so many classes explain anything
        return False
    filled_shares = np.bincount(classes, ~is_gap) / sizes
    if filled_shares[classes].var() >= EXPLAINED * is_gap.var():
        return True
    sizes_with_values = sizes[filled_shares > 0]
    return len(sizes_with_values) == 1 and filled * math.log(sizes_with_values[0] / len(label)) < math.log(CHANCE)
