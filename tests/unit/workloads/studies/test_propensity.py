"""Propensity weights: their estimates, failures and report, and the limits of a site."""

import numpy as np
import pytest
import statsmodels.formula.api as smf

from fedjob_protocol.algorithms import AlgorithmError, DisclosureError
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.design.model_frame import Consent, model_frame
from fedjob_workloads._studies.propensity.limits import is_concentrated
from fedjob_workloads._studies.propensity.overlap import safe_counts
from fedjob_workloads._studies.propensity.weights import PropensityWeights
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.site import table as study_table
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.registries import PROPENSITY, registry
from tests.unit.workloads.studies.trials import effects, studied


@pytest.fixture
def strict(monkeypatch):
    consent = {"consent": Consent(min_cell=5, event_times=False)}
    monkeypatch.setattr(study_table, "model_frame", lambda *given, **named: model_frame(*given, **named | consent))


def with_one_large_weight():
    table = registry()
    table.loc[0, ["age", "treat"]] = -200, 1
    return table


@pytest.mark.costly
@pytest.mark.parametrize("estimand", ["ATE", "ATT", "ATO"])
def test_weights_by_one_factor_average_the_differences_within_its_levels(estimand):
    table = registry()
    result = studied(table, "pressure ~ treat", propensity="treat ~ stage", estimand=estimand)
    score = table.groupby("stage").treat.transform("mean")
    means = table.pivot_table("pressure", "stage", "treat")
    differences = table.stage.map(means[1] - means[0])
    population = {"ATE": None, "ATT": score, "ATO": score * (1 - score)}[estimand]
    effect = effects(result)["treat"]
    assert effect.estimate == pytest.approx(np.average(differences, weights=population))
    assert [each.difference_after for each in result.propensity.balance] == pytest.approx([0, 0, 0], abs=1e-9)
    assert effects(result, "crude")["treat"].estimate == pytest.approx(table.groupby("treat").pressure.mean().diff()[1])
    if estimand == "ATE":
        residuals = table.pressure - table.groupby(["stage", "treat"]).pressure.transform("mean")
        influences = residuals / (score + table.treat - 1) + differences - effect.estimate
        assert effect.standard_error == pytest.approx(np.linalg.norm(influences) / len(table))


@pytest.mark.costly
def test_a_weighted_cox_model_has_weighted_curves_and_no_unweighted_test():
    table = registry().assign(died=1)
    result = studied(table, "Surv(months, died == 1) ~ treat", propensity="treat ~ stage")
    weights = table.treat / table.groupby("stage").treat.transform("mean")
    point = result.survival.curves[1].points[3]
    survives = table.months > point.time
    assert point.survival == pytest.approx(np.average(survives, weights=weights))
    assert point.standard_error == pytest.approx(np.linalg.norm(weights * (survives - point.survival)) / weights.sum())
    assert result.survival.log_rank is None
    assert not result.survival.proportional_hazards
    assert result.regression.deviance is result.regression.null_deviance is None


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"propensity": None, "estimand": "ATT"}, "estimand needs propensity"),
        ({"propensity": "I(treat > 0) ~ age"}, "treatment's column"),
        ({"propensity": "treat ~ ."}, "a dot"),
        ({"propensity": "treat ~ age + offset(crp)"}, "no offset"),
        ({"propensity": "treat ~ age - 1"}, "needs an intercept"),
        ({"propensity": "treat ~ log(ill)"}, "reads the treatment or the outcome"),
        ({"formula": "I(crp - age) ~ treat", "propensity": "treat ~ crp + age"}, "reads the treatment or the outcome"),
        ({"formula": "ill ~ age"}, "no term of the formula"),
        ({"formula": "ill ~ treat + smoker", "effect": "smoker"}, "effect is smoker"),
        ({"formula": "ill ~ treat + (1 | .site)"}, "no propensity weights"),
        ({"formula": "Surv(came, left, died) ~ treat"}, "one row for each patient"),
        ({"formula": "Surv(days, died) ~ treat", "positive": [1], "competing": [2]}, "propensity"),
        ({"model": "ordinal"}, "no propensity weights"),
        ({"model": "negbin"}, "no propensity weights"),
        ({"site_estimates": True}, "within each site"),
    ],
)
def test_settings_that_would_ignore_the_weights_are_refused(settings, problem):
    with pytest.raises(ValueError, match=problem):
        StudyParameters(**{"formula": "ill ~ treat", "propensity": "treat ~ age", **settings})


