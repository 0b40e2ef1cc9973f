"""Propensity weights against R: gmm for the errors of both models together, survival, and survey."""

import json
from itertools import product

import pandas as pd
import pytest

from tests.r.rscript import run_r
from tests.support.public_data import public_data
from tests.unit.workloads.studies.registries import PROPENSITY, uneven_registry
from tests.unit.workloads.studies.trials import effects, studied

ESTIMANDS = ("ATE", "ATT", "ATO")
MODELS = [
    ("linear", "pressure ~ treat"),
    ("linear", "pressure ~ treat + age + strata(.site)"),
    ("logistic", "ill ~ treat * smoker + cluster(family)"),
    ("logistic", "ill ~ treat + strata(.site)"),
    ("poisson", "visits ~ treat + stage + offset(log(years))"),
    ("cox", "Surv(days, died) ~ treat"),
    ("cox", "Surv(months, died) ~ treat + age + strata(stage) + cluster(family)"),
    ("cox", "Surv(months, died) ~ treat + strata(.site)"),
    ("linear", "pressure ~ treat * age + stage"),
]
CASES = [(*model, estimand) for model, estimand in product(MODELS, ESTIMANDS)]
WITHIN_SUBGROUPS = {
    "ill ~ treat * smoker + cluster(family)": "treat ~ (age + stage + log(crp)) * smoker",
    "pressure ~ treat * age + stage": "treat ~ age * (stage + smoker + log(crp))",
}
"""The weights of a model with a modifier have to balance each of its subgroups."""
QUITTING = (
    "qsmk ~ sex + race + age + I(age^2) + factor(education) + smokeintensity + I(smokeintensity^2) + smokeyrs"
    " + I(smokeyrs^2) + factor(exercise) + factor(active) + wt71 + I(wt71^2)"
)
R = """
library(survival)
exact <- list(epsilon = 1e-13, maxit = 100)
plain <- function(x) I(unname(c(x)))
lapply(jsonlite::read_json("cases.json"), function(case) {
  formula <- as.formula(case$formula)
  propensity <- as.formula(case$propensity)
  rows <- read.csv(case$file, na.strings = "")
  rows <- rows[complete.cases(rows[c(all.vars(formula), all.vars(propensity))]), ]
  treatment <- glm(propensity, binomial, rows, control = exact)
  a <- treatment$y
  weigh <- function(e) switch(case$estimand, ATE = 1, ATT = e, ATO = e * (1 - e)) / ifelse(a == 1, e, 1 - e)
  w <- weigh(fitted(treatment))
  unit <- if (case$clustered) rows$family else seq_along(a)
  design <- survey::svydesign(~1, weights = w, data = cbind(rows, a))
  found <- list(
    treatment = plain(coef(treatment)),
    ages = plain(coef(survey::svyby(~age, ~a, design, survey::svymean))),
    variances = plain(tapply(rows$age, a, var)),
    sizes = plain(tapply(w, a, function(w) sum(w)^2 / sum(w^2))))
  if (case$model == "cox") {
    fit <- coxph(formula, rows, weights = w, cluster = unit, control = coxph.control(eps = 1e-11))
    curves <- lapply(0:1, function(arm) {
      curve <- summary(survfit(fit$y ~ 1, weights = w, cluster = unit, robust = TRUE, subset = a == arm))
      list(survival = plain(curve$surv), errors = plain(curve$std.err), low = plain(curve$lower))
    })
    return(c(found, list(estimates = plain(coef(fit)), errors = plain(sqrt(diag(vcov(fit)))), curves = curves)))
  }
  # A stratum without events has an infinite intercept, so its rows only enter the model of the treatment.
  used <- !(grepl("centre", case$formula) & case$model == "logistic" & rows$centre == 3)
  kind <- list(linear = gaussian(), logistic = quasibinomial(), poisson = quasipoisson())[[case$model]]
  fit <- glm(formula, kind, rows, weights = w, subset = used, control = exact)
  x <- model.matrix(fit)
  z <- qr.Q(qr(model.matrix(treatment)))
  own <- seq_len(ncol(x))
  moments <- function(change, ignored) {
    e <- plogis(predict(treatment) + drop(z %*% (change[-own] - 1)))
    expected <- kind$linkinv(predict(fit) + drop(x %*% ((change[own] - 1) / sqrt(colSums(x^2)))))
    scores <- matrix(0, nrow(z), ncol(x))
    scores[used, ] <- x * weigh(e)[used] * (fit$y - expected)
    rowsum(cbind(scores, z * (a - e)), unit)
  }
  start <- rep(1, ncol(x) + ncol(z))
  slopes <- function(at, ignored) numDeriv::jacobian(function(at) colMeans(moments(at)), at)
  both <- gmm::evalGmm(moments, moments(start), t0 = start, tetw = start, gradv = slopes, vcov = "iid")
  errors <- sqrt(diag(vcov(both))[own] / colSums(x^2))
  shared <- !(grepl("centre", case$formula) & grepl("centre|Intercept", colnames(x)))
  if (all(shared)) {
    population <- switch(case$estimand, ATE = 1 + 0 * a, ATT = a, ATO = w)
    under <- lapply(0:1, function(arm) model.matrix(formula, replace(rows, all.vars(propensity)[1], arm)))
    offsets <- if (is.null(fit$offset)) 0 else fit$offset
    standardise <- function(b) {
      means <- sapply(under, function(x) weighted.mean(kind$linkinv(drop(x %*% b) + offsets), population))
      c(means, diff(means), diff(log(means)))
    }
    by_change <- t(t(numDeriv::jacobian(standardise, coef(fit))) / sqrt(colSums(x^2)))
    spreads <- sqrt(diag(by_change %*% vcov(both)[own, own] %*% t(by_change)))
    found$standardised <- plain(rbind(standardise(coef(fit)), spreads))
  }
  c(found, list(estimates = plain(coef(fit)[shared]), errors = plain(errors[shared])))
})
"""


