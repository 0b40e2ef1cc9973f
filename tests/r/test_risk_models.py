"""Predictions and validations, compared with R on the pooled rows."""

import numpy as np
import pandas as pd
import pytest

from tests.r.rscript import run_r
from tests.support.public_data import public_data
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.risk_models import measures, predictions
from tests.unit.workloads.studies.trials import uneven_trial

SPLINE = "ns(age, knots = c(45, 60), Boundary.knots = c(30, 80))"
TERMS = f"{SPLINE} + arm * stage + smoker * log(crp) + factor(grade)"
SETUP = """
library(survival); library(splines)
d <- read.csv("d.csv", na.strings = ""); new <- read.csv("new.csv", na.strings = "")
exact <- glm.control(epsilon = 1e-13, maxit = 100)
last <- function(fit) c(tail(coef(fit), 1), sqrt(tail(diag(vcov(fit)), 1)))
pairs <- function(fit) c(fit$concordance, sqrt(fit$var))
of_means <- function(d, family) list(
  expected = I(mean(family$linkinv(d$lp))),
  intercept = last(glm(y ~ offset(lp), family, d, control = exact)),
  slope = last(glm(y ~ lp, family, d, control = exact)))
of_risks <- function(d) c(of_means(d, binomial()), list(
  brier = I(mean((d$y - plogis(d$lp))^2)),
  observedOverExpected = I(mean(d$y) / mean(plogis(d$lp))),
  aucWithinSites = pairs(concordance(y ~ lp + strata(centre), d))))
of_times <- function(d, t) {
  d$lp <- round(log(-log(1 - d$p)), 12); d$y <- d$died * (d$left <= t)
  km <- summary(survfit(Surv(left, died) ~ centre, d), times = t)
  share <- km$n / nrow(d); seen <- sum(share * (1 - km$surv))
  d$w <- unsplit(lapply(split(d, d$centre), function(s) {
    w <- rttright(Surv(pmin(left, t), y | left >= t) ~ 1, s); w / mean(w) }), d$centre)
  list(observed = c(seen, sqrt(sum((share * km$std.err)^2))),
    observedOverExpected = I(seen / mean(d$p)), brier = I(mean(d$w * (d$y - d$p)^2)),
    intercept = I(uniroot(function(a) mean(1 - (1 - d$p)^exp(a)) - seen, c(-5, 5), tol = 1e-12)$root),
    slope = last(coxph(Surv(pmin(left, t), y) ~ lp + strata(centre), d)),
    aucWithinSites = pairs(concordance(y ~ lp + strata(centre), d[d$w > 0, ], weights = w)),
    concordanceWithinSites = pairs(concordance(Surv(pmin(left, t), y) ~ lp + strata(centre), d, reverse = TRUE)))
}
risk <- function(fit, rows, t) { rows$left <- t; 1 - exp(-predict(fit, rows, type = "expected")) }
"""


@pytest.fixture
def tables(tmp_path):
    made = {"d": cohort(420, seed=3, sites=3), "new": cohort(240, seed=4, sites=2)}
    for name, table in made.items():
        table["left"] = np.ceil(table.left / 10) * 10  # ties, also at the horizon
        table.loc[[5, 17], "crp"] = np.nan
        table.to_csv(tmp_path / f"{name}.csv", index=False)
    return made.values()


def assert_equal(found, expected):
    for name, figures in expected.items():
        record = found.get(name) or found[name.removesuffix("WithinSites")]
        ours = [record["estimate"], record["standard_error"]][: len(figures)]
        assert ours == pytest.approx(figures, rel=1e-6, abs=1e-8), name


