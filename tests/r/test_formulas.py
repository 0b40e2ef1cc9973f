"""Seeded random formulas and tables: each coefficient has the figures of R, or the reason why it has none."""

import json
import os
import random
import re

import numpy as np
import pandas as pd
import pytest

from fedjob_workloads._tables.newton.reasons import SEPARATED
from tests.r.rscript import run_r
from tests.unit.workloads.studies.trials import effects, studied, trial

SEEDS = range(int(os.environ.get("FEDJOB_TEST_FORMULAS", "150")))
VARIABLES = [
    ["arm", 'relevel(factor(arm), ref = "placebo")', 'I(arm == "drug")'],
    ["stage", 'factor(stage, levels = c("late", "early", "middle"))', 'I(stage %in% c("late", "middle"))'],
    ["smoker", "factor(smoker)", 'I(smoker == "Yes" | years > 3)'],
    ["grade", "factor(grade)", 'factor(grade, 1:3, c("low", "low", "high"))'],
    ["age", "I(age^2/100)", "cut(age, c(25, 50, 70, Inf))", "cut(age, c(20, 60, 89), right = FALSE)", "pmin(age, 60)"],
    ["ns(years, knots = c(1.5, 2, 3), Boundary.knots = c(1, 3.5))", "ns(years, knots = 2, Boundary.knots = c(0, 5))"],
    ["crp", "log(crp)", "sqrt(crp - 0.5)", "log(crp + 1, 2)", "ifelse(crp > 3, 1, -crp)"],
    ["`year of birth`", "I(-`year of birth` * 1e6)", "as.numeric(left - came)"],
    [".site"],
]
SHAPES = [
    *("{} + {} + {} + {}", "{} * {} + {}", "{}:{} + {}", "{0} + {0}:{1}", "({} + {} + {})^2", "{}/{} + {}"),
    *("0 + {} + {}", "{} * {} - 1", "({} + {}) * {}", "{0} * {1} - {0}", "{0} + {1} + {2} - {1}", "{0}:{1} + {1}:{2}"),
]
OUTCOMES = {
    "linear": ["pressure", "log(pressure)", "I(pressure * 1e4 + 1e9)"],
    "logistic": ["ill", "I(pressure > 125)"],
    "poisson": ["visits", "ill"],
}
SUBSETS = [None, None, "age >= 30", "!(crp > 9) | grade == 1", "came > as.Date('2020-03-01') & !is.na(stage)"]
R = """
library(splines)
lapply(jsonlite::read_json("cases.json"), function(case) {
  rows <- read.csv(case$file, check.names = FALSE, na.strings = "")
  rows$.site <- factor(rows$centre); rows$came <- as.Date(rows$came); rows$left <- as.Date(rows$left)
  if (!is.null(case$subset)) rows <- rows[which(eval(str2lang(case$subset), rows)), ]
  family <- list(linear = gaussian(), logistic = binomial(), poisson = poisson())[[case$model]]
  fit <- glm(as.formula(case$formula), family, rows)
  # glm takes its errors from the step before the last, and a smaller epsilon would hide aliased columns.
  for (again in 1:8) fit <- glm(as.formula(case$formula), family, rows, etastart = replace(
    rep(0, nrow(rows)), match(names(fit$y), rownames(rows)), fit$linear.predictors))
  covariance <- switch(case$errors, model = vcov(fit), robust = sandwich::sandwich(fit),
    cluster = sandwich::vcovCL(fit, rows[names(fit$y), "family"], type = "HC0", cadjust = FALSE))
  dropped <- drop1(fit, test = if (case$model == "linear") "F" else "LRT")
  list(rows = nobs(fit), deviance = deviance(fit), estimates = I(unname(coef(fit))),
       errors = I(unname(sqrt(diag(covariance))[names(coef(fit))])),
       information = I(unname(sqrt(diag(vcov(fit))) * apply(abs(model.matrix(fit)), 2, max))),
       p = I(dropped[-1, ncol(dropped)]))
})
"""


def case(seed):
    choose, draw = random.Random(seed), np.random.default_rng(seed)
    table = trial(rows=choose.choice([120, 300, 600]), seed=seed, sites=choose.choice([2, 3]))
    came = pd.Timestamp("2020-01-01") + pd.to_timedelta(draw.integers(0, 700, len(table)), "D")
    left = came + pd.to_timedelta(draw.integers(0, 40, len(table)), "D")
    table = table.assign(came=came.date, left=left.date, **{"year of birth": draw.integers(1950, 2000, len(table))})
    for name in choose.sample(["arm", "stage", "smoker", "grade", "age", "crp", "ill", "pressure", "left"], 3):
        table[name] = table[name].mask(draw.random(len(table)) < 0.06)
    model = choose.choice([*OUTCOMES])
    right = choose.choice(SHAPES).format(*map(choose.choice, choose.sample(VARIABLES, 4)))
    formula = f"{choose.choice(OUTCOMES[model])} ~ {right}{choose.choice(['', '', ' + offset(log(years))'])}"
    errors = choose.choice(["model", "model", "robust", "cluster"])
    if (model, errors) == ("poisson", "model"):
        errors = "robust"
    return table, {"formula": formula, "model": model, "subset": choose.choice(SUBSETS), "errors": errors}


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder, cases = tmp_path_factory.mktemp("r"), []
    for seed in SEEDS:
        table, settings = case(seed)
        table.to_csv(folder / f"{seed}.csv", index=False)
        cases.append(settings | {"file": f"{seed}.csv"})
    (folder / "cases.json").write_text(json.dumps(cases))
    return run_r(R, folder)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_random_formula_gives_the_figures_of_r(seed, references):
    (table, settings), r = case(seed), references[seed]
    errors = settings.pop("errors")
    settings["formula"] += " + cluster(family)" * (errors == "cluster")
    result = studied(table, robust=errors == "robust" and settings["model"] != "poisson", **settings)
    assert (result.flow.analysed, result.regression.deviance) == pytest.approx((r["rows"], r["deviance"])), settings
    figures = zip(effects(result).items(), r["estimates"], r["errors"], r["information"], strict=True)
    for (name, ours), estimate, error, width in figures:
        if estimate is None:
            assert re.search("collinear|does not vary", ours.reason or ""), (name, settings)
        elif ours.reason:  # R prints the number at which it has stopped
            assert (ours.reason, width > 1e3) == (SEPARATED, True), (name, settings)
        else:
            assert ours.estimate == pytest.approx(estimate, rel=1e-6, abs=1e-6 * error), (name, settings)
            assert ours.standard_error == pytest.approx(error, rel=1e-6, abs=0), (name, settings)
    for test in result.regression.tests if errors == "model" else ():
        assert pytest.approx(test.p, rel=1e-4) in r["p"], (test, settings)
