"""Check the state from which boosted trees continue, and prepare an empty forest for its first tree.

Aggregator and sites read each state with `forest_of` and `preparation_of`. In round 1, the aggregator runs
`prepare_first_round`, which yields queries and receives the sites' totals. It finds the edges that divide numbers into
bins, and:

- the base margin, every row's score before any tree. It is the mean label, or for 25 % events, log(1/3) = -1.1;
- the magnitude, a power of two above every gradient, which sets the unit of the integer sums.
"""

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
    classes = len(preparation.classes)
    weights = preparation.class_weights or ()
    if classes == 1:
        raise AlgorithmError("the label has only one class, so trees have nothing to learn; choose another label")
    are_weights_valid = len(weights) == classes and all(1e-30 <= weight <= 1e30 for weight in weights)
    if weights and not are_weights_valid:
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
    """Return the bits that a number of rows needs in the sums; raise `AlgorithmError` if these cannot hold it."""
    _check_rows(rows)
    return rows.bit_length()


def _check_rows(rows: int) -> None:
    most = (1 << MAX_ROW_BITS) - 1
    if not 0 < rows <= most:
        problem = f"the sites have {rows:,} training rows, and the exact sums of trees hold 1 to {most:,}"
        remedy = "use a sample of the rows" if rows > 0 else "use more rows"
        raise AlgorithmError(f"{problem}; {remedy}")


def find_magnitude(base_margin: Array) -> Generator[Query, Array, tuple[int, int]]:
    """Return a power of two that is above every error of a regression, and the number of rows."""
    counts = yield Magnitudes(base_margin).query()
    rows = int(counts.sum())
    _check_rows(rows)
    highest_with_rows = np.flatnonzero(counts)[-1]
    return MAGNITUDES[highest_with_rows], rows


def prepare_first_round(
    forest: Forest, preparation: Preparation, parameters: TreeParameters
) -> Generator[Query, Array, tuple[Forest, int]]:
    """Return an empty forest with its base margin, magnitude and edges, and the number of rows."""
    if preparation.classes:
        counts = yield Classes(len(preparation.classes)).query()
        rows = int(counts.sum())
        _check_rows(rows)
        base_margin = _log_shares(counts, preparation)
        magnitude = weights_magnitude(preparation)
    else:
        # With a prediction of 0, the errors are as large as the labels, which gives the unit for their sum.
        label_magnitude, rows = yield from find_magnitude(base_margin=np.zeros(1))
        label_sum = yield Labels(label_magnitude).query()
        base_margin = np.array([mean_label(label_sum, label_magnitude, rows)])
        magnitude, _ = yield from find_magnitude(base_margin)
    edges_by_input = yield from find_edges(forest.levels, parameters)
    forest = replace(
        forest,
        base_margin=base_margin,
        magnitude=np.array([magnitude]),
        edges=np.concatenate(edges_by_input),
        edge_counts=np.array([len(edges) for edges in edges_by_input]),
    )
    return forest, rows


def _log_shares(counts: Array, preparation: Preparation) -> Array:
    """Return the best constant margins. A class without training rows counts as half a row."""
    weights = (np.maximum(counts, 0.5) * (preparation.class_weights or 1.0)).tolist()
    total = math.fsum(weights)
    margins = [math.log(weight / total) for weight in weights]
    if len(margins) == 2:  # two classes have a single margin, the log odds of the second
        margins = [margins[1] - margins[0]]
    # In float32, as XGBoost has them; that also drops the last bits, in which libraries differ.
    return np.array(margins, np.float32).astype(np.float64)
