"""Competing risks have the figures of R's survival and cmprsk, on seeded random tables and on mgus2."""

import json
import os
import random

import numpy as np
import pandas as pd
import pytest

from tests.r.rscript import run_r
from tests.r.test_survival import assert_close
from tests.unit.workloads.studies.cohorts import competing_cohort
from tests.unit.workloads.studies.trials import studied

SEEDS = range(int(os.environ.get("FEDJOB_TEST_COHORTS", "30")))
R = """
library(survival)
library(cmprsk)
# crr has no strata. With a curve of censoring in each, their scores, informations and variances add up.
fine_gray <- function(rows, x, strata) {
  fit <- function(i, ...) crr(rows$left[i], rows$state[i], x[i, , drop = FALSE], failcode = "relapse",
    cencode = "alive", ...)
  if (all(strata == strata[1])) return(with(fit(TRUE, gtol = 1e-12, maxiter = 50), cbind(coef, sqrt(diag(var)))))
  parts <- Filter(function(i) any(rows$state[i] == "relapse"), split(seq_along(strata), strata))
  total <- function(of) Reduce(`+`, lapply(fits, of))
  at <- numeric(ncol(x))
  for (step in 1:9) {
    fits <- lapply(parts, fit, init = at, maxiter = 0)
    bread <- solve(total(function(f) f$inf))
    at <- at + drop(bread %*% total(function(f) f$score))
  }
  cbind(at, sqrt(diag(bread %*% total(function(f) f$inf %*% f$var %*% f$inf) %*% bread)))
}
figures <- function(exact, case) {
  exact$.site <- exact$centre
  exact$state <- factor(exact$state, c("alive", "relapse", "death"))
  exact$group <- if (is.null(case$by)) 1 else exact[[case$by]]
  rounded <- if (is.null(case$grid)) exact else transform(exact, left = ceiling(round(left / case$grid, 8)) * case$grid)
  rows <- if (identical(case$strata, ".site")) exact else rounded
  rows$stratum <- if (is.null(case$strata)) 1 else rows[[case$strata]]
  x <- model.matrix(reformulate(case$terms), rows)[, -1, drop = FALSE]
  curves <- survfit(Surv(left, state) ~ group, rounded)
  table <- function(s, k) with(s, unname(cbind(time, pstate[, k], std.err[, k], lower[, k], upper[, k], n.risk[, 1])))
  list(
    fine_gray = unname(fine_gray(rows, x, rows$stratum)),
    follow_up = summary(survfit(Surv(left, state == "alive") ~ 1, rounded))$table[["median"]],
    causes = lapply(2:3, function(k) {
      cause <- levels(rows$state)[k]
      cox <- coxph(Surv(left, state == cause) ~ x + strata(stratum), rows, eps = 1e-11, toler.chol = 1e-13)
      list(
        hazards = unname(cbind(coef(cox), sqrt(diag(vcov(cox))))),
        points = table(curves, k)[curves$n.event[, k] > 0, 1:5],
        stated = table(summary(curves, times = unlist(case$times)), k),
        gray = with(rounded, cuminc(left, state, group, cencode = "alive"))$Tests[cause, "stat"]
      )
    })
  )
}
"""


def drawn(seed):
    choice = random.Random(seed).choice
    table = competing_cohort(choice([150, 300]), seed, sites=choice([2, 3, 4]))
    if step := choice([None, 1, 50]):
        table["left"] = np.ceil(table.left / step) * step
    table.loc[::37, "age"] = np.nan
    strata = choice([None, None, "grade", ".site"])
    if table.centre.max() > 1:
        column, value = choice([("state", "alive"), ("state", "death"), ("age", 5), ("arm", "drug")])
        if column != "arm" or strata != ".site":  # crr fails on a constant column
            table.loc[table.centre == 2, column] = value
    terms = choice(["arm", "arm + age", "arm * age", "stage + log(crp)"])
    grid = choice([None, None, 2.5, 50])
    return table, {
        "terms": terms,
        "strata": strata,
        "by": choice([None, "arm", "stage"]),
        "grid": grid,
        "times": [150, 300],
    }


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder, cases = tmp_path_factory.mktemp("competing"), []
    for seed in SEEDS:
        table, case = drawn(seed)
        table.to_csv(folder / f"{seed}.csv", index=False)
        cases.append(case | {"file": f"{seed}.csv"})
    (folder / "cases.json").write_text(json.dumps(cases))
    each = "function(case) figures(subset(read.csv(case$file), age >= 18), case)"
    return run_r(f'{R}\nlapply(jsonlite::read_json("cases.json"), {each})', folder)


