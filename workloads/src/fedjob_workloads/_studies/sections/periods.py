"""The section of a study's results with a hazard ratio for each of the ``periods``, and the test that they are equal.

Its one task fits the formula again, beside the main fit, with the term of ``effect`` divided by period. The test
compares the deviances of the two fits. With robust errors it is Wald's, as for the terms of the main model.
"""

from collections.abc import Mapping
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._tables.fit import MAX_PARAMETERS, HypothesisTest
from fedjob_workloads._studies.regression.fit import NOT_CONVERGED, Estimates
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test, wald_test
from fedjob_workloads._studies.rounds.task import Task, fits_into_upload
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.survival import HazardEffect, PeriodModel
from fedjob_workloads._studies.schemas.survival_rules import varying_term
from fedjob_workloads._studies.sections.regression import RegressionSection
from fedjob_workloads._studies.survival.cox import CoxFit, CoxModel
from fedjob_workloads._studies.survival.periods import PeriodLikelihood
from fedjob_workloads._tables.formula.terms import Term, label
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.schemas.estimates import Effect

PERIODS: Final = "periods"
_UNINFORMED: Final = "this period has no event at which different values are at risk; join it with another"


class PeriodsSection(Section):
    """Fills `PeriodModel` if the study has ``periods``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.view.parameters.periods or not self._main.model.is_ready or self._obstacle:
            return {}
        return {PERIODS: self._fit}

    @override
    def results(self) -> Mapping[str, Any]:
        if not self.view.parameters.periods:
            return {}
        if self._obstacle or not self._estimates.has_converged:
            return {"periods": PeriodModel(reason=self._obstacle or f"{NOT_CONVERGED}; use fewer periods")}
        coefficients = tuple(
            HazardEffect(parts=column.parts, period=period, effect=self._effect(position))
            for position, (column, period) in enumerate(self._likelihood.layout)
        )
        test = self._wald_test() if self.view.is_robust else self._deviance_test()
        return {"periods": PeriodModel(coefficients=coefficients, test=test)}

    @cached_property
    def _main(self) -> RegressionSection:
        return RegressionSection(self.view)

    @cached_property
    def _term(self) -> Term:
        return varying_term(self.view.parameters, self.view.formula)

    @cached_property
    def _likelihood(self) -> PeriodLikelihood:
        model = self._main.model
        assert isinstance(model, CoxModel)
        whole = model.likelihood(self.view.design, is_robust=self.view.is_robust)
        return PeriodLikelihood(self.view, whole, self._term)

    @property
    def _fit(self) -> CoxFit:
        return CoxFit(self._likelihood, self.view.rows, self.view.is_robust)

    @property
    def _obstacle(self) -> str | None:
        if len(self._likelihood.design) >= MAX_PARAMETERS or not fits_into_upload(self._fit):
            return "the model would be too large; use fewer periods, or join some levels"
        return None

    @cached_property
    def _estimates(self) -> Estimates:
        return self._fit.estimates(self.view.memory(PERIODS))

    def _effect(self, position: int) -> Effect:
        column, period = self._likelihood.layout[position]
        effect = self._estimates.effect(position)
        is_aliased = effect.reason not in (None, SEPARATED)
        has_overall_estimate = self.view.design.columns.index(column) not in self._main.estimates.reasons
        return Effect(reason=_UNINFORMED) if period is not None and is_aliased and has_overall_estimate else effect

    def _deviance_test(self) -> HypothesisTest | None:
        main = self._main.estimates
        degrees = self._estimates.rank - main.rank
        change = max(main.deviance - self._estimates.deviance, 0.0)
        return chi_squared_test(label(self._term), "LikelihoodRatio", change, degrees) if degrees > 0 else None

    def _wald_test(self) -> HypothesisTest | None:
        """Test the differences between each column's successive periods, if all of these have an estimate."""
        estimates = self._estimates
        later = np.flatnonzero([bool(period) for _, period in self._likelihood.layout])
        if estimates.reasons.keys() & {*later, *(later - 1)}:
            return None
        unit = np.eye(len(estimates.values))
        contrasts = unit[later] - unit[later - 1]
        differences = contrasts @ estimates.values
        covariance = contrasts @ estimates.covariance @ contrasts.T
        return wald_test(label(self._term), differences, covariance, estimates.cluster_degrees)
