"""The steps of DP-SGD: Abadi et al., "Deep Learning with Differential Privacy", arXiv 1607.00133, algorithm 1.

Each step draws every example with the same probability, clips each gradient to ``clipNorm``, and adds noise to their
sum. With 1,000 examples and a batch size of 50, that probability is 0.05, and an epoch has 20 steps. With ``clipNorm``
1, the gradient (3, 4) counts as (0.6, 0.8). The sum, of shape (parameters,), is rounded to a grid and gets integer
noise, since the low bits of floating-point noise can reveal it. It is then divided by 50, whatever the true size of the
batch. The training loops supply the clipped sums, and step their optimizer with `Mechanism.gradients`.
"""

import logging
import math
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final, TypeAlias

import numpy as np

from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Array, TrainConfig
from fedjob_protocol._privacy.accountant import record_steps
from fedjob_protocol._privacy.noise import SecretRandom, discrete_gaussian, grid_sensitivity
from fedjob_protocol._privacy.settings import Differential

GRID_BITS: Final = 24
"""The grid has 2^24 steps per clipNorm, so its precision does not depend on that."""

ClippedSum: TypeAlias = Callable[[Array, float], Array]
"""Returns the sum of the gradients of some rows as one float64 vector, each clipped to a norm. There may be no rows."""

_log = logging.getLogger(__name__)


def clipping_factors(squared_norms: Array, limit: float) -> Array:
    """Return the factor for each example's gradient; 0 if its norm is not finite."""
    return np.where(np.isfinite(squared_norms), limit / np.maximum(np.sqrt(squared_norms), limit), 0.0)


@lru_cache(maxsize=16)  # once, not in every round
def warn_of_clipping(largest: float) -> None:
    """Warn of unequal weights, of which the ``largest`` multiplies an example's gradient.

    Clipping cuts an enlarged gradient back to ``clipNorm``. Whether that happens depends on the examples, which are
    secret, so the loops warn whenever the weights differ.
    """
    _log.warning(
        "privacy.differential: clipping can undo class weights; use at least %.3g times the clipNorm that the "
        "gradients need without weights, and check the recall of rare classes",
        largest,
    )


def poisson_batch(examples: int, rate: float, source: SecretRandom) -> Array:
    """Return rows that are each chosen with the probability ``rate``.

    The distances between chosen rows are geometric: floor(log(1 - u) / log(1 - rate)) + 1 for a uniform u. Drawing
    these takes time in proportion to the batch, and not to the data set.
    """
    if rate >= 1:
        return np.arange(examples)
    parts = []
    last_row = -1.0
    while last_row < examples:
        uniform = source.uniform(math.ceil(examples * rate) + 16)  # a few more than the expected size of the batch
        distances = np.floor(np.log1p(-uniform) / math.log1p(-rate)) + 1
        chosen = last_row + np.cumsum(distances)
        parts.append(chosen)
        last_row = chosen[-1]
    rows = np.concatenate(parts)
    return rows[rows < examples].astype(np.int64)


class Mechanism:
    """The batches and the noise of one training. Neither follows from the seed, which the server knows."""

    def __init__(self, settings: Differential, examples: int, config: TrainConfig) -> None:
        if config.local_steps:  # the operator refuses it too, but a site does not rely on that
            raise SettingsError("training.localSteps: differential privacy for records needs whole epochs; use epochs")
        self._settings = settings
        self.examples = examples
        self._config = config
        self.sampling_rate, self.steps = record_steps(examples, config.batch_size, config.epochs)
        self.clip_norm = settings.clip_norm
        self._source = SecretRandom()
        # Rounding moves a float64 sum of n gradients by less than n² 2^-53 of their norm, both with an example and
        # without it. So they are clipped a little lower, and the two sums still differ by at most clipNorm.
        largest_batch = min(examples, 2 * config.batch_size + 1000)  # a larger one has a probability below 1e-140
        self._limit = settings.clip_norm / (1 + largest_batch**2 * 2.0**-52)

    def gradients(self, clipped_sum: ClippedSum) -> Iterator[Array]:
        """Yield the noisy mean gradient of each step, and report the epochs without metrics."""
        config = self._config
        for epoch in range(1, config.epochs + 1):
            for _ in range(self.steps // config.epochs):
                config.check_cancelled()
                rows = poisson_batch(self.examples, self.sampling_rate, self._source)
                yield self._noisy_mean(clipped_sum(rows, self._limit))
            config.on_epoch(epoch, {})

    def variance(self, bound: float) -> float:
        """Return the largest variance of a noisy mean of values up to ``bound``, both in units of ``clipNorm``."""
        size = min(self._config.batch_size, self.examples)
        from_noise = (self._settings.noise_multiplier / size) ** 2
        from_sampling = (1 - self.sampling_rate) * bound**2 / size
        return from_noise + from_sampling

    def _noisy_mean(self, total: Array) -> Array:
        grid_step = math.ldexp(self._settings.clip_norm, -GRID_BITS)
        # The most that one example can move the rounded sum, in steps of the grid.
        sensitivity = grid_sensitivity(1.0, GRID_BITS, total.size)
        sigma = self._settings.noise_multiplier * sensitivity
        noisy = np.rint(total / grid_step).astype(np.int64) + discrete_gaussian(sigma, total.size, self._source)
        expected_size = min(self._config.batch_size, self.examples)  # the true size of the batch is secret
        return np.asarray(noisy * (grid_step / expected_size))
