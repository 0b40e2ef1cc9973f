"""Standardised effects, subgroups, splines and the covariance, where their values are known without R."""

import numpy as np
import pytest

from fedjob_operator._report.document import HIDDEN
from fedjob_workloads._studies.algorithm import Study
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import studied, trial, uneven_trial

SPLINE = "ns(age, knots = c(45, 65), Boundary.knots = c(25, 85))"


def column(records, name="estimate", **selected):
    return [record[name] for record in records if selected.items() <= record.items()]


def test_a_saturated_model_weights_the_risks_of_its_cells_by_the_sizes_of_the_subgroups(monkeypatch):
    monkeypatch.setattr("fedjob_workloads._studies.design.model_matrix.BLOCK_ROWS", 50)
    table = trial()
    report = paper(table, "ill ~ arm * smoker", effect="arm")
    cells = table.groupby(["arm", "smoker"]).ill.mean().unstack()
    drug, placebo = cells @ table.smoker.value_counts(normalize=True)
    assert column(report.means) == pytest.approx([drug, placebo])
    assert column(report.effects) == pytest.approx([placebo - drug, placebo / drug])
    assert column(report.subgroups, measure="risk", subgroup="yes") == pytest.approx(list(cells.Yes))
    assert report.effects[0]["standardError"] == report.effects[0]["standard_error"]
    assert report.subgroups[0]["interaction_p"] == report.tests[0]["p"]
    assert "subgroups" in report.figures
    assert "Risk difference" in str(report)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("term", "effect", "settings"),
    [
        ('relevel(arm, "placebo")', "arm", {}),
        ('I(arm == "drug")', "arm", {"by": "arm"}),
        ("smoker", "smoker", {"by": "smoker"}),
        ("older", "older", {"derived": {"older": "age >= 50"}}),
        ("twice", "older", {"derived": {"older": "age >= 50", "twice": "2 * older / 2"}}),
        ("code", "code", {"derived": {"code": "ifelse(age >= 50, 1, 0)"}, "by": "code"}),
        ("grade", "grade", {}),
        ("code", "code", {"derived": {"code": "ifelse(age >= 50, 1, 0)"}, "propensity": "code ~ crp"}),
        ("arm + strata(.site)", "arm", {}),
        ("arm + (1 | .site)", "arm", {}),
        ("arm + age + I(2 * age)", "arm", {}),
    ],
)
def test_without_an_interaction_a_linear_difference_is_the_coefficient(term, effect, settings):
    result = studied(trial(60), f"pressure ~ {term}", effect=effect, **settings)
    coefficient = next(each.adjusted for each in result.regression.coefficients if each.parts)
    assert dict(result.effects.overall[0].differences[0]) == pytest.approx(dict(coefficient))


def test_nested_terms_give_the_same_subgroups_and_test_as_crossed_ones():
    crossed, nested = (
        paper(trial(), f"pressure ~ {terms}", effect="arm", robust=True).subgroups
        for terms in ("stage * arm", "stage / arm")
    )
    assert column(nested) == pytest.approx(column(crossed))
    assert column(nested, "interaction_p") == pytest.approx(column(crossed, "interaction_p"))


def test_a_subgroup_without_an_arm_has_no_effect_and_neither_has_the_whole():
    table = trial()
    table.loc[table.stage == "late", "arm"] = "placebo"
    report = paper(table, "pressure ~ arm * stage", effect="arm")
    assert [value is None for value in column(report.subgroups, measure="difference")] == [False, True, False]
    assert column(report.effects) == [None, None]
    assert "collinear" in report.effects[0]["reason"]


@pytest.mark.costly
def test_separation_costs_only_the_effects_that_depend_on_it():
    table = trial()
    table.loc[(table.stage == "early") & (table.arm == "drug"), "ill"] = 0
    report = paper(table, "ill ~ arm * stage", effect="arm")
    assert [value is None for value in column(report.subgroups, measure="odds ratio")] == [True, False, False]
    assert "separation" in report.effects[0]["reason"]

    table.loc[table.stage == "early", "ill"] = 0
    others = table[table.stage != "early"]
    whole, part = (paper(rows, "ill ~ arm + stage", effect="arm").effects for rows in (table, others))
    for name in ("estimate", "standard_error"):
        assert whole[0][name] == pytest.approx(part[0][name] * len(others) / len(table))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("formula", "settings", "reason"),
    [
        ("Surv(years, ill) ~ arm + strata(.site)", {}, "write .site instead"),
        ("visits ~ arm + strata(.site)", {"model": "negbin"}, "write .site instead"),
        ("grade ~ arm * smoker", {"model": "ordinal"}, "no single mean"),
        ("Surv(years / 2, years, ill) ~ arm", {}, "followed from time 0"),
        ("Surv(years, stage) ~ arm * smoker", {"positive": "late", "competing": "early"}, "competing"),
        (
            "Surv(years, stage) ~ arm * smoker",
            {"positive": "late", "competing": "early", "model": "finegray"},
            "compet",
        ),
        ("pressure ~ arm", {"subset": 'arm == "drug"'}, "needs 2 to 20 values"),
        ('pressure ~ arm + sqrt(age - 50 * (arm == "drug"))', {}, "undefined"),
    ],
)
def test_a_model_without_standardised_figures_says_why(formula, settings, reason):
    report = paper(trial(100), formula, effect="arm", **settings)
    assert not report.effects
    assert reason in " ".join(str(report).split()).partition("There are no standardised")[2]
    assert bool(report.subgroups) == ("smoker" in formula)


