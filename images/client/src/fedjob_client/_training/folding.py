"""Add an update to exact sums at a host, with the aggregator's own arithmetic.

A host sums the updates of its many clients. Each update is clipped, rounded to integers, and added with its weight, as
the aggregator's rule says. With 30 scale bits, 0.25 at weight 40 adds ``40 * rint(0.25 * 2**30)``. Small updates are
folded together, as the rows of a matrix of shape (clients, values).
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

import numpy as np

from fedjob_client._training.encoding import EncodedUpdate, schema_of, weighted_values
from fedjob_protocol._numerics.accumulator import BLOCK_ELEMENTS, Accumulator, NumpyKernels, Sums, largest_value
from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.clipping import PIECE_ELEMENTS, clipping, fold_scaled
from fedjob_protocol._numerics.fixed_point import factor as scale
from fedjob_protocol._numerics.tensors import DType
from fedjob_protocol.aggregator_api import SumRule

MAX_STACKED: Final = PIECE_ELEMENTS
"""The most values of an update in such a matrix. The norm of a larger one is summed in pieces, with other rounding."""


def largest_of(update: EncodedUpdate) -> float:
    """Return the largest absolute value; infinity if one is not finite."""
    return max((largest_value(NumpyKernels(), values) for _, values in weighted_values(update)), default=0.0)


def clipping_of(update: EncodedUpdate, rule: SumRule) -> tuple[float, float | None]:
    """Return the factor that scales an update to the rule's norm, and its norm if it is above that."""
    if rule.clip_norm is None:
        return 1.0, None
    return clipping((values for _, values in weighted_values(update)), rule.clip_norm)


def fold_update(accumulator: Accumulator, update: EncodedUpdate, rule: SumRule, factor: float) -> None:
    """Add an update, scaled by the factor of `clipping_of`."""
    fold = partial(accumulator.fold, NumpyKernels(), scale_bits=rule.scale_bits, weight=rule.weight(update.examples))
    for begin, values in weighted_values(update):
        if factor < 1.0:
            fold_scaled(fold, begin, values, factor)
        else:
            fold(begin, values)


def stacked(updates: Sequence[EncodedUpdate]) -> Values | None:
    """Return the values of some updates as rows; ``None`` unless they are small and have the same weighted tensors."""
    first = updates[0]
    schema = schema_of(first)
    is_small = 0 < schema.elements <= MAX_STACKED
    if not is_small or any(spec.dtype is not DType.F32 for spec in schema.tensors):
        return None
    header = bytes(first.blocks[0])
    if any(bytes(update.blocks[0]) != header for update in updates):
        return None
    only_pieces = (next(weighted_values(update)) for update in updates)
    return np.array([values for _begin, values in only_pieces])


def clip_rows(rows: Values, rule: SumRule) -> list[float | None]:
    """Scale finite rows in place as `fold_update` would, and return the norms that were above the rule's."""
    limit = rule.clip_norm
    if limit is None:
        return [None] * len(rows)
    norms = np.sqrt(np.square(rows, dtype=np.float64).sum(axis=1))
    above = norms > limit
    rows[above] = rows[above] * (limit / norms[above, None])
    return [norm if norm > limit else None for norm in norms.tolist()]


def sum_of_rows(rows: Values, weights: Sequence[int], rule: SumRule) -> Sums:
    """Return the integers that `fold_update` would add for all rows, which have to fit into the sums."""
    total = np.zeros(rows.shape[1], np.int64)
    row_weights = np.array(weights, np.int64)
    rows_per_block = max(BLOCK_ELEMENTS // rows.shape[1], 1)
    for start in range(0, len(rows), rows_per_block):
        block = slice(start, start + rows_per_block)
        scaled = rows[block] * np.float64(scale(rule.scale_bits))
        np.rint(scaled, out=scaled)
        total += np.einsum("i,ij->j", row_weights[block], scaled.astype(np.int64))  # the weighted sum of the rows
    return total
