"""Two strategies: one that compares all updates, and one that uses their mean and keeps state."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt

from fedjob_protocol.aggregator_api import Verdict
from fedjob_protocol.strategies.strategy import Finding, Floats, MeanStrategy, RobustStrategy, Selection, Updates


class GeometricMedian(RobustStrategy):
    """Weiszfeld's algorithm: the farther an update is from the others, the lower is its weight.

    Pillutla et al., "Robust Aggregation for Federated Learning", IEEE Transactions on Signal Processing 2022,
    Algorithm 2. All distances follow from those between pairs, so the updates are only read twice.
    """

    def __init__(self, steps: int) -> None:
        self._steps = steps
        self._weights = np.ones(1)

    @property
    def least_updates(self) -> int:
        """Return 3: with two updates, neither is an outlier."""
        return 3

    def select(self, updates: Updates) -> Selection:
        """Compute the weights, and report updates with a low weight."""
        squared = updates.squared_distances
        count = len(updates.clients)
        weights = np.full(count, 1 / count)
        for _ in range(self._steps):
            # |x_i - sum_j w_j x_j|^2, from the distances between pairs
            far = np.sqrt(np.maximum(squared @ weights - weights @ squared @ weights / 2, 1e-24))
            weights = (1 / far) / (1 / far).sum()
        self._weights = weights
        limit = 0.5 / count
        findings = {
            position: Finding(verdict=Verdict.OUTLIER, evidence={"weight": float(weight), "limit": limit})
            for position, weight in enumerate(weights)
            if weight < limit
        }
        return Selection(kept=tuple(range(count)), findings=findings)

    def combine(self, values: npt.NDArray[np.float32]) -> Floats:
        """Return the weighted mean of some elements."""
        mean: Floats = self._weights @ values.astype(np.float64)
        return mean


class Nesterov(MeanStrategy):
    """Nesterov's momentum on the aggregator: v <- beta v + delta; the change of the model is delta + beta v."""

    def __init__(self, momentum: float) -> None:
        self._momentum = momentum

    @property
    def initial_state(self) -> Mapping[str, float]:
        """Return the state with its initial value: one array of the model's size."""
        return {"velocity": 0.0}

    def advance(self, name: str, before: Floats, mean: Floats) -> Floats:  # noqa: ARG002 - there is one array only
        """Return the next velocity."""
        return self._momentum * before + mean

    def change(self, mean: Floats, state: Mapping[str, Floats]) -> Floats:
        """Return the change of the model."""
        return mean + self._momentum * state["velocity"]


def geometric_median(parameters: Mapping[str, Any]) -> GeometricMedian:
    """Create the strategy from the manifest's parameter `steps`."""
    known: dict[str, Any] = {"steps": 8, **parameters}
    steps = known.pop("steps")
    if known:
        raise ValueError(f"{', '.join(known)}: unknown parameter; expected steps")
    if not isinstance(steps, int) or not 1 <= steps <= 100:
        raise ValueError(f"steps: {steps!r} is not a whole number from 1 to 100")
    return GeometricMedian(steps)


def nesterov(parameters: Mapping[str, Any]) -> Nesterov:
    """Create the strategy from the manifest's parameter `momentum`."""
    known: dict[str, Any] = {"momentum": 0.5, **parameters}
    momentum = known.pop("momentum")
    if known:
        raise ValueError(f"{', '.join(known)}: unknown parameter; expected momentum")
    return Nesterov(float(momentum))