def test_predictions_equal_those_of_r(tables, tmp_path):
    old, new = tables
    counts = f"visits ~ {TERMS} + offset(log(years))"
    times = f"Surv(left, died) ~ {SPLINE} + arm * log(crp) + strata(stage) + strata(smoker)"
    cases = [
        (f"pressure ~ {TERMS}", {}, "predict(lm(f, d), new)"),
        ("pressure ~ 0 + smoker + stage:age + cut(crp, c(0, 2, 9))", {}, "predict(lm(f, d), new)"),
        (f"ill ~ {TERMS}", {}, "predict(glm(f, binomial, d, control = exact), new, 'response')"),
        ("ill ~ arm * older", {"derived": {"older": "age >= 50"}}, "predict(glm(f, binomial, d), new, 'response')"),
        (counts, {"model": "poisson"}, "predict(glm(f, poisson, d, control = exact), new, 'response')"),
        (
            "I(visits * grade^2) ~ age + offset(log(years))",
            {"model": "negbin"},
            "predict(MASS::glm.nb(f, d, control = exact), new, 'response')",
        ),
        (times, {"times": [300]}, "risk(coxph(f, d), new, 300)"),
        (
            "Surv(came, left, died) ~ age + offset(log(years))",
            {"times": [300]},
            "1 - c(summary(survfit(coxph(f, d), new), times = 300)$surv)",
        ),
        (
            "ordered(grade) ~ arm + log(crp)",
            {"model": "ordinal"},
            "predict(MASS::polr(f, d, control = list(reltol = 1e-15)), new, 'probs')[, 2]",
        ),
    ]
    calls = ", ".join(f"{{f <- {formula}; unname({call})}}" for formula, _, call in cases)
    answers = run_r(f"{SETUP}; d$older <- d$age >= 50; new$older <- new$age >= 50; list({calls})", tmp_path)
    for (formula, settings, _), expected in zip(cases, answers, strict=True):
        columns = predictions(paper(old, formula, **settings), new).columns
        found = np.array(columns.get("p(2)", columns["prediction"]), dtype=float)
        np.testing.assert_allclose(found, np.array(expected, dtype=float), rtol=1e-6, err_msg=formula)


def test_an_earlier_model_is_validated_as_in_r(tables, tmp_path):
    old, new = tables
    counts = f"visits ~ {TERMS} + offset(log(years))"
    code = f"""{SETUP}
    new <- na.omit(new)
    scored <- function(f, family) {{
      new$lp <- predict(glm(f, family, d, control = exact), new); new$y <- new[[all.vars(f)[1]]]; new }}
    ill <- scored(ill ~ {TERMS}, binomial)
    new$p <- risk(coxph(Surv(left, died) ~ {TERMS}, d), new, 300)
    list(pairs(concordance(y ~ lp, ill)), of_means(scored(pressure ~ {TERMS}, gaussian), gaussian()),
         of_means(scored({counts}, poisson), poisson()), of_times(new, 300), of_risks(ill))"""
    auc, *answers = run_r(code, tmp_path)
    cases = {
        f"pressure ~ {TERMS}": {},
        counts: {"model": "poisson"},
        f"Surv(left, died) ~ {TERMS}": {"times": [300]},
        f"ill ~ {TERMS}": {},
    }
    for (formula, settings), expected in zip(cases.items(), answers, strict=True):
        earlier = paper(old, formula, **settings).to_dict()
        other_reference = {"reference": {"stage": "late"}}
        found = measures(paper(new, formula, parameters=other_reference, validation=earlier, **settings))
        assert_equal(found, expected)
    assert not found["auc"]["is_exact"]
    assert [found["auc"]["estimate"], found["auc"]["standard_error"]] == pytest.approx(auc, abs=5e-4)


