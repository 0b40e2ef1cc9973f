"""Counts get robust errors, and subgroups that weights do not balance are refused."""

import re
from contextlib import nullcontext

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm
import statsmodels.formula.api as smf

from fedjob_protocol.algorithms import AlgorithmError
from tests.unit.workloads.studies.trials import effects, studied, trial


def admissions(shape, seed=0, rows=1500):
    """Return rare counts, whose rates have a gamma distribution of some shape."""
    draw = np.random.default_rng(seed)
    table = pd.DataFrame({"centre": np.arange(rows) % 2, "treated": draw.integers(0, 2, rows)})
    years = draw.uniform(0.5, 1.5, rows)
    return table.assign(years=years, stays=draw.poisson(0.2 * years * draw.gamma(shape, 1 / shape, rows)))


@pytest.mark.costly
@pytest.mark.parametrize(("terms", "theirs"), [("treated", "treated"), ("treated + strata(.site)", "treated + centre")])
def test_counts_that_vary_too_much_get_wider_intervals(terms, theirs):
    table = admissions(0.12)
    model = smf.glm(f"stays ~ {theirs}", table, family=sm.families.Poisson())
    result = studied(table, f"stays ~ {terms}", model="poisson")
    error = effects(result)["treated"].standard_error
    assert error == pytest.approx(model.fit(cov_type="HC0", tol=1e-12).bse["treated"], rel=1e-6)
    assert error > 1.4 * model.fit().bse["treated"]
    assert (result.regression.errors, result.warnings) == ("Robust", ())


@pytest.mark.costly
@pytest.mark.parametrize(
    ("terms", "confounders", "modifier"),
    [
        ("arm * smoker", "age + smoker", "smoker"),
        ("arm * smoker", "age", "smoker"),
        ("arm * factor(grade)", "age * factor(grade) + log(crp)", "factor(grade)"),
        ("arm * .site", "age + .site", ".site"),
        ("arm * smoker", "(age + log(crp)) * smoker", None),
        ("arm * .site", "age * .site", None),
        ("arm * smoker + age", "age + smoker", None),
        ("arm + smoker", "age + smoker", None),
    ],
)
def test_subgroups_need_their_own_weights(terms, confounders, modifier):
    refusal = pytest.raises(AlgorithmError, match=re.escape(f"subgroups of {modifier},")) if modifier else nullcontext()
    with refusal:
        assert studied(trial(), f"ill ~ {terms}", propensity=f"arm ~ {confounders}").regression
