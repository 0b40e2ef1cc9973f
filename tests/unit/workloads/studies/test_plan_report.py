"""The one report of a plan: its overview, labels, failed models, and counts that differ between models."""

import csv
import io
import pickle
import re

import numpy as np
import pytest
import statsmodels.formula.api as smf

import fedjob
from fedjob_operator._report import document
from fedjob_operator._report.assembly import report_of
from fedjob_workloads._studies.export import EXPORT
from fedjob_workloads._studies.paper.labels import Labels
from tests.support.report_transfer import assert_survives_transfer
from tests.unit.workloads.studies.papers import paper, stored_study
from tests.unit.workloads.studies.test_report import first, named, texts
from tests.unit.workloads.studies.trials import trial

MARKUP = "<b>&{{7*7}}/.."


@pytest.fixture(scope="module")
def table():
    table = trial(400)
    return table.assign(treated=(table.arm == "drug") * 1, year=1980 + table.index % 17)


@pytest.fixture(scope="module")
def content(table):
    models = {
        "older": {"subset": "older"},
        MARKUP: "ill ~ treated * smoker",
        "nobody": {"subset": "age > 200"},
        "time": "Surv(years, ill) ~ treated",
        "time, adjusted": "Surv(years, ill) ~ treated + age",
    }
    labels = {"Treated": "Treatment", "treated = 1": "Drug", "treated=0": MARKUP, "ill": "Illness", "agee": "Age"}
    settings = {"derived": {"older": "age >= 50"}, "labels": labels, "units": {"years": "a"}, "models": models}
    return report_of(stored_study(table, "ill ~ treated + age", by="treated", describe=["year"], **settings))


@pytest.fixture(scope="module")
def report(content):
    return fedjob.Report(content)


@pytest.mark.costly
def test_the_overview_has_the_exposure_of_each_model(table, report):
    older = table[table.age >= 50]
    expected = smf.logit("ill ~ treated + age", older).fit(disp=0).params["treated"]
    line = named(report.overview, "model")["older"]
    assert (line["rows"], line["events"], line["measure"]) == (len(older), older.ill.sum(), "odds ratio")
    assert line["estimate"] == pytest.approx(np.exp(expected))
    assert [line["model"] for line in report.overview] == [None, *report.models]
    assert named(report.models["older"].coefficients, "term")["treated"]["estimate"] == pytest.approx(expected)
    lines = {tuple(line[:-1]): line[-1] for line in csv.reader(io.StringIO(report.to_text("csv")))}
    assert float(lines["models/older/coefficients", "treated", "", "", "estimate"]) == pytest.approx(expected)
    assert f"Analysed: {len(older)}; events: {older.ill.sum()}" in texts(report.figures["flow"])
    assert f"{np.exp(expected):.2f} (" in str(report)


@pytest.mark.slow
def test_the_overview_prefers_the_effect_in_all_patients_to_that_in_the_reference_group(table):
    report = paper(table, "ill ~ arm * smoker", effect="arm", models={"short": "ill ~ arm"})
    main = [line for line in report.overview if line["model"] is None]
    assert [line["measure"] for line in main] == ["risk difference", "risk ratio"]
    assert [line["estimate"] for line in main] == [effect["estimate"] for effect in report.effects]
    assert f"{100 * main[0]['estimate']:.2f} (" in report.figures["overview"]


def test_the_page_repeats_neither_table_one_nor_curves_nor_methods(report):
    page = report.to_text()
    parts = ("Characteristics and outcome", 'aria-label="Kaplan', "Flow of rows from", "Efron", "defined as age")
    assert [page.count(part) for part in parts] == [1] * len(parts)
    assert set(re.findall(r'download="study-([\w-]+)\.svg', page)) == set(report.figures)


def test_a_failed_model_has_its_reason_in_its_place(report):
    failed = report.models["nobody"]
    assert failed.coefficients == []
    assert failed.to_dict()["failure"] == named(report.overview, "model")["nobody"]["reason"]
    assert f"model 'nobody': {failed.warnings[0]}" in report.warnings
    assert "could not be fitted" in report.to_text().split("<bdi>nobody</bdi>”")[1].split("<h2")[0]


def test_a_failed_main_model_leaves_the_others(table):
    report = paper(table, "pressure ~ arm", subset="age > 200", models={"all": {"subset": None}})
    assert [line["estimate"] is None for line in report.overview] == [True, False]
    assert "could not be fitted" in report.to_text()


def test_a_coefficient_within_an_interaction_names_its_group(report):
    model = report.models[MARKUP]
    for svg in (report.figures["overview"], model.figures["forest"]):
        assert "where smoker is no" in " ".join(texts(svg))
    assert re.search(r"Treatment, Drug vs .*, where smoker is no +\d", str(model))


