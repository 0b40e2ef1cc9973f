"""Random intercepts. tests/r compares them with lme4."""

import numpy as np
import pandas as pd
import pytest
from scipy.special import log_expit
from scipy.stats import linregress

from fedjob_protocol._numerics.distributions import p_value
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design import model_matrix as design
from fedjob_workloads._studies.mixed import linear, quadrature
from tests.support.multicentre import assert_agree, effects, run, study, trial

TABLE = trial(5, (40, 40, 40), spread=1.5)
RANDOM = " + (1 | .site)"


def pairs(result):
    return [(each.estimate, each.standard_error) for each in effects(result).values()]


@pytest.mark.parametrize("mean", [0, 1e9])
def test_sites_of_one_size_give_the_analysis_of_variance(mean):
    result, groups = study(TABLE.assign(score=TABLE.score + mean), "score ~ 1" + RANDOM), TABLE.groupby("centre").score
    within, of_means = groups.var().mean(), groups.mean().var()
    assert result.regression.residual_deviation**2 == pytest.approx(within)
    assert result.regression.site_deviation**2 == pytest.approx(of_means - within / 40)
    assert_agree(effects(result).values(), [(TABLE.score.mean() + mean, np.sqrt(of_means / 3))], 1e-5)


def test_the_logistic_fit_maximises_the_integral_in_few_rounds():
    end, u = run(TABLE, "ill ~ 1" + RANDOM), np.linspace(-9, 9, 1801)
    regression, events = end.results[0].regression, TABLE.groupby("centre").ill.sum().to_numpy()[:, None]

    def deviance(at):
        logs = events * log_expit(at[0] + at[1] * u) + (40 - events) * log_expit(-at[0] - at[1] * u) - u**2 / 2
        return -2 * np.log(np.trapezoid(np.exp(logs), u) / np.sqrt(2 * np.pi)).sum()

    at = np.array([regression.coefficients[0].adjusted.estimate, regression.site_deviation])
    assert regression.deviance == pytest.approx(deviance(at))
    assert all(deviance(at + sign * step) > deviance(at) for step in 1e-4 * np.eye(2) for sign in (-1, 1))
    assert end.state.round <= 14


@pytest.mark.parametrize("outcome", ["score", "ill"])
@pytest.mark.slow
def test_equal_sites_give_the_plain_model_and_say_so(outcome):
    table = pd.concat([TABLE.assign(centre=at) for at in range(2)])
    result = study(table, f"{outcome} ~ arm" + RANDOM)
    assert result.regression.site_deviation == 0
    assert_agree(effects(result).values(), pairs(study(table, f"{outcome} ~ arm")), 1e-7)
    singular, few = result.warnings
    assert "singular fit" in singular
    assert few.startswith("two sites")


def test_the_higher_of_two_maxima_wins():
    """Two large sites agree, which makes a maximum at 0. Some tiny ones lie far from them."""
    noise = np.tile([-1.0, 1.0], 200)
    table = pd.DataFrame({"centre": [*np.repeat([0, 1], 200), 2, 3, 4, 5], "score": [*noise, -4.5, 4.5, -4, 4]})
    assert study(table, "score ~ 1" + RANDOM).regression.site_deviation > 3


SIX = trial(6, (30,) * 6, spread=1.5)


def test_a_term_of_whole_sites_is_tested_as_in_a_regression_of_their_means():
    means = SIX.groupby("centre")[["beds", "score"]].mean()
    beds, expected = effects(study(SIX, "score ~ beds" + RANDOM))["beds"], linregress(means.beds, means.score)
    assert p_value(beds.estimate / beds.standard_error, beds.degrees_of_freedom) == pytest.approx(expected.pvalue, 1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("outcome", ["score", "ill"])
def test_only_the_terms_of_whole_sites_have_their_degrees_of_freedom(outcome):
    table = SIX.assign(region=np.array(["a", "b", "c"])[SIX.centre % 3])
    result = study(table, f"{outcome} ~ region + beds + I(2 * beds) + ward" + RANDOM, by="region")
    adjusted, crude = effects(result), effects(result, "crude")
    assert [adjusted[name].degrees_of_freedom for name in ("region=b", "beds", "ward=west")] == [2, 2, None]
    assert [crude[name].degrees_of_freedom for name in ("region=b", "beds", "ward=west")] == [3, 4, None]
    tests = [(test.method, test.residual_degrees_of_freedom) for test in result.regression.tests]
    assert tests == [("F", 2), ("Wald", None)]


@pytest.mark.slow
def test_a_treatment_of_whole_sites_and_their_spline_have_these_degrees_too():
    table = SIX.assign(arm=np.array(["a", "b"])[SIX.centre % 2])
    (overall,) = study(table, "score ~ arm + age" + RANDOM, effect="arm").effects.overall
    assert {each.degrees_of_freedom for each in (*overall.means, *overall.differences)} == {4}
    (spline,) = study(table, "score ~ ns(beds, knots = 300, Boundary.knots = c(200, 400))" + RANDOM).splines
    assert spline.degrees_of_freedom == 3


@pytest.mark.parametrize(
    ("table", "formula", "message"),
    [
        (TABLE[:40], "score ~ arm", "at least two sites"),
        (TABLE, "ill ~ .site", "tell all sites apart"),
        (TABLE[:80], "score ~ beds", "tell all sites apart"),
        (TABLE.assign(ill=TABLE.centre % 2), "ill ~ arm", "does not vary within any site"),
        (TABLE.assign(score=2 * TABLE.age + TABLE.centre), "score ~ age", "almost no variance"),
        (TABLE[38:41], "score ~ 0 + age", "needs more rows"),
    ],
)
def test_a_variance_that_the_data_cannot_tell_is_refused(table, formula, message):
    with pytest.raises(AlgorithmError, match=message):
        study(table, formula + RANDOM)


@pytest.mark.slow
def test_a_group_without_events_leaves_the_other_estimates_alone():
    found = effects(study(TABLE.assign(ill=TABLE.ill * (TABLE.ward != "west")), "ill ~ ward" + RANDOM))
    assert "separation" in found["ward=west"].reason
    assert_agree(found.values(), pairs(study(TABLE[TABLE.ward != "west"], "ill ~ ward" + RANDOM)), 1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("shift", [0, 8])
def test_an_outcome_that_is_separated_at_every_site_has_no_estimates(shift):
    result = study(TABLE.assign(ill=1 * (TABLE.age > 54 + shift * TABLE.centre)), "ill ~ age" + RANDOM)
    assert all("separation" in each.reason for each in effects(result).values())
    assert result.regression.site_deviation is None


@pytest.mark.slow
@pytest.mark.parametrize("outcome", ["score", "ill"])
def test_blocks_of_rows_and_of_points_change_nothing(outcome, monkeypatch):
    expected = pairs(study(TABLE, f"{outcome} ~ age" + RANDOM))
    monkeypatch.setattr(design, "BLOCK_ROWS", 17)
    monkeypatch.setattr(quadrature, "BLOCK_ROWS", 17)
    monkeypatch.setattr(linear, "_MAX_VALUES", 50)
    assert_agree(effects(study(TABLE, f"{outcome} ~ age" + RANDOM)).values(), expected, 1e-8)
