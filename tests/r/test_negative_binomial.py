"""Negative binomial regression has the figures of ``MASS::glm.nb``, on seeded random tables."""

import json

import numpy as np
import pytest

from tests.r.rscript import run_r
from tests.unit.workloads.studies.trials import effects, studied, trial

CASES = [  # terms, theta, typical count, errors
    ("arm + age", 2, 3, "model"),
    ("arm * stage + log(crp) + offset(log(years))", 0.7, 1, "model"),
    ("arm + age + offset(log(years))", 1, 5, "robust"),
    ("arm + factor(grade) + .site", 3, 5, "cluster"),
    ("arm + age", 0.05, 20, "model"),
    ("arm + age + offset(log(years))", 400, 900, "model"),
    ("arm + age", 1.5, 2e5, "robust"),
    ("arm + age", 0.5, 0.1, "model"),
    ("0 + stage", 2, 40, "model"),
    ("1", 2, 3, "model"),
    ("arm + age + strata(.site)", 2, 3, "model"),
    ("arm + age + offset(log(years)) + strata(.site)", 1, 3, "cluster"),
]
R = """
lapply(jsonlite::read_json("cases.json"), function(case) {
  rows <- read.csv(case$file, na.strings = ""); rows$.site <- factor(rows$centre)
  exact <- glm.control(epsilon = 1e-14, maxit = 100)
  fit <- MASS::glm.nb(as.formula(case$formula), rows, control = exact)
  # glm.nb ends its search for theta at a fixed tolerance of 1e-4, so its two steps are repeated with a smaller one.
  for (again in 1:3) {
    theta <- MASS::theta.ml(fit$y, fitted(fit), limit = 100, eps = 1e-9)
    fit <- glm(formula(fit), MASS::negative.binomial(c(theta)), rows, start = coef(fit), control = exact)
  }
  covariance <- switch(case$errors, model = vcov(fit, dispersion = 1), robust = sandwich::sandwich(fit),
    cluster = sandwich::vcovCL(fit, rows[names(fit$y), "family"], type = "HC0", cadjust = FALSE))
  list(estimates = I(unname(coef(fit))), errors = I(unname(sqrt(diag(covariance)))), deviance = deviance(fit),
       theta = c(theta, attr(theta, "SE")))
})
"""


def counts(seed):
    _, theta, typical, _ = CASES[seed]
    table, random = trial(rows=450, seed=seed, sites=3), np.random.default_rng([seed, 2])
    means = typical * table.years * np.exp(0.5 * (table.arm == "placebo") + (table.age - 55) / 40)
    visits = random.negative_binomial(theta, theta / (theta + means))
    return table.assign(visits=visits, age=table.age.mask(random.random(len(table)) < 0.05))


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder, cases = tmp_path_factory.mktemp("r"), []
    for seed, (terms, _, _, errors) in enumerate(CASES):
        counts(seed).to_csv(folder / f"{seed}.csv", index=False)
        cases.append({"file": f"{seed}.csv", "formula": f"visits ~ {terms.replace('strata', '')}", "errors": errors})
    (folder / "cases.json").write_text(json.dumps(cases))
    return run_r(R, folder)


@pytest.mark.parametrize("seed", range(len(CASES)))
def test_coefficients_theta_and_errors_are_those_of_r(seed, references):
    (terms, _, _, errors), r = CASES[seed], references[seed]
    formula = f"visits ~ {terms}" + " + cluster(family)" * (errors == "cluster")
    result = studied(counts(seed), formula, model="negbin", robust=errors == "robust")
    ours, theta = effects(result).values(), result.regression.theta
    shown = slice(1, -2) if "strata" in terms else slice(None)  # the sites keep their intercepts
    assert [each.estimate for each in ours] == pytest.approx(r["estimates"][shown], rel=1e-6)
    assert [each.standard_error for each in ours] == pytest.approx(r["errors"][shown], rel=1e-6)
    assert [theta.estimate, theta.standard_error] == pytest.approx(r["theta"], rel=1e-6)
    assert result.regression.deviance == pytest.approx(r["deviance"], rel=1e-6)