def test_labels_are_text_and_leave_the_records_alone(content, report):
    page = report.to_text()
    assert MARKUP not in page
    assert "Logistic regression of Illness" in page
    assert "<td>1987.9 (" in page
    assert {"Drug", MARKUP, "Time (a)"} < set(texts(report.models["time"].figures["survival"]))
    assert {line["group"] for line in report.baseline} == {"0", "1", None}
    (warning,) = (line for line in report.warnings if line.startswith(("labels", "units")))
    assert "'agee' names no variable of the study (perhaps age)" in warning
    assert f"warning: {warning}" in EXPORT.result_lines(content)


def test_codes_and_times_are_explained_without_labels(table):
    report = paper(table.assign(days=table.age * 20), "Surv(days / 365.25, ill) ~ 1", by="treated")
    assert {"treated = 0", "Time (years)"} < set(texts(report.figures["survival"]))


def test_a_code_that_enters_as_a_number_is_compared_by_its_own_values(table):
    coded = table.assign(code=table.treated + 1)
    report = paper(coded, "pressure ~ code + grade", by="code", models={"levels": "pressure ~ factor(grade)"})
    assert {"code, 2 vs 1", "grade, per unit"} < set(texts(report.figures["forest"]))


def test_a_label_finds_expressions_and_values_with_an_equals_sign():
    labels = Labels({"status==2": "Death", "band=>=65": "Old", "band=x": "X", "age": "Age"}, {"band=>=65": "a"})
    assert [labels.noun("status == 2"), labels.value("Band", ">=65")] == ["Death", "Old"]
    assert labels.noun("arm:I(age^2)") == "arm \N{MULTIPLICATION SIGN} Age, squared"
    unused = labels.unused({"status == 2": None, "band": [">=65"], "age": []})
    assert [line.split(" names")[0] for line in unused] == ["labels: 'band=x'", "units: 'band=>=65'"]


def test_a_plan_and_its_models_survive_json_and_pickle(content, report):
    for each in (content, content.models["older"], content.models["nobody"]):
        assert_survives_transfer(each)
    assert pickle.loads(pickle.dumps(report)).overview == report.overview


def test_a_study_from_before_plans_is_still_formatted(content):
    old = fedjob.Report(document.Report(**{name: getattr(content, name) for name in document.Report.model_fields}))
    assert (old.models, old.overview) == ({}, [])
    assert "Odds ratios" in old.to_text()
    assert not hasattr(old, "overveiw")


def shown(report):
    """Return for each further model whether it shows its rows, its events, and the size of its first arm."""
    return {
        name: tuple(
            count is not None for count in (each.flow["analysed"], each.flow["events"], each.baseline[0]["count"])
        )
        for name, each in report.models.items()
    }


@pytest.mark.slow
def test_no_difference_from_the_main_model_is_small(table):
    is_ill = table.ill == 1
    is_drug = table.arm == "drug"
    gaps = table.assign(
        rows=table.crp.mask(table.index < 2),
        events=table.crp.mask(first(table, is_ill, 2) | first(table, ~is_ill, 30)),
        arms=table.crp.mask(first(table, is_drug, 2) | first(table, ~is_drug, 60)),
    )
    models = {name: f"ill ~ arm + {name}" for name in ("rows", "events", "arms", "crp")}
    report = paper(gaps, "ill ~ arm", by="arm", models=models)
    expected = {"rows": (0, 0, 0), "events": (1, 0, 1), "arms": (1, 1, 0), "crp": (1, 1, 1)}
    assert shown(report) == expected
    assert not re.search(r"(?<![\d.])398(?![\d.])", report.to_text("json"))
    assert all(line["estimate"] for line in report.overview)


@pytest.mark.slow
def test_subgroups_do_not_add_up_to_nearly_all_rows(table):
    table = table.assign(ward=np.where(table.index < 2, 3, table.index // 2 % 2), late=(table.index >= 199) * 1)
    subsets = ["ward == 0", "ward == 1"]
    report = paper(table, "ill ~ arm", models={subset: {"subset": subset} for subset in subsets})
    assert [model.flow["analysed"] for model in report.models.values()] == [198, None]
    subsets = ["late == 0", "late == 1"]
    report = paper(table, "ill ~ arm", describe=["late"], models={subset: {"subset": subset} for subset in subsets})
    assert [model.flow["analysed"] for model in report.models.values()] == [199, 201]


def test_a_subgroup_reveals_nothing_that_table_one_hides(table):
    table = table.assign(
        ward=np.repeat(["a", "b", "c"], [3, 97, 300]), crp=table.crp.mask(first(table, table.stage == "late", 2))
    )
    models = {"cover": {"subset": "ward == 'b'"}, "gaps": {"subset": "stage == 'late'", "formula": "ill ~ arm + crp"}}
    report = paper(table, "ill ~ arm", describe=["ward", "stage"], models=models)
    assert [model.flow["analysed"] for model in report.models.values()] == [None, None]


def test_the_table_by_site_describes_no_other_rows_than_table_one(table):
    gaps = table.assign(crp=table.crp.mask(table.index < 2))
    report = paper(gaps, "ill ~ arm + crp", models={"short": "ill ~ arm", "same": "ill ~ crp"})
    assert report.to_dict()["table1"] == []
    assert [model.flow["analysed"] for model in report.models.values()] == [None, 398]
