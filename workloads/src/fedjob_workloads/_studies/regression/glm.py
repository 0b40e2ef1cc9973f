"""Generalised linear models for studies: linear, logistic, Poisson, and any other built-in *family*.

The family gives each row's loss, score and weight at its linear predictor. For a logistic row with the probability q,
the score is y - q and the weight is q (1 - q). With the model matrix x of the shape ``(rows, p)``, a site sends
``scores @ x`` and ``(x.T * weights) @ x``, from which the aggregator takes Newton's step. For example, the row [1, 2]
with an event and q = 1/2 adds [0.5, 1] to the score, and [[0.25, 0.5], [0.5, 1]] to the information.

The *loss* is half the deviance.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.declaration import Link
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import BLOCK_ROWS, Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Estimator, Likelihood, NewtonFit
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.roots import root_of_score
from fedjob_workloads._studies.regression.weighted_fit import WeightedFit
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task

START: Final = "start"
"""The name of the task that finds a first intercept."""


class _Block(NamedTuple):
    """Some rows of the model matrix, with the family's three figures for each."""

    rows: slice
    x: Floats
    losses: Floats
    scores: Floats
    weights: Floats


class GlmModel(Model):
    """A generalised linear model."""

    @override
    def preparations(self) -> Mapping[str, Task]:
        traits = self.view.outcome.family
        design = self.view.standardisation.design
        if traits.is_linear:  # least squares reach the maximum in one step from anywhere
            return {}
        if traits.is_binary and not design.offsets:  # it starts at zero, where the information is largest
            return {}
        if self.view.clearance:
            return {START: PooledRate(design, self.view.outcome)} if traits.link is Link.LOG else {}
        return {START: _FirstIntercept(design, self.view.outcome)}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        intercept = float(self.view.memory(START).get("intercept", 0))
        likelihood = GlmLikelihood(design, self.view.outcome, intercept, self.weights)
        return self._fit(likelihood, is_robust=is_robust)

    @override
    def within_sites(self, design: Design, *, is_robust: bool = False) -> NewtonFit:
        likelihood = _GlmWithinSites(design, self.view.outcome, row_weights=self.weights)
        return self._fit(likelihood, is_robust=is_robust, site_parameters=self.view.site_count)

    @override
    def at_one_site(self, design: Design, frame: Frame, *, is_robust: bool) -> Estimator:
        outcome = self.view.outcome
        intercept = site_intercept(frame, outcome, design.offset(frame)) or 0.0  # 0 if the best one is infinite
        return NewtonFit(GlmLikelihood(design, outcome, intercept), len(frame), is_robust)

    def _fit(self, likelihood: Likelihood, *, is_robust: bool, site_parameters: int = 0) -> NewtonFit:
        if self.weights:
            return WeightedFit(likelihood, self.view.rows, site_parameters=site_parameters, weights=self.weights)
        return NewtonFit(likelihood, self.view.rows, is_robust, site_parameters)


class GlmLikelihood(Likelihood):
    """The likelihood of independent rows."""

    def __init__(
        self, design: Design, outcome: Outcome, intercept: float = 0.0, row_weights: RowWeights | None = None
    ) -> None:
        self.design = design
        self.outcome = outcome
        self._intercept = intercept
        self._row_weights = row_weights
        self.is_least_squares = outcome.family.has_dispersion

    @override
    def start(self) -> Floats:
        # The intercept is the only column that has no factors.
        return np.array([0.0 if column.factors else self._intercept for column in self.design.columns])

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        loss = 0.0
        score = np.zeros(len(parameters))
        information = np.zeros((len(parameters), len(parameters)))
        for _, x, losses, scores, weights in self._blocks(parameters, frame):
            loss += losses.sum()
            score += scores @ x
            information += (x.T * weights) @ x
        return {"loss": loss, "score": score, "information": information}

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        for block in self._blocks(parameters, frame):
            yield block.rows, block.x * block.scores[:, None]

    def _blocks(self, parameters: Floats, frame: Frame) -> Iterator[_Block]:
        offset = self.design.offset(frame)
        for rows, x in self.design.blocks(frame):
            yield _Block(rows, x, *self._figures(frame, rows, x @ parameters + offset[rows]))

    def _figures(self, frame: Frame, rows: slice, predictors: Floats) -> tuple[Floats, Floats, Floats]:
        """Return the family's three figures for some rows, times their weights if the study has any."""
        y = self.outcome.values(frame)[rows]
        losses, scores, weights = frame.family(self.outcome.model).likelihood(predictors, y)
        if self._row_weights is None:
            return losses, scores, weights
        row_weights = self._row_weights.of(frame)[rows]
        return losses * row_weights, scores * row_weights, weights * row_weights


