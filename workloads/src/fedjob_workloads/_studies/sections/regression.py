"""The section of a study's results with the fitted formula: its coefficients, and the tests of its terms.

One formula takes several fits, which run side by side as tasks. For ``ill ~ age + sex + stage`` they are::

    model               all terms, for the *adjusted* estimates
    only-0 … only-2     each term alone, for the *crude* estimates
    null                no term, for the null deviance
    without-2           all but stage, whose several columns are tested together
    within-sites        all terms and a baseline for each site, which shows confounding by site

With weights, the crude fits stay unweighted, all others are weighted, and no deviance is reported.

A *term* is a tuple of variables: one for a main effect, several for an interaction, and none for the intercept. A
column is *aliased* if it follows from others, and so has no estimate.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final, Literal, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.regression.fit import NOT_CONVERGED, Estimates, Estimator
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test, f_test, wald_test
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.warnings import regression_warnings
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import DESIGN, Section
from fedjob_workloads._studies.schemas.result import Coefficient, Regression
from fedjob_workloads._studies.sections.models import model_of
from fedjob_workloads._tables.formula.terms import Term, label
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.schemas.estimates import Effect

MAIN: Final = "model"
NULL: Final = "null"
WITHIN_SITES: Final = "within-sites"
PERFECT: Final = 1e-20
"""The share of the null deviance below which the residuals are only rounding."""
MAX_REFITTED: Final = 1 << 20
"""The most entries in the matrices of all ``without-…`` fits together. Every site sends them at each step."""


class _Fit(NamedTuple):
    design: Design
    estimator: Estimator


class RegressionSection(Section):
    """Fits the formula and its smaller models side by side. Those with the same columns are one task."""

    @cached_property
    def model(self) -> Model:
        """The kind of regression."""
        return model_of(self.view)

    @cached_property
    def estimates(self) -> Estimates:
        """The model with all terms, once `MAIN` is done."""
        fit = self.model.estimator(self.view.design, is_robust=self.view.is_robust)
        return self.model.with_degrees(fit.estimates(self.view.memory(MAIN)))

    @property
    def _is_weighted(self) -> bool:
        return self.model.weights is not None

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.model.is_ready:
            return {DESIGN: self.view.standardisation, **self.model.preparations()}
        return {name: estimator for name, (_, estimator) in self._fits.items()}

    @override
    def results(self) -> Mapping[str, Any]:
        deviance = self.regression.deviance
        is_perfect = deviance is not None and 0 <= deviance < PERFECT * (self.regression.null_deviance or 0)
        if is_perfect and self.view.outcome.family.is_linear:
            problem = "the terms give the outcome exactly, so errors and p values would be rounding noise"
            raise FormulaError(f"{problem}; remove the term that repeats the outcome, or a part of it")
        return {"regression": self.regression}

    @override
    def warnings(self) -> Iterator[str]:
        yield from regression_warnings(self.view, self.regression)
        yield from self.model.warnings(self._estimates[MAIN])

    @override
    def notes(self) -> Iterator[str]:
        cluster = self.view.formula.cluster
        if cluster and cluster.columns and self.view.site_count > 1:  # cluster(.site) reads no column
            yield f"clusters lie within sites: the same value of {cluster.text} at two sites counts as two clusters"
        if self._site_may_confound and self.view.clearance:
            term = ".site" if self.view.outcome.family.has_thresholds else "strata(.site)"
            note = f"a project does not check whether the site confounds the model; to see that, add {term}"
            if not self.view.outcome.family.is_logistic:
                note += ", which this kind of model allows only if each site alone has enough patients in every group"
            yield note
        if self._is_too_wide_to_refit:
            yield "the joint tests are Wald's, since the model is too wide to be fitted again without each term"

    @cached_property
    def _crude_terms(self) -> list[Term]:
        """The main effects. Without an intercept or a baseline, a term alone would compare nothing."""
        if not self._has_intercept_or_baseline:
            return []
        main_effects: list[Term] = [term for term in self.view.formula.terms if len(term) == 1]
        if self.view.parameters.has_table_one:
            return main_effects
        # Without Table 1, the report can show only the crude estimate of `by`. The others would be most of the fits.
        by = self.view.selection.by
        return [term for term in main_effects if by and by.columns & term[0].columns]

    @cached_property
    def _tested_terms(self) -> list[Term]:
        """The terms that get a joint test, as with R's ``drop1``.

        A main effect with a single column needs none, since the p value of its coefficient tests the same.
        """
        keys = {term: {variable.key for variable in term} for term in self.view.formula.terms}
        outside_interactions = (term for term in keys if not any(keys[term] < other for other in keys.values()))
        return [term for term in outside_interactions if len(term) > 1 or len(self._positions[term]) > 1]

    @cached_property
    def _positions(self) -> dict[Term, list[int]]:
        """The positions of each term's columns in the design."""
        positions: dict[Term, list[int]] = {}
        for position, column in enumerate(self.view.design.columns):
            positions.setdefault(column.term, []).append(position)
        return positions

    @property
    def _has_intercept_or_baseline(self) -> bool:
        return self.view.standardisation.centres

    @property
    def _is_too_wide_to_refit(self) -> bool:
        return len(self._tested_terms) * len(self.view.design) ** 2 > MAX_REFITTED

    @property
    def _compares_deviances(self) -> bool:
        return self.model.has_comparable_deviances and not self.view.is_robust and not self._is_too_wide_to_refit

    def _all_but(self, term: Term) -> list[Term]:
        return [other for other in self.view.formula.terms if other != term]

    def _fit_name(self, terms: list[Term]) -> str:
        """Name the fit of no term, one, all but one, or all."""
        all_terms = self.view.formula.terms
        if len(terms) == len(all_terms):
            return MAIN
        if not terms:
            return NULL
        if len(terms) == 1:
            return f"only-{all_terms.index(terms[0])}"
        omitted = next(position for position, term in enumerate(all_terms) if term not in terms)
        return f"without-{omitted}"

    def _crude_name(self, term: Term) -> str:
        if self._is_weighted:  # it differs from the main fit, even if that has no other term
            return f"unweighted-{self.view.formula.terms.index(term)}"
        return self._fit_name([term])

    @cached_property
    def _fits(self) -> dict[str, _Fit]:
        """All fits, by the names of their tasks."""
        all_terms = self.view.formula.terms
        term_lists = [list(all_terms)]
        if not self._is_weighted:
            term_lists += [[term] for term in self._crude_terms]
        if self.model.has_comparable_deviances and not self._is_weighted:
            term_lists.append([])
        if self._compares_deviances:
            term_lists += [self._all_but(term) for term in self._tested_terms]

        fits = {}
        for terms in term_lists:
            name = self._fit_name(terms)
            design = self.view.design.only({(), *terms})  # the empty term is the intercept
            fits[name] = _Fit(design, self.model.estimator(design, is_robust=self.view.is_robust and name != NULL))
        if self._is_weighted:
            fits.update(self._unweighted_fits())
        # In a project, the difference between this fit and the main one could show the sums of a small site.
        if self._site_may_confound and not self.view.clearance:
            design = self.view.design.only(set(all_terms))
            if estimator := self.model.within_sites(design):
                fits[WITHIN_SITES] = _Fit(design, estimator)
        return fits

    def _unweighted_fits(self) -> Iterator[tuple[str, _Fit]]:
        model = replace(self.model, weights=None)
        for term in self._crude_terms:
            design = self.view.design.only({(), term})
            yield self._crude_name(term), _Fit(design, model.estimator(design, is_robust=True))

    @property
    def _site_may_confound(self) -> bool:
        formula = self.view.formula
        if formula.adjusts_for_site or self.view.selection.has_site_term:
            return False
        return bool(formula.terms) and self.view.site_count > 1 and self._has_intercept_or_baseline

    @cached_property
    def _estimates(self) -> dict[str, Estimates]:
        fits = {name: estimator.estimates(self.view.memory(name)) for name, (_, estimator) in self._fits.items()}
        return {name: self.model.with_degrees(estimates) for name, estimates in fits.items()}

    def _crude_effect(self, column: Column) -> Effect | None:
        if column.term not in self._crude_terms:
            return None
        name = self._crude_name(column.term)
        return self._estimates[name].effect(self._fits[name].design.columns.index(column))

    def _effect_within_sites(self, main_position: int, column: Column) -> Effect | None:
        is_intercept = not column.term
        if is_intercept or WITHIN_SITES not in self._fits:
            return None
        within = self._estimates[WITHIN_SITES]
        position = self._fits[WITHIN_SITES].design.columns.index(column)
        # Suppose that the reference arm a shares no site with b and c. Within sites, c is then aliased, and the
        # coefficient of b compares it with c. That is another comparison, and must not be taken for confounding.
        main = self._estimates[MAIN]
        has_changed_meaning = within.aliased_dependents[position] > main.aliased_dependents[main_position]
        if has_changed_meaning:
            return Effect(reason="within sites, it cannot be told apart from other columns (collinear)")
        return within.effect(position)

    @property
    def _kind_of_errors(self) -> Literal["Model", "Robust", "Clustered"]:
        if self.view.is_clustered:
            return "Clustered"
        return "Robust" if self.view.is_robust else "Model"

    @property
    def _null_deviance(self) -> float | None:
        null = self._estimates.get(self._fit_name([]))
        return null.deviance if null and null.has_converged else None

    @cached_property
    def regression(self) -> Regression:
        """The stored result, once all fits are done."""
        main = self._estimates[MAIN]
        if not main.has_converged:
            raise AlgorithmError(f"{NOT_CONVERGED}; look for extreme values, or use fewer terms")
        clusters = main.clusters if self.view.is_clustered else None
        if clusters == 1:
            raise AlgorithmError("all rows are in one cluster, which gives no standard errors; remove cluster()")
        columns = self.view.design.columns
        coefficients = tuple(
            Coefficient(
                parts=column.parts,
                adjusted=main.effect(position),
                crude=self._crude_effect(column),
                within_sites=self._effect_within_sites(position, column),
            )
            for position, column in enumerate(columns)
        )
        threshold_positions = range(len(columns), len(main.names))  # only an ordinal model has any
        test_of = self._deviance_test if self._compares_deviances and not main.site_degrees else self._wald_test
        tests = [test_of(term) for term in self._tested_terms]
        return Regression(
            coefficients=coefficients,
            errors=self._kind_of_errors,
            clusters=clusters,
            deviance=None if self._is_weighted else main.deviance,
            null_deviance=self._null_deviance,
            parameters=main.rank,
            residual_deviation=None if self._is_weighted else main.residual_deviation,
            site_deviation=main.site_deviation,
            theta=main.theta,
            thresholds={main.names[position]: main.effect(position) for position in threshold_positions},
            tests=tuple(test for test in tests if test),
        )

    def _deviance_test(self, term: Term) -> HypothesisTest | None:
        """Test a term by the rise of the deviance without it: by F for least squares, otherwise by chi-squared."""
        main = self._estimates[MAIN]
        smaller = self._estimates[self._fit_name(self._all_but(term))]
        degrees = main.rank - smaller.rank
        change = max(smaller.deviance - main.deviance, 0.0)
        if degrees < 1 or not smaller.has_converged:
            return None
        residual_degrees = main.degrees_of_freedom
        if residual_degrees is None:  # only a fit by least squares has them
            return chi_squared_test(label(term), "LikelihoodRatio", change, degrees)
        if residual_degrees < 1 or not main.residual_deviation:
            return None
        variance_ratio = change / degrees / main.residual_deviation**2
        return f_test(label(term), variance_ratio, degrees, residual_degrees)

    def _wald_test(self, term: Term) -> HypothesisTest | None:
        """Test a term by the distance of its coefficients from 0, measured by their covariance."""
        main = self._estimates[MAIN]
        positions = self._positions[term]
        covariance = main.covariance[np.ix_(positions, positions)]
        lacks_an_estimate = any(position in main.reasons for position in positions)
        has_all_errors = (np.diagonal(covariance) > 0).all()
        if lacks_an_estimate or not has_all_errors:
            return None
        errors = np.sqrt(np.diagonal(covariance))
        correlation = covariance / np.outer(errors, errors)
        z_values = main.values[positions] / errors
        return wald_test(label(term), z_values, correlation, main.between_sites(positions) or main.cluster_degrees)