def estimates(effects):
    return [(effect.estimate, effect.standard_error) for effect in effects]


def probability(point):
    return point.time, point.estimate, point.standard_error, point.low, point.high


def fitted(table, right, **settings):
    formula = f"Surv(left, state) ~ {right}"
    return studied(table, formula, model="finegray", positive="relapse", competing="death", **settings)


def assert_as_in_r(result, reference):
    assert_close(estimates(each.adjusted for each in result.regression.coefficients), reference["fine_gray"])
    assert_close(result.survival_summary.follow_up.median, reference["follow_up"])
    for ours, theirs in zip(result.competing.causes, reference["causes"], strict=True):
        assert_close(estimates(each.effect for each in ours.hazards), theirs["hazards"])
        assert_close([probability(point) for curve in ours.curves for point in curve.points], theirs["points"])
        assert_close([(*probability(each), each.at_risk) for each in ours.stated], theirs["stated"])
        assert_close(ours.gray and ours.gray.statistic, theirs["gray"])


@pytest.mark.parametrize("seed", SEEDS)
def test_competing_risks_have_the_figures_of_r(seed, references):
    table, case = drawn(seed)
    right = case["terms"] + (f" + strata({case['strata']})" if case["strata"] else "")
    result = fitted(table, right, subset="age >= 18", by=case["by"], timeGrid=case["grid"], times=case["times"])
    assert_as_in_r(result, references[seed])


def test_progression_in_mgus2(tmp_path):
    code = """
    rows <- with(subset(mgus2, !is.na(mspike)), data.frame(centre = id %% 3, age, sex, mspike,
      left = ifelse(pstat == 1, ptime, futime), state = ifelse(pstat == 1, "relapse", c("alive", "death")[death + 1])))
    write.csv(rows, "mgus2.csv", row.names = FALSE)
    figures(rows, list(terms = "age + sex + mspike", by = "sex", times = c(120, 240)))
    """
    reference = run_r(R + code, tmp_path)
    result = fitted(pd.read_csv(tmp_path / "mgus2.csv"), "age + sex + mspike", by="sex", times=[120, 240])
    assert_as_in_r(result, reference)


def test_a_subgroup_without_the_competing_event(tmp_path):
    table = competing_cohort(300, 0, sites=3)
    table.loc[(table.age < 60) & (table.state == "death"), "state"] = "alive"
    table.to_csv(tmp_path / "rows.csv", index=False)
    code = """
    library(cmprsk)
    with(subset(read.csv("rows.csv"), age < 60), {
      fit <- crr(left, state, model.matrix(~ arm)[, -1], failcode = "relapse", cencode = "alive", gtol = 1e-12)
      curves <- cuminc(left, state, arm, cencode = "alive")
      unname(c(fit$coef, sqrt(fit$var), timepoints(curves, 150)$est, curves$Tests[1, "stat"]))
    })
    """
    (young,) = fitted(table, "arm", by="arm", times=[150], models={"young": {"subset": "age < 60"}}).models
    relapse, _ = young.result.competing.causes
    (effect,) = estimates(each.adjusted for each in young.result.regression.coefficients)
    assert_close([*effect, *(each.estimate for each in relapse.stated), relapse.gray.statistic], run_r(code, tmp_path))


def test_delayed_entry_has_the_incidence_and_the_clustered_hazards_of_r(tmp_path):
    table = competing_cohort(300)
    table.to_csv(tmp_path / "rows.csv", index=False)
    code = """
    library(survival)
    rows <- transform(read.csv("rows.csv"), state = factor(state))
    curves <- summary(survfit(Surv(came, left, state) ~ arm, rows, id = seq_along(arm)), times = 300)
    cox <- coxph(Surv(came, left, state == "death") ~ arm + age, rows, cluster = family)
    list(risks = curves$pstate[, 2], hazards = cbind(coef(cox), sqrt(diag(vcov(cox)))))
    """
    reference = run_r(code, tmp_path)
    formula = "Surv(came, left, state) ~ arm + age + cluster(family)"
    _, death = studied(table, formula, positive="relapse", competing="death", by="arm", times=300).competing.causes
    assert_close([each.estimate for each in death.stated], reference["risks"])
    assert_close(estimates(each.effect for each in death.hazards), reference["hazards"])
    # Only without delayed entry is the delta method the same as R's jackknife.
    assert [each.standard_error for each in death.stated] == [None, None]
