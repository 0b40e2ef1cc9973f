"""Find groups that are so small that a sum or an update shows their rows."""

import numpy as np

from fedjob_client.data.dataset import Array


def singles_out(values: Array, cell: int) -> bool:
    """Return whether few rows have some code, or differ from the usual number."""
    counts = np.unique(values, return_counts=True)[1]
    return len(counts) > 1 and bool((len(values) - counts.max() if values.dtype.kind == "f" else counts.min()) < cell)
