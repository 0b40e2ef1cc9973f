"""Estimate the calibration intercept and slope of a model, whose ideals are 0 and 1.

The *intercept* is the shift of all linear predictors with which the model would expect as many events as occurred. The
*slope* is the coefficient of the linear predictor in a regression of the outcome on it. For a Cox model that regression
has a baseline for each site, and ends at the horizon. Both are Newton's fits that start from a perfect calibration.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design, Factor
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.prediction.risk_model import Observed
from fedjob_workloads._studies.regression.fit import Likelihood, NewtonFit
from fedjob_workloads._studies.regression.glm import GlmLikelihood
from fedjob_workloads._studies.regression.links import risk_by_time
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.survival.likelihood import WithinSites
from fedjob_workloads._tables.formula.tree import column

_PREDICTOR: Final = column(".linear predictor")
_OUTCOME: Final = column(".observed outcome")
_LONGEST_SHIFT: Final = 1.0


def scored_frame(frame: Frame, predictors: Floats, seen: Observed) -> Frame:
    """Return the frame to which both fits apply."""
    values = {_PREDICTOR.key: Values(predictors), _OUTCOME.key: Values(seen.y * seen.weights)}
    time = frame.selection.formula.time
    if time is not None and seen.times is not None:
        values[time.key] = Values(seen.times)
    return replace(frame, values=values)


def intercept_fit(model: str, rows: int) -> NewtonFit:
    """Return the fit whose only parameter is the intercept."""
    design = Design((Column(),), offsets=(_PREDICTOR,))
    outcome = Outcome(_OUTCOME, model)
    if outcome.family.has_baseline_hazard:
        return _ShortSteps(_ExpectedEvents(design, outcome), rows)
    return NewtonFit(GlmLikelihood(design, outcome), rows)


def slope_fit(model: str, rows: int, mean: float, deviation: float) -> NewtonFit:
    """Return the fit whose last parameter is the slope less 1, given the mean and deviation of the predictors."""
    slope = Column((Factor(_PREDICTOR),), mean, deviation)
    outcome = Outcome(_OUTCOME, model)
    likelihood: Likelihood
    if outcome.family.has_baseline_hazard:
        likelihood = WithinSites(design=Design((slope,), (_PREDICTOR,)), outcome=outcome, grid=None)
    else:
        likelihood = GlmLikelihood(Design((Column(), slope), (_PREDICTOR,)), outcome)
    return NewtonFit(likelihood, rows)


class _ExpectedEvents(GlmLikelihood):
    """The observed less the expected events of a Cox model, in place of a score. There is no loss to compare."""

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        predictors = self.design.predictors(frame, parameters)
        risks = risk_by_time(predictors)
        slopes = np.exp(predictors) * (1 - risks)
        excess = self.outcome.values(frame).sum() - risks.sum()
        return {"loss": 0.0, "score": [excess], "information": [[slopes.sum()]]}


@dataclass(frozen=True)
class _ShortSteps(NewtonFit):
    """Limits each step, since one that goes too far cannot be noticed without a loss."""

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        after = super().update(memory, totals)
        before = memory.get("at", 0.0)
        return {**after, "at": np.clip(after["at"], before - _LONGEST_SHIFT, before + _LONGEST_SHIFT)}
