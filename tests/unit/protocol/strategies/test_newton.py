"""Newton's method over sites equals the regression on their pooled rows, or names what prevents it."""

import numpy as np
import pytest
import statsmodels.api as sm
from sklearn.linear_model import LogisticRegression

from fedjob_client.testing import simulate
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.checks.rehearsal import fit_here
from fedjob_workloads._tables.newton.strategy import Newton
from tests.support.cohorts import OUTCOMES, cohorts, trainers
from tests.support.pooled_fit import assert_equals_statsmodels


def fitted(folder, sites, model="logistic", ridge=0.0, *, omits=False, **parameters):
    loaded = trainers(folder, sites, model, **parameters)
    survey, preparation = survey_here(loaded)
    assert survey.errors == ()
    return fit_here(loaded, preparation, Newton(ridge=ridge, omit_inestimable=omits))


@pytest.mark.parametrize("missing", ["Fill", "Drop"])
@pytest.mark.parametrize("model", OUTCOMES)
def test_estimates_and_errors_equal_those_of_statsmodels(tmp_path, model, missing):
    sites = cohorts(model)
    sites["north"]["weight"][::7] = np.nan
    sites["lake"]["smoker"] = np.array([1, 1] + [np.nan] * 18 + [0] * 200)
    sites["south"]["ward"] = np.array(["west"] * 2 + ["east", "main"] * 79)  # too rare to be told there
    assert_equals_statsmodels(fitted(tmp_path, sites, model, missing=missing), sites, model, drops=missing == "Drop")


@pytest.mark.filterwarnings("ignore:cov_type not fully supported")
def test_class_weights_give_robust_errors(tmp_path):
    fit = fitted(tmp_path, cohorts(), classWeights={"yes": 3})
    assert_equals_statsmodels(fit, cohorts(), "logistic", weights=(1.0, 3.0))


def test_another_reference_turns_the_comparison_round(tmp_path):
    first, second = (
        {item.level: item.estimate for item in fitted(tmp_path, cohorts(), reference=chosen).estimates}
        for chosen in ({}, {"Ward": "West"})
    )
    assert second["east"] == pytest.approx(-first["west"])


def test_the_penalty_is_that_of_scikit_learn(tmp_path):
    loaded = trainers(tmp_path, cohorts())
    _, preparation = survey_here(loaded)
    x, y = (np.concatenate([getattr(each.dataset.train, name) for each in loaded.values()]) for name in "xy")
    pooled = LogisticRegression(C=1 / 20, solver="newton-cholesky", tol=1e-12).fit(x, y)
    found = [item.estimate for item in fit_here(loaded, preparation, Newton(ridge=20)).estimates]
    assert found == pytest.approx(preparation.in_units(pooled.coef_[0], pooled.intercept_[0]), rel=1e-6)


@pytest.mark.parametrize("model", OUTCOMES)
def test_collinear_columns_are_named_and_a_penalty_helps(tmp_path, model):
    sites = {name: site | {"born": site["year"] - site["age"]} for name, site in cohorts(model).items()}
    fit = fitted(tmp_path, sites, model)
    assert (fit.state, set(fit.message.split(", "))) == ("Collinear", {"born", "year", "age"})
    assert fitted(tmp_path, sites, model, ridge=1).state == "Converged"


def test_a_column_that_only_tells_the_stratum_is_named(tmp_path):
    sites = {name: site | {"beds": site["age"] * 0 + len(site["age"])} for name, site in cohorts("cox").items()}
    fit = fitted(tmp_path, sites, "cox")
    assert (fit.state, fit.message) == ("Collinear", "beds")


@pytest.mark.parametrize(
    ("model", "marker"),
    [
        ("logistic", lambda site: site["ill"] * (site["weight"] > 85)),
        ("logistic", lambda site: site["ill"] * 9 + np.sin(np.arange(len(site["ill"])))),
        ("cox", lambda site: (1 - site["died"]) * (site["weight"] > 85)),
    ],
)
def test_separation_is_named_and_a_penalty_helps(tmp_path, model, marker):
    sites = {name: site | {"marker": marker(site)} for name, site in cohorts(model).items()}
    rules = {"marker": {"checked": True}}
    fit = fitted(tmp_path, sites, model, recode=rules)
    assert (fit.state, fit.message.split(", ")[0]) == ("Separated", "marker")
    assert fitted(tmp_path, sites, model, ridge=1, recode=rules).state == "Converged"


