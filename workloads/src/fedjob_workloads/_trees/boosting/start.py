"""What trees start from: the state's forest, and before the first tree its base margin, units and bins."""

import math
from collections.abc import Generator
from dataclasses import replace

import numpy as np

from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError, Query, State
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.edges import find_edges
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.boosting.gradients import mean_label
from fedjob_workloads._trees.boosting.questions import Classes, Labels, Magnitudes
from fedjob_workloads._trees.boosting.units import MAGNITUDES, MAX_ROW_BITS, weights_magnitude
from fedjob_workloads._trees.parameters import TreeParameters


def preparation_of(state: State) -> Preparation:
    """Return the preparation of a state, if trees can be grown with it."""
    preparation = state.preparation
    if preparation is None or not preparation.inputs:
        raise AlgorithmError("trees need a table with a label and another column; set spec.data.name to table")
    classes, weights = len(preparation.classes), preparation.class_weights
    if classes == 1:
        raise AlgorithmError("the label has only one class, so trees have nothing to learn; choose another label")
    if weights and (len(weights) != classes or not all(1e-30 <= weight <= 1e30 for weight in weights)):
        raise AlgorithmError("trees need a weight from 1e-30 to 1e30 for each class; correct classWeights")
    return preparation


def forest_of(state: State) -> Forest:
    """Return the model of a state."""
    remedy = "start from trees that were grown on a table with the same columns and classes, or from none"
    try:
        forest = Forest.of(state.model)
    except ValueError as error:
        raise AlgorithmError(f"{error}; {remedy}") from None
    if not forest.fits(preparation_of(state)):
        raise AlgorithmError(f"the trees have other inputs or classes than the table; {remedy}")
    return forest


def row_bits_for(rows: int) -> int:
    """Return the bits that a number of rows needs in a cell."""
    if not 0 < rows < 1 << MAX_ROW_BITS:
        found = (
            f"the sites have {rows:,} training rows, and the exact sums of trees hold 1 to {(1 << MAX_ROW_BITS) - 1:,}"
        )
        raise AlgorithmError(f"{found}; use {'a sample of the' if rows > 0 else 'more'} rows")
    return rows.bit_length()


def find_magnitude(base_margin: Array) -> Generator[Query, Array, tuple[int, int]]:
    """Return a power of two that is above every error of a regression, and the number of rows."""
    counts = yield Magnitudes(base_margin).query()
    row_bits_for(rows := int(counts.sum()))
    return MAGNITUDES[np.flatnonzero(counts)[-1]], rows


def started(
    forest: Forest, preparation: Preparation, parameters: TreeParameters
) -> Generator[Query, Array, tuple[Forest, int]]:
    """Return an empty forest with its base margin, magnitude and edges, and the number of rows."""
    if preparation.classes:
        counts = yield Classes(len(preparation.classes)).query()
        row_bits_for(rows := int(counts.sum()))
        base_margin, magnitude = _log_shares(counts, preparation), weights_magnitude(preparation)
    else:
        magnitude, rows = yield from find_magnitude(np.zeros(1))
        base_margin = np.array([mean_label((yield Labels(magnitude).query()), magnitude, rows)])
        magnitude, _ = yield from find_magnitude(base_margin)
    edges = yield from find_edges(forest.levels, parameters)
    found = {"edges": np.concatenate(edges), "edge_counts": np.array([len(own) for own in edges])}
    return replace(forest, base_margin=base_margin, magnitude=np.array([magnitude]), **found), rows


def _log_shares(counts: Array, preparation: Preparation) -> Array:
    """Return the best constant margins. A class without training rows counts as half a row."""
    weighted = (np.maximum(counts, 0.5) * (preparation.class_weights or 1.0)).tolist()
    logs = [math.log(each / math.fsum(weighted)) for each in weighted]
    # In float32, as XGBoost has them; that also drops the last bits, in which libraries differ.
    return np.array(logs if len(logs) > 2 else [logs[1] - logs[0]], np.float32).astype(np.float64)
