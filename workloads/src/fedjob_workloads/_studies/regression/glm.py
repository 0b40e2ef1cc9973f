"""Linear, logistic and Poisson models, and any other built-in family with independent rows."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import BLOCK_ROWS, Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Estimator, Likelihood, NewtonFit
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.roots import root_of_score
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task

START: Final = "start"


class GlmModel(Model):
    """A generalised linear model."""

    @override
    def preparations(self) -> Mapping[str, Task]:
        # Without an offset, a binary model is safest from zero, where its information is largest.
        traits, design = model_traits(self.plan.outcome.model), self.plan.standardisation.design
        is_needed = not traits.has_identity_link and (not traits.is_binary or design.offsets)
        return {START: _Start(design, self.plan.outcome)} if is_needed else {}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        intercept = float(self.plan.memory(START).get("intercept", 0))
        return NewtonFit(GlmLikelihood(design, self.plan.outcome, intercept), self.plan.rows, is_robust)

    @override
    def within_sites(self, design: Design) -> Estimator:
        return NewtonFit(_WithinSites(design, self.plan.outcome), self.plan.rows, absorbed=len(self.plan.sites))


class GlmLikelihood(Likelihood):
    """The likelihood of independent rows."""

    def __init__(self, design: Design, outcome: Outcome, intercept: float = 0.0) -> None:
        self.design, self.outcome, self._intercept = design, outcome, intercept
        self.is_least_squares = model_traits(outcome.model).has_dispersion

    @override
    def start(self) -> Floats:
        return np.array([0.0 if column.factors else self._intercept for column in self.design.columns])

    @override
    def contribute(self, at: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        loss, score, information = 0.0, np.zeros(len(at)), np.zeros((len(at), len(at)))
        for _, x, (losses, scores, weights) in self._rows(at, frame):
            loss += losses.sum()
            score += scores @ x
            information += (x.T * weights) @ x
        return {"loss": loss, "score": score, "information": information}

    @override
    def scores(self, at: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        return ((rows, x * scores[:, None]) for rows, x, (_, scores, _) in self._rows(at, frame))

    def _rows(self, at: Floats, frame: Frame) -> Iterator[tuple[slice, Floats, tuple[Floats, Floats, Floats]]]:
        family, y, offset = frame.family(self.outcome.model), self.outcome.values(frame), self.design.offset(frame)
        for rows, x in self.design.blocks(frame):
            yield rows, x, family.likelihood(x @ at + offset[rows], y[rows])


class _WithinSites(GlmLikelihood):
    """The profile likelihood: each site fits its own intercept, which therefore never leaves it."""

    @override
    def _rows(self, at: Floats, frame: Frame) -> Iterator[tuple[slice, Floats, tuple[Floats, Floats, Floats]]]:
        predictors = self.design.predictors(frame, at)
        if (intercept := own_intercept(frame, self.outcome, predictors)) is None:
            return
        family = frame.family(self.outcome.model)
        losses, scores, weights = family.likelihood(predictors + intercept, self.outcome.values(frame))
        mean = sum(weights[rows] @ x for rows, x in self.design.blocks(frame)) / max(weights.sum(), 1e-300)
        for rows, x in self.design.blocks(frame):
            yield rows, x - mean, (losses[rows], scores[rows], weights[rows])


def own_intercept(frame: Frame, outcome: Outcome, predictors: Floats) -> float | None:
    """Return the intercept that fits a site's rows best; ``None`` if it is infinite, as without events."""
    y, traits, family = outcome.values(frame), model_traits(outcome.model), frame.family(outcome.model)
    if traits.has_identity_link:
        return float((y - predictors).mean())
    if y.min() == y.max() and (traits.is_binary or y[0] in (traits.minimum, traits.maximum)):
        return None

    def derivatives(intercept: float) -> tuple[float, float]:
        blocks = (slice(begin, begin + BLOCK_ROWS) for begin in range(0, len(y), BLOCK_ROWS))  # they fit the cache
        sums = [
            [part.sum() for part in family.likelihood(predictors[rows] + intercept, y[rows])[1:]] for rows in blocks
        ]
        score, information = np.sum(sums, axis=0)
        return score, information

    return root_of_score(derivatives, -float(predictors.mean()))


@dataclass(frozen=True)
class _Start(Task):
    """Finds a first intercept. From zero, counts per second or per million would take dozens of rounds."""

    design: Design
    outcome: Outcome

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        return {"intercept": Sum(2, about="the rows, and their number times the intercept that fits them alone")}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        intercept = own_intercept(frame, self.outcome, self.design.offset(frame))
        return {"intercept": [0, 0] if intercept is None else [len(frame), len(frame) * intercept]}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        rows, total = totals["intercept"]
        return {DONE: 1, "intercept": total / max(rows, 1)}
