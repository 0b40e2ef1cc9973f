"""Count the patients among some rows, for the limits of a site.

A site's limits protect patients, not rows: ten visits of one patient are no group of ten. So the rules on disclosure
count through these functions. Everywhere, ``patients`` has a 64-bit hash of each row's patient, from the column that
``data.parameters.group`` names. With ``None``, each row is another patient.
"""

from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

Array: TypeAlias = npt.NDArray[Any]

_ODD: Final = np.uint64(0x9E3779B97F4A7C15)
"""A multiplier that spreads small codes over 64 bits, so that a patient's hash plus a code identifies the pair."""


def patients_of(patients: Array | None, rows: Any) -> Array | None:
    """Return the patients of some rows, given as positions or as a flag for each row."""
    return None if patients is None else patients[rows]


def patient_total(rows: int, patients: Array | None) -> int:
    """Return the number of patients in all rows."""
    return rows if patients is None else len(np.unique(patients))


def has_repeats(patients: Array | None) -> bool:
    """Return whether some patient has several rows."""
    return patients is not None and len(np.unique(patients)) < len(patients)


def count_patients(flags: Array, patients: Array | None) -> int:
    """Return the number of patients who have a flagged row."""
    return patient_total(int(np.count_nonzero(flags)), patients_of(patients, flags))


def patients_by_code(codes: Array, patients: Array | None, minlength: int = 0) -> Array:
    """Return the number of patients who have each code from 0, as `numpy.bincount` does for rows.

    The codes [0, 0, 1, 1] of the patients [A, A, A, B] give [1, 2]: a patient counts once for each of their codes.
    """
    if patients is not None:
        pairs = patients + codes.astype(np.uint64) * _ODD
        _, first_rows = np.unique(pairs, return_index=True)
        codes = codes[first_rows]
    return np.bincount(codes, minlength=minlength)


def patients_by_value(values: Array, patients: Array | None) -> Array:
    """Return the number of patients who have each distinct value, from the lowest value up."""
    if patients is None:
        _, counts = np.unique(values, return_counts=True)
        return counts
    _, codes = np.unique(values, return_inverse=True)
    return patients_by_code(codes, patients)


def usual_value(values: Array, patients: Array | None) -> Any:
    """Return the value from which the fewest patients differ in any of their rows. There must be a row.

    For the values [7, 7, 7, 0, 0] of the patients [A, A, A, B, C], it is 0.
    """
    if patients is not None:
        _, first_rows, patient_of_row = np.unique(patients, return_index=True, return_inverse=True)
        first_values = values[first_rows]
        has_changed = values != first_values[patient_of_row]
        is_constant = np.bincount(patient_of_row, weights=has_changed) == 0
        if is_constant.any():  # a patient with several values differs from any value
            values = first_values[is_constant]
    distinct, counts = np.unique(values, return_counts=True)
    return distinct[counts.argmax()]


def differing_patients(values: Array, patients: Array | None) -> int:
    """Return the number of patients who have another value than the usual one."""
    if not len(values):
        return 0
    return count_patients(values != usual_value(values, patients), patients)


def rows_for_patients(least: int, patients: Array | None) -> int:
    """Return a number of rows that always belong to ``least`` patients or more.

    If the two patients with the most rows have 6 and 4, any 11 rows belong to three. That is rounded up to a power of
    two, here 16, so that it does not tell how many rows some patient has.
    """
    if patients is None or not has_repeats(patients):
        return least
    _, row_counts = np.unique(patients, return_counts=True)
    descending = np.sort(row_counts)[::-1]
    most_rows_of_fewer = int(descending[: least - 1].sum())
    return 1 << most_rows_of_fewer.bit_length()  # the next power of two above it


def counted_unit(patients: Array | None) -> str:
    """Return the word for what a limit has counted."""
    return "rows" if patients is None else "patients"
