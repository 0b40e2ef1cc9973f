"""Find groups that are so small that a sum or an update shows their rows."""

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.patients import differing_patients, patients_by_value


def singles_out(values: Array, cell: int, patients: Array | None) -> bool:
    """Return whether few patients have some code, or differ from the usual number."""
    if values.dtype.kind == "f":
        return 0 < differing_patients(values, patients) < cell
    counts = patients_by_value(values, patients)
    return len(counts) > 1 and bool(counts.min() < cell)
