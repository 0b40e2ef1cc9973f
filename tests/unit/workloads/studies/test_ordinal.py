"""Proportional odds. tests/r compares them with R."""

import numpy as np
import pytest
from scipy.special import expit, logit

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.regression.fit import NewtonFit
from fedjob_workloads._studies.regression.ordinal import OrdinalLikelihood
from tests.support.multicentre import assert_agree, effects, study, trial

TABLE = trial(2, (70, 90))


def test_the_estimates_maximise_the_likelihood_in_the_units_of_the_files():
    result = study(TABLE, "grade ~ age + offset(dose + 50)", model="ordinal")
    at = np.array([each.estimate for each in (effects(result)["age"], *result.regression.thresholds.values())])

    def deviance(at):
        cuts, predictors = np.array([-np.inf, *at[1:], np.inf]), at[0] * TABLE.age + TABLE.dose + 50
        return -2 * np.log(expit(cuts[TABLE.grade] - predictors) - expit(cuts[TABLE.grade - 1] - predictors)).sum()

    assert result.regression.deviance == pytest.approx(deviance(at))
    assert all(deviance(at + sign * step) > deviance(at) for step in 1e-5 * np.eye(4) for sign in (-1, 1))


def test_thresholds_follow_the_stated_order_of_the_levels_that_occur():
    table = TABLE.assign(pain=TABLE.grade.map({1: "slight", 2: "fair", 3: "bad", 4: "bad"}))
    result = study(table, 'ordered(pain, levels = c("slight", "odd", "fair", "bad")) ~ 1', model="ordinal")
    expected = {"slight|fair": logit((table.grade <= 1).mean()), "fair|bad": logit((table.grade <= 2).mean())}
    assert {name: each.estimate for name, each in result.regression.thresholds.items()} == pytest.approx(expected)


def test_constant_and_collinear_columns_are_marked_and_no_threshold():
    result = study(TABLE.assign(year=7.3, rest=9 - TABLE.dose), "grade ~ year + dose + rest", model="ordinal")
    found = effects(result) | result.regression.thresholds
    assert [name for name, effect in found.items() if effect.reason] == ["year", "rest"]


def test_a_step_that_disorders_the_thresholds_is_halved():
    fit = NewtonFit(OrdinalLikelihood(Design(()), None, [5, 5, 5], 0), rows=15)
    memory = {"at": np.array([0, -0.5]), "accepted": np.array([0, 1.5]), "loss": 20.0, "directions": np.eye(2)}
    assert fit.update(memory, {"loss": 1.0, "score": np.ones(2), "information": np.eye(2)})["at"].tolist() == [0, 0.5]


@pytest.mark.slow
def test_a_site_with_only_the_lowest_level_leaves_the_estimates_within_sites_alone():
    table = trial(2, (70, 90, 12))
    table.loc[table.centre == 2, "grade"] = 1
    expected = effects(study(table[table.centre < 2], "grade ~ arm + .site", model="ordinal"))["arm=b"]
    fixed = effects(study(table, "grade ~ arm + .site", model="ordinal"))
    within = effects(study(table, "grade ~ arm", model="ordinal"), "within_sites")
    assert "separation" in fixed[".site=<site 2>"].reason
    assert_agree([fixed["arm=b"], within["arm=b"]], 2 * [(expected.estimate, expected.standard_error)], 1e-6)


def test_too_many_levels_are_refused():
    table = trial(2, (400,)).assign(grade=np.arange(400) % 51)
    with pytest.raises(AlgorithmError, match="has 51 values; join them to at most 50"):
        study(table, "grade ~ arm", model="ordinal")


def test_the_advice_on_an_order_is_a_formula_that_states_one():
    with pytest.raises(AlgorithmError, match=r"as in ordered\(pain, levels"):
        study(TABLE.assign(pain=TABLE.grade.map("abcde".__getitem__)), "ordered(pain) ~ age", model="ordinal")
