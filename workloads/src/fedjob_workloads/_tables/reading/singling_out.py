"""The test for small groups: whether a column sets so few patients apart that a sum or an update would show them.

A site applies it to the columns that a job uses; ``cell`` is its policy's ``minCell``. With a limit of 5, a category
that only two patients have fails, and so does a number that is 0 for all but two.
"""

from collections.abc import Iterable

from fedjob_client._datasets.offer import small_groups_rule
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import differing_patients, patients_by_value


def singles_out(values: Array, cell: int, patients: Array | None) -> bool:
    """Return whether few patients have some category (integers), or differ from the most common value (floats)."""
    are_measurements = values.dtype.kind == "f"
    if are_measurements:
        return 0 < differing_patients(values, patients) < cell
    counts = patients_by_value(values, patients)
    return len(counts) > 1 and bool(counts.min() < cell)


def small_groups_error(keys: Iterable[str], cell: int, unit: str) -> RefusedError:
    """Return the refusal of some columns of the data set ``csv``."""
    rule = small_groups_rule(keys, cell, unit)
    return RefusedError(f"{rule}; use other columns, or state the exception in the site's policy")
