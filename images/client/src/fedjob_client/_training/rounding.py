"""Find the tensors of an update, and the channels of an algorithm, that are too small for sums or the model's type.

The aggregator rounds each change to a multiple of 2**-30, and adds it to a float32. So a step of 1e-10 vanishes, and so
does one of 1e-5 on a value of 1000. A client checks its answer after each training, and its report then has a notice,
from which the job warns. A *step* is the change of one value, and a *grid* is the spacing of rounded numbers.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_client._remote.pieces import every_nth, pieces, zipped_pieces
from fedjob_client._remote.shared_memory import is_on_disk
from fedjob_client.trainer import Array, Params
from fedjob_protocol._numerics.halves import steps_of, widened
from fedjob_protocol._numerics.packed_arrays import as_packed
from fedjob_protocol._numerics.sums import ONE
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol.aggregator_api import SCALE_BITS
from fedjob_protocol.algorithms import Mean, Sum

TOLERANCE: Final = 0.01
"""Share of a tensor's largest step that rounding may change."""
LOST: Final = 0.1
"""A channel is useless if rounding changes it by this share of its largest value."""
SAMPLE: Final = 256
"""About this many elements of a tensor are tested first. That rules out most tensors without reading them whole."""
SCANNED: Final = 1 << 13
"""Up to this mean size of tensors, reading all values is quicker than a sample of each."""
NOISE: Final = 100
"""A step below this many times eps times the update's largest step is noise, from a gradient that is zero in theory."""
CONVERGED: Final = 1e-6
"""After round 1, an error below this share of a tensor's values only shows that the training has converged."""
GRID: Final = 2.0**-SCALE_BITS
"""The grid of updates and other means."""
SUM_GRID: Final = 1 / ONE
"""The much finer grid of exact sums."""
FEW_IN_TENSOR: Final = 8
FEW_IN_MODEL: Final = 64
"""So few values of float64 are constants, of which each counts. Among a network's weights, some always hardly move."""
APART: Final = 1e-4
"""A step below this share of its tensor's largest has another scale, and is not just small by chance."""
BLOCK: Final = 1 << 16
"""Elements that are rounded at a time, which needs several copies of them."""


def rounded_away(delta: Params, base: Params, round_number: int) -> list[str]:
    """Return the tensors that lose a real part of their change."""
    samples = {name: (_sample(delta[name]), _sample(base[name])) for name in _candidates(delta, base)}
    suspects = [name for name, (sent, start) in samples.items() if _may_lose(steps_of(sent, start), widened(start))]
    if not suspects:
        return []
    packed = as_packed(delta)
    by_tensor = (steps for name in delta for steps, _ in _moves(delta[name], base[name]))
    all_steps = pieces(packed.vector) if packed else by_tensor
    largest_of_update = max(map(_largest, all_steps))
    names = []
    for name in suspects:
        error = largest_step = largest_value = 0.0
        for steps, values in _moves(delta[name], base[name]):
            error = max(error, *map(_error, _blocks(steps), _blocks(values)))
            largest_step = max(largest_step, _largest(steps))
            largest_value = max(largest_value, _largest(values))
        is_above_noise = largest_step > NOISE * float(np.finfo(values.dtype).eps) * largest_of_update
        is_distorted = error > TOLERANCE * largest_step
        if not (is_above_noise and is_distorted):
            continue
        is_still_learning = round_number == 1 or error > CONVERGED * largest_value
        if is_still_learning:
            names.append(name)
    return names


def lost_entries(delta: Params, base: Params) -> list[str]:
    """Return the constants whose step is mostly lost, beside larger steps in their tensor that hide this.

    Judge only round 1, since a constant may later converge to zero.
    """
    has_few = sum(values.size for values in base.values()) <= FEW_IN_MODEL
    names = []
    for name, sent in delta.items():
        if base[name].dtype != np.float64 or not (has_few or sent.size <= FEW_IN_TENSOR):
            continue
        steps = sent.astype(np.float64).reshape(-1)
        values = np.abs(base[name]).reshape(-1)
        errors = np.abs(np.rint(steps / GRID) * GRID - steps)
        noise = NOISE * float(np.finfo(np.float64).eps) * max(_largest(steps), _largest(values))
        is_apart = np.abs(steps) < APART * _largest(steps)
        is_distorted = (errors > LOST * np.abs(steps)) & (errors > CONVERGED * values) & (errors > noise)
        names += [f"{name}[{position}]" for position in np.flatnonzero(is_apart & is_distorted)]
    return names


def _moves(sent: Array, base: Array) -> Iterator[tuple[Array, Array]]:
    """Yield the steps of a tensor with the values from which they start, in pieces if it is on disk."""
    return ((steps_of(piece, start), widened(start)) for piece, start in zipped_pieces(sent, base))