def test_a_step_that_goes_too_far_is_halved(tmp_path):
    sites = {"north": cohorts()["north"]}
    loaded = trainers(tmp_path, sites)
    _, preparation = survey_here(loaded)
    loaded["north"].init = lambda _: {"w": np.full(len(preparation.terms), -2.0), "b": np.array([-2.0])}
    assert_equals_statsmodels(fit_here(loaded, preparation, Newton()), sites, "logistic")


def reasons(fit):
    return {item.column: item.reason for item in fit.inestimable or ()}


@pytest.mark.parametrize("model", OUTCOMES)
def test_an_aliased_column_gets_its_reason_and_the_others_stay_exact(tmp_path, model):
    sites = {name: site | {"yob": site["year"] - site["age"]} for name, site in cohorts(model).items()}
    fit = fitted(tmp_path, sites, model, omits=True)
    assert reasons(fit) == {"yob": "it follows from age, year, whose estimates include its effect (collinear)"}
    assert_equals_statsmodels(fit, cohorts(model), model)
    assert reasons(fitted(tmp_path, sites, model, ridge=1)).keys() == {"age", "year", "yob"}


@pytest.mark.parametrize(("model", "event"), [("logistic", "ill"), ("cox", "died")])
def test_a_group_without_events_leaves_the_estimates_of_the_other_rows(tmp_path, model, event):
    sites, others = cohorts(model), {}
    for name, site in sites.items():
        is_spared = (site[event] == 0) & (site["weight"] > 85)
        others[name] = {key: values[~is_spared] for key, values in site.items()}
        site["spared"] = is_spared.astype(int)
    fit = fitted(tmp_path, sites, model, omits=True)
    assert {name: "separation" in reason for name, reason in reasons(fit).items()} == {"spared": True}
    assert_equals_statsmodels(fit, others, model)


def test_a_fit_may_have_no_estimate_at_all():
    sites = [{"arm": [arm] * 30, "days": range(1, 31), "died": [0, 1, 1] * 10} for arm in (0, 1)]
    fit = simulate(Newton(omit_inestimable=True), sites, model="cox", parameters=OUTCOMES["cox"]).state.fit
    assert (fit.state, fit.estimates, [*reasons(fit)]) == ("Converged", (), ["arm"])
    split = [{"dose": range(60), "ill": [0] * 30 + [1] * 30}]
    checked = {"recode": {"dose": {"checked": True}}}
    fit = simulate(Newton(omit_inestimable=True), split, model="logistic", parameters=checked, rounds=80).state.fit
    assert (fit.state, fit.estimates, [*reasons(fit)]) == ("Converged", (), ["dose", None])


def test_an_earlier_model_does_not_decide_what_is_estimable(tmp_path):
    north = cohorts()["north"]
    loaded = trainers(tmp_path, {"north": north | {"yob": north["year"] - north["age"]}})
    _, preparation = survey_here(loaded)
    loaded["north"].init = lambda _: {"w": np.full(len(preparation.terms), 9.0), "b": np.array([-2.0])}
    assert_equals_statsmodels(
        fit_here(loaded, preparation, Newton(omit_inestimable=True)), {"north": north}, "logistic"
    )


def test_a_penalty_that_outweighs_the_rows_is_named(tmp_path):
    assert fitted(tmp_path, cohorts(), ridge=1).doubt is None
    assert fitted(tmp_path, cohorts(), ridge=35).doubt.endswith("decides the estimate of ward=main, ward=west")


@pytest.mark.parametrize(("rate", "noise"), [(0.3, 0), (20_000, 0), (20, 1)])
def test_counts_have_the_rate_ratios_of_statsmodels(rate, noise):
    random = np.random.default_rng(3)
    ages = random.normal(50, 10, (2, 120))
    visits = random.poisson(rate * np.exp(ages / 30 + noise * random.normal(size=ages.shape)))
    sites = [{"age": age, "visits": count} for age, count in zip(ages, visits, strict=True)]
    fit = simulate(Newton(), sites, model="poisson", parameters={"heldOut": 0}, rounds=40).state.fit
    model = sm.GLM(visits.ravel(), sm.add_constant(ages.ravel(), prepend=False), sm.families.Poisson())
    pooled = model.fit(tol=1e-12, cov_type="HC0")
    found = np.array([(item.estimate, item.standard_error) for item in fit.estimates])
    assert found == pytest.approx(np.c_[pooled.params, pooled.bse], rel=1e-6)
    assert (fit.is_robust, fit.doubt) == (True, None)
