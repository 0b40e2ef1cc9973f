"""Fit a linear, logistic or Poisson model with ``strata(.site)``, in which each site keeps its own intercept.

For any coefficients, a site solves for the intercept that fits its rows best, and sends the sums of this *profile*
likelihood. Its columns are centred at their weighted means there: with equal weights, the ages 40 and 60 count as -10
and 10. That eliminates the intercepts from the equations of the model with ``.site``. So the other estimates and their
errors are the same, the robust ones too, but no total belongs to one site.

The design has no intercept here.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.regression.fit import Estimates, Estimator, NewtonFit
from fedjob_workloads._studies.regression.glm import GlmModel
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, prefixed, within
from fedjob_workloads._tables.newton.steps import basis_of

_UNSTRATIFIED: Final = "unstratified"
_NEAR: Final = 1.0
"""The squared length of a step, in standard errors, after which the fit without strata is near enough to its end.

Going on would follow a separated term until its rows have no weight left, and it would then seem to be aliased.
"""


class StratifiedModel(GlmModel):
    """A generalised linear model with an intercept for each site."""

    @property
    def _starts_unstratified(self) -> bool:
        """True if a project has counted the patients of all sites together, unless the model is linear.

        At coefficients of zero, all rows of a site have one weight. The information would then be an exact combination
        of the sites' sums of products, from which one site could separate those of two others.
        """
        is_pooled = self.view.clearance is not None and self.view.clearance.is_pooled
        return is_pooled and not self.view.outcome.family.is_linear

    @override
    def preparations(self) -> Mapping[str, Task]:
        return super().preparations() if self._starts_unstratified else {}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        fit = self.within_sites(design, is_robust=is_robust)
        if not self._starts_unstratified or not design.columns:
            return fit
        with_intercept = replace(design, columns=(Column(), *design.columns))
        return _WarmStart(super().estimator(with_intercept), fit)


@dataclass(frozen=True)
class _WarmStart(Estimator):
    """Takes steps without strata, and starts the stratified fit where they end. Its memory then has ``at``."""

    unstratified: Estimator
    stratified: NewtonFit

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if "at" in memory:
            return self.stratified.ask(memory)
        return self.unstratified.ask(within(memory, _UNSTRATIFIED))

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if "at" in memory:
            return self.stratified.contribute(memory, frame)
        return self.unstratified.contribute(within(memory, _UNSTRATIFIED), frame)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if "at" not in memory:
            after = self.unstratified.update(within(memory, _UNSTRATIFIED), totals)
            if DONE in after or after["gain"] < _NEAR:
                return {"at": after["at"][1:]}  # without the intercept
            return prefixed(_UNSTRATIFIED, after)
        if "steps" not in memory:
            memory = {"at": self._without_aliased(memory["at"], totals["information"])}
        return self.stratified.update(memory, totals)

    def _without_aliased(self, parameters: Floats, information: Floats) -> Floats:
        """Return parameters that give the same fit within sites, and are zero for the columns that are aliased there.

        No later step changes those, so their starting values would shift the estimates of the others.
        """
        directions = basis_of(information, self.stratified.rows).directions
        return directions @ (directions.T @ (information @ parameters))

    @override
    def estimates(self, memory: Memory) -> Estimates:
        return self.stratified.estimates(memory)