@pytest.mark.costly
@pytest.mark.parametrize(
    ("treatment", "problem"),
    [
        ("stage == 'late'", "no overlap: the terms of propensity predict treat in every row"),
        ("treat == 1 & stage != 'late'", "no overlap for many patients, whose arm follows from stage"),
        ("age > 0", "no overlap: all rows are in one arm"),
        ("grade", "compare two arms"),
    ],
)
def test_arms_that_cannot_be_compared_are_a_named_failure(strict, treatment, problem):
    table = registry()
    with pytest.raises(AlgorithmError, match=problem):
        studied(table.assign(treat=table.eval(treatment) * 1), "ill ~ treat", propensity="treat ~ stage")


def test_poor_overlap_and_balance_draw_warnings():
    warnings = "\n".join(studied(with_one_large_weight(), "pressure ~ treat", propensity="treat ~ age").warnings)
    assert "overlap is poor: the effective size of the treated arm" in warnings
    assert "standard deviations in age" in warnings


def test_the_reference_level_decides_who_counts_as_treated():
    settings = {"propensity": "arm ~ age", "estimand": "ATT"}
    with pytest.raises(AlgorithmError, match="arm=placebo would count as treated"):
        studied(registry(), "pressure ~ arm", **settings)
    result = studied(registry(), "pressure ~ arm", parameters={"reference": {"arm": "placebo"}}, **settings)
    _, treated = result.propensity.arms
    assert (treated.level, treated.total_weight) == ("drug", treated.rows)


def test_a_large_weight_costs_only_its_own_model(strict):
    models = {estimand: {"propensity": "treat ~ age", "estimand": estimand} for estimand in ("ATE", "ATO")}
    everyone, overlap = studied(with_one_large_weight(), "pressure ~ treat", models=models).models
    assert "a few patients carry most of an arm's weight" in everyone.reason
    assert effects(overlap.result)["treat"].standard_error > 0


@pytest.mark.costly
@pytest.mark.parametrize("after", ["weight-limits.done", "model.steps", "model.covariance", "model.sensitivity"])
def test_a_site_checks_the_coefficients_of_every_step(strict, monkeypatch, after):
    update = Study.update

    def with_other_coefficients(study, state, totals):
        state = update(study, state, totals)
        changes = {"propensity.estimate": np.array([0.0, 15.0])} if after in state.arrays else {}
        return state.replace(arrays={**state.arrays, **changes})

    monkeypatch.setattr(Study, "update", with_other_coefficients)
    with pytest.raises(DisclosureError, match="most of an arm's weight"):
        studied(registry(), "pressure ~ treat", propensity="treat ~ log(crp)")


@pytest.mark.costly
def test_weights_that_differ_from_one_in_a_few_rows_are_refused(strict):
    table = registry()
    table["marker"] = np.where(table.index < 8, 0, 2 * table.treat - 1)
    table.loc[:7, "treat"] = [0, 0, 1, 1] * 2
    with pytest.raises(AlgorithmError, match="most of an arm's weight"):
        studied(table, "pressure ~ treat", propensity="treat ~ marker")


@pytest.mark.costly
def test_a_small_step_of_the_grid_costs_the_weighted_curves(strict, monkeypatch):
    settings = {"propensity": "treat ~ age", "time_grid": 100}
    formula = "Surv(days, died) ~ treat + strata(.site)"
    result = studied(registry(), formula, **settings)
    assert not result.survival.curves
    assert any("weighted sums by time" in note for note in result.notes)
    monkeypatch.setattr(PropensityWeights, "obstacle_to_times", None)
    with pytest.raises(DisclosureError, match="weighted sums by time"):
        studied(registry(), formula, **settings)


