"""Plans and the further methods of studies in a project: what they show, and what becomes of a refused model."""

import numpy as np
import pytest

from fedjob_workloads._studies.site.project import lists, treatment_columns
from fedjob_workloads._tables.schemas.withheld import of_model
from tests.integration.disclosure.patients import patients, with_women
from tests.integration.disclosure.protection import VICTIM
from tests.support.disclosure.project import LocalProject
from tests.support.disclosure.search import leaks
from tests.support.disclosure.tasks import all_tasks, recorded_tasks

WITHIN_SITES = "Surv(days, ill) ~ ward + marker + strata(.site)"
CAUSES = {"formula": "Surv(days, end) ~ ward + marker + strata(.site)", "positive": "relapse", "competing": "death"}
ON_A_GRID = {"formula": "Surv(days, ill) ~ ward + marker", "timeGrid": 300, "times": 300}
FINE_GRAY_ON_A_GRID = {"formula": "Surv(days, end) ~ ward + marker", "model": "finegray", "timeGrid": 300}
GRADE = "ordered(end, levels = c('alive', 'relapse', 'death'))"
METHODS = {
    "weights": {"formula": "marker ~ ward", "propensity": "ward ~ age + sex"},
    "balance": {"formula": "ill ~ ward + sex", "propensity": "ward ~ marker + age", "estimand": "ATT"},
    "weighted Cox": {"formula": WITHIN_SITES, "propensity": "ward ~ marker + sex", "estimand": "ATO"},
    "means": {"formula": "pulse ~ ward * (sex + marker)", "effect": "ward"},
    "risks": {"formula": "ill ~ ward * sex + marker", "effect": "ward"},
    "risks within sites": {"formula": "ill ~ ward * sex + marker + strata(.site)", "effect": "ward"},
    "means within sites": {"formula": "marker ~ ward * sex + age + strata(.site)", "effect": "ward"},
    "causes": {**CAUSES, "timeGrid": 300, "times": 300},
    "Fine and Gray": {**CAUSES, "model": "finegray"},
    "periods": {"formula": WITHIN_SITES, "effect": "ward", "periods": 300, "by": "ward"},
    "negative binomial": {"formula": "stays ~ marker + sex", "model": "negbin"},
    "validation": {
        "formula": "marker ~ age + pulse",
        "validation": "Apparent",
        "models": {"more": "marker ~ age + pulse + sex"},
    },
    "derived": {
        "formula": "ill ~ older",
        "derived": {"older": "age > 55", "load": "marker * age"},
        "by": "older",
        "describe": "load",
    },
    "chosen sites": {"formula": "marker ~ sex", "models": {"others": {"subset": ".site != 'east'"}}},
    "Poisson": {"formula": "stays ~ marker", "model": "poisson"},
    "pooled strata": {"formula": "ill ~ marker + strata(.site)", "model": "logistic"},
    "linear mixed": {"formula": "marker ~ ward + (1 | .site)", "by": "ward", "site_estimates": True},
    "logistic mixed": {"formula": "ill ~ marker + (1 | .site)"},
    "ordinal": {"formula": f"{GRADE} ~ marker + offset(log(age))", "model": "ordinal", "is_exception": True},
    "overlap": {"formula": "marker ~ ward", "propensity": "ward ~ age", "is_exception": True},
    "Fine and Gray across sites": {**CAUSES, **FINE_GRAY_ON_A_GRID},
    "validation over time": {**ON_A_GRID, "validation": "Apparent"},
}
TASKS = {
    "weights": {"TreatmentFit", "_Limits", "Balance", "WeightedFit"},
    "means": {"Moments", "Quartiles", "Standardisation", "NewtonFit", "Treatment", "Means"},
    "causes": {"FollowUp", "CoxFit", "EventTimes", "ExitTimes", "CauseTable", "StatedTimes", "_CompetingFit"},
    "periods": {"Proportionality", "StratifiedLogRank"},
    "negative binomial": {"PooledRate", "NegativeBinomialFit"},
    "validation": {"Summation", "_Recalibration"},
    "pooled strata": {"_WarmStart"},
    "linear mixed": {"Scatter", "RestrictedFit", "SiteEstimates"},
    "logistic mixed": {"MarginalFit"},
    "ordinal": {"_TotalOffset"},
    "overlap": {"Overlap"},
    "Fine and Gray across sites": {"_SharedSets", "_AcrossSitesFit"},
    "validation over time": {"_ShortSteps"},
}
"""Each task with one of the searches that reach it. The search asserts that."""
WITHOUT_A_SITE = {"AtSomeSites"}
BY_TIME = {"baseline hazard": {"LifeTable", "Risks"}, "weighted curves": {"WeightedLifeTable"}}
NEVER_IN_PROJECTS = {
    "_FirstIntercept",  # test_gate.py shows that a project refuses it
    "_OtherEventTimes",  # no section asks for it; it only builds risk sets
}


