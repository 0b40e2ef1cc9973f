"""Standardised effects, subgroups, splines and the covariance, compared with marginaleffects, survival and mets."""

import numpy as np
import pandas as pd
import pytest

from tests.r.rscript import run_r
from tests.support.public_data import public_data
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import trial

PRELUDE = """
suppressMessages({library(marginaleffects); library(sandwich); library(splines); library(survival)})
options(marginaleffects_safe = FALSE)
d <- read.csv("rows.csv")
pair <- function(x) cbind(x$estimate, x$std.error)
ratio <- function(x) cbind(exp(x[, 1]), exp(x[, 1]) * x[, 2])
exact <- function(f, family, ...) {  # again from its end, since glm's covariance is that of the last step but one
  fit <- do.call(glm, list(f, family, d, epsilon = 1e-14, ...))
  do.call(glm, list(f, family, d, start = coef(fit), ...))
}
STEP <- list("fdcenter", eps = 1e-5)
contrast <- function(fit, ...) pair(do.call(avg_comparisons, list(fit, numderiv = STEP, ...)))
"""
SPLINE = "ns(age, knots = c(45, 65), Boundary.knots = c(25, 85))"


def cohort(rows=600):
    """Return three sites, of which one lacks an arm, with gaps and tied times."""
    table = trial(rows, seed=3, sites=3)
    table.loc[table.centre == 2, "arm"] = "drug"
    table.loc[::37, "crp"] = np.nan
    spread = np.random.default_rng(1).integers(0, 4, rows)
    return table.assign(
        treated=(table.arm == "drug") * 1,
        months=np.ceil(table.years * 4),
        days=table.years + np.arange(rows) * 1e-6,
        stays=table.visits * spread,
    )


def in_r(code, table, folder):
    table.to_csv(folder / "rows.csv", index=False)
    return run_r(PRELUDE + code, folder)


def assert_same(records, expected, **selected):
    chosen = [record for record in records if selected.items() <= record.items()]
    figures = [[record["estimate"], record["standard_error"]] for record in chosen]
    np.testing.assert_allclose(figures, expected, rtol=1e-6, atol=1e-12)


@pytest.mark.parametrize(
    ("formula", "settings", "fit", "errors"),
    [
        ("pressure ~ stage * smoker + stage:age + age + log(crp)", {"effect": "stage"}, "lm(f, d)", "vcov(fit)"),
        ("ill ~ arm * smoker + arm * stage + log(crp)", {"effect": "arm"}, "exact(f, binomial)", "vcov(fit)"),
        (
            "ill ~ treated * smoker + I(treated * age) + log(crp + treated) + cluster(family)",
            {"effect": "treated"},
            "exact(f, binomial)",
            'vcovCL(fit, d$family, type = "HC0", cadjust = FALSE)',
        ),
        (
            "visits ~ arm * smoker + log(crp) + offset(log(years))",
            {"effect": "arm", "model": "poisson", "robust": True},
            "exact(f, poisson)",
            "sandwich(fit)",
        ),
        ("pressure ~ stage * smoker + log(crp) + strata(.site)", {"effect": "stage"}, "lm(f, d)", "vcov(fit)"),
        ("ill ~ arm * smoker + log(crp) + strata(.site)", {"effect": "arm"}, "exact(f, binomial)", "vcov(fit)"),
        (
            "visits ~ arm * smoker + log(crp) + offset(log(years)) + strata(.site) + cluster(family)",
            {"effect": "arm", "model": "poisson"},
            "exact(f, poisson)",
            'vcovCL(fit, d$family, type = "HC0", cadjust = FALSE)',
        ),
        (
            "stays ~ arm * smoker + log(crp)",
            {"effect": "arm", "model": "negbin"},
            "MASS::glm.nb(f, d, control = glm.control(1e-13, 100))",
            "vcov(fit)",
        ),
    ],
)
def test_standardised_effects_equal_those_of_marginaleffects(formula, settings, fit, errors, tmp_path):
    table = cohort()
    pooled = formula.removesuffix(" + cluster(family)").replace("strata(.site)", "centre")
    code = f"""
    d <- na.omit(d); d$centre <- factor(d$centre); f <- {pooled}; fit <- {fit}; V <- {errors}
    shared <- !("centre" %in% all.vars(f) & grepl("Intercept|centre", rownames(V)))
    arm <- "{settings["effect"]}"
    of <- function(rows = d, ...) contrast(fit, variables = arm, vcov = V, newdata = rows, ...)
    smokers <- d[d$smoker == "Yes", ]
    means <- avg_predictions(fit, variables = arm, vcov = V, newdata = d, type = "response", numderiv = STEP)
    list(V = V[shared, shared], means = pair(means[order(means[[arm]]), ]), difference = of(), subgroup = of(smokers),
         ratio = ratio(of(comparison = "lnratioavg")),
         link = if (inherits(fit, "glm")) ratio(of(smokers, type = "link")))
    """
    expected = in_r(code, table, tmp_path)
    report = paper(table, formula, **settings)
    assert_same(report.means, expected["means"])
    assert_same(report.effects, expected["difference"], measure="difference")
    assert_same(report.effects, expected["ratio"], measure="ratio")
    assert_same(report.subgroups, expected["subgroup"], measure="difference", subgroup="yes")
    if expected["link"]:
        assert_same(report.subgroups, expected["link"], measure=report.to_dict()["ratio"], subgroup="yes")
    np.testing.assert_allclose(report.covariance.to_pandas().set_index("term"), expected["V"], rtol=1e-6, atol=1e-10)