def from_r(folder, tables, cases, propensity):
    listed = []
    for number, (table, (model, formula, estimand)) in enumerate(zip(tables, cases, strict=True)):
        table.to_csv(folder / f"{number}.csv", index=False)
        by_site = "strata(centre)" if model == "cox" else "factor(centre)"
        listed.append(
            {
                "file": f"{number}.csv",
                "model": model,
                "formula": formula.replace("strata(.site)", by_site).removesuffix(" + cluster(family)"),
                "clustered": "cluster" in formula,
                "propensity": WITHIN_SUBGROUPS.get(formula, propensity),
                "estimand": estimand,
            }
        )
    (folder / "cases.json").write_text(json.dumps(listed))
    return run_r(R, folder)


def compare(table, case, propensity, expected):
    model, formula, estimand = case
    propensity = WITHIN_SUBGROUPS.get(formula, propensity)
    result = studied(table, formula, model=model, propensity=propensity, estimand=estimand)
    ours = effects(result).values()
    assert [effect.estimate for effect in ours] == pytest.approx(expected["estimates"], rel=1e-6)
    assert [effect.standard_error for effect in ours] == pytest.approx(expected["errors"], rel=1e-6)
    if model != "cox" and "strata" not in formula:
        (overall,) = result.effects.overall
        standardised = (*overall.means, *overall.differences, *overall.log_ratios)
        figures = [figure for each in standardised for figure in (each.estimate, each.standard_error)]
        assert figures == pytest.approx(expected["standardised"], rel=1e-6)

    stored = result.propensity
    assert [each.effect.estimate for each in stored.coefficients] == pytest.approx(expected["treatment"], rel=1e-6)
    assert [arm.effective_size for arm in stored.arms] == pytest.approx(expected["sizes"], rel=1e-6)
    age = next(each for each in stored.balance if each.parts[0].variable == "age")
    untreated, treated = expected["ages"]
    variance = expected["variances"][1] if estimand == "ATT" else sum(expected["variances"]) / 2
    assert age.after == pytest.approx((untreated, treated), rel=1e-6)
    assert age.difference_after == pytest.approx((treated - untreated) / variance**0.5, abs=1e-8)

    for curve, theirs in zip(result.survival.curves if model == "cox" else (), expected.get("curves", ()), strict=True):
        assert [point.survival for point in curve.points] == pytest.approx(theirs["survival"], rel=1e-6)
        points = [point for point in curve.points if point.survival]
        assert [point.standard_error for point in points] == pytest.approx(theirs["errors"][: len(points)], rel=1e-6)
        assert [point.low for point in points] == pytest.approx(theirs["low"][: len(points)], rel=1e-6)


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    return from_r(tmp_path_factory.mktemp("propensity"), map(uneven_registry, range(len(CASES))), CASES, PROPENSITY)


@pytest.mark.parametrize("seed", range(len(CASES)), ids=map(", ".join, CASES))
def test_weighted_models_and_curves_equal_those_of_r(seed, references):
    compare(uneven_registry(seed), CASES[seed], PROPENSITY, references[seed])


@pytest.mark.public
def test_quitting_smoking_has_the_effects_that_r_finds(tmp_path):
    table = pd.read_csv(public_data("causal") / "nhefs.csv").rename(columns={"site": "centre"})
    cases = [("linear", "wt82_71 ~ qsmk", estimand) for estimand in ESTIMANDS]
    cases += [("cox", f"Surv(months, death) ~ qsmk{strata}", "ATE") for strata in ("", " + strata(.site)")]
    references = from_r(tmp_path, [table] * len(cases), cases, QUITTING)
    assert references[0]["estimates"][1] == pytest.approx(3.44, abs=0.005)  # Hernán and Robins, chapter 12
    for case, expected in zip(cases, references, strict=True):
        compare(table, case, QUITTING, expected)
