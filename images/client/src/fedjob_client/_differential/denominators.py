"""Divide a weighted mean by a number that is no secret, for differential privacy for records in PyTorch.

``cross_entropy`` and ``nll_loss`` divide by the total weight of their targets; an ignored target has weight 0. For one
example that cancels its weight, and for a batch it lets each example change the gradients of all others. So they divide
by an estimate of the mean weight instead. Weights are relative to the largest one, from 0 to 1.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import numpy as np
from torch.nn.functional import cross_entropy, nll_loss
from torch.overrides import TorchFunctionMode
from typing_extensions import override

from fedjob_client.trainer import Array

SHARE: Final = 1 / 3
"""Largest share of ``clipNorm`` for an example's weights. Its gradient keeps at least sqrt(1 - 1/9), or 94 %."""
STANDARD_ERRORS: Final = 2


class WeightedMeans(TorchFunctionMode):  # type: ignore[misc, unused-ignore]
    """Intercepts the two losses within ``with``. It notes their weights, and divides the nth by ``denominators[n]``."""

    def __init__(self, denominators: Sequence[float] = ()) -> None:
        super().__init__()
        self._denominators = denominators
        self.weights: list[Any] = []
        """For each mean, the mean weight of its targets."""
        self.class_weights: list[Any] = []

    @override
    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        named = dict(kwargs or {})
        is_class_loss = func is cross_entropy or func is nll_loss  # both take (scores, targets)
        if not is_class_loss or not _is_weighted_mean(targets=args[1], named=named):
            return func(*args, **named)
        targets = args[1].long()
        class_weights = named["weight"]
        position = len(self.weights)
        is_counted = targets != named["ignore_index"]
        if class_weights is None:
            largest = 1.0
            weights = is_counted
        else:
            largest = class_weights.max()
            valid_targets = targets * is_counted  # an ignored target, such as -100, is no index
            weights = is_counted * class_weights[valid_targets] / largest
        self.weights.append(weights.float().mean())
        self.class_weights.append(class_weights)
        if position >= len(self._denominators):
            return func(*args, **named)
        losses = func(*args, **named | {"reduction": "none"})
        return losses.mean() / (largest * self._denominators[position])


def _is_weighted_mean(targets: Any, named: Mapping[str, Any]) -> bool:
    """Return whether a loss divides by its targets' weights. With probabilities as targets, it does not."""
    has_old_options = named.get("size_average") is not None or named.get("reduce") is not None
    return named["reduction"] == "mean" and not has_old_options and not targets.is_floating_point()


def first_guess(class_weights: Any) -> float:
    """Return the examples' mean weight, assuming that the weights balance the classes.

    A class's frequency is then proportional to 1 / weight, so the result is the harmonic mean of the weights.
    """
    if class_weights is None:
        return 1.0
    return float(1 / (class_weights.max() / class_weights[class_weights > 0]).mean())


class Denominators:
    """One client's estimates of its mean weights.

    An example's weights are further values of its gradient, inside the same ``clipNorm`` and under the same noise. The
    estimates use only the noisy sums of earlier steps, so they cost no budget.
    """

    def __init__(self, guesses: Sequence[float]) -> None:
        self._guesses = np.array(guesses, np.float64)
        largest_deviation = np.maximum(self._guesses, 1 - self._guesses)
        self._unit = largest_deviation * math.sqrt(len(guesses)) / SHARE
        # The steps' measurements are averaged with the weights 1 / variance. The precision is the sum of those.
        self._total = np.zeros(len(guesses))
        self._precision = 0.0

    def encoded(self, weights: Array) -> Array:
        """Return a row with a norm of at most `SHARE` for each example. It is 0 if the guesses are right."""
        return np.asarray(np.nan_to_num(weights.clip(0, 1) - self._guesses) / self._unit)

    def add(self, mean: Array, variance: float) -> None:
        """Take the noisy mean of a batch's `encoded` weights."""
        self._total += mean / variance
        self._precision += 1 / variance

    def estimates(self) -> list[float]:
        """Return the guesses, moved just into the measurements' confidence interval. Noise thus rarely moves them."""
        nearest = self._guesses
        if self._precision:
            measured = self._guesses + self._unit * self._total / self._precision
            margin = STANDARD_ERRORS * self._unit / math.sqrt(self._precision)
            nearest = self._guesses.clip(measured.clip(0, 1) - margin, measured.clip(0, 1) + margin)
        return [float(value) for value in nearest]
