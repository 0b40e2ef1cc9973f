"""Convert a site's table to the arrays from which boosted trees grow: inputs, labels, and the bin of each value.

Trees neither scale inputs nor fill missing values. A site finds the bins once for a job: with the edges 40 and 60, the
ages 35, 60 and NaN have the bins 0, 2 and 3, since the last bin is for missing values.
"""

from typing import Final

import numpy as np

from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.algorithms._site import Rows
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import LOWEST, Bins
from fedjob_workloads._trees.boosting.running import compiled, map_in_threads, useful_threads

_HEAP: Final = np.concatenate([[0], *(np.arange((1 << level) - 1, 255, 2 << level) for level in range(7, -1, -1))])
"""The positions of 255 sorted edges as a binary search tree: 127, then 63 and 191, then 31, 95, 159 and 223, and so on.

Entry 0 is unused, so that the search goes from entry n to 2n or 2n + 1.
"""


def column_of(table: Rows, feature: Feature) -> Array:
    """Return an input as float32: a category is its position, and a missing value is NaN."""
    if feature.levels is not None:
        codes = table.codes(feature.key)
        return np.where(codes < 0, np.float32(np.nan), codes.astype(np.float32))
    with np.errstate(over="ignore"):
        values: Array = table.numbers(feature.key).astype(np.float32)
    if np.isinf(values).any():
        raise _too_large(f"column {feature.key!r}")
    return values


def labels_of(table: Rows, preparation: Preparation) -> Array:
    """Return the numbers, or the positions of the classes, as float64."""
    labels = np.array(table.outcome, dtype=np.float64)
    classes = len(preparation.classes)
    has_unknown_class = classes > 0 and not np.isin(labels, range(classes)).all()
    if np.isnan(labels).any() or has_unknown_class:
        raise AlgorithmError("a training row has no label, or one that the data check missed; start a new job")
    largest_float32 = -LOWEST
    if (np.abs(labels) > largest_float32).any():
        raise _too_large("the label")
    return labels


def bins_of(table: Rows, preparation: Preparation, bins: Bins, threads: int) -> Array:
    """Return the bins as ``(inputs, rows)``. Each is one byte, unless a column has more than 255 levels."""
    features = preparation.inputs
    kernels = compiled()
    out = np.empty((len(features), len(table)), np.uint8 if bins.sizes.max() <= 256 else np.uint16)

    def fill(column: int) -> None:
        values = column_of(table, features[column])
        missing_bin = int(bins.sizes[column]) - 1
        is_category = bins.levels[column] > 0
        if is_category:
            out[column] = np.fmin(values, missing_bin)  # fmin replaces NaN, and every level is lower
        else:
            edges = np.full(255, np.inf, np.float32)  # no value reaches the unused edges
            edges[: missing_bin - 1] = bins.edges_of(column)
            kernels.find_bins(values, edges[_HEAP], missing_bin, out[column])

    map_in_threads(fill, range(len(features)), useful_threads(threads, len(table)))
    return out


def _too_large(what: str) -> AlgorithmError:
    limit = "trees compute with float32, which ends at 3.4e38"
    return AlgorithmError(f"{what} has a number that is too large: {limit}; correct it, or use a larger unit")