def _candidates(delta: Params, base: Params) -> list[str]:
    """Return the tensors that need a look. Many small ones are ruled out together, by all their values."""
    steps = as_packed(delta)
    start = as_packed(base)
    if not steps or not start or is_on_disk(steps.vector) or not 0 < steps.vector.size <= SCANNED * len(steps):
        return list(delta)
    bounds = np.array(steps.schema.bounds)
    filled = np.flatnonzero(np.diff(bounds))

    def largest(vector: Array) -> Array:
        highest = np.maximum.reduceat(vector, bounds[filled])
        lowest = np.minimum.reduceat(vector, bounds[filled])
        return np.maximum(highest, -lowest).astype(np.float64)

    tolerated = TOLERANCE * largest(steps.vector)
    resolutions = GRID + float(np.finfo(np.float32).eps) * largest(start.vector)
    return [steps.schema.tensors[position].name for position in filled[(tolerated > 0) & (tolerated < resolutions)]]


def rounded_channels(layout: Layout, tensors: Params, update: Params, base: Params, round_number: int) -> list[str]:
    """Return the channels of a site's answer that lose a real part of their values.

    Args:
        layout: The round's channels. Only a `Sum` and a `Mean` are rounded.
        tensors: The answer.
        update: The result of the site's training, if it has trained.
        base: The round's model.
        round_number: The round, counted from 1.
    """
    names = []
    for name, channel in layout.channels.items():
        arrays = [tensors[tensor] for tensor in layout.tensor_names(name)]
        if isinstance(channel, Sum):
            is_rounded = _is_too_fine(arrays, SUM_GRID)
        elif not isinstance(channel, Mean):
            is_rounded = False
        elif channel.shape is not None:  # one array; without a shape, the channel has the model's tensors
            is_rounded = _is_too_fine(arrays, GRID)
        elif round_number == 1:
            is_rounded = _has_too_fine_tensor(arrays)
        else:  # some tensors converge early and hardly change, so later rounds judge all of them together
            is_rounded = _is_too_fine(arrays, GRID) and not _has_converged(update, base)
        if is_rounded:
            names.append(name)
    return names


def is_lost(layout: Layout, name: str, tensors: Params, round_number: int) -> bool:
    """Return whether one of the `rounded_channels` is useless. After round 1, a statistic may well tend to zero."""
    channel = layout.channels[name]
    has_model_shape = isinstance(channel, Mean) and channel.shape is None
    arrays = [tensors[tensor] for tensor in layout.tensor_names(name)]
    grid = SUM_GRID if isinstance(channel, Sum) else GRID
    return (round_number == 1 or has_model_shape) and _is_too_fine(arrays, grid, LOST)


def _is_too_fine(arrays: list[Array], grid: float, tolerance: float = TOLERANCE) -> bool:
    """Return whether a grid changes some values by more than a share of the largest."""
    if any(tolerance * _largest(_sample(array)) >= grid for array in arrays):
        return False
    tolerated_error = tolerance * max(map(_largest, arrays), default=0.0)
    if not 0 < tolerated_error < grid:
        return False
    in_grid_units = (block.astype(np.float64) / grid for array in arrays for block in _blocks(array))
    return any(grid * _largest(np.rint(block) - block) > tolerated_error for block in in_grid_units)


def _has_too_fine_tensor(arrays: list[Array]) -> bool:
    """Return whether any one tensor is too fine for the grid, and is more than noise."""
    suspects = [array for array in arrays if _is_too_fine([array], GRID)]
    if not suspects:
        return False
    noise = NOISE * float(np.finfo(np.float32).eps) * max(map(_largest, arrays))
    return any(_largest(array) > noise for array in suspects)


def _has_converged(update: Params, base: Params) -> bool:
    """Return whether the site has trained, and its steps are tiny beside the model's values or the grid."""
    if not update:
        return False
    return all(
        TOLERANCE * _largest(steps) <= max(CONVERGED * _largest(base[name]), GRID) for name, steps in update.items()
    )


def may_lose(stacked: Array, base: Array) -> Array:
    """Return for each of the stacked updates of one tensor whether `rounded_away` has to look at it."""
    samples = stacked.reshape(len(stacked), base.size)[:, :: _sample_stride(base.size)]
    bounds = TOLERANCE * np.abs(samples).max(axis=1, initial=0).astype(np.float64)
    return np.asarray((bounds > 0) & (bounds < _resolution(_sample(base))))


def _error(steps: Array, values: Array) -> float:
    """Return the largest difference between a step and what the aggregator's arithmetic leaves of it."""
    moved = (values + np.rint(steps.astype(np.float64) / GRID) * GRID).astype(values.dtype)
    return _largest(moved - values - steps)


def _blocks(array: Array) -> list[Array]:
    return np.split(array.reshape(-1), range(BLOCK, array.size, BLOCK))


def _may_lose(steps: Array, values: Array) -> bool:
    return 0 < TOLERANCE * _largest(steps) < _resolution(values)


def _resolution(values: Array) -> float:
    """Return a bound on the error of adding a step to these values: from the grid, and from their own type."""
    return GRID + float(np.finfo(values.dtype).eps) * _largest(values)


def _sample(array: Array) -> Array:
    return every_nth(array, _sample_stride(array.size))


def _sample_stride(size: int) -> int:
    """Return an odd stride, so that the sample of a matrix with 2**n columns does not stay in a few of them."""
    return (size // SAMPLE) | 1


def _largest(array: Array) -> float:
    """Return the largest absolute value, without the copy that `numpy.abs` would make."""
    return float(max(array.max(initial=0), -array.min(initial=0)))
