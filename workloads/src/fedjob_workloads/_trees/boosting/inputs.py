"""At a site: its table as the numbers that trees read."""

from typing import Final

import numpy as np

from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.algorithms._site import Rows
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.bins import LOWEST, Bins
from fedjob_workloads._trees.boosting.running import compiled, each, worthwhile

_HEAP: Final = np.concatenate([[0], *(np.arange((1 << level) - 1, 255, 2 << level) for level in range(7, -1, -1))])
"""The order of 255 edges in which the middle one is at 1, and those that halve its halves are at 2n and 2n + 1."""


def column_of(table: Rows, feature: Feature) -> Array:
    """Return an input as float32: a category is its position, and a gap is NaN."""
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
    if np.isnan(labels).any() or (classes and not np.isin(labels, range(classes)).all()):
        raise AlgorithmError("a training row has no label, or one that the survey lacks; start a new job")
    if (np.abs(labels) > -LOWEST).any():
        raise _too_large("the label")
    return labels


def bins_of(table: Rows, preparation: Preparation, bins: Bins, threads: int) -> Array:
    """Return the bin of each input and row. It is one byte, unless a column has more than 255 levels."""
    features, kernels = preparation.inputs, compiled()
    out = np.empty((len(features), len(table)), np.uint8 if bins.sizes.max() <= 256 else np.uint16)

    def fill(column: int) -> None:
        values, gap = column_of(table, features[column]), int(bins.sizes[column]) - 1
        if bins.levels[column]:
            out[column] = np.fmin(values, gap)
        else:
            edges = np.full(255, np.inf, np.float32)
            edges[: gap - 1] = bins.edges_of(column)
            kernels.find_bins(values, edges[_HEAP], gap, out[column])

    each(fill, range(len(features)), worthwhile(threads, len(table)))
    return out


def _too_large(what: str) -> AlgorithmError:
    limit = "trees compute with float32, which ends at 3.4e38"
    return AlgorithmError(f"{what} has a number that is too large: {limit}; correct it, or use a larger unit")
