"""The test for small groups: whether a column sets so few patients apart that a sum or an update would show them.

A site applies it to the columns that a job uses; ``cell`` is its policy's ``minCell``. With a limit of 5, a category
that only two patients have fails, and so does a number that is 0 for all but two.
"""

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import differing_patients, patients_by_value


def singles_out(values: Array, cell: int, patients: Array | None) -> bool:
    """Return whether few patients have some category (integers), or differ from the most common value (floats)."""
    are_measurements = values.dtype.kind == "f"
    if are_measurements:
        return 0 < differing_patients(values, patients) < cell
    counts = patients_by_value(values, patients)
    return len(counts) > 1 and bool(counts.min() < cell)
