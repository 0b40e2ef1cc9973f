"""The two kinds of regression for a study whose formula has ``(1 | .site)``, a random intercept for each site.

Each names the *estimator*, the task that fits some columns over several rounds. Before any fit, the task *scatter*
checks that the rows can tell the variance between sites, and finds the columns that vary within them. Afterwards, the
classes warn where few or extreme sites make that variance unreliable.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from typing_extensions import override

from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.mixed.linear import RestrictedFit
from fedjob_workloads._studies.mixed.logistic import MarginalFit, MarginalLikelihood
from fedjob_workloads._studies.mixed.scatter import SCATTER, Scatter
from fedjob_workloads._studies.regression.fit import Estimates, Estimator
from fedjob_workloads._studies.regression.glm import GlmModel
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import DESIGN
from fedjob_workloads._tables.formula.tree import FormulaError

EXTREME_DEVIATION: Final = 4.0
"""The standard deviation of the sites' log odds above which the quadrature may be inexact."""


class _MixedModel(Model):
    @override
    def preparations(self) -> Mapping[str, Task]:
        """Return the tasks before a fit: those of a model without sites, and then the scatter."""
        view = self.view
        if view.site_count < 2:
            raise FormulaError("(1 | .site) needs rows from at least two sites, but only one has any; remove it")
        tasks = dict(GlmModel(view).preparations())
        if view.is_done(DESIGN):
            tasks[SCATTER] = Scatter(view)
        return tasks

    @override
    def at_one_site(self, design: Design, frame: Frame, *, is_robust: bool) -> Estimator:
        return GlmModel(self.view).at_one_site(design, frame, is_robust=is_robust)

    @override
    def with_degrees(self, estimates: Estimates) -> Estimates:
        """Count as nlme does: the sites, less the intercept and the columns in which only whole sites differ."""
        columns = zip(self.view.design.columns, self.view.memory(SCATTER)["varies"], strict=True)
        constant = {column.name for column, varies in columns if column.factors and not varies}
        positions = [at for at, name in enumerate(estimates.names) if name in constant and at not in estimates.reasons]
        degrees = max(self.view.site_count - 1 - len(positions), 1)
        return replace(estimates, site_degrees=dict.fromkeys(positions, degrees))

    @override
    def warnings(self, estimates: Estimates) -> Iterable[str]:
        if estimates.site_deviation == 0:
            yield "the variance between sites is estimated as 0 (a singular fit), so (1 | .site) changes no estimate"
        if self.view.site_count == 2:
            yield "two sites tell little about the variance between sites; prefer strata(.site) to (1 | .site)"


class LinearMixedModel(_MixedModel):
    """A linear model as R's ``lmer`` fits it. Restricted likelihoods of different columns cannot be compared."""

    has_comparable_deviances = False

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        return RestrictedFit(design, self.view.outcome, self.view.rows)


class LogisticMixedModel(_MixedModel):
    """A logistic model as R's ``glmer`` fits it with ``nAGQ = 25``."""

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        view = self.view
        without_sites = GlmModel(view).estimator(design)
        return MarginalFit(MarginalLikelihood(design, view.outcome), view.rows, pooled=without_sites)

    @override
    def warnings(self, estimates: Estimates) -> Iterable[str]:
        yield from super().warnings(estimates)
        if (estimates.site_deviation or 0) > EXTREME_DEVIATION:
            yield "the odds differ extremely between sites, so the quadrature may be inexact; check the outcome's codes"