@pytest.mark.parametrize("formula", ["y ~ x", "a ~ x", "y ~ a + offset(a)", "Surv(t, y) ~ strata(a, x)", "y ~ . - a"])
def test_a_treatment_that_cannot_be_set_is_refused(formula):
    with pytest.raises(ValueError, match="effect: a is"):
        Study(formula=formula, effect="a")


def test_two_values_between_the_same_thresholds_are_not_reported_as_no_effect():
    effects = studied(trial(), "pressure ~ I(age > 70) + I(age > 80)", effect="age").effects
    assert not effects.overall
    assert "between 50 and 60" in effects.reason


def test_risks_are_stated_only_between_the_first_event_and_the_end_of_the_follow_up():
    report = paper(trial(), "Surv(years, ill) ~ arm + age", effect="arm", times=[0.1, 2, 9])
    assert [value is None for value in column(report.effects, measure="ratio")] == [True, False, True]
    survival = column(report.adjusted_survival, "survival", time=2)
    assert column(report.means, time=2) == pytest.approx(1 - np.array(survival))
    assert "adjusted-survival" in report.figures


def test_a_spline_is_drawn_between_its_stated_knots():
    table = trial()
    table["pressure"] = 2 * table.age + table.pressure * 1e-6
    report = paper(table, f"pressure ~ {SPLINE}")
    ages = np.array(column(report.splines, "value"))
    assert (ages.min(), ages.max()) == (25, 85)
    assert column(report.splines) == pytest.approx(2 * (ages - 45), abs=1e-4)
    assert "spline-1" in report.figures
    assert "function 1" not in report.to_text() + str(report)


def test_the_covariance_is_a_named_matrix():
    table = trial().rename(columns={"age": "term"})
    report = paper(table, "pressure ~ term + arm")
    matrix = report.covariance.to_pandas().set_index("term")
    x = np.column_stack([np.ones(len(table)), table.term, table.arm == "placebo"])
    assert list(matrix.index) == list(matrix.columns)
    assert matrix.to_numpy() == pytest.approx(np.linalg.inv(x.T @ x) * report.model["residual_deviation"] ** 2)


@pytest.mark.costly
@pytest.mark.parametrize(
    "formula", ["pressure ~ stage + smoker", "pressure ~ 0 + stage + smoker", "ill ~ stage + smoker"]
)
@pytest.mark.parametrize("rows", [4, 5])
def test_the_covariance_is_hidden_if_two_factors_have_a_small_cell(formula, rows):
    table = trial()
    table = table.drop(table.index[(table.stage == "early") & (table.smoker == "No")][rows:])
    assert ("covariance" in paper(table, formula).to_dict()) == (rows == 5)


@pytest.mark.costly
@pytest.mark.parametrize("settings", [{}, {"by": "arm"}])
def test_the_risk_of_an_arm_with_few_events_is_hidden(settings):
    table = trial()
    table.loc[table.index[(table.arm == "drug") & (table.ill == 1)][3:], "ill"] = 0
    report = paper(table, "ill ~ arm + age", effect="arm", **settings)
    assert set(column([*report.means, *report.effects], "reason")) == {HIDDEN}
    assert "covariance" not in report.to_dict()


@pytest.mark.slow_except("settings1")
@pytest.mark.costly
@pytest.mark.parametrize("settings", [{}, {"robust": True, "subset": "kept == 1"}])
def test_strata_give_the_risks_of_a_site_factor_although_sites_have_one_outcome_or_no_rows(settings):
    table = uneven_trial().assign(kept=lambda rows: (rows.centre != 1) * 1)
    table.loc[table.centre == 4, "ill"] = 1
    stratified, with_factor = (
        studied(table, f"ill ~ arm + age + {term}", effect="arm", **settings).effects.overall[0]
        for term in ("strata(.site)", ".site")
    )
    assert stratified.means[0].standard_error > 0
    for kind in ("means", "differences", "log_ratios"):
        assert dict(getattr(stratified, kind)[0]) == pytest.approx(dict(getattr(with_factor, kind)[0]))


def test_weighted_strata_have_no_risks():
    effects = studied(trial(100), "ill ~ arm + strata(.site)", propensity="arm ~ age").effects
    assert not effects.overall[0].means
    assert "without weights" in effects.reason
