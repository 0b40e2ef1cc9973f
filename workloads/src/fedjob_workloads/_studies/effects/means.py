"""Predict every row under each arm of the treatment, and average the predictions: *standardisation*, in one round.

If two patients have the risks 0.1 and 0.3 untreated, and 0.2 and 0.5 treated, the standardised risks are 0.2 and 0.35
(Hernán and Robins, "Causal Inference: What If", 2020, chapter 13). The sites also sum the gradients of the predictions.
These give errors by the delta method with the covariates fixed, as R's marginaleffects does.

Each sum is taken for several groups: all rows, and then each subgroup. The *shift* of an arm is the mean change of the
model's p columns from the reference arm. Its product with the coefficients is the effect on the model's scale.

With ``strata(.site)``, each site predicts with its `own_intercept`, and adds that intercept's share of the covariance.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.sums import LARGEST
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.effects.contrasts import Fitted, compared, not_compared
from fedjob_workloads._studies.effects.own_intercept import OwnIntercept, own_intercept
from fedjob_workloads._studies.effects.treatment import Treatment
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, zeros_for
from fedjob_workloads._tables.formula.tree import FormulaError

MEANS: Final = "means"
UNDEFINED: Final = "undefined"


@dataclass(frozen=True)
class Means(Task):
    """The task whose memory has the totals, with the groups along their first axis."""

    treatment: Treatment
    fitted: Fitted
    weights: RowWeights | None
    family: str | None
    """The built-in regression whose link gives the predictions; ``None`` to sum only the shifts."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        groups = 1 + len(self.treatment.subgroups)
        arms = len(self.treatment.arms)
        size = len(self.fitted.design)
        sums = {
            UNDEFINED: sent.effect.sum(about="whether a term is undefined under some arm"),
            "sizes": sent.effect.sum(groups, about="the rows, or their weights, overall and in each subgroup"),
            "shifts": sent.effect.sum(
                (groups, arms - 1, size), about="the change of each column's sum if all had another arm"
            ),
        }
        if self.family:
            sums["means"] = sent.effect.sum((groups, arms), about="the sum of the predictions under each arm")
            sums["gradients"] = sent.effect.sum((groups, arms, size), about="its derivative by each coefficient")
        if self._has_own_intercepts:
            sums["intercepts"] = sent.own_intercept.sum(
                (groups, arms, arms), about="the covariance of those sums through the intercepts"
            )
            if self.fitted.is_robust:
                sums["crossed"] = sent.own_intercept.sum(
                    (groups, arms, size), about="that share's covariance with each coefficient"
                )
        return sums

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        with suppress(FormulaError), np.errstate(over="ignore", invalid="ignore"):
            sums = self._sums(frame)
            if all((np.abs(total) < LARGEST).all() for total in sums.values()):
                return sums
        return zeros_for(self.ask(memory)) | {UNDEFINED: 1}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if totals[UNDEFINED]:  # the other totals lack some sites
            return {UNDEFINED: 1, DONE: 1}
        return {**totals, DONE: 1}

    @property
    def _has_own_intercepts(self) -> bool:
        return self.family is not None and self.treatment.view.formula.has_site_intercepts

    def _sums(self, frame: Frame) -> dict[str, Any]:
        if not self._has_own_intercepts:
            return self._predicted(frame, self.family)[0]
        outcome = self.treatment.view.outcome
        if own := own_intercept(self.fitted, outcome, frame):
            return self._with_intercept(frame, own)
        # An infinite intercept predicts the site's one outcome under every arm, without any error.
        sums, _ = self._predicted(frame, family=None)
        sums["means"] += sums["sizes"][:, None] * outcome.values(frame)[0]
        return sums

    def _with_intercept(self, frame: Frame, own: OwnIntercept) -> dict[str, Any]:
        sums, by_intercept = self._predicted(frame, self.family, own.value)
        slopes = by_intercept[:, :, None]
        sums["gradients"] -= slopes * own.centre
        sums["intercepts"] = own.variance * slopes * by_intercept[:, None, :]
        if self.fitted.is_robust:
            sums["crossed"] = slopes * own.covariance
        return sums

    def _predicted(self, frame: Frame, family: str | None, intercept: float = 0.0) -> tuple[dict[str, Any], Floats]:
        """Return the sums at a fixed intercept, and the derivative of ``means`` by that intercept."""
        design = self.fitted.design
        sums = zeros_for(self.ask(memory={}))
        by_intercept = np.zeros((len(sums["sizes"]), len(self.treatment.arms)))
        frames = [self.treatment.assigned(frame, arm) for arm in self.treatment.arms]
        weights = self.weights.population(frame) if self.weights else np.ones(len(frame))
        for rows, reference in design.blocks(frames[0]):
            members = self.treatment.members(frame, rows) * weights[rows]
            sums["sizes"] += members.sum(axis=1)
            for arm, assigned in enumerate(frames):
                x = design.matrix(assigned, rows) if arm else reference
                if arm:
                    sums["shifts"][:, arm - 1] += members @ (x - reference)
                if family:
                    predictors = x @ self.fitted.coefficients + design.offset(frame)[rows] + intercept
                    # With a canonical link, the score of the outcome 0 is minus the mean, whose slope is the weight.
                    _, scores, slopes = frame.family(family).likelihood(predictors, np.zeros(len(x)))
                    sums["means"][:, arm] -= members @ scores
                    sums["gradients"][:, arm] += (members * slopes) @ x
                    by_intercept[:, arm] += members @ slopes
        return sums, by_intercept

    def shifts(self, memory: Memory, group: int) -> Floats:
        """Return ``(arms - 1, p)``: the contrast of each arm with the reference in a group."""
        return np.asarray(memory["shifts"][group] / (memory["sizes"][group] or 1))

    def obstacle(self, memory: Memory, group: int) -> str | None:
        """Return why the rows of a group cannot be predicted under every arm, if they cannot."""
        if not memory["sizes"][group]:
            return "the subgroup has none of the patients whom the estimand is about"
        reasons = [self.fitted.obstacle(shift) for shift in self.shifts(memory, group)]
        if group == 0:  # infinite shifts of opposite signs could cancel in the mean of the subgroups
            reasons += [self.fitted.obstacle(shift) for shifts in memory["shifts"][1:] for shift in shifts]
        return next(filter(None, reasons), None)

    def standardised(self, memory: Memory, group: int) -> dict[str, Any]:
        """Return the means, differences and ratios of a group, as fields of a `Comparison`."""
        if reason := self.obstacle(memory, group):
            return not_compared(self.treatment.arms, reason)
        size = memory["sizes"][group]
        gradients = memory["gradients"][group] / size
        covariance = gradients @ self.fitted.covariance @ gradients.T
        if "intercepts" in memory:
            covariance += memory["intercepts"][group] / size**2
        if "crossed" in memory:
            crossed = memory["crossed"][group] / size @ gradients.T
            covariance += crossed + crossed.T
        degrees = self.fitted.estimates.between_sites(np.nonzero(self.shifts(memory, group))[1])
        return compared(memory["means"][group] / size, covariance, degrees or self.fitted.estimates.degrees_of_freedom)
