"""Find the tensors of an update whose steps are too small for the aggregator's sums or the model's type."""

from typing import Final

import numpy as np

from fedjob_client.trainer import Array, Params
from fedjob_protocol.aggregator_api import SCALE_BITS

TOLERANCE: Final = 0.01
"""Share of a tensor's largest step that rounding may change."""
SAMPLE: Final = 256
"""Elements that clear most tensors, so that a large model is not read once more."""
NOISE: Final = 100
"""Steps below this many roundings of the update's largest one stem from a gradient that is zero in theory."""
CONVERGED: Final = 1e-6
"""After round 1, an error below this share of a tensor's values only shows that the training has converged."""
GRID: Final = 2.0**-SCALE_BITS
BLOCK: Final = 1 << 16
"""Elements that are rounded at a time, which needs several copies of them."""


def rounded_away(delta: Params, base: Params, round_number: int) -> list[str]:
    """Return the tensors that lose a real part of their change."""
    suspects = [name for name in delta if _may_lose(_sample(delta[name]), _sample(base[name]))]
    largest = max(map(_largest, delta.values())) if suspects else 0.0
    found = []
    for name in suspects:
        steps, values = delta[name], base[name]
        error, step = max(map(_error, _blocks(steps), _blocks(values))), _largest(steps)
        is_real = step > NOISE * float(np.finfo(values.dtype).eps) * largest
        if is_real and error > TOLERANCE * step and (round_number == 1 or error > CONVERGED * _largest(values)):
            found.append(name)
    return found


def may_lose(stacked: Array, base: Array) -> Array:
    """Return for each of the stacked updates of one tensor whether `rounded_away` has to look at it."""
    samples = stacked.reshape(len(stacked), base.size)[:, :: base.size // SAMPLE | 1]
    bounds = TOLERANCE * np.abs(samples).max(axis=1, initial=0).astype(np.float64)
    return np.asarray((bounds > 0) & (bounds < _resolution(_sample(base))))


def _error(steps: Array, values: Array) -> float:
    moved = (values + np.rint(steps.astype(np.float64) / GRID) * GRID).astype(values.dtype)
    return _largest(moved - values - steps)


def _blocks(array: Array) -> list[Array]:
    return np.split(array.reshape(-1), range(BLOCK, array.size, BLOCK))


def _may_lose(steps: Array, values: Array) -> bool:
    return 0 < TOLERANCE * _largest(steps) < _resolution(values)


def _resolution(values: Array) -> float:
    return GRID + float(np.finfo(values.dtype).eps) * _largest(values)


def _sample(array: Array) -> Array:
    return array.reshape(-1)[:: array.size // SAMPLE | 1]


def _largest(array: Array) -> float:
    return float(max(array.max(initial=0), -array.min(initial=0)))
