"""Seeded random tables and formulas: models, tests and curves have the figures of R's package survival."""

import json
import os
import random

import numpy as np
import pytest

from fedjob_workloads._tables.newton.reasons import SEPARATED
from tests.r.rscript import run_r
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.trials import studied

SEEDS = range(int(os.environ.get("FEDJOB_TEST_COHORTS", "80")))
TERMS = [
    *("1", "arm", "arm + age", "arm * smoker", "stage + log(crp)", "arm + .site", "age + I(2 * age) + arm"),
    *("arm + ns(age, knots = 50, Boundary.knots = c(25, 85))", "crp + arm:age", "arm + spared", "doomed + age"),
]
STRATA = ["", "", "", "strata(grade)", "strata(grade, years > 2)", "strata(.site)", "strata(.site) + strata(grade)"]
R = """
library(survival)
library(splines)
lapply(jsonlite::read_json("cases.json"), function(case) {
  exact <- subset(read.csv(case$file), age >= 18 & came < left)
  exact$.site <- factor(exact$centre)
  up <- function(x) if (is.null(case$grid)) x else ceiling(round(x / case$grid, 8)) * case$grid
  rounded <- transform(exact, came = up(came), left = up(left))
  rows <- if (grepl("strata(.site)", case$formula, fixed = TRUE)) exact else rounded
  cox <- function(text) coxph(as.formula(text), rows, eps = 1e-11, toler.chol = 1e-13, iter.max = 60, x = TRUE)
  fit <- cox(paste(case$formula, if (case$robust) "+ cluster(seq_along(died))"))
  grouped <- as.formula(sub("~.*", paste("~", if (is.null(case$by)) 1 else case$by), case$formula))
  curves <- survfit(grouped, rounded)
  list(
    estimates = I(c(numeric(), coef(fit))),
    errors = I(if (is.null(fit$var)) numeric() else sqrt(diag(as.matrix(fit$var)))),
    deviances = -2 * fit$loglik[c(1, length(fit$loglik))],
    within = I(c(numeric(), coef(cox(paste(case$formula, "+ strata(centre)"))))),
    zph = tryCatch(unname(cox.zph(fit, transform = "identity")$table), error = function(error) NULL),
    points = with(summary(curves), unname(cbind(time, surv, std.err, lower, upper, n.risk, n.event))),
    medians = unname(rbind(summary(curves)$table)[, c("events", "median", "0.95LCL", "0.95UCL"), drop = FALSE]),
    log_rank = if (is.null(case$by)) NULL else if (ncol(fit$y) == 2) survdiff(grouped, rounded)$chisq
      else if (!anyDuplicated(round(with(rounded, left[died == 1]), 6))) coxph(grouped, rounded)$score
  )
})
"""


def drawn(seed):
    choice = random.Random(seed).choice
    table = cohort(choice([90, 150, 300]), seed, sites=choice([2, 3, 4]))
    if step := choice([None, None, 1, 30]):
        table[["came", "left"]] = np.ceil(table[["came", "left"]] / step)
    grid = choice([None, None, None, 0.3, 2.5])
    if step and choice([False, True]):  # differences of decimal years, which are only nearly tied
        born = 1900 + table.crp
        table, grid = table.assign(came=born + table.came / 10 - born, left=born + table.left / 10 - born), None
    if table.centre.max() > 1:
        column, value = choice([("died", 0), ("age", 5), ("grade", 1)])
        table.loc[table.centre == 2, column] = value
    table["spared"] = ((table.died == 0) & (table.index % 3 == 0)) * 1
    table["doomed"] = (table.left <= table.left[table.died == 1].quantile(0.1)) * 1
    terms, errors = choice(TERMS), choice(["", "", "robust", "cluster(family)"])
    errors = "" if terms == "1" else errors
    right = [terms, choice(STRATA), choice(["", "", "offset(log(years) + 200)"]), errors.removeprefix("robust")]
    formula = f"Surv({choice(['', 'came, '])}left, died) ~ {' + '.join(filter(None, right))}"
    return table, {"formula": formula, "robust": errors == "robust", "by": choice([None, "arm", "stage"]), "grid": grid}


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder, cases = tmp_path_factory.mktemp("survival"), []
    for seed in SEEDS:
        table, case = drawn(seed)
        table.to_csv(folder / f"{seed}.csv", index=False)
        cases.append(case | {"file": f"{seed}.csv"})
    (folder / "cases.json").write_text(json.dumps(cases))
    return run_r(R, folder)


def assert_close(ours, theirs):
    np.testing.assert_allclose(np.array(ours, dtype=float), np.array(theirs, dtype=float), rtol=1e-6, atol=1e-8)


def assert_same_estimate(effect, estimate):
    if effect.reason == SEPARATED:
        assert estimate is None or abs(estimate) > 12
    else:
        assert_close(effect.estimate, estimate)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_study_has_the_figures_of_r(seed, references):
    (table, case), r = drawn(seed), references[seed]
    result = studied(table, subset="age >= 18 & came < left", time_grid=case.pop("grid"), **case)
    regression, survival = result.regression, result.survival

    assert_close([regression.null_deviance, regression.deviance], r["deviances"])
    for ours, estimate, error, within in zip(
        regression.coefficients, r["estimates"], r["errors"], r["within"], strict=True
    ):
        assert_same_estimate(ours.adjusted, estimate)
        assert_close(ours.adjusted.standard_error, None if ours.adjusted.reason else error)
        if ours.within_sites:
            assert_same_estimate(ours.within_sites, within)

    tests = [(each.statistic, each.degrees_of_freedom, each.p) for each in survival.proportional_hazards]
    curves = survival.curves
    points = np.array([[*dict(point).values()] for curve in curves for point in curve.points], dtype=float)
    medians = [(curve.events, curve.median, curve.median_low, curve.median_high) for curve in curves]
    if "cluster" in case["formula"]:  # a family's rows are at risk together
        assert (tests, survival.log_rank) == ([], None)
        assert np.isnan(points[:, 2:5]).all()
        assert_close(points[:, [0, 1, 5, 6]], np.array(r["points"], dtype=float)[:, [0, 1, 5, 6]])
        assert_close(medians, [(events, median, None, None) for events, median, *_ in r["medians"]])
        return
    if r["zph"] and not any(each.adjusted.reason == SEPARATED for each in regression.coefficients):
        assert_close(tests, r["zph"])
    assert_close(points, r["points"])
    assert_close(medians, r["medians"])
    if r["log_rank"] is not None:
        assert_close(survival.log_rank.statistic, r["log_rank"])
