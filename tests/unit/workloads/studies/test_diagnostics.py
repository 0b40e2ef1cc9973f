"""Rare counts that vary too much, and subgroups that weights do not balance, draw a warning."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm
import statsmodels.formula.api as smf

from fedjob_client.testing import simulate
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.regression.glm import GlmModel
from tests.unit.workloads.studies.trials import studied, trial


def admissions(shape, seed=0, rows=1500):
    """Return rare counts, whose rates have a gamma distribution of some shape."""
    draw = np.random.default_rng(seed)
    table = pd.DataFrame({"centre": np.arange(rows) % 2, "treated": draw.integers(0, 2, rows)})
    years = draw.uniform(0.5, 1.5, rows)
    return table.assign(years=years, stays=draw.poisson(0.2 * years * draw.gamma(shape, 1 / shape, rows)))


def state_of(table, formula):
    return simulate(Study(formula=formula, model="poisson"), [table.drop(columns="centre")], rounds=50).state


@pytest.mark.costly
@pytest.mark.parametrize("terms", ["treated", "1", "treated + offset(log(years))", "treated + strata(.site)"])
def test_rare_counts_that_vary_too_much_draw_the_warning(terms):
    result = studied(admissions(0.12), f"stays ~ {terms}", model="poisson")
    assert result.regression.deviance < 1.2 * result.flow.analysed
    assert ["vary more" in line for line in result.warnings] == [True]
    assert studied(admissions(1e6), f"stays ~ {terms}", model="poisson").warnings == ()


def test_the_statistic_of_groups_is_that_of_pearson():
    table = admissions(0.12)
    expected = smf.glm("stays ~ treated", table, family=sm.families.Poisson()).fit().pearson_chi2
    assert state_of(table, "stays ~ treated").arrays["model.pearson"] == round(expected)


def test_an_event_in_a_very_short_follow_up_is_no_overdispersion():
    table = admissions(1e6)
    table.loc[0, ["years", "stays"]] = 0.001, 1
    assert studied(table, "stays ~ treated + offset(log(years))", model="poisson").warnings == ()


@pytest.mark.parametrize(("shape", "factor"), [(1e6, 1), (0.12, 9)], ids=["Poisson", "plain from the deviance"])
def test_the_statistic_changes_no_other_checkpoint(shape, factor, monkeypatch):
    table = admissions(shape).assign(stays=lambda rows: factor * rows.stays)
    checked = state_of(table, "stays ~ treated")
    monkeypatch.setattr(GlmModel, "checked", lambda _, main: main)
    unchecked = state_of(table, "stays ~ treated")
    assert checked.round == unchecked.round
    np.testing.assert_equal(dict(checked.arrays), dict(unchecked.arrays))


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
    result = studied(trial(), f"ill ~ {terms}", propensity=f"arm ~ {confounders}")
    named = [line.split("subgroups of ")[1].split(",")[0] for line in result.warnings if "subgroups of" in line]
    assert named == ([modifier] if modifier else [])
