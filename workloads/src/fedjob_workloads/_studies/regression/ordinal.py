"""Proportional odds (McCullagh, Journal of the Royal Statistical Society B 42, 1980), with the signs of R's ``polr``.

The log odds of a level up to k are threshold k minus the linear predictor. With the logistic function F, a row between
the log odds a and b has the probability F(b) - F(a) = F(b) F(-a) (1 - exp(a - b)). So it counts as two rows of a
logistic model, and a term of the gap between its thresholds. Unlike the difference, this product loses no digits.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Derivatives, Estimates, Estimator, Likelihood, NewtonFit
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.roots import root_of_score
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task

MAX_LEVELS: Final = 50
_OFFSET: Final = "offset"
_SMALLEST_GAP: Final = 1e-12


class OrdinalModel(Model):
    """A cumulative logit model."""

    @override
    def preparations(self) -> Mapping[str, Task]:
        outcome, design = self.plan.outcome, self.plan.standardisation.design
        if len(outcome.levels) > MAX_LEVELS:
            problem = f"the outcome {outcome.variable.text} has {len(outcome.levels)} values"
            raise FormulaError(f"{problem}; join them to at most {MAX_LEVELS} with cut(), or use the model linear")
        return {_OFFSET: _TotalOffset(design)} if design.offsets else {}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        return NewtonFit(self._likelihood(OrdinalLikelihood, design), self.plan.rows, is_robust)

    @override
    def within_sites(self, design: Design) -> Estimator:
        return NewtonFit(self._likelihood(_WithinSites, design), self.plan.rows)

    @override
    def warnings(self, estimates: Estimates) -> Iterable[str]:
        if not self.plan.formula.has_intercept:
            yield "the formula removes the intercept, but the thresholds of an ordinal model take its place, as in R"

    def _likelihood(self, kind: "type[OrdinalLikelihood]", design: Design) -> Likelihood:
        plan = self.plan
        counts = [*plan.level_rows[plan.outcome.variable.key].values()]
        return kind(design, plan.outcome, counts, float(plan.memory(_OFFSET).get("total", 0)) / plan.rows)


class OrdinalLikelihood(Likelihood):
    """After the coefficients come the first threshold, and the gap from each threshold to the next.

    The columns must be centred. Then none of them can stand in for the thresholds, so only columns are aliased.
    """

    def __init__(self, design: Design, outcome: Outcome, counts: Sequence[int], mean_offset: float) -> None:
        self.design, self._outcome, self._counts, self._mean_offset = design, outcome, counts, mean_offset
        self._first, self._gaps = len(design), slice(len(design) + 1, None)

    @property
    @override
    def names(self) -> Sequence[str]:
        return [*super().names, *map("|".join, pairwise(self._outcome.levels))]

    @property
    @override
    def to_units(self) -> Floats:
        first = self._first
        matrix = np.tri(first + len(self._counts) - 1)
        matrix[:first, :first] = self.design.to_units
        matrix[first:, :first] = [column.centre / column.scale for column in self.design.columns]
        return matrix

    @override
    def start(self) -> Floats:
        below = np.cumsum(self._counts)[:-1]
        thresholds = np.log(below / (sum(self._counts) - below)) + self._mean_offset
        return np.concatenate([np.zeros(self._first), np.diff(thresholds, prepend=0)])

    @override
    def contribute(self, at: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        loss, score, information = 0.0, np.zeros(len(at)), np.zeros((len(at), len(at)))
        for _, x, (losses, scores, weights) in self._rows(at, frame):
            stacked = x.reshape(-1, len(at))
            loss += losses.sum()
            score += scores.ravel() @ stacked
            information += (stacked.T * weights.ravel()) @ stacked
        return {"loss": loss, "score": score, "information": information}

    @override
    def combine(self, at: Floats, interim: Memory, totals: Memory) -> Derivatives:
        """Add the terms of the gaps, which need only the census. A step that disorders the thresholds is halved."""
        gaps, counts = at[self._gaps], np.array(self._counts[1:-1])
        score, information = np.array(totals["score"]), np.array(totals["information"])
        if (gaps < _SMALLEST_GAP).any():
            return Derivatives(math.inf, score, information)
        slopes = _gap_scores(gaps)
        score[self._gaps] += counts * slopes
        information[self._gaps, self._gaps] += np.diag(counts * slopes * (1 + slopes))
        return Derivatives(float(totals["loss"] + counts @ np.log1p(slopes)), score, information)

    @override
    def scores(self, at: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        y, slopes = self._outcome.values(frame), _gap_scores(at[self._gaps])
        for rows, x, (_, scores, _) in self._rows(at, frame):
            by_row = (x * scores[..., None]).sum(axis=0)
            by_row[:, self._gaps] += (y[rows, None] == 1 + np.arange(len(slopes))) * slopes
            yield rows, by_row

    def _rows(self, at: Floats, frame: Frame) -> Iterator[tuple[slice, Floats, Floats]]:
        """Yield the logistic rows of the lower and the upper thresholds, with their loss, score and information."""
        sides, offset = self._sides(frame), self.design.offset(frame)
        for rows, columns in self.design.blocks(frame):
            x = np.empty((2, len(columns), len(at)))
            x[..., : self._first] = -columns
            x[..., self._first :] = sides[:, rows, None] >= np.arange(len(self._counts) - 1)
            yield rows, x, self._logistic(frame, x @ at - offset[rows], sides[:, rows])

    def _sides(self, frame: Frame) -> Any:
        """Return the positions of each row's two thresholds. The outer levels lack one of them."""
        return frame.codes(self._outcome.variable, self._outcome.levels) - np.array([[1], [0]])

    def _logistic(self, frame: Frame, log_odds: Floats, sides: Any) -> Any:
        exists = (sides >= 0) & (sides < len(self._counts) - 1)
        return np.stack(frame.family("logistic").likelihood(log_odds, np.array([[0.0], [1.0]]))) * exists


class _WithinSites(OrdinalLikelihood):
    """The profile likelihood: each site fits its own first threshold, which never leaves it and counts as aliased."""

    @override
    def contribute(self, at: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        sides, first = self._sides(frame), self._first
        if sides[1].max() == 0 or sides[1].min() == len(self._counts) - 1:  # its threshold is infinite
            return {name: np.zeros(each.shape) for name, each in self.ask(at, interim).items()}
        log_odds = np.cumsum(at[first:]).take(sides, mode="clip") - self.design.predictors(frame, at[:first])
        own = at.copy()
        own[first] += root_of_score(lambda shift: self._logistic(frame, log_odds + shift, sides)[1:].sum(axis=(1, 2)))
        sums = super().contribute(own, interim, frame)
        shared = sums["information"][first]
        return {**sums, "information": sums["information"] - np.outer(shared, shared / max(shared[first], 1e-300))}


def _gap_scores(gaps: Floats) -> Floats:
    return np.asarray(np.exp(-gaps) / -np.expm1(-gaps))


@dataclass(frozen=True)
class _TotalOffset(Task):
    """The first thresholds must lie among the offsets, or the rows would have no information."""

    design: Design

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        return {"total": Sum(about="the sum of the offsets")}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return {"total": self.design.offset(frame).sum()}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        return {**totals, DONE: 1}
