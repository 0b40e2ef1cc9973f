"""What the overview of a plan says about estimands, subgroups and validated models."""

import re

from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.test_report import texts
from tests.unit.workloads.studies.trials import trial


def test_effects_in_different_patients_say_so():
    models = {"plain": {"propensity": None}, "standardised": {"propensity": None, "effect": "arm"}}
    report = paper(trial(), "pressure ~ arm", propensity="arm ~ age", estimand="ATT", models=models)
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
    models = {"treated": {"propensity": "arm ~ age", "estimand": "ATT"}}
    report = paper(trial(), "pressure ~ arm * smoker", effect="arm", models=models)
    assert "overview-subgroups" not in report.figures
    assert "outcome: pressure, in the treated" in str(report)


def test_the_rows_outside_the_main_subset_do_not_reveal_the_gaps_of_a_second_cohort():
    table = trial(418)
    table = table.assign(cohort=(table.index >= 312) * 1, age=table.age.mask(table.index >= 416))
    models = {"second": {"subset": "cohort == 1", "without": "subset"}}
    report = paper(table, "pressure ~ age", subset="cohort == 0", models=models)
    assert (report.flow["analysed"], report.models["second"].flow["analysed"]) == (312, 104)
    assert not re.search(r"(?<![\w.])(418|209|106)(?![\w.])", report.to_text("json") + str(report))
