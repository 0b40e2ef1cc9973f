"""What the overview of a plan says about estimands, subgroups and validated models."""

import re

import pytest

from fedjob_workloads._tables.checks.survey_lines import column_lines
from tests.unit.workloads.studies.papers import paper, stored_study
from tests.unit.workloads.studies.test_report import texts
from tests.unit.workloads.studies.trials import trial

CONTROLS = {"parameters": {"reference": {"arm": "placebo"}}}


def test_effects_in_different_patients_say_so():
    models = {"plain": {"propensity": None}, "standardised": {"propensity": None, "effect": "arm"}}
    report = paper(trial(), "pressure ~ arm", propensity="arm ~ age", estimand="ATT", models=models, **CONTROLS)
    assert [line["estimand"] for line in report.overview] == ["ATT", None, "ATE"]
    assert {"Main model: in the treated", "plain", "standardised: in treated and untreated"} < set(
        texts(report.figures["overview"])
    )


def test_subgroups_of_one_outcome_share_a_table_and_a_plot():
    models = {"a": "pressure ~ arm * smoker", "b": "pressure ~ arm * stage", "c": "crp ~ arm * stage"}
    report = paper(trial(), "pressure ~ arm", effect="arm", models=models)
    labels = set(texts(report.figures["overview-subgroups"]))
    assert {"smoker (a)", "stage (b)", "late"} < labels
    assert "stage (c)" not in labels
    for name, model in report.models.items():
        assert re.search(rf"\({name}\) +{model.subgroups[0]['interaction_p']:.3f}", str(report))


def test_a_published_model_is_validated_outside_the_main_subset():
    given = {"coefficients": {"(Intercept)": 110, "age": 0.2}}
    models = {
        "published": {"subset": "grade == 1", "without": "subset", "validation": given},
        "narrowed": {"subset": "grade == 1"},
    }
    report = paper(trial(), "pressure ~ age", subset="grade > 1", models=models)
    assert re.search(rf"published +refitted +{(trial().grade == 1).sum()} ", str(report))
    assert "External validation of the given model (published)" in str(report)
    assert '"without": "subset"' in report.models["narrowed"].warnings[0]


def test_subgroups_of_different_estimands_stay_apart():
    models = {"treated": {"propensity": "arm ~ age * smoker", "estimand": "ATT"}}
    report = paper(trial(), "pressure ~ arm * smoker", effect="arm", models=models, **CONTROLS)
    assert "overview-subgroups" not in report.figures
    assert "outcome: pressure, in the treated" in str(report)


def test_the_rows_outside_the_main_subset_do_not_reveal_the_gaps_of_a_second_cohort():
    table = trial(418)
    table = table.assign(cohort=(table.index >= 312) * 1, age=table.age.mask(table.index >= 416))
    models = {"second": {"subset": "cohort == 1", "without": "subset"}}
    report = paper(table, "pressure ~ age", subset="cohort == 0", models=models)
    assert (report.flow["analysed"], report.models["second"].flow["analysed"]) == (312, 104)
    assert not re.search(r"(?<![\w.])(418|209|106)(?![\w.])", report.to_text("json") + str(report))
    assert "Not in the subset: hidden" in report.to_text("html")


@pytest.mark.costly
@pytest.mark.parametrize("order", [("second", "all"), ("all", "second"), ("early", "late")])
def test_cohorts_do_not_nearly_add_up_to_a_shown_total(order):
    table = trial(418)
    table = table.assign(cohort=(table.index >= 312) * 1, row=table.index, age=table.age.mask(table.index >= 416))
    models = {
        "second": {"subset": "row >= 312"},
        "all": {"formula": "pressure ~ arm"},
        "early": {"subset": "row >= 312 & row < 350"},
        "late": {"subset": "row >= 350"},
    }
    models = {name: {**models[name], "without": "subset"} for name in order}
    report = paper(table, "pressure ~ age", parameters={"numeric": ["row"]}, subset="cohort == 0", models=models)
    first, last = order
    rows = {"second": 104, "all": 418, "early": 38, "late": 66}
    assert report.models[first].flow["analysed"] == rows[first]
    assert not re.search(rf"(?<![\w.]){rows[last]}(?![\w.])", report.to_text("json") + str(report))


@pytest.mark.costly
def test_the_overview_names_the_arms_and_what_each_model_allows_for():
    models = {
        "weighted": {"propensity": "arm ~ age + I(age^2)"},
        "full": {"formula": "pressure ~ arm * older + strata(.site)", "effect": "arm"},
    }
    report = paper(trial(), "pressure ~ arm", derived={"older": "age >= 50"}, labels={"age": "Age"}, models=models)
    page = report.to_text("html")
    assert (
        "Main model: unadjusted. “weighted”: weighted for Age. “full”: adjusted for older; stratified by site" in page
    )
    assert {each["contrast"] for each in report.overview} == {"arm, placebo vs drug"}
    assert all("placebo vs drug" in str(model) for model in report.models.values())
    assert "placebo (treated)" in page


def test_an_expression_in_by_is_not_defined_by_itself():
    named = {"by_1": "age >= 50"}
    methods = paper(trial(), "pressure ~ arm", by="by_1", derived=named, labels=named).methods
    assert "The groups of age >= 50 were compared" in methods
    assert "defined as" not in methods


def test_a_check_does_not_call_the_rows_outside_a_model_missing():
    models = {"smokers": {"formula": "pressure ~ age", "subset": "smoker == 'yes'"}}
    site = stored_study(trial(), "pressure ~ arm", models=models).records[0].survey.sites[0]
    (line,) = (line for line in column_lines(site.summary) if line.startswith("  age:"))
    assert "left out by its models" in line
    assert "missing" not in line


def test_a_validation_does_not_restate_its_hidden_rows():
    table = trial(418)
    table = table.assign(cohort=(table.index >= 312) * 1, age=table.age.mask(table.index >= 416))
    validation = {"coefficients": {"(Intercept)": -1, "age": 0.01}}
    models = {
        "all": {"formula": "ill ~ arm", "without": "subset"},
        "second": {"subset": "cohort == 1", "without": "subset", "validation": validation},
    }
    report = paper(table, "ill ~ age", subset="cohort == 0", models=models)
    assert any("no validation" in warning for warning in report.models["second"].warnings)
    assert not report.models["second"].risk_groups
    assert not re.search(r"(?<![\w.])104(?![\w.])", report.to_text("json") + str(report))
