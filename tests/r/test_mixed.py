"""Random intercepts against lme4."""

import numpy as np
import pytest

from tests.r.rscript import run_r
from tests.support.multicentre import assert_agree, calls_in_r, effects, study, trial

FIT = """
library(lme4)
fit <- function(d, f) {
  tight <- list(rhoend = 1e-10, maxfun = 1e5)
  m <- if (all.vars(f)[1] == "score") lmer(f, d, control = lmerControl("bobyqa", optCtrl = tight))
    else glmer(f, d, binomial, nAGQ = 25, control = glmerControl("bobyqa", optCtrl = tight, tolPwrss = 1e-13))
  list(effects = unname(cbind(fixef(m), sqrt(diag(vcov(m))))), deviance = -2 * c(logLik(m)),
       site = sqrt(c(VarCorr(m)$.site)), residual = sigma(m))
}
"""
AGE = "I(age / 10 - 6)"  # glmer's differences are inexact for columns in large units
TERMS = [f"arm + {AGE}", "arm * ward", "arm + offset(log(dose))", "0 + ward + dose", "1", "arm + I(beds / 50 - 6)"]


def tables():
    for seed in range(12):
        rng = np.random.default_rng(seed)
        sizes = rng.integers(15, 90, rng.integers(3, 10))
        yield f"random {seed}", trial(seed, sizes, spread=rng.choice([0, 0.3, 1, 2])), TERMS[seed % len(TERMS)]
    yield "two sites", trial(20, (80, 50)), "arm"
    yield "huge and tiny sites", trial(21, (4000, 1, 2, 3, 40, 7)), "arm"
    yield "sites without events", trial(22, (30,) * 10, spread=3.5, base=-3), "arm"
    yield "aliased", trial(23), "dose + I(2 * dose + 1) + arm"
    yield "slopes by site", trial(24), "arm + dose:.site"


CASES = {
    f"{outcome}, {name}": (table, f"{outcome} ~ {terms} + (1 | .site)")
    for name, table, terms in tables()
    for outcome in ("score", "ill")
}


@pytest.fixture(scope="module")
def references(tmp_path_factory):
    folder = tmp_path_factory.mktemp("lme4")
    return run_r(FIT + calls_in_r(CASES, folder), folder)


@pytest.mark.parametrize("name", CASES)
def test_the_model_equals_that_of_lme4(references, name):
    result, expected = study(*CASES[name]), references[name]
    regression, tolerance = result.regression, 1e-5 if result.model == "linear" else 1e-4
    assert regression.deviance == pytest.approx(expected["deviance"], abs=1e-6)
    assert_agree(effects(result).values(), expected["effects"], tolerance)
    assert regression.site_deviation == pytest.approx(expected["site"], abs=tolerance)
    assert (regression.residual_deviation or 1) == pytest.approx(expected["residual"], rel=1e-6)
    assert any("singular fit" in line for line in result.warnings) == (expected["site"] < 1e-4)