class _GlmWithinSites(GlmLikelihood):
    """The profile likelihood: each site fits its own intercept, which therefore never leaves it."""

    @override
    def _blocks(self, parameters: Floats, frame: Frame) -> Iterator[_Block]:
        predictors = self.design.predictors(frame, parameters)
        row_weights = self._row_weights.of(frame) if self._row_weights else None
        intercept = site_intercept(frame, self.outcome, predictors, row_weights)
        if intercept is None:  # an infinite intercept fits all rows, so they say nothing about the coefficients
            return
        losses, scores, weights = self._figures(frame, slice(None), predictors + intercept)
        # Centring the columns removes the information that the site's intercept takes.
        weighted_sums = sum(weights[rows] @ x for rows, x in self.design.blocks(frame))
        means = weighted_sums / max(weights.sum(), 1e-300)
        for rows, x in self.design.blocks(frame):
            yield _Block(rows, x - means, losses[rows], scores[rows], weights[rows])


def site_intercept(
    frame: Frame, outcome: Outcome, predictors: Floats, row_weights: Floats | None = None
) -> float | None:
    """Return the intercept that fits a site's rows best; ``None`` if it is infinite, as without events."""
    y = outcome.values(frame)
    traits = outcome.family
    family = frame.family(outcome.model)
    if traits.is_linear:
        return float(np.average(y - predictors, weights=row_weights))
    is_constant = y.min() == y.max()
    is_at_limit = traits.is_binary or y[0] in (traits.minimum, traits.maximum)  # such as a count of 0
    if is_constant and is_at_limit:
        return None

    def derivatives(intercept: float) -> tuple[float, float]:
        by_block = []
        for begin in range(0, len(y), BLOCK_ROWS):  # a block fits the processor's cache
            rows = slice(begin, begin + BLOCK_ROWS)
            _, scores, weights = family.likelihood(predictors[rows] + intercept, y[rows])
            if row_weights is not None:
                scores = scores * row_weights[rows]
                weights = weights * row_weights[rows]
            by_block.append([scores.sum(), weights.sum()])
        score, information = np.sum(by_block, axis=0)
        return score, information

    return root_of_score(derivatives, start=-float(predictors.mean()))


@dataclass(frozen=True)
class _FirstIntercept(Task):
    """Finds the intercept from which the fits start: the mean of the sites' own, weighted by their rows.

    For rates such as 3 in a million, the intercept is far from zero. Steps from zero would take many rounds.
    """

    design: Design
    outcome: Outcome

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {
            "intercept": sent.own_start.sum(
                2, about="the rows, and their number times the intercept that fits them alone"
            )
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        intercept = site_intercept(frame, self.outcome, self.design.offset(frame))
        return {"intercept": [0, 0] if intercept is None else [len(frame), len(frame) * intercept]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        rows, total = totals["intercept"]
        return {DONE: 1, "intercept": total / max(rows, 1)}


@dataclass(frozen=True)
class PooledRate(Task):
    """Finds the first intercept under the log link. No sum depends on a site's own rate, as a project requires."""

    design: Design
    outcome: Outcome

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {"rate": sent.before_fit.sum(2, about="the sum of the outcome, and that of the exposure")}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return {"rate": [self.outcome.values(frame).sum(), np.exp(self.design.offset(frame)).sum()]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        events, exposure = totals["rate"]
        return {DONE: 1, "intercept": np.log(events / exposure) if min(events, exposure) > 0 else 0.0}
