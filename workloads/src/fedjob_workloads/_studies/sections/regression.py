"""The fitted formula, with crude estimates, joint tests, and the estimates within sites."""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._formula.terms import Term, label
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._schemas.study_result import Coefficient, Effect, HypothesisTest, Regression
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.regression.fit import NOT_CONVERGED, Estimates, Estimator
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test, f_test
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.warnings import doubts
from fedjob_workloads._studies.rounds.plan import DESIGN, Section
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.sections.models import model_of

MAIN: Final = "model"
NULL: Final = "null"
WITHIN_SITES: Final = "within-sites"
MAX_REFITTED: Final = 1 << 20
"""Entries in the matrices of all fits without one term. Every site sends and receives them at each step."""


class RegressionSection(Section):
    """Fits the formula and its smaller models side by side. Those with the same columns are one task."""

    @cached_property
    def model(self) -> Model:
        """The kind of regression."""
        return model_of(self.plan)

    @property
    def is_robust(self) -> bool:
        """True if the errors come from the sandwich."""
        return self.plan.parameters.robust or self.plan.formula.cluster is not None

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.model.is_ready:
            return {DESIGN: self.plan.standardisation, **self.model.preparations()}
        return {name: estimator for name, (_, estimator) in self._fits.items()}

    @override
    def results(self) -> Mapping[str, Any]:
        return {"regression": self._regression}

    @override
    def warnings(self) -> Iterator[str]:
        yield from doubts(self.plan, self._regression)
        yield from self.model.warnings(self._estimates[MAIN])

    @override
    def notes(self) -> Iterator[str]:
        if (cluster := self.plan.formula.cluster) and cluster.columns and len(self.plan.sites) > 1:
            yield f"clusters lie within sites: the same value of {cluster.text} at two sites counts as two clusters"
        if self._is_wide:
            yield "the joint tests are Wald's, since the model is too wide to be fitted again without each term"

    @cached_property
    def _crude(self) -> list[Term]:
        terms = self.plan.formula.terms if self.plan.standardisation.centres else ()
        return [term for term in terms if len(term) == 1]

    @cached_property
    def _tested(self) -> list[Term]:
        """The terms that R's ``drop1`` tests, unless the test of a single main effect says the same."""
        terms = self.plan.formula.terms
        keys = [{variable.key for variable in term} for term in terms]
        highest = [term for term, own in zip(terms, keys, strict=True) if not any(own < other for other in keys)]
        return [term for term in highest if len(term) > 1 or len(self._positions[term]) > 1]

    @cached_property
    def _positions(self) -> dict[Term, list[int]]:
        positions: dict[Term, list[int]] = {}
        for at, column in enumerate(self.plan.design.columns):
            positions.setdefault(column.term, []).append(at)
        return positions

    @property
    def _is_wide(self) -> bool:
        return len(self._tested) * len(self.plan.design) ** 2 > MAX_REFITTED

    @property
    def _compares_deviances(self) -> bool:
        return self.model.has_comparable_deviances and not self.is_robust and not self._is_wide

    def _others(self, term: Term) -> list[Term]:
        return [other for other in self.plan.formula.terms if other != term]

    def _name(self, terms: list[Term]) -> str:
        """Name the fit of no term, one, all but one, or all."""
        every = self.plan.formula.terms
        if len(terms) in (0, len(every)):
            return MAIN if len(terms) == len(every) else NULL
        if len(terms) == 1:
            return f"only-{every.index(terms[0])}"
        return f"without-{next(at for at, term in enumerate(every) if term not in terms)}"

    @cached_property
    def _fits(self) -> dict[str, tuple[Design, Estimator]]:
        plan, terms = self.plan, self.plan.formula.terms
        wanted = [[*terms], *([term] for term in self._crude)]
        wanted += [[]] if self.model.has_comparable_deviances else []
        wanted += map(self._others, self._tested) if self._compares_deviances else []
        fits = {}
        for kept in wanted:
            design, name = plan.design.only({(), *kept}), self._name(kept)
            fits[name] = design, self.model.estimator(design, is_robust=self.is_robust and name != NULL)
        has_site = plan.formula.adjusts_for_site or any(each.key == SITE for term in terms for each in term)
        if terms and len(plan.sites) > 1 and plan.standardisation.centres and not has_site:
            design = plan.design.only({*terms})
            if estimator := self.model.within_sites(design):
                fits[WITHIN_SITES] = design, estimator
        return fits

    @cached_property
    def _estimates(self) -> dict[str, Estimates]:
        return {name: estimator.estimates(self.plan.memory(name)) for name, (_, estimator) in self._fits.items()}

    def _effect(self, fit: str, column: Column) -> Effect:
        return self._estimates[fit].effect(self._fits[fit][0].columns.index(column))

    def _within_sites(self, at: int, column: Column) -> Effect:
        """If a reference occurs only at sites of its own, another level takes its place, which is no confounding."""
        within, own = self._estimates[WITHIN_SITES], self._fits[WITHIN_SITES][0].columns.index(column)
        if within.absorbs[own] > self._estimates[MAIN].absorbs[at]:
            return Effect(reason="within sites, it cannot be told apart from other columns (collinear)")
        return within.effect(own)

    @cached_property
    def _regression(self) -> Regression:
        main, columns, null = self._estimates[MAIN], self.plan.design.columns, self._estimates.get(self._name([]))
        if not main.has_converged:
            raise AlgorithmError(f"{NOT_CONVERGED}; look for extreme values, or use fewer terms")
        if main.clusters == 1:
            raise AlgorithmError("all rows are in one cluster, which gives no standard errors; remove cluster()")
        coefficients = (
            Coefficient(
                parts=column.parts,
                adjusted=main.effect(at),
                crude=self._effect(self._name([column.term]), column) if column.term in self._crude else None,
                within_sites=self._within_sites(at, column) if column.term and WITHIN_SITES in self._fits else None,
            )
            for at, column in enumerate(columns)
        )
        return Regression(
            coefficients=tuple(coefficients),
            errors="Clustered" if self.plan.formula.cluster else "Robust" if self.is_robust else "Model",
            clusters=main.clusters,
            deviance=main.deviance,
            null_deviance=null.deviance if null and null.has_converged else None,
            parameters=main.rank,
            residual_deviation=main.residual_deviation,
            site_deviation=main.site_deviation,
            thresholds={main.names[at]: main.effect(at) for at in range(len(columns), len(main.names))},
            tests=tuple(
                filter(None, map(self._deviance_test if self._compares_deviances else self._wald, self._tested))
            ),
        )

    def _deviance_test(self, term: Term) -> HypothesisTest | None:
        main, smaller = self._estimates[MAIN], self._estimates[self._name(self._others(term))]
        degrees, change = main.rank - smaller.rank, max(smaller.deviance - main.deviance, 0.0)
        if degrees < 1 or not smaller.has_converged:
            return None
        if main.degrees_of_freedom is None:
            return chi_squared_test(label(term), "LikelihoodRatio", change, degrees)
        if main.degrees_of_freedom < 1 or not main.residual_deviation:
            return None
        return f_test(label(term), change / degrees / main.residual_deviation**2, degrees, main.degrees_of_freedom)

    def _wald(self, term: Term) -> HypothesisTest | None:
        main, positions = self._estimates[MAIN], self._positions[term]
        covariance = main.covariance[np.ix_(positions, positions)]
        if not main.reasons.keys().isdisjoint(positions) or not (np.diagonal(covariance) > 0).all():
            return None
        errors = np.sqrt(np.diagonal(covariance))
        correlation, scores = covariance / np.outer(errors, errors), main.values[positions] / errors
        if np.linalg.eigvalsh(correlation)[0] < 1e-10:  # fewer clusters than columns
            return None
        return chi_squared_test(label(term), "Wald", float(scores @ np.linalg.solve(correlation, scores)), len(scores))
