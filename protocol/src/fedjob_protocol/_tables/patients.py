"""Count the patients among some rows, for the limits of a site.

Everywhere, ``patients`` has a 64-bit hash of each row's patient. With ``None``, each row is another patient.
"""

from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

Array: TypeAlias = npt.NDArray[Any]

_ODD: Final = np.uint64(0x9E3779B97F4A7C15)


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
    """Return the number of patients who have each code from 0, as `numpy.bincount` does for rows."""
    if patients is not None:
        pairs = patients + codes.astype(np.uint64) * _ODD
        codes = codes[np.unique(pairs, return_index=True)[1]]
    return np.bincount(codes, minlength=minlength)


def patients_by_value(values: Array, patients: Array | None) -> Array:
    """Return the number of patients who have each distinct value, from the lowest value up."""
    if patients is None:
        return np.unique(values, return_counts=True)[1]
    return patients_by_code(np.unique(values, return_inverse=True)[1], patients)


def usual_value(values: Array, patients: Array | None) -> Any:
    """Return the value from which the fewest patients differ in any of their rows. There must be a row."""
    if patients is not None:
        _, first_rows, owners = np.unique(patients, return_index=True, return_inverse=True)
        first_values = values[first_rows]
        is_constant = np.bincount(owners, values != first_values[owners]) == 0
        if is_constant.any():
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

    It is rounded up to a power of two, so that it does not tell how many rows some patient has.
    """
    if patients is None or not has_repeats(patients):
        return least
    descending = np.sort(np.unique(patients, return_counts=True)[1])[::-1]
    return 1 << int(descending[: least - 1].sum()).bit_length()


def counted_unit(patients: Array | None) -> str:
    """Return the word for what a limit has counted."""
    return "rows" if patients is None else "patients"