@pytest.mark.parametrize(
    ("estimand", "tilt", "population"), [("ATE", "1", "1"), ("ATT", "e", "d$treated"), ("ATO", "e * (1 - e)", "w")]
)
def test_weighted_predictions_are_averaged_over_the_patients_of_the_estimand(estimand, tilt, population, tmp_path):
    table = cohort()
    report = paper(table, "ill ~ treated + age", propensity="treated ~ age + stage", estimand=estimand)
    report.save(tmp_path / "report.json")
    code = f"""
    e <- fitted(exact(treated ~ age + stage, binomial)); w <- {tilt} / ifelse(d$treated, e, 1 - e)
    fit <- exact(ill ~ treated + age, quasibinomial, weights = w); d$share <- {population}
    rows <- jsonlite::fromJSON("report.json")$covariance
    V <- as.matrix(data.frame(rows, row.names = "term", check.names = FALSE))
    contrast(fit, variables = "treated", newdata = d, wts = "share", vcov = unname(V))
    """
    assert_same(report.effects, in_r(code, table, tmp_path), measure="difference")


def test_splines_and_a_measured_exposure_equal_differences_of_predictions(tmp_path):
    table = cohort()
    formula = f"ill ~ {SPLINE} * arm + I(age > 70)"
    code = f"""
    fit <- exact({formula}, binomial); one <- d[d$arm == "placebo", ][1, ]
    list(curve = ratio(contrast(fit, variables = list(age = c(45, 85)), newdata = one, type = "link")),
         difference = contrast(fit, variables = list(age = c(50, 60)), newdata = d))
    """
    expected = in_r(code, table, tmp_path)
    report = paper(table, formula, effect="age")
    assert_same(report.splines, expected["curve"], value=85, group="arm=placebo")
    assert_same(report.effects, expected["difference"], measure="difference", level="60", reference="50")


@pytest.mark.parametrize("terms", ["stage", "strata(stage)"])
def test_risks_with_tied_times_equal_those_of_survfit(terms, tmp_path):
    table = cohort()
    formula = f"Surv(months, ill) ~ {terms}"
    code = f"""
    fit <- coxph({formula}, d, eps = 1e-11)
    curves <- if (length(coef(fit))) survfit(fit, data.frame(stage = sort(unique(d$stage)))) else survfit(fit)
    with(summary(curves, times = 10), cbind(1 - c(surv), c(std.err)))
    """
    assert_same(paper(table, formula, effect="stage", times=10).means, in_r(code, table, tmp_path))


