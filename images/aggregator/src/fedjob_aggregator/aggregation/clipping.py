"""Measure the norm of an update, and fold it scaled down."""

import math
from collections.abc import Callable, Iterable

import numpy as np

from fedjob_aggregator.aggregation.accumulator import Values
from fedjob_aggregator.aggregation.elements import PIECE_ELEMENTS


def sum_of_squares(values: Iterable[Values]) -> float:
    """Return the exact sum of the squares of pieces: it has the same bits in any order and wherever they are staged."""
    return math.fsum(
        float(np.square(piece[begin : begin + PIECE_ELEMENTS], dtype=np.float64).sum())
        for piece in values
        for begin in range(0, piece.size, PIECE_ELEMENTS)
    )


def fold_scaled(fold: Callable[[int, Values], None], begin: int, values: Values, factor: float) -> None:
    """Fold values that are scaled and rounded to float32 first."""
    for at in range(0, values.size, PIECE_ELEMENTS):
        scaled = values[at : at + PIECE_ELEMENTS].astype(np.float64) * factor
        fold(begin + at, scaled.astype(np.float32))
