"""Add an update to exact sums at a host or a party, with the aggregator's own arithmetic."""

from functools import partial

from fedjob_client.local.encoding import EncodedUpdate, weighted_values
from fedjob_protocol.accumulator import Accumulator, NumpyKernels, largest_value
from fedjob_protocol.aggregator_api import SumRule
from fedjob_protocol.clipping import clipping, fold_scaled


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
