"""Fit a logistic model with a random intercept for each site, by maximum likelihood.

The p parameters are the coefficients, and last the standard deviation of the intercepts. With a deviation of 0.5, about
two thirds of the sites have odds within a factor of 1.65 of the typical site's. The likelihood is *marginal*: each site
integrates its unknown intercept out, and sends the loss with its score and information.

It is not concave in the deviation, and can have a second maximum at 0. So the fit has three stages:

1. Fit the *pooled* model, without sites, until a step is shorter than a standard error.
2. In one round, try up to 12 *candidates*, of the shape ``(candidates, p)``: these coefficients with rising deviations.
3. Take Newton's steps from the best. The likelihood is even in the deviation, so 0 is an ordinary point for them.

In the memory, ``at`` has the current parameters, ``gain`` the last step's squared length in standard errors,
``directions`` a basis of the estimable parameters, and ``causes`` the parameters from which each collinear one follows.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.mixed.quadrature import SiteIntegral
from fedjob_workloads._studies.regression.fit import Estimates, Estimator, Likelihood, NewtonFit
from fedjob_workloads._studies.rounds.task import DONE, Memory, prefixed, within
from fedjob_workloads._tables.newton.steps import newton_step

POINTS: Final = 25
"""The number of nodes with which a site integrates."""
LARGEST_DEVIATION: Final = 10.0
"""Odds ratios above 20,000 between typical sites. Out there, the error of the quadrature creates false maxima."""
_SEPARATED: Final = "the terms and the sites predict the outcome almost perfectly (separation)"
_MAX_CANDIDATES: Final = 12
_MAX_VALUES: Final = 1_000_000
"""The most numbers in the information matrices of all candidates. A very wide model gets fewer candidates."""
_POOLED: Final = "pooled"


class MarginalLikelihood(Likelihood):
    """The likelihood of the coefficients and, as the last parameter, the standard deviation of the intercepts."""

    def __init__(self, design: Design, outcome: Outcome) -> None:
        self.design = design
        self._outcome = outcome

    @property
    @override
    def names(self) -> Sequence[str]:
        return [*super().names, "(1 | .site)"]

    @property
    @override
    def to_units(self) -> Floats:
        return _with_deviation(self.design.to_units)

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame, points: int = POINTS) -> Mapping[str, Any]:
        integral = SiteIntegral(frame, self.design, self._outcome.values(frame), parameters)
        return integral.derivatives(points)._asdict()

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        raise TypeError("rows that share a random intercept have no scores of their own")


@dataclass(frozen=True)
class MarginalFit(Estimator):
    """The task that fits the model. Its memory has ``pooled.*`` in stage 1, ``candidates`` in 2, and ``at`` in 3."""

    likelihood: MarginalLikelihood
    rows: int
    pooled: Estimator
    """Newton's method for the same columns without sites."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if _has_start(memory):
            return sent.random_intercept.added_to(self._newton.ask(memory))
        if not _has_candidates(memory):
            return self.pooled.ask(within(memory, _POOLED))
        count, size = memory["candidates"].shape
        return {
            "loss": sent.random_intercept.sum(count, about="half the deviance, for some variances between sites"),
            "score": sent.random_intercept.sum((count, size), about="the score, for the same variances"),
            "information": sent.random_intercept.sum(
                (count, size, size), about="the information, for the same variances"
            ),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if _has_start(memory):
            return self._newton.contribute(memory, frame)
        if not _has_candidates(memory):
            return self.pooled.contribute(within(memory, _POOLED), frame)
        # One node, which is Laplace's approximation, is exact enough to choose a start.
        by_candidate = [
            self.likelihood.contribute(parameters, interim={}, frame=frame, points=1)
            for parameters in memory["candidates"]
        ]
        return {name: np.array([sums[name] for sums in by_candidate]) for name in by_candidate[0]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if _has_start(memory):
            return self._newton.update(memory, totals)
        if _has_candidates(memory):
            return {"directions": memory["directions"], "causes": memory["causes"], "at": _best_start(memory, totals)}
        pooled = self.pooled.update(within(memory, _POOLED), totals)
        if DONE not in pooled and pooled["gain"] > 1:
            return prefixed(_POOLED, pooled)
        size = len(pooled["at"]) + 1  # with the deviation
        count = min(_MAX_CANDIDATES, _MAX_VALUES // size**2)
        deviations = np.geomspace(self.rows**-0.5, 4, count)
        return {
            "directions": _with_deviation(pooled["directions"]),
            "causes": np.pad(pooled["causes"], ((0, 0), (0, 1))),  # a column of zeros for the deviation
            "candidates": np.array([[*pooled["at"], deviation] for deviation in deviations]),
        }

    @override
    def estimates(self, memory: Memory) -> Estimates:
        """As in ``glmer``, the errors come from the information of all parameters, including the deviation."""
        fit = self._newton.estimates(memory)
        size = len(self.likelihood.design)  # the number of coefficients, and so the position of the deviation
        deviation = abs(float(fit.values[size]))
        is_inestimable = size in fit.reasons
        is_perfect_fit = fit.deviance < 1e-3
        is_unbounded = deviation > LARGEST_DEVIATION or is_inestimable or is_perfect_fit
        if deviation * math.sqrt(self.rows) <= 1e-3:  # the steps approach a maximum at 0, but never reach it
            deviation = 0.0
        return replace(
            fit,
            names=fit.names[:size],
            values=fit.values[:size],
            covariance=fit.covariance[:size, :size],
            reasons=dict.fromkeys(range(size), _SEPARATED) if is_unbounded else fit.reasons,
            rank=fit.rank - 1,
            site_deviation=None if is_unbounded else deviation,
        )

    @property
    def _newton(self) -> NewtonFit:
        return NewtonFit(self.likelihood, self.rows)


def _has_start(memory: Memory) -> bool:
    """Return whether the fit is in stage 3."""
    return "at" in memory


def _has_candidates(memory: Memory) -> bool:
    """Return whether the fit is in stage 2."""
    return "candidates" in memory


def _best_start(memory: Memory, totals: Memory) -> Any:
    """Return the candidate whose loss would be least after a step of its coefficients, with that step taken."""
    without_deviation = memory["directions"][:, :-1]
    derivatives = zip(totals["score"], totals["information"], strict=True)
    steps = [newton_step(without_deviation, score, information) for score, information in derivatives]
    expected_losses = totals["loss"] - np.array([step.gain for step in steps]) / 2
    best = int(np.argmin(expected_losses))
    change = steps[best].change
    capped_change = change / max(np.abs(change).max(), 1)  # no coefficient moves by more than 1
    return memory["candidates"][best] + capped_change


def _with_deviation(matrix: Floats) -> Floats:
    """Extend a matrix of the coefficients by a row and a column that leave the deviation as it is."""
    extended = np.pad(matrix, (0, 1))
    extended[-1, -1] = 1
    return extended
