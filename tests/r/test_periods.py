"""Hazard ratios by period, stated times, follow-up and the stratified log-rank test have the figures of R."""

import json
import os
import random

import numpy as np
import pandas as pd
import pytest

from tests.r.rscript import run_r
from tests.r.test_competing import estimates, probability
from tests.r.test_survival import assert_close
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.trials import studied

SEEDS = range(int(os.environ.get("FEDJOB_TEST_COHORTS", "40")))
R = """
library(survival)
lapply(jsonlite::read_json("cases.json"), function(case) {
  exact <- transform(subset(read.csv(case$file), age >= 18 & came < left), .site = centre, w = 1)
  if (!case$delayed) exact$came <- 0
  if (case$weighted) exact$w <- 1 / (1 - abs(resid(glm(factor(arm) ~ age, binomial, exact, epsilon = 1e-13),
    "response")))
  exact$stratum <- if (is.null(case$strata)) 1 else exact[[case$strata]]
  exact$unit <- if (case$errors == "cluster(family)") exact$family else seq_len(nrow(exact))
  up <- function(x) if (is.null(case$grid)) x else ceiling(round(x / case$grid, 8)) * case$grid
  rounded <- subset(transform(exact, came = up(came), left = up(left)), came < left)
  rows <- if (identical(case$strata, ".site")) exact else rounded
  long <- survSplit(Surv(came, left, died) ~ ., rows, cut = unlist(case$periods), episode = "period")
  whole <- model.matrix(reformulate(case$divided), long)[, -1, drop = FALSE]
  flags <- model.matrix(~ 0 + factor(period), long)
  divided <- do.call(cbind, lapply(seq_len(ncol(whole)), function(j) whole[, j] * flags))
  cox <- function(x) coxph(Surv(came, left, died) ~ crp + x + strata(stratum), long, weights = w, cluster = unit,
    eps = 1e-11, toler.chol = 1e-13)
  fit <- cox(divided)
  robust <- case$errors != "" || case$weighted
  contrasts <- cbind(0, diag(ncol(whole)) %x% diff(diag(ncol(flags))))
  differences <- drop(contrasts %*% coef(fit))
  curves <- survfit(Surv(came, left, died) ~ arm, rounded, weights = w, id = seq_along(w), robust = case$weighted)
  list(
    coefficients = unname(cbind(coef(fit), sqrt(diag(if (robust) fit$var else fit$naive.var)))),
    test = if (robust) sum(differences * solve(contrasts %*% fit$var %*% t(contrasts), differences))
      else 2 * (fit$loglik[2] - cox(whole)$loglik[2]),
    stated = with(summary(curves, times = unlist(case$periods)), unname(cbind(time, surv, std.err, lower, upper))),
    follow_up = summary(survfit(Surv(left, 1 - died) ~ 1, rounded))$table[["median"]],
    log_rank = survdiff(Surv(left, died) ~ arm + strata(stratum), rows)$chisq
  )
})
"""


def drawn(seed):
    choice = random.Random(seed).choice
    table = cohort(choice([250, 400]), seed, sites=choice([2, 3, 4]))
    if step := choice([None, 1, 50]):
        table[["came", "left"]] = np.ceil(table[["came", "left"]] / step) * step
    if table.centre.max() > 1:
        column, value = choice([("died", 0), ("age", 5), ("arm", "drug")])
        table.loc[table.centre == 2, column] = value
    is_weighted = seed % 5 == 0
    return table, {
        "weighted": is_weighted,
        "delayed": not is_weighted and choice([False, False, True]),
        "divided": "arm" if is_weighted else choice(["arm", "stage", "age"]),
        "strata": choice([None, "grade", ".site"]),
        "errors": "" if is_weighted else choice(["", "", "robust", "cluster(family)"]),
        "periods": choice([[200], [100, 250]]),
        "grid": choice([None, None, 0.1, 25]),
    }


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder, cases = tmp_path_factory.mktemp("periods"), []
    for seed in SEEDS:
        table, case = drawn(seed)
        table.to_csv(folder / f"{seed}.csv", index=False)
        cases.append(case | {"file": f"{seed}.csv"})
    (folder / "cases.json").write_text(json.dumps(cases))
    return run_r(R, folder)


@pytest.mark.parametrize("seed", SEEDS)
def test_periods_and_stated_times_have_the_figures_of_r(seed, references):
    (table, case), reference = drawn(seed), references[seed]
    left = "Surv(came, left, died)" if case["delayed"] else "Surv(left, died)"
    strata = case["strata"] and f"strata({case['strata']})"
    right = " + ".join(filter(None, [case["divided"], "crp", strata, case["errors"].removeprefix("robust")]))
    common = {"subset": "age >= 18 & came < left", "by": "arm", "timeGrid": case["grid"]}
    result = studied(
        table,
        f"{left} ~ {right}",
        effect=case["divided"],
        periods=case["periods"],
        times=case["periods"],
        robust=case["errors"] == "robust",
        propensity="arm ~ age" if case["weighted"] else None,
        **common,
    )
    summary = result.survival_summary
    assert_close(estimates(each.effect for each in result.periods.coefficients), reference["coefficients"])
    test = result.periods.test
    assert_close(test.statistic * (test.degrees_of_freedom if test.method == "F" else 1), reference["test"])
    stated = reference["stated"]
    if case["errors"] == "cluster(family)" and not case["weighted"]:
        stated = [(time, survival, None, None, None) for time, survival, *_ in stated]
    assert_close([probability(each) for each in summary.stated], stated)
    if case["delayed"]:
        return
    assert_close(summary.follow_up.median, reference["follow_up"])
    bounds = studied(table, f"{left} ~ 1", **common).survival_summary.follow_up
    assert bounds.at_least <= summary.follow_up.median <= (bounds.at_most or np.inf)
    if case["errors"] == "cluster(family)":  # a family's rows are at risk together
        assert summary.stratified_log_rank is None
    elif strata and not case["weighted"]:
        assert_close(summary.stratified_log_rank.statistic, reference["log_rank"])


def test_the_karnofsky_score_of_the_veterans_by_period(tmp_path):
    code = """
    library(survival)
    write.csv(transform(veteran, centre = seq_along(time) %% 3), "veteran.csv", row.names = FALSE)
    long <- survSplit(Surv(time, status) ~ ., veteran, cut = c(90, 180), episode = "period")
    fit <- coxph(Surv(tstart, time, status) ~ trt + prior + karno:strata(period), long, eps = 1e-11, toler.chol = 1e-13)
    cbind(coef(fit), sqrt(diag(vcov(fit))))
    """
    reference = run_r(code, tmp_path)
    table = pd.read_csv(tmp_path / "veteran.csv")
    result = studied(table, "Surv(time, status) ~ trt + prior + karno", effect="karno", periods=[90, 180])
    assert_close(estimates(each.effect for each in result.periods.coefficients), reference)
