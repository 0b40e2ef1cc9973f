"""Estimates by site against R's fits of each site's rows."""

import pytest

from tests.r.rscript import run_r
from tests.support.multicentre import assert_agree, calls_in_r, study, trial

FIT = """
library(survival)
library(sandwich)
tight <- list(epsilon = 1e-14)
polr <- function(f, d) MASS::polr(f, d, Hess = TRUE,
  control = list(reltol = 1e-15, ndeps = rep(1e-5, 1 + nlevels(factor(d$grade)))))
fit <- function(all, model, errors = vcov(m)) {
  calls <- c(substitute(model), substitute(errors))
  pairs <- unname(t(sapply(split(all, all$centre), function(d) {
    m <- eval(calls[[1]])
    c(coef(m)["armb"], sqrt(eval(calls[[2]])["armb", "armb"]))
  })))
  common <- lm(pairs[, 1] ~ 1, weights = pairs[, 2]^-2)
  list(sites = pairs, common = unname(coef(common)), q = deviance(common))
}
"""
LOGISTIC, HC0 = "glm(ill ~ arm + age, binomial, d, control = tight)", "sandwich(m)"
MODELS = {
    "score ~ arm + ward + beds": ({}, "lm(score ~ arm + ward, d)"),
    "score ~ arm * .site + age:.site": ({}, "lm(score ~ arm + age, d)"),
    "score ~ factor(arm) + cluster(.site)": ({}, "lm(score ~ arm, d)", HC0),
    "ill ~ arm + age + (1 | .site)": ({}, LOGISTIC),
    "ill ~ arm + age + cluster(family)": ({}, LOGISTIC, 'vcovCL(m, d$family, type = "HC0", cadjust = FALSE)'),
    "visits ~ arm + offset(log(dose))": (
        {"model": "poisson", "robust": True},
        "glm(visits ~ arm + offset(log(dose)), poisson, d, control = tight)",
        HC0,
    ),
    "grade ~ arm + dose + beds": ({"model": "ordinal"}, "polr(factor(grade) ~ arm + dose, d)"),
    "Surv(days, ill) ~ arm + age": ({}, "coxph(Surv(days, ill) ~ arm + age, d)"),
    "Surv(days, ill) ~ arm + strata(.site, ward) + cluster(family)": (
        {},
        "coxph(Surv(days, ill) ~ arm + strata(ward) + cluster(family), d)",
    ),
}


def table_of(seed):
    table = trial(seed, (260, 300, 220), spread=0.3, interaction=0.3)
    table.loc[(table.centre == 1) & (table.grade == 2), "grade"] = 3  # a site that lacks a level
    return table


CASES = {formula: (table_of(seed), *calls) for seed, (formula, (_, *calls)) in enumerate(MODELS.items())}


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder = tmp_path_factory.mktemp("sites")
    return run_r(FIT + calls_in_r(CASES, folder), folder)


@pytest.mark.parametrize("formula", MODELS)
def test_each_site_gives_the_estimate_of_its_own_rows(references, formula):
    (found,) = study(CASES[formula][0], formula, by="arm", site_estimates=True, **MODELS[formula][0]).heterogeneity
    expected = references[formula]
    assert_agree([site.effect for site in found.sites], expected["sites"], 1e-6)
    assert (found.common.estimate, found.test.statistic) == pytest.approx((expected["common"], expected["q"]), abs=1e-5)