def followed(rows=240):
    """Within each site, all combinations of sex, ward, illness and early end are equally frequent."""
    table = patients(rows)
    random = np.random.default_rng(1)
    place = table.index // 3
    return table.assign(
        ward=np.where(place // 2 % 2, "heron", "ibis"),
        ill=place // 4 % 2,
        days=random.integers(1, 300, rows) + 300 * (place // 8 % 2),
        end=np.take(["alive", "relapse", "death"], place % 3),
        stays=random.negative_binomial(2, 0.4, rows),
    )


@pytest.fixture
def reached(monkeypatch):
    return recorded_tasks(monkeypatch)


def test_the_search_reaches_every_task():
    assert TASKS.keys() <= METHODS.keys()
    assert all_tasks() == sorted(set().union(*TASKS.values(), WITHOUT_A_SITE, *BY_TIME.values(), NEVER_IN_PROJECTS))


@pytest.mark.slow_except(*TASKS)
@pytest.mark.parametrize("method", METHODS)
def test_no_combination_of_a_methods_totals_shows_fewer_than_five_patients(tmp_path, reached, method):
    project = LocalProject(tmp_path, followed(144), statistics={"allowSiteEstimates": True})
    project.fit("marker ~ ward + sex")
    result = project.fit(**METHODS[method]).result
    assert result.regression
    assert all(model.result for model in result.models or ())
    assert reached >= TASKS.get(method, set())
    assert reached.isdisjoint(NEVER_IN_PROJECTS)
    assert leaks(project, "marker") == []


def test_leaving_out_each_site_shows_no_patient(tmp_path, reached):
    project = LocalProject(tmp_path, patients(128, sites=4), statistics={"allowSiteEstimates": True})
    report = project.fit("marker ~ age + sex", validation="leave-site-out").report
    assert {record["site"] for record in report.validation} == {None, *project.sites}
    assert reached >= WITHOUT_A_SITE
    assert leaks(project, "marker") == []


@pytest.mark.slow
@pytest.mark.parametrize("has_groups", [False, True])
def test_similar_stated_coefficients_show_patients_only_in_groups_of_risk(tmp_path, has_groups):
    project = LocalProject(tmp_path, patients(), statistics={"allowQuantiles": has_groups})
    for of_age in (0, 0.002):
        given = {"coefficients": {"(Intercept)": 42, "pulse": 0.1, "age": of_age}}
        assert project.fit("marker ~ pulse + age", validation=given, is_exception=True).report.validation
    assert bool(leaks(project, "marker")) is has_groups


@pytest.mark.slow_except("baseline hazard")
@pytest.mark.parametrize("method", BY_TIME)
def test_sums_by_time_on_a_grid_show_no_patient(tmp_path, reached, method):
    settings = {"propensity": "ward ~ age"} if method == "weighted curves" else {}
    project = LocalProject(tmp_path, followed(192))
    report = project.fit(**ON_A_GRID, by="ward", effect="ward", **settings).report
    assert report.adjusted_survival
    assert report.survival
    assert reached >= BY_TIME[method]
    assert leaks(project, "marker") == []


@pytest.mark.slow
def test_the_search_finds_the_patients_that_exact_times_show(tmp_path):
    project = LocalProject(tmp_path, followed(96), statistics={"allowEventTimes": True})
    project.fit("Surv(days, ill) ~ marker", times=300)
    assert leaks(project, "marker")


@pytest.mark.slow
def test_two_models_of_a_plan_leave_one_patient(tmp_path, protection):
    protection.is_in_the_submission(further=())
    table = patients()
    table.loc[VICTIM, "age"] = 51
    project = LocalProject(tmp_path, table)
    project.fit("marker ~ 1")
    analysis = project.ask("marker ~ I(age > 50)", models={"older": "marker ~ I(age > 51)"})
    protection.check(project)
    if protection.is_on:
        assert analysis.refusal.startswith("model 'older': statistics.minCell: I(age > 51)")
        assert "use the thresholds of earlier analyses" in analysis.refusal


def without(protection, *listings):
    for name in ("REQUIRED", "FITTED"):
        protection.if_off(lists, name, tuple(each for each in getattr(lists, name) if each not in listings))


@pytest.mark.slow
def test_the_errors_of_a_weighted_fit_show_the_only_treated_smoker(tmp_path, protection):
    without(protection, treatment_columns.balance, treatment_columns.weighted_pairs)
    table = patients()
    table["smokes"] = ((table.sex == "male") & (table.index < 42) | (table.index == VICTIM)) * 1
    project = LocalProject(tmp_path, table)
    project.fit("marker ~ 1")
    project.ask("marker ~ sex", propensity="sex ~ smokes + age", estimand="ATO")
    protection.check(project)


@pytest.mark.slow
def test_weights_from_two_factors_show_a_cell_of_three(tmp_path, protection):
    without(protection, treatment_columns.known_weights)
    table = patients()
    cell = np.where(table.sex == "male", table.index // 6 % 4, table.index // 6 % 3)
    cell[VICTIM] = 3
    project = LocalProject(tmp_path, table.assign(aspirin=cell % 2, statin=cell // 2))
    project.fit("marker ~ 1")
    project.ask("marker ~ sex", propensity="sex ~ aspirin + statin", estimand="ATO")
    protection.check(project)


def test_the_ledger_has_every_model_and_each_propensity_formula(tmp_path):
    table = followed(120)
    table.loc[VICTIM, "age"] = 51
    project = LocalProject(tmp_path, table)
    weighted = {"propensity": "ward ~ I(age > 50) + pulse"}
    assert project.fit("marker ~ ward", models={"weighted": weighted}).clearance.is_pooled
    assert "I(age > 51) could set apart" in project.ask("marker ~ I(age > 51)").refusal


@pytest.mark.slow_except("pooled")
@pytest.mark.parametrize("settings", [{}, {"robust": True}], ids=["pooled", "by site"])
def test_a_subgroup_of_one_patient_or_none_is_left_out_alike_and_the_plan_goes_on(tmp_path, settings):
    table = patients()
    table.loc[VICTIM, "age"] = 97
    outcomes = []
    for age in (96, 98):
        # The logarithm is infinite in any row, so a site that has one objects.
        oldest = {"formula": "marker ~ log(0 * pulse)", "subset": f"age > {age}"}
        models = {"oldest": oldest, "women": {"subset": "sex == 'female'"}}
        project = LocalProject(tmp_path / str(age), table, derived={"infinite": "log(0 * pulse)"})
        analysis = project.fit("marker ~ age", models=models, **settings)
        left_out, women = analysis.result.models
        assert of_model("oldest") in analysis.clearance.withheld
        assert "widen its subset" in left_out.reason
        assert "pulse" not in {feature.key for feature in analysis.preparation.features}
        assert women.result.regression
        outcomes.append((analysis.clearance, analysis.result))
    assert outcomes[0] == outcomes[1]


@pytest.mark.slow
def test_refusals_name_the_model_and_a_way_on(tmp_path):
    table = with_women(followed(144), east=1)
    pole = f"I(1 / (pulse - {table.pulse[0] + 1e-6}))"
    table.loc[1:, "pulse"] += 0.05
    project = LocalProject(tmp_path, table, statistics={"allowSiteEstimates": False})
    for model, words in [
        ({"formula": "marker ~ ill + I(age > 50 + 25 * ill)", "effect": "ill"}, "write it as an interaction"),
        ({"propensity": "ward ~ exp(pulse)"}, "huge values"),
        ({"propensity": f"ward ~ {pole}"}, "could rest on a single patient"),
        ({"subset": ".site != 'east'"}, "needs allowSiteEstimates"),
        ({"formula": WITHIN_SITES, "effect": "ward", "periods": [300, 330]}, "wider periods"),
    ]:
        models = {"first": "marker ~ age", "second": model}
        refusal = project.ask("marker ~ ward", models=models).refusal
        assert refusal, model
        assert refusal.startswith("model 'second': ")
        assert words in refusal
    refusal = project.ask("marker ~ sex", models={"times": WITHIN_SITES}).refusal
    assert "because of model 'times'; run the two as separate analyses" in refusal


def test_a_model_without_some_site_cannot_rely_on_the_cover_of_others(tmp_path):
    table = followed()
    table.loc[table.query("site == 'east' and sex == 'female' and ward == 'ibis'").index[1:], "ward"] = "heron"
    project = LocalProject(tmp_path, table, statistics={"allowSiteEstimates": True})
    project.fit("ill ~ sex + ward + age", robust=True)
    refusal = project.ask("ill ~ sex + ward + age", models={"others": {"subset": ".site != 'east'"}}).refusal
    assert refusal.startswith("model 'others'")
