"""Lay the mini-batches of several clients side by side, so that a built-in model can train them all at once.

Each client gets the same rows, in order, as it would get alone. A `BatchPlan` describes one client's training, and
a `Chunk` holds some consecutive steps of all clients; a client's position in it is its *lane*. Short batches are padded
with rows of weight 0. For example, 5 examples in batches of 4 give two steps, with the weights ``[1, 1, 1, 1]`` and
``[1, 0, 0, 0]``.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import repeat
from typing import Any, Final

import numpy as np

from fedjob_client._models.model import epochs_of, steps_of
from fedjob_client.data.dataset import Split, random_generator
from fedjob_client.trainer import Array, TrainConfig

CHUNK_VALUES: Final = 1 << 20
"""Inputs that are gathered at a time."""
PADDING: Final = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchPlan:
    """One client's training."""

    examples: Split
    class_weights: Sequence[float] | None
    config: TrainConfig

    @property
    def rows(self) -> int:
        """Length of its padded batches. The bits of a product depend on it, so it follows from this client alone."""
        return min(self.config.batch_size, 1 << (len(self.examples) - 1).bit_length())

    @property
    def steps(self) -> int:
        """Steps of the whole training."""
        return steps_of(self.config, len(self.examples))

    @property
    def epoch_steps(self) -> int:
        """Steps of a whole epoch."""
        return -(-len(self.examples) // self.config.batch_size)


@dataclass(frozen=True, slots=True, kw_only=True)
class Chunk:
    """Some steps. The first axes of all arrays are step and client, and then the row."""

    x: Array
    y: Array
    weights: Array
    """Those of the classes, or 1; for padding 0."""
    counts: Array
    """Rows before the padding."""
    active: Sequence[int]
    """For each step, the number of clients that take it. They are the first."""


def chunks(
    plans: Sequence[BatchPlan], lanes: int, dtype: np.dtype[Any], most_steps: int | None = None
) -> Iterator[Chunk]:
    """Yield all steps of plans with equal `BatchPlan.rows`, the longest first; lanes beyond the plans stay empty."""
    first = plans[0]
    ends = np.array([plan.steps for plan in plans])
    rows = first.rows
    features = first.examples.x.shape[1]
    length = max(CHUNK_VALUES // (lanes * rows * max(features, 1)), 1)
    sources = [_BatchRows(plan) for plan in plans]
    begin = 0
    while begin < ends[0]:
        steps = min(length, ends[0] - begin)
        if most_steps:
            steps_until_pause = most_steps - begin % most_steps
            steps = min(steps, steps_until_pause)
        x = np.zeros((steps, lanes, rows, features), dtype)
        y = np.zeros(x.shape[:3], first.examples.y.dtype)
        weights = np.zeros(x.shape[:3], dtype)
        counts = np.zeros(x.shape[:2], np.int64)
        for lane, plan in enumerate(plans):
            lane_steps = min(steps, ends[lane] - begin)
            if lane_steps <= 0:
                break
            numbers = sources[lane].take(lane_steps)
            is_real = numbers != PADDING
            numbers = np.where(is_real, numbers, numbers[:, :1]).ravel()  # a row that the step uses anyway
            x[:lane_steps, lane] = plan.examples.x[numbers].reshape(lane_steps, rows, features)
            labels = plan.examples.y[numbers].reshape(lane_steps, rows)
            y[:lane_steps, lane] = labels
            weights[:lane_steps, lane] = (
                np.take(plan.class_weights, labels) * is_real if plan.class_weights else is_real
            )
            counts[:lane_steps, lane] = is_real.sum(axis=1)
        yield Chunk(x=x, y=y, weights=weights, counts=counts, active=np.count_nonzero(counts, axis=1).tolist())
        begin += steps


class _BatchRows:
    """The row numbers of one client's batches."""

    def __init__(self, plan: BatchPlan) -> None:
        self._epochs = _epochs(plan)
        self._left = np.zeros((0, plan.rows), np.int64)

    def take(self, steps: int) -> Array:
        parts = [self._left]
        count = len(self._left)
        while count < steps:
            parts.append(next(self._epochs))
            count += len(parts[-1])
        whole = np.concatenate(parts) if parts[1:] else self._left
        self._left = whole[steps:]
        return whole[:steps]


def _epochs(plan: BatchPlan) -> Iterator[Array]:
    examples = len(plan.examples)
    steps = plan.epoch_steps
    padding = np.full(steps * plan.rows - examples, PADDING)
    epochs = epochs_of(plan.config, examples)
    if steps == 1:  # a full batch is not shuffled
        yield from repeat(np.concatenate([np.arange(examples), padding])[None], epochs)
        return
    generator = random_generator(plan.config.seed)
    for _ in range(epochs):
        yield np.concatenate([generator.permutation(examples), padding]).reshape(steps, plan.rows)
