"""Boosted trees in floats, on pooled rows, by trying every split. Only the edges come from the code under test."""

from collections.abc import Iterator

import numpy as np

from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.parameters import TreeParameters
from tests.unit.workloads.trees.boosting.sites import Table


def training_margins(table: Table, edges: list[Array], rounds: int, parameters: TreeParameters) -> Array:
    labels, classes = table.outcome, table.classes
    weights = np.array(table.weights)[labels.astype(int)] if table.weights else np.ones(len(labels))
    targets = labels[:, None] == np.arange(classes) if classes > 2 else labels[:, None]
    mean = np.average(targets, axis=0, weights=weights)
    base = np.log(mean) if classes > 2 else np.log(mean / (1 - mean)) if classes else mean
    margins = np.tile(base, (len(labels), 1))
    for _ in range(rounds):
        if classes:
            predicted = np.exp(margins) / (np.exp(margins).sum(axis=1, keepdims=True) + (classes == 2))
            curvatures = predicted * (1 - predicted) * (2 if classes > 2 else 1)
        else:
            predicted, curvatures = margins, np.ones_like(margins)
        pairs = np.stack([predicted - targets, curvatures], axis=2) * weights[:, None, None]
        leaves = [_tree(table, edges, pairs[:, at], parameters.depth, parameters) for at in range(margins.shape[1])]
        margins = margins + np.column_stack(leaves)
    return margins


def _tree(table: Table, edges: list[Array], pairs: Array, depth: int, parameters: TreeParameters) -> Array:
    def score(rows: Array) -> float:
        gradient, curvature = pairs[rows].sum(axis=0)
        return float(gradient**2 / (curvature + parameters.l2))

    best, highest = None, score(np.arange(len(table)))
    for left in _candidates(table, edges, pairs, parameters.l2) if depth else ():
        if min(left.sum(), (~left).sum()) >= parameters.min_leaf_rows and score(left) + score(~left) > highest + 1e-9:
            best, highest = left, score(left) + score(~left)
    values = np.full(len(table), -parameters.learning_rate * pairs[:, 0].sum() / (pairs[:, 1].sum() + parameters.l2))
    for side in () if best is None else (best, ~best):
        values[side] = _tree(table.take(side), edges, pairs[side], depth - 1, parameters)
    return values


def _candidates(table: Table, edges: list[Array], pairs: Array, l2: float) -> Iterator[Array]:
    for column, values in enumerate(table.x.astype(np.float32).T):
        gaps = np.isnan(values)
        if column in table.levels:
            sums = {level: pairs[values == level].sum(axis=0) for level in np.unique(values[~gaps])}
            order = [level for _, level in sorted((own[0] / (own[1] + l2), level) for level, own in sums.items())]
            sides = [np.isin(values, order[:count]) for count in range(len(order))]
        else:
            sides = [values < edge for edge in (-np.inf, *edges[column])]
        yield from sides
        yield from (side | gaps for side in sides)
