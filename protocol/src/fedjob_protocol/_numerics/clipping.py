"""Limit the L2 norm of an update before it is added to a round's sums.

With the limit 1, the update (3, 4) has the norm 5, and is added as (0.6, 0.8). The aggregator clips single uploads, and
a host clips those that it adds itself. Both use these functions, so the model has the same bits.
"""

import math
from collections.abc import Callable, Iterable
from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Values

PIECE_ELEMENTS: Final = 1 << 16
"""Elements whose squares are summed at a time."""


def sum_of_squares(values: Iterable[Values]) -> float:
    """Return the sum of the squares of all values. `math.fsum` is exact, so the order of the pieces changes no bit."""
    return math.fsum(
        float(np.square(piece[begin : begin + PIECE_ELEMENTS], dtype=np.float64).sum())
        for piece in values
        for begin in range(0, piece.size, PIECE_ELEMENTS)
    )


def clipping(values: Iterable[Values], limit: float | None) -> tuple[float, float | None]:
    """Return the factor that scales an update down to ``limit``, and its original norm; ``None`` if it is not clipped.

    The factor is 1 / max(1, norm / limit): Sun et al., "Can You Really Backdoor Federated Learning?", 2019, "norm
    thresholding of updates".
    """
    if limit is None:
        return 1.0, None
    norm = math.sqrt(sum_of_squares(values))
    if norm <= limit:
        return 1.0, None
    return limit / norm, norm


def fold_scaled(fold: Callable[[int, Values], None], begin: int, values: Values, factor: float) -> None:
    """Scale values, round them to float32, and pass each piece to ``fold`` with its index, counted from ``begin``."""
    for offset in range(0, values.size, PIECE_ELEMENTS):
        scaled = values[offset : offset + PIECE_ELEMENTS].astype(np.float64) * factor
        fold(begin + offset, scaled.astype(np.float32))
