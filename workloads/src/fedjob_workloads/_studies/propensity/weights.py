"""The propensity weights of a study, and the rounds that come before their first use.

1. The sites fit the logistic model of the treatment.
2. Each computes its weights, and only tells whether they pass its limits. If not, this model ends with the reason, and
   the other models of a plan go on.
3. Weighted sums follow. A site checks the coefficients that come with each request, and so does not rely on step 2.

The *estimand* names the patients whom the weights represent.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.rules import ALLOW
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.propensity.estimands import WeightedRows, weighted_rows
from fedjob_workloads._studies.propensity.limits import has_small_arm, has_small_step
from fedjob_workloads._studies.propensity.treatment import TREATMENT, TreatmentModel
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View

LIMITS: Final = "weight-limits"
_SMALL_ARM: Final = "at some site, a few patients carry most of an arm's weight, so weighted sums would show them"
_SMALL_STEP: Final = f"weighted sums by time would show a few patients of some site; use a wider timeGrid, or {ALLOW}"


def weights_of(view: View) -> "PropensityWeights | None":
    """Return the weights of a study; ``None`` if it has none."""
    formula = view.selection.treatment_model
    if formula is None:
        return None
    return PropensityWeights(view, TreatmentModel(view, formula))


@dataclass(frozen=True)
class _SiteWeights:
    """A site's weights at some coefficients, with the verdicts of its limits."""

    frame: Frame
    rows: WeightedRows
    outcome: Outcome

    @cached_property
    def has_small_arm(self) -> bool:
        return has_small_arm(self.frame, self.rows)

    @cached_property
    def has_small_step(self) -> bool:
        return has_small_step(self.frame, self.rows, self.outcome)


@dataclass(frozen=True)
class PropensityWeights(RowWeights):
    """Weights from the probability of treatment."""

    view: View
    treatment: TreatmentModel

    def tasks(self) -> Mapping[str, Task]:
        """Return the next task before the weights are ready; raise `AlgorithmError` if there can be none."""
        if not self.view.is_done(TREATMENT):
            return self.treatment.tasks()
        self.treatment.check()
        return {LIMITS: _Limits(self)}

    @property
    @override
    def is_ready(self) -> bool:
        return self.view.is_done(LIMITS)

    @property
    @override
    def obstacle_to_times(self) -> str | None:
        return _SMALL_STEP if self.view.memory(LIMITS).get("small-step") else None

    @property
    @override
    def coefficient_count(self) -> int:
        return len(self.treatment.design)

    def flags(self, frame: Frame) -> dict[str, float]:
        """Return 1 for each limit that a site's weights exceed, and otherwise 0."""
        site = self._at_site(frame)
        return {"small-arm": float(site.has_small_arm), "small-step": float(site.has_small_step)}

    def rows(self, frame: Frame) -> WeightedRows:
        """Return a site's arms, propensities and weights, or raise `DisclosureError`."""
        site = self._at_site(frame)
        if site.has_small_arm:
            raise DisclosureError(_SMALL_ARM)
        return site.rows

    @override
    def of(self, frame: Frame) -> Floats:
        return self.rows(frame).weights

    @override
    def by_time(self, frame: Frame) -> Floats:
        if self._at_site(frame).has_small_step:
            raise DisclosureError(_SMALL_STEP)
        return self.of(frame)

    @override
    def population(self, frame: Frame) -> Floats:
        estimand = self.view.parameters.estimand
        if estimand == "ATE":
            return np.ones(len(frame))
        if estimand == "ATT":
            return self.treatment.arms.values(frame)
        return self.of(frame)

    @override
    def gradients(self, frame: Frame, rows: slice) -> Floats:
        return self.treatment.design.matrix(frame, rows) * self.rows(frame).slopes[rows, None]

    @override
    def influences(self, frame: Frame, rows: slice) -> Floats:
        weighted = self.rows(frame)
        residuals = weighted.is_treated[rows] - weighted.propensities[rows]
        scores = self.treatment.design.matrix(frame, rows) * residuals[:, None]
        return np.asarray(scores @ self.view.memory(TREATMENT)["covariance"])

    def _at_site(self, frame: Frame) -> _SiteWeights:
        """Return the weights for this request. They are reused only while all that the server has sent is the same."""
        design = self.treatment.design
        arms = self.treatment.arms
        coefficients = self.view.memory(TREATMENT)["estimate"]
        inputs = (design, arms, self.view.outcome, self.view.parameters.estimand, coefficients.tobytes())
        latest: dict[str, Any] = frame.once("propensity weights", dict)
        if latest.get("inputs") != inputs:
            log_odds = design.predictors(frame, coefficients)
            rows = weighted_rows(self.view.parameters.estimand, arms.values(frame) == 1, log_odds)
            latest.update(inputs=inputs, site=_SiteWeights(frame, rows, self.view.outcome))
        site: _SiteWeights = latest["site"]
        return site


@dataclass(frozen=True)
class _Limits(Task):
    """Asks whether all sites accept their weights, before any weighted sum."""

    weights: PropensityWeights

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {
            "small-arm": sent.weights.sum(about="whether a few patients carry most of an arm's weight"),
            "small-step": sent.weights.sum(about="whether weighted sums by time would show a few patients"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return self.weights.flags(frame)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if totals["small-arm"]:
            remedy = "fewer terms in propensity, or a subset of the patients who could get either arm"
            if self.weights.view.parameters.estimand != "ATO":
                remedy = f"the estimand ATO, {remedy}"
            raise AlgorithmError(f"{_SMALL_ARM}; the arm is small there, or the overlap is poor; use {remedy}")
        return {DONE: 1, "small-step": np.sign(totals["small-step"])}