@pytest.mark.parametrize(
    ("weights", "patients", "expected"),
    [
        ([0.1] * 5, None, False),
        ([0.1] * 4, None, True),
        ([1] * 9 + [9], None, True),
        ([1] * 1000 + [200], None, True),
        ([1] * 10, np.arange(10) // 3, True),
        ([1] * 10, np.arange(10) // 2, False),
        ([1] * 9 + [np.nan], None, True),
    ],
)
def test_weights_must_rest_on_enough_patients(weights, patients, expected):
    assert is_concentrated(np.array(weights), np.zeros(len(weights), dtype=int), patients, least=5) is expected


def test_a_histogram_keeps_all_rows_and_has_no_small_count():
    random = np.random.default_rng(0)
    for rows in range(60):
        counts = safe_counts(random.integers(0, 10, rows), None, least=5)
        assert counts.sum() == (rows if rows >= 5 else 0)
        assert not ((counts > 0) & (counts < 5)).any()


def test_the_report_states_the_weights_and_hides_small_counts():
    table = registry()
    table["rare"] = (table.groupby("treat").cumcount() < np.where(table.treat, 3, 20)) * 1
    report = paper(table, "ill ~ treat", propensity=f"{PROPENSITY} + rare", labels={"treat=1": "Surgery"})
    balance = {each["term"]: each for each in report.balance}
    assert abs(balance["age"]["difference_after"]) < 0.1 < balance["age"]["difference_before"]
    assert balance["rare"].get("treated_before") is None
    assert report.overlap_summary[0].get("treated") is None
    assert all(each["rows"] == 0 or each["rows"] >= 5 for each in report.overlap)
    assert sum(each["rows"] for each in report.overlap) == len(table)
    assert [each["treated"] for each in report.effective_sizes] == [False, True]
    assert {"balance", "overlap"} <= report.figures.keys()
    assert ">Before weighting<" in report.figures["balance"]
    assert ">After weighting<" in report.figures["balance"]
    assert "probability of treatment (Surgery" in report.methods
    assert "allowed for the estimation of the weights" in report.methods


@pytest.mark.costly
@pytest.mark.parametrize("definition", ["treat == 1", "ifelse(treat == 1, 1, 0)", 'ifelse(treat == 1, "b", "a")'])
def test_a_derived_treatment_and_the_site_act_like_columns(definition):
    table = registry().eval("place = centre")
    plain = studied(table, "pressure ~ treat", propensity="treat ~ age + place", estimand="ATT")
    settings = {"derived": {"given": definition}, "estimand": "ATT", "by": "stage"}
    result = studied(table, "pressure ~ given", propensity="given ~ age + .site", **settings)
    _, effect = effects(result).values()
    assert effect.model_dump() == pytest.approx(effects(plain)["treat"].model_dump())


def test_the_balance_of_a_subset_cannot_be_subtracted_from_table_one():
    models = {"same": {"estimand": "ATO"}, "fewer": {"subset": "age < 80"}}
    report = paper(registry(), "pressure ~ treat", propensity="treat ~ smoker", models=models)
    (same,) = report.models["same"].balance
    (fewer,) = report.models["fewer"].balance
    assert same["treated_before"] == report.balance[0]["treated_before"]
    assert fewer.get("treated_before") is fewer.get("treated_after") is None
    assert fewer["difference_after"] == 0


@pytest.mark.costly
@pytest.mark.parametrize("is_poor", [False, True])
def test_sites_that_send_no_histogram_get_the_overlap_of_the_log_odds(strict, is_poor):
    table = registry()
    table["marker"] = np.random.default_rng(0).normal(size=len(table)).clip(-1.5, 1.5) + 1.2 * is_poor * table.treat
    formula = "treat ~ marker + age * stage"
    odds = smf.logit(formula, table).fit(disp=0).fittedvalues
    untreated, treated = odds.groupby(table.treat).mean()
    deviation = np.sqrt(smf.ols("odds ~ treat", table.assign(odds=odds)).fit().scale)
    report = paper(table, "pressure ~ treat", propensity=formula)
    (summary,) = report.overlap_summary
    figures = [summary[name] for name in ("untreated", "treated", "deviation", "difference")]
    assert figures == np.round([untreated, treated, deviation, (treated - untreated) / deviation], 2).tolist()
    assert not report.overlap
    assert "Overlap of the propensity scores" in str(report)
    assert any("standard deviations apart" in warning for warning in report.warnings) is is_poor
