"""Negative binomial regression at its limits, and in the report. ``tests/r`` compares it with R."""

import numpy as np
import pytest

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._tables.newton.reasons import SEPARATED
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import effects, studied, trial, uneven_trial


def overdispersed(table):
    return table.assign(visits=table.visits * np.random.default_rng(7).integers(0, 6, len(table)))


def figures(effect):
    return effect.estimate, effect.standard_error


def test_without_overdispersion_it_is_the_poisson_model_and_says_so():
    result, poisson = (studied(trial(), "grade ~ arm", model=model, robust=True) for model in ("negbin", "poisson"))
    assert figures(effects(result)["arm=placebo"]) == pytest.approx(figures(effects(poisson)["arm=placebo"]))
    assert result.regression.deviance == pytest.approx(poisson.regression.deviance)
    assert result.regression.theta.estimate is None
    assert any("use the model poisson" in line for line in result.warnings)


@pytest.mark.costly
def test_a_site_with_only_zeros_and_an_aliased_column_cost_only_their_own_estimates():
    table = overdispersed(uneven_trial())
    fixed = effects(studied(table, "visits ~ age + I(2 * age) + .site", model="negbin"))
    stratified = effects(studied(table, "visits ~ age + strata(.site)", model="negbin"))
    assert figures(fixed["age"]) == pytest.approx(figures(stratified["age"]))
    assert "collinear" in fixed["I(2 * age)"].reason
    assert SEPARATED in [effect.reason for effect in fixed.values()]


def test_each_site_estimates_its_effect_with_its_own_theta():
    table = overdispersed(trial())
    result = studied(table, "visits ~ arm", model="negbin", by="arm", site_estimates=True)
    alone = studied(table[table.centre == 0], "visits ~ arm", model="negbin")
    assert figures(result.heterogeneity[0].sites[0].effect) == pytest.approx(figures(effects(alone)["arm=placebo"]))


@pytest.mark.parametrize(("outcome", "problem"), [("crp", "counts"), ("ill", "counts"), ("I(age - 50)", "negative")])
def test_an_outcome_that_is_no_count_is_refused(outcome, problem):
    with pytest.raises(AlgorithmError, match=problem):
        studied(trial(), f"{outcome} ~ arm", model="negbin")


def test_the_report_has_theta():
    report = paper(overdispersed(trial()), "visits ~ arm", model="negbin")
    assert f"theta is {report.dispersion[0]['estimate']:.4g}" in str(report)
