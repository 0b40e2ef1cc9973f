"""The proportional odds model for a study whose outcome has ordered levels, with the signs of R's ``polr``.

The log odds of a level up to k are *threshold* k minus the linear predictor (McCullagh, Journal of the Royal
Statistical Society B 42, 1980). With the logistic function F, a row between the log odds a and b has the probability
F(b) - F(a) = F(b) F(-a) (1 - exp(a - b)). For a = -1 and b = 1, that is 0.731 - 0.269 = 0.731 · 0.731 · 0.865 = 0.462.

Unlike the difference, the product loses no digits. Its first two factors are rows of a logistic model, for which the
sites send loss, score and information. The third depends only on the *spacing* b - a of two thresholds, so the
aggregator adds it from the number of rows at each level. Newton's method then takes its step.

The *loss* is minus the log-likelihood, the *score* is the log-likelihood's gradient, and the *information* is minus its
second derivatives. A parameter is *aliased* if it follows from others, and so has no estimate.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.declaration import Link, ModelTraits, built_in
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Estimates, Estimator, Likelihood, NewtonFit
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.roots import root_of_score
from fedjob_workloads._studies.rounds.task import Memory, Task, zeros_for
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.newton.steps import Derivatives

MAX_LEVELS: Final = 50
_OFFSET: Final = "offset"
_SMALLEST_SPACING: Final = 1e-12


@built_in("ordinal")
class OrdinalModel(Model):
    """A cumulative logit model."""

    traits = ModelTraits(
        title="Proportional-odds regression",
        link=Link.LOGIT,
        has_intercept=False,
        has_thresholds=True,
        ratio="common odds ratio",
    )

    @override
    def preparations(self) -> Mapping[str, Task]:
        outcome = self.view.outcome
        design = self.view.standardisation.design
        if len(outcome.levels) > MAX_LEVELS:
            problem = f"the outcome {outcome.variable.text} has {len(outcome.levels)} values"
            raise FormulaError(f"{problem}; join them to at most {MAX_LEVELS} with cut(), or use the model linear")
        return {_OFFSET: _TotalOffset(design)} if design.offsets else {}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        return NewtonFit(self._likelihood(OrdinalLikelihood, design), self.view.rows, is_robust)

    @override
    def within_sites(self, design: Design) -> Estimator:
        return NewtonFit(self._likelihood(_OrdinalWithinSites, design), self.view.rows)

    @override
    def at_one_site(self, design: Design, frame: Frame, *, is_robust: bool) -> Estimator:
        outcome = self.view.outcome
        codes, counts = np.unique(frame.codes(outcome.variable, outcome.levels), return_counts=True)
        local_outcome = replace(outcome, levels=tuple(outcome.levels[code] for code in codes))
        likelihood = OrdinalLikelihood(design, local_outcome, counts.tolist(), float(design.offset(frame).mean()))
        return NewtonFit(likelihood, len(frame), is_robust)

    @override
    def warnings(self, estimates: Estimates) -> Iterable[str]:
        if not self.view.formula.has_intercept:
            yield "the formula removes the intercept, but the thresholds of an ordinal model take its place, as in R"

    def _likelihood(self, kind: "type[OrdinalLikelihood]", design: Design) -> Likelihood:
        view = self.view
        counts = [*view.level_rows[view.outcome.variable.key].values()]
        mean_offset = float(view.memory(_OFFSET).get("total", 0)) / view.rows
        return kind(design, view.outcome, counts, mean_offset)


class OrdinalLikelihood(Likelihood):
    """A likelihood whose p parameters are the coefficients, the first threshold, and the spacing to each next one.

    The columns must be centred. Then none of them can stand in for the thresholds, so only columns are aliased.
    ``counts`` has the number of rows at each level, over all sites.
    """

    def __init__(self, design: Design, outcome: Outcome, counts: Sequence[int], mean_offset: float) -> None:
        self.design = design
        self._outcome = outcome
        self._counts = counts
        self._mean_offset = mean_offset
        self._first_threshold = len(design)
        self._spacings = slice(len(design) + 1, None)

    @property
    @override
    def names(self) -> Sequence[str]:
        return [*super().names, *map("|".join, pairwise(self._outcome.levels))]

    @property
    @override
    def to_units(self) -> Floats:
        first = self._first_threshold
        matrix = np.tri(first + len(self._counts) - 1)  # a threshold is the first one plus the spacings up to it
        matrix[:first, :first] = self.design.to_units
        # Centring a column has shifted every threshold by its coefficient times centre / scale.
        matrix[first:, :first] = [column.centre / column.scale for column in self.design.columns]
        return matrix

    @override
    def start(self) -> Floats:
        """Return the best fit without any term: each threshold is the log odds of the rows up to its level."""
        below = np.cumsum(self._counts)[:-1]
        thresholds = np.log(below / (sum(self._counts) - below)) + self._mean_offset
        return np.concatenate([np.zeros(self._first_threshold), np.diff(thresholds, prepend=0)])

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        loss = 0.0
        score = np.zeros(len(parameters))
        information = np.zeros((len(parameters), len(parameters)))
        for _, x, (losses, scores, weights) in self._blocks(parameters, frame):
            stacked = x.reshape(-1, len(parameters))
            loss += losses.sum()
            score += scores.ravel() @ stacked
            information += (stacked.T * weights.ravel()) @ stacked
        return {"loss": loss, "score": score, "information": information}

    @override
    def combine(self, parameters: Floats, interim: Memory, totals: Memory) -> Derivatives:
        """Add the factors of the spacings. A step that disorders the thresholds gets an infinite loss."""
        spacings = parameters[self._spacings]
        counts = np.array(self._counts[1:-1])  # only the inner levels lie between two thresholds
        score = np.array(totals["score"])
        information = np.array(totals["information"])
        if (spacings < _SMALLEST_SPACING).any():
            return Derivatives(math.inf, score, information)
        slopes = _spacing_scores(spacings)
        score[self._spacings] += counts * slopes
        information[self._spacings, self._spacings] += np.diag(counts * slopes * (1 + slopes))
        spacing_loss = counts @ np.log1p(slopes)  # log(1 + slope) equals -log(1 - exp(-spacing))
        return Derivatives(float(totals["loss"] + spacing_loss), score, information)

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        y = self._outcome.values(frame)
        slopes = _spacing_scores(parameters[self._spacings])
        for rows, x, (_, scores, _) in self._blocks(parameters, frame):
            by_row = (x * scores[..., None]).sum(axis=0)
            is_in_spacing = y[rows, None] == 1 + np.arange(len(slopes))
            by_row[:, self._spacings] += is_in_spacing * slopes
            yield rows, by_row

    def _blocks(self, parameters: Floats, frame: Frame) -> Iterator[tuple[slice, Floats, Floats]]:
        """Yield some rows at a time as logistic rows, for their lower and then their upper thresholds.

        Their model matrix has the shape ``(2, rows, p)``. Their losses, scores and weights are ``(3, 2, rows)``.
        """
        thresholds = self._thresholds_of_rows(frame)
        offset = self.design.offset(frame)
        for rows, columns in self.design.blocks(frame):
            x = np.empty((2, len(columns), len(parameters)))
            x[..., : self._first_threshold] = -columns
            # Threshold k is the first threshold plus k spacings, so these k + 1 parameters get a 1.
            x[..., self._first_threshold :] = thresholds[:, rows, None] >= np.arange(len(self._counts) - 1)
            yield rows, x, self._logistic(frame, x @ parameters - offset[rows], thresholds[:, rows])

    def _thresholds_of_rows(self, frame: Frame) -> Any:
        """Return the positions of the thresholds below and above each row, as ``(2, rows)``.

        A row at level k lies between the thresholds k - 1 and k.
        """
        return frame.codes(self._outcome.variable, self._outcome.levels) - np.array([[1], [0]])

    def _logistic(self, frame: Frame, log_odds: Floats, thresholds: Any) -> Any:
        """Return losses, scores and weights. They are 0 below the lowest level and above the highest."""
        exists = (thresholds >= 0) & (thresholds < len(self._counts) - 1)
        is_below_threshold = np.array([[0.0], [1.0]])
        return np.stack(frame.family("logistic").likelihood(log_odds, is_below_threshold)) * exists


class _OrdinalWithinSites(OrdinalLikelihood):
    """The profile likelihood: each site fits its own first threshold, which never leaves it and counts as aliased."""

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        thresholds = self._thresholds_of_rows(frame)
        _, levels = thresholds  # a row's upper threshold has the position of its level
        are_all_lowest = levels.max() == 0
        are_all_highest = levels.min() == len(self._counts) - 1
        if are_all_lowest or are_all_highest:  # the site's first threshold is infinite, so it adds nothing
            return zeros_for(self.ask(parameters, interim))
        first = self._first_threshold
        threshold_values = np.cumsum(parameters[first:])
        log_odds = threshold_values.take(thresholds, mode="clip") - self.design.predictors(frame, parameters[:first])

        def derivatives(shift: float) -> tuple[float, float]:
            scores_and_weights = self._logistic(frame, log_odds + shift, thresholds)[1:]
            score, information = scores_and_weights.sum(axis=(1, 2))
            return score, information

        site_parameters = parameters.copy()
        site_parameters[first] += root_of_score(derivatives)
        sums = super().contribute(site_parameters, interim, frame)
        # Fitting the threshold t uses up information: I - I[:, t] I[t, :] / I[t, t] is left for the others.
        with_threshold = sums["information"][first]
        taken_by_threshold = np.outer(with_threshold, with_threshold / max(with_threshold[first], 1e-300))
        return {**sums, "information": sums["information"] - taken_by_threshold}


def _spacing_scores(spacings: Floats) -> Floats:
    """Return the derivative of log(1 - exp(-spacing))."""
    return np.asarray(np.exp(-spacings) / -np.expm1(-spacings))


@dataclass(frozen=True)
class _TotalOffset(Task):
    """Adds up the offsets, so that the thresholds can start near their mean.

    Far from it, every probability would be 0 or 1, and the rows would give no information for the first step.
    """

    design: Design

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {"total": sent.before_fit.sum(about="the sum of the offsets")}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return {"total": self.design.offset(frame).sum()}
