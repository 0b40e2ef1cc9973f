"""Lay the mini-batches of several clients side by side, so that a built-in model can train them all at once.

Each client gets the same rows, in order, as it would get alone. A `BatchPlan` describes one client's training, and a
`Chunk` holds some consecutive steps of all clients. Short batches are padded with rows of weight 0. For example, 5
examples in batches of 4 give two steps, with the weights ``[1, 1, 1, 1]`` and ``[1, 0, 0, 0]``.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import repeat
from typing import Any, Final

import numpy as np

from fedjob_client._models.model import epochs_of, orders, steps_of
from fedjob_client.data.dataset import Split
from fedjob_client.trainer import Array, TrainConfig

CHUNK_VALUES: Final = 1 << 20
"""The most input values in a chunk, unless a single step has more."""
PADDING: Final = -1
"""The row number that marks padding."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchPlan:
    """One client's training."""

    examples: Split
    class_weights: Sequence[float] | None
    config: TrainConfig

    @property
    def rows(self) -> int:
        """The length of its padded batches.

        The rounding of a matrix product depends on the shapes, so this follows from this client alone. Small clients
        round up to a power of two, so that many of them have the same length and can train together.
        """
        next_power_of_two = 1 << (len(self.examples) - 1).bit_length()
        return min(self.config.batch_size, next_power_of_two)

    @property
    def steps(self) -> int:
        """Steps of the whole training."""
        return steps_of(self.config, len(self.examples))

    @property
    def epoch_ends(self) -> list[int]:
        """The number of steps after each epoch. The first and the last may be parts of a pass."""
        first = self.epoch_steps - self.config.steps_before(self.epoch_steps)
        return [*range(first, self.steps, self.epoch_steps), self.steps]

    @property
    def epoch_steps(self) -> int:
        """Steps of a whole epoch."""
        batch_size = self.config.batch_size
        return (len(self.examples) + batch_size - 1) // batch_size


@dataclass(frozen=True, slots=True, kw_only=True)
class Chunk:
    """Some steps. The first axes of all arrays are step and client, and then the row."""

    x: Array
    y: Array
    weights: Array
    """The weight of each row: that of its class, or 1 without class weights, and 0 for padding."""
    counts: Array
    """The number of real rows in each batch."""
    active: Sequence[int]
    """For each step, the number of clients that take it. These have the first lanes."""


def chunks(plans: Sequence[BatchPlan], lanes: int, dtype: np.dtype[Any], pauses: Sequence[int] = ()) -> Iterator[Chunk]:
    """Yield all steps of some clients, a chunk at a time.

    Args:
        plans: Plans with equal `BatchPlan.rows`, in descending order of their steps.
        lanes: The number of lanes. Those beyond the plans stay empty.
        dtype: The type of inputs and weights.
        pauses: A chunk ends after each of these numbers of steps, the last of which is the total.
    """
    first = plans[0]
    plan_steps = np.array([plan.steps for plan in plans])
    total_steps = plan_steps[0]
    rows = first.rows
    features = first.examples.x.shape[1]
    values_per_step = lanes * rows * max(features, 1)
    steps_per_chunk = max(CHUNK_VALUES // values_per_step, 1)
    sources = [_BatchRows(plan) for plan in plans]
    begin = 0
    while begin < total_steps:
        steps = min(steps_per_chunk, total_steps - begin)
        if pauses:
            steps = min(steps, pauses[bisect_right(pauses, begin)] - begin)
        x = np.zeros((steps, lanes, rows, features), dtype)
        y = np.zeros((steps, lanes, rows), first.examples.y.dtype)
        weights = np.zeros((steps, lanes, rows), dtype)
        counts = np.zeros((steps, lanes), np.int64)
        for lane, plan in enumerate(plans):
            lane_steps = min(steps, plan_steps[lane] - begin)
            if lane_steps <= 0:  # this client has finished, and so have all after it
                break
            numbers = sources[lane].take(lane_steps)
            is_real = numbers != PADDING
            numbers = np.where(is_real, numbers, numbers[:, :1]).ravel()  # padding repeats the first row of its batch
            x[:lane_steps, lane] = plan.examples.x[numbers].reshape(lane_steps, rows, features)
            labels = plan.examples.y[numbers].reshape(lane_steps, rows)
            y[:lane_steps, lane] = labels
            if plan.class_weights:
                weights[:lane_steps, lane] = np.take(plan.class_weights, labels) * is_real
            else:
                weights[:lane_steps, lane] = is_real
            counts[:lane_steps, lane] = is_real.sum(axis=1)
        yield Chunk(x=x, y=y, weights=weights, counts=counts, active=np.count_nonzero(counts, axis=1).tolist())
        begin += steps


class _BatchRows:
    """The row numbers of one client's batches."""

    def __init__(self, plan: BatchPlan) -> None:
        self._epochs = _epochs(plan)
        self._left = np.zeros((0, plan.rows), np.int64)

    def take(self, steps: int) -> Array:
        """Return the next batches, with the shape (steps, rows). They may span several epochs."""
        parts = [self._left]
        count = len(self._left)
        while count < steps:
            parts.append(next(self._epochs))
            count += len(parts[-1])
        whole = np.concatenate(parts) if len(parts) > 1 else self._left
        self._left = whole[steps:]
        return whole[:steps]


def _epochs(plan: BatchPlan) -> Iterator[Array]:
    """Yield the padded row numbers of each epoch, with the shape (steps, rows)."""
    examples = len(plan.examples)
    steps = plan.epoch_steps
    padding = np.full(steps * plan.rows - examples, PADDING)
    epochs = epochs_of(plan.config, examples)
    if steps == 1:  # a full batch is not shuffled
        only_batch = np.concatenate([np.arange(examples), padding])
        yield from repeat(only_batch[None], epochs)
        return
    for order in orders(plan.config, examples):
        yield np.concatenate([order, padding]).reshape(-1, plan.rows)
