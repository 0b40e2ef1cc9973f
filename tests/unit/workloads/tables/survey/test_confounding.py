"""The survey and Newton's first sums tell whether leaving out the site changes an estimate."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import State
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.newton.confounding import confounded
from fedjob_workloads._tables.newton.strategy import sums_of
from tests.support.cohorts import trainers

MODELS = ["linear", "logistic", "poisson"]


def trial(model, treated, seed=0, rows=(300, 300, 300)):
    """Return sites with rising risks, which treat these shares of their patients. The treatment helps."""
    random, sites = np.random.default_rng(seed), {}
    for at, (share, size) in enumerate(zip(treated, rows, strict=True)):
        arm, age = random.random(size) < share, random.normal(60, 10, size)
        risk = 1.8 * (at - 1) - 0.9 * arm + (age - 60) / 30
        outcomes = (
            risk + random.normal(size=size),
            1 * (random.logistic(size=size) < risk),
            random.poisson(np.exp(risk)),
        )
        columns = {"arm": np.where(arm, "drug", "control"), "age": age, "ward": random.choice([*"aabca"], size)}
        sites[f"site{at}"] = columns | {"y": outcomes[MODELS.index(model)]}
    return sites


def checked(folder, sites, model, *, as_members=False, **parameters):
    loaded = trainers(folder, sites, model, label="y", recode={"y": {"checked": True}}, **parameters)
    survey, preparation = survey_here(loaded)
    if as_members:
        survey = TableSurvey.model_validate_json(
            survey.model_dump_json(by_alias=False).replace('"rare_rows":', '"untold":')
        )
    start = State(model=loaded["site0"].init(0), preparation=preparation)
    parts = [sums_of(each.prepared_rows(), start) for each in loaded.values()]
    sums = {name: sum(part[name] for part in parts) for name in parts[0]}
    return confounded(survey, start, sums)


@pytest.mark.parametrize("as_members", [False, True])
def test_the_change_of_a_linear_model_is_exact_with_a_tiny_site(tmp_path, as_members):
    sites = trial("linear", (0.1, 0.9, 0.5), rows=(200, 200, 3))
    rows = pd.concat(pd.DataFrame(columns).assign(site=name) for name, columns in sites.items())
    old, new = (smf.ols(f"y ~ arm + age + ward{more}", rows).fit().params["arm[T.drug]"] for more in ("", " + site"))
    assert checked(tmp_path, sites, "linear", as_members=as_members) == (f"arm=drug is {new:.3g} instead of {old:.3g}",)


@pytest.mark.parametrize(
    ("model", "more"), [("logistic", {}), ("logistic", {"classWeights": {"1": 4}}), ("poisson", {})]
)
def test_a_reversed_effect_is_found_unless_a_column_is_the_site(tmp_path, model, more):
    sites = trial(model, (0.1, 0.5, 0.9))
    assert checked(tmp_path, sites, model, **more) == ("arm=drug has the opposite sign",)
    assert checked(tmp_path, {at: own | {"centre": [at] * 300} for at, own in sites.items()}, model, **more) == ()


@pytest.mark.parametrize("model", MODELS)
def test_a_randomised_trial_has_no_warning_however_the_risks_differ(tmp_path, model):
    assert {checked(tmp_path, trial(model, [0.5] * 3, seed), model) for seed in range(6)} == {()}


def test_sites_that_withhold_their_figures_are_not_taken_as_checked(tmp_path):
    assert checked(tmp_path, trial("logistic", [0.5] * 3, rows=(80, 4, 3)), "logistic", as_members=True) is None


def test_a_model_with_filled_gaps_has_no_effect_to_check(tmp_path):
    sites = trial("logistic", (0.1, 0.5, 0.9))
    sites["site0"]["age"][::9] = np.nan
    assert checked(tmp_path, sites, "logistic") is None
