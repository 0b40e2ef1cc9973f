"""Proportional odds against MASS::polr and sandwich."""

import numpy as np
import pytest

from tests.r.rscript import run_r
from tests.support.multicentre import assert_agree, calls_in_r, effects, study, trial

FIT = """
tight <- function(d, f) {
  size <- MASS::polr(f, d)$edf
  MASS::polr(f, d, Hess = TRUE, control = list(reltol = 1e-15, maxit = 5000, ndeps = rep(1e-5, size)))
}
fit <- function(d, f) {
  d$grade <- factor(d$grade)
  m <- tight(d, f)
  pairs <- function(m, v = vcov(m)) unname(cbind(c(coef(m), m$zeta), sqrt(diag(v))))
  sandwich <- function(by) pairs(m, vcov(m) %*% crossprod(rowsum(sandwich::estfun(m), by)) %*% vcov(m))
  is_plain <- is.null(model.offset(m$model)) && ncol(model.matrix(m)) == length(coef(m)) + 1
  within <- tight(d, update(f, ~ . + .site))
  list(effects = pairs(m), deviance = deviance(m), names = names(m$zeta),
       within = pairs(within)[match(names(coef(m)), names(coef(within))), , drop = FALSE],
       robust = if (is_plain) sandwich(seq_len(nrow(d))), clustered = if (is_plain) sandwich(d$family))
}
"""
TERMS = ["arm + age", "arm * ward + log(dose)", "arm + offset(3 + log(dose))", "dose + I(2 * dose + 1) + arm"]


def table_of(seed):
    rng = np.random.default_rng(seed)
    table = trial(seed, rng.integers(25, 120, rng.integers(2, 6)))
    cuts = table.score.quantile(np.sort(rng.uniform(0.01, 0.99, 2 + seed)))
    return table.assign(grade=5 * np.digitize(table.score, cuts))


CASES = {seed: (table_of(seed), f"grade ~ {TERMS[seed % len(TERMS)]}") for seed in range(12)}


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder = tmp_path_factory.mktemp("polr")
    return [*run_r(FIT + calls_in_r(CASES, folder), folder).values()]


def parameters(result):
    return [*effects(result).values(), *result.regression.thresholds.values()]


@pytest.mark.parametrize("seed", CASES)
def test_the_model_equals_that_of_polr(references, seed):
    result, expected = study(*CASES[seed], model="ordinal"), references[seed]
    assert [*result.regression.thresholds] == expected["names"]
    assert result.regression.deviance == pytest.approx(expected["deviance"], abs=1e-7)
    assert_agree(parameters(result), expected["effects"], 1e-5)
    assert_agree(effects(result, "within_sites").values(), expected["within"], 1e-5)


@pytest.mark.parametrize("seed", [0, 1, 4, 9])  # the scores of sandwich know neither offsets nor aliased columns
def test_robust_and_clustered_errors_equal_the_sandwich(references, seed):
    (table, formula), expected = CASES[seed], references[seed]
    assert_agree(parameters(study(table, formula, model="ordinal", robust=True)), expected["robust"], 1e-5)
    assert_agree(parameters(study(table, f"{formula} + cluster(family)", model="ordinal")), expected["clustered"], 1e-5)
