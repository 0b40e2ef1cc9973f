"""Regressions with ``strata(.site)`` against R's with the site as a factor."""

import json
from itertools import product

import pytest

from tests.r.rscript import run_r
from tests.unit.workloads.studies.trials import effects, studied, uneven_trial

OUTCOMES = {"linear": "pressure", "logistic": "ill", "poisson": "visits"}
TERMS = [
    "arm",
    "stage",
    "arm * stage + age",
    "smoker * log(crp) + factor(grade)",
    "arm + age + offset(log(years))",
    "cut(age, c(0, 50, 70, Inf)) + ns(years, knots = 2, Boundary.knots = c(0, 5))",
]
CASES = list(product(OUTCOMES, TERMS, ["model", "robust", "cluster"]))
R = """
library(splines)
lapply(jsonlite::read_json("cases.json"), function(case) {
  rows <- read.csv(case$file)
  family <- list(linear = gaussian(), logistic = binomial(), poisson = poisson())[[case$model]]
  fit <- glm(as.formula(case$formula), family, rows, control = list(epsilon = 1e-12, maxit = 100))
  # glm takes its errors from the step before the last.
  fit <- update(fit, etastart = fit$linear.predictors)
  if (case$model == "poisson" && case$errors == "model") case$errors <- "robust"
  covariance <- switch(case$errors, model = vcov(fit), robust = sandwich::sandwich(fit),
    cluster = sandwich::vcovCL(fit, rows$family, type = "HC0", cadjust = FALSE))
  shared <- !grepl("centre|Intercept", names(coef(fit)))
  dropped <- drop1(fit, test = if (case$model == "linear") "F" else "LRT")
  list(deviance = deviance(fit), rank = fit$rank, estimates = I(unname(coef(fit)[shared])),
       errors = I(unname(sqrt(diag(covariance))[shared])), p = I(dropped[-1, ncol(dropped)]))
})
"""


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder = tmp_path_factory.mktemp("strata")
    cases = []
    for seed, (model, terms, errors) in enumerate(CASES):
        uneven_trial(seed).to_csv(folder / f"{seed}.csv", index=False)
        formula = f"{OUTCOMES[model]} ~ {terms} + factor(centre)"
        cases.append({"file": f"{seed}.csv", "model": model, "formula": formula, "errors": errors})
    (folder / "cases.json").write_text(json.dumps(cases))
    return run_r(R, folder)


@pytest.mark.parametrize("seed", range(len(CASES)), ids=map(", ".join, CASES))
def test_strata_give_the_figures_of_a_factor_for_the_site(seed, references):
    model, terms, errors = CASES[seed]
    expected = references[seed]
    formula = f"{OUTCOMES[model]} ~ {terms} + strata(.site)" + " + cluster(family)" * (errors == "cluster")
    result = studied(uneven_trial(seed), formula, model=model, robust=errors == "robust")
    ours = effects(result).values()
    assert [effect.estimate for effect in ours] == pytest.approx(expected["estimates"], rel=1e-6)
    assert [effect.standard_error for effect in ours] == pytest.approx(expected["errors"], rel=1e-6)
    assert result.regression.deviance == pytest.approx(expected["deviance"])
    assert result.regression.parameters == expected["rank"]
    for test in result.regression.tests if errors == "model" and model != "poisson" else ():
        assert pytest.approx(test.p, rel=1e-4) in expected["p"]
