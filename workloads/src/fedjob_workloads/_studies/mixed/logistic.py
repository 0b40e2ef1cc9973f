"""A logistic model with random intercepts, by maximum likelihood.

The likelihood is not concave in their standard deviation, and can have a second maximum at 0. So the fit begins with
the model without sites, scans the deviations in one round, and takes Newton's steps from the best. The likelihood is
even in the deviation, which makes 0 an ordinary point for these steps.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.estimability import newton_step
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.mixed.quadrature import SiteIntegral
from fedjob_workloads._studies.regression.fit import Estimates, Estimator, Likelihood, NewtonFit
from fedjob_workloads._studies.rounds.task import DONE, Memory, prefixed, within

POINTS: Final = 25
LARGEST_DEVIATION: Final = 10.0
"""Odds ratios above 20,000 between typical sites. Out there, the error of the quadrature creates false maxima."""
_SEPARATED: Final = "the terms and the sites predict the outcome almost perfectly (separation)"
_SCAN: Final = 12
_MAX_VALUES: Final = 1_000_000
_POOLED: Final = "pooled"


class MarginalLikelihood(Likelihood):
    """Its last parameter is the standard deviation of the intercepts."""

    def __init__(self, design: Design, outcome: Outcome) -> None:
        self.design, self._outcome = design, outcome

    @property
    @override
    def names(self) -> Sequence[str]:
        return [*super().names, "(1 | .site)"]

    @property
    @override
    def to_units(self) -> Floats:
        return _with_deviation(self.design.to_units)

    @override
    def contribute(self, at: Floats, interim: Memory, frame: Frame, points: int = POINTS) -> Mapping[str, Any]:
        return SiteIntegral(frame, self.design, self._outcome.values(frame), at).derivatives(points)._asdict()

    @override
    def scores(self, at: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        raise TypeError("rows that share a random intercept have no scores of their own")


@dataclass(frozen=True)
class MarginalFit(Estimator):
    """Its memory is that of `pooled` under a prefix, then has the ``candidates``, and ends as that of `NewtonFit`."""

    likelihood: MarginalLikelihood
    rows: int
    pooled: Estimator
    """Newton's method for the same columns without sites."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        if "at" in memory:
            return self._newton.ask(memory)
        if "candidates" not in memory:
            return self.pooled.ask(within(memory, _POOLED))
        count, size = memory["candidates"].shape
        return {
            "loss": Sum(count, about="half the deviance, for some variances between sites"),
            "score": Sum((count, size), about="the score, for the same variances"),
            "information": Sum((count, size, size), about="the information, for the same variances"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if "at" in memory:
            return self._newton.contribute(memory, frame)
        if "candidates" not in memory:
            return self.pooled.contribute(within(memory, _POOLED), frame)
        sums = [self.likelihood.contribute(at, {}, frame, points=1) for at in memory["candidates"]]
        return {name: np.array([each[name] for each in sums]) for name in sums[0]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if "at" in memory:
            return self._newton.update(memory, totals)
        if "candidates" in memory:
            return {"directions": memory["directions"], "causes": memory["causes"], "at": _best(memory, totals)}
        pooled = self.pooled.update(within(memory, _POOLED), totals)
        if DONE not in pooled and pooled["gain"] > 1:
            return prefixed(_POOLED, pooled)
        count = min(_SCAN, _MAX_VALUES // (len(pooled["at"]) + 1) ** 2)
        return {
            "directions": _with_deviation(pooled["directions"]),
            "causes": np.pad(pooled["causes"], ((0, 0), (0, 1))),
            "candidates": np.array([[*pooled["at"], each] for each in np.geomspace(self.rows**-0.5, 4, count)]),
        }

    @override
    def estimates(self, memory: Memory) -> Estimates:
        """As in ``glmer``, the errors come from the information of all parameters, including the deviation."""
        fit, size = self._newton.estimates(memory), len(self.likelihood.design)
        deviation = abs(float(fit.values[size]))
        is_unbounded = deviation > LARGEST_DEVIATION or size in fit.reasons or fit.deviance < 1e-3
        return replace(
            fit,
            names=fit.names[:size],
            values=fit.values[:size],
            covariance=fit.covariance[:size, :size],
            reasons=dict.fromkeys(range(size), _SEPARATED) if is_unbounded else fit.reasons,
            rank=fit.rank - 1,
            site_deviation=None if is_unbounded else deviation * (deviation * math.sqrt(self.rows) > 1e-3),
        )

    @property
    def _newton(self) -> NewtonFit:
        return NewtonFit(self.likelihood, self.rows)


def _best(memory: Memory, totals: Memory) -> Any:
    """Return the candidate whose loss would be least after a step of its coefficients."""
    pairs = zip(totals["score"], totals["information"], strict=True)
    steps = [newton_step(memory["directions"][:, :-1], *pair) for pair in pairs]
    best = int(np.argmin(totals["loss"] - np.array([step.gain for step in steps]) / 2))
    return memory["candidates"][best] + steps[best].change / max(np.abs(steps[best].change).max(), 1)


def _with_deviation(matrix: Floats) -> Floats:
    extended = np.pad(matrix, (0, 1))
    extended[-1, -1] = 1
    return extended