def test_adjusted_risks_equal_those_of_the_equivalent_poisson_model(tmp_path):
    """Without ties, a Poisson model with a rate for each event has Cox's estimates and the same covariance."""
    table = cohort(110)
    formula = "Surv(days, ill) ~ treated * smoker + age"
    code = f"""
    cox <- coxph({formula}, d, eps = 1e-11); p <- anova(cox)[5, 4]
    rows <- d; d <- subset(merge(rows, data.frame(at = rows$days[rows$ill == 1])), days >= at)
    d$y <- d$ill * (d$days == d$at); slots <- sort(unique(d$at))
    fit <- exact(y ~ 0 + factor(at) + treated * smoker + age, poisson)
    risks <- function(b) sapply(0:1, function(a) {{
      x <- model.matrix(~ treated * smoker + age, transform(rows, treated = a))[, -1]
      mean(1 - exp(-sum(exp(b[which(slots <= 3)])) * exp(x %*% b[colnames(x)])))
    }})
    delta <- function(fit, f) lava::estimate(coef = coef(fit), vcov = vcov(fit), f = f)$coefmat[, 1:2, drop = FALSE]
    list(means = delta(fit, risks), difference = delta(fit, function(b) diff(risks(b))),
         ratio = delta(fit, function(b) risks(b)[2] / risks(b)[1]),
         smokers = delta(cox, function(b) exp(b[1] + b[4])), p = p)
    """
    expected = in_r(code, table, tmp_path)
    report = paper(table, formula, effect="treated", times=3)
    assert_same(report.means, expected["means"])
    assert_same(report.effects, expected["difference"] + expected["ratio"])
    assert_same(report.subgroups, expected["smokers"], subgroup="yes", measure="hazard ratio")
    assert report.subgroups[0]["interaction_p"] == pytest.approx(expected["p"])


def test_robust_risks_have_the_influences_of_mets(tmp_path):
    table = cohort()
    formula = "Surv(days, ill) ~ arm + age + strata(stage)"
    code = f"""
    suppressMessages(library(mets)); d$arm <- factor(d$arm); d$stage <- factor(d$stage)
    fit <- phreg({formula}, d); G <- survivalG(fit, d, time = 3)
    own <- sapply(levels(d$arm), function(a) {{ d$arm[] <- a; c(predict(fit, d, 3, se = 0)$surv) }})
    fixed <- G$risk.iid - scale(own, scale = FALSE) / nrow(d)  # mets also takes the covariates as random
    cbind(c(coef(G$risk), coef(G$difference)), sqrt(colSums(cbind(fixed, fixed[, 2] - fixed[, 1])^2)))
    """
    report = paper(table, formula, effect="arm", times=3, robust=True)
    assert_same([*report.means, report.effects[0]], in_r(code, table, tmp_path))


def test_weighted_and_clustered_risks_have_the_errors_of_the_infinitesimal_jackknife(tmp_path):
    table = cohort(240)
    table["family"] %= 12
    formula = "Surv(months, ill) ~ treated + age + strata(smoker) + offset(grade / 5)"
    code = f"""
    e <- fitted(exact(treated ~ age + stage, binomial)); w <- e / ifelse(d$treated, e, 1 - e)
    difference <- function(w) {{
      d$w <- w; fit <- coxph({formula}, d, weights = w, eps = 1e-11, model = TRUE)
      under <- function(a) summary(survfit(fit, transform(d[d$treated == 1, ], treated = a), se.fit = FALSE), 10)$surv
      mean(under(0) - under(1))
    }}
    moved <- function(k, by) difference(w * (1 + by * (d$family == k)))
    cbind(difference(w), sqrt(sum(sapply(0:11, function(k) (moved(k, 1e-4) - moved(k, -1e-4)) / 2e-4)^2)))
    """
    report = paper(table, f"{formula} + cluster(family)", propensity="treated ~ age + stage", estimand="ATT", times=10)
    assert_same(report.effects, in_r(code, table, tmp_path), measure="difference")


@pytest.mark.public
def test_quitting_smoking_adds_the_weight_of_hernan_and_robins(tmp_path):
    table = pd.read_csv(public_data("causal") / "nhefs.csv").rename(columns={"site": "centre"})
    numbers = " + ".join(f"{name} + I({name}^2)" for name in ("age", "smokeintensity", "smokeyrs", "wt71"))
    factors = "sex + race + factor(education) + factor(exercise) + factor(active)"
    formula = f"wt82_71 ~ qsmk * smokeintensity + {factors} + {numbers}"
    report = paper(table, formula, effect="qsmk")
    code = f'd <- subset(d, !is.na(wt82_71)); contrast(lm({formula}, d), variables = "qsmk")'
    assert_same(report.effects, in_r(code, table, tmp_path), measure="difference")
    assert round(report.effects[0]["estimate"], 2) == 3.52