def test_each_site_is_left_out_as_in_r(tables, tmp_path):
    table, _ = tables
    code = f"""{SETUP}
    d$y <- d$ill
    for (k in 0:2) {{
      out <- d$centre == k
      d$lp[out] <- predict(glm(ill ~ arm + age, binomial, d[!out, ], control = exact), d[out, ])
      d$p[out] <- risk(coxph(Surv(left, died) ~ arm + age, d[!out, ]), d[out, ], 300)
    }}
    parts <- unname(c(list(d), split(d, d$centre)))
    list(lapply(parts, of_risks), lapply(parts, of_times, 300))"""
    cases = {"ill ~ arm + age": {}, "Surv(left, died) ~ arm + age": {"times": [300]}}
    for (formula, settings), by_site in zip(cases.items(), run_r(code, tmp_path), strict=True):
        report = paper(table, formula, validation="leave-site-out", **settings)
        for site, expected in zip([None, "site-0", "site-1", "site-2"], by_site, strict=True):
            assert_equal(measures(report, site), expected)


@pytest.mark.usefixtures("tables")
def test_the_coefficients_that_r_prints_are_validated_in_the_german_breast_cancer_study(tmp_path):
    formula = "Surv(left, died) ~ size + cut(nodes, c(-1, 0, 3, 99)) + I(grade == 3)"
    code = f"""{SETUP}
    r <- transform(rotterdam, left = ifelse(recur == 1, rtime, dtime) / 365.25, died = pmax(recur, death))
    r <- transform(r, died = died * (left <= 5), left = pmin(left, 5))
    g <- transform(gbsg, left = rfstime / 365.25, died = status, centre = 0,
                   size = cut(size, c(0, 20, 50, Inf), c("small", "medium", "large")))
    levels(r$size) <- levels(g$size)
    fit <- coxph({formula}, r)
    g$p <- risk(fit, g, 5)
    write.csv(g, "g.csv", row.names = FALSE)
    list(as.list(coef(fit)), exp(-max(basehaz(fit, centered = FALSE)$hazard)), of_times(g, 5))"""
    coefficients, survival, expected = run_r(code, tmp_path)
    published = {"coefficients": coefficients, "survival": survival}
    assert_equal(measures(paper(pd.read_csv(tmp_path / "g.csv"), formula, times=5, validation=published)), expected)


@pytest.mark.public
def test_the_sites_of_nhefs_are_left_out_as_in_r(tmp_path):
    table = pd.read_csv(public_data("causal") / "nhefs.csv").rename(columns={"site": "centre"})
    for name in ("d.csv", "new.csv"):
        table.to_csv(tmp_path / name, index=False)
    formula = "death ~ age + sex + race + smokeintensity + wt71"
    code = f"""{SETUP}
    lapply(split(d, d$centre), function(s) {{
      s$y <- s$death; s$lp <- predict(glm({formula}, binomial, d[d$centre != s$centre[1], ], control = exact), s)
      of_risks(s) }})"""
    report = paper(table, formula, validation="leave-site-out")
    for site, expected in run_r(code, tmp_path).items():
        assert_equal(measures(report, site), expected)
    assert measures(report, "north")["observedOverExpected"]["estimate"] == pytest.approx(1.33988374)


def test_a_mixed_model_predicts_as_lme4_does_without_random_effects(tmp_path):
    table = uneven_trial()
    table.to_csv(tmp_path / "d.csv", index=False)
    code = """
    library(lme4); d <- read.csv("d.csv"); tight <- list(rhoend = 1e-12)
    fits <- list(
      pressure = lmer(pressure ~ arm + log(crp) + (1 | centre), d, control = lmerControl("bobyqa", optCtrl = tight)),
      ill = glmer(ill ~ arm + log(crp) + (1 | centre), d, binomial, nAGQ = 25,
        control = glmerControl("bobyqa", optCtrl = tight, tolPwrss = 1e-13)))
    lapply(fits, function(fit) unname(predict(fit, d, re.form = NA, type = "response")))
    """
    for outcome, expected in run_r(code, tmp_path).items():
        report = paper(table, f"{outcome} ~ arm + log(crp) + (1 | .site)")
        assert predictions(report, table).columns["prediction"] == pytest.approx(expected, rel=1e-6)
