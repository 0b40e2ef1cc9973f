"""Predictions of a formula for new rows."""

import math

import pandas as pd
import pytest

import fedjob
from fedjob_client.errors import DataError
from fedjob_operator._report.transfer import packed, unpacked
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.risk_models import predictions
from tests.unit.workloads.studies.trials import trial

PATIENT = {"arm": "drug", "stage": "late", "smoker": "Yes", "grade": 2, "crp": 3.5, "age": 50}


@pytest.fixture(scope="module")
def report():
    further = {
        "sites": "pressure ~ .site",
        "own baselines": "pressure ~ age + strata(.site)",
        "collinear": "pressure ~ age + I(2 * age)",
        "nobody": {"subset": "age > 200"},
        "gaps": "pressure ~ is.na(years)",
    }
    table = trial()
    table.loc[:30, "years"] = None
    return paper(table, "pressure ~ I(arm == 'drug') + stage + smoker + factor(grade) + log(crp)", models=further)


@pytest.mark.costly
def test_the_fitted_rows_give_the_deviance(report):
    table = trial()
    residuals = table.pressure - predictions(report, table).columns["prediction"]
    assert (residuals**2).sum() == pytest.approx(report.model["deviance"])


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"crp": None}, "crp is missing"),
        ({"stage": None}, "stage is missing"),
        ({"crp": 0}, "log(crp) is not defined for its values"),
        ({"stage": "final"}, "stage is 'final', but the model has seen only early, late, middle"),
        ({"grade": 4}, "factor(grade) is '4', but the model has seen only 1, 2, 3"),
        ({"arm": "drugg"}, "arm is 'drugg', but the model has seen only drug, placebo"),
        ({"smoker": 2}, "smoker is '2', but the model has seen only 0, 1"),
    ],
)
def test_a_row_that_cannot_be_predicted_is_named(report, change, reason):
    answer = predictions(report, [PATIENT, PATIENT | change])
    assert answer.columns["prediction"] == [*predictions(report, [PATIENT]).columns["prediction"], None]
    assert f"no prediction for row 2: {reason}" in answer.notes
    assert predictions(report, [PATIENT | change]).columns["reason"] == [reason]


@pytest.mark.parametrize("change", [{"smoker": "Y"}, {"smoker": True}, {"stage": " LATE"}, {"grade": 2.0}])
def test_a_single_row_may_spell_its_values_differently(report, change):
    assert predictions(report, [PATIENT | change]).columns == predictions(report, [PATIENT]).columns


def test_a_value_in_another_unit_gets_a_note():
    plan = paper(trial(), "pressure ~ age", models={"log": "pressure ~ log(age)"})
    for model in (plan, plan.models["log"]):
        answer = predictions(model, [{"age": 95}, {"age": 600}, {"age": None}])
        (note,) = (note for note in answer.notes if "check the unit" in note)
        assert note.startswith("row 2: age is over 10 standard deviations")
        assert answer.columns["prediction"][1] is not None


def test_a_missing_column_and_a_word_among_numbers_are_refused(report):
    with pytest.raises(DataError, match="lacks the model's crp"):
        predictions(report, trial().drop(columns="crp"))
    with pytest.raises(DataError, match="high"):
        predictions(report, [PATIENT | {"crp": "high"}])


def test_a_gap_is_a_value_if_the_formula_asks_for_it(report):
    found = predictions(report.models["gaps"], [PATIENT | {"years": None}]).columns["prediction"]
    assert found == pytest.approx([trial().pressure.loc[:30].mean()])


def test_a_model_of_a_plan_predicts_for_a_data_frame_after_the_trip_through_a_hub(report):
    model = fedjob.Report(unpacked(packed(report._content))).models["sites"]
    found = model.predict(pd.DataFrame({".site": ["site-1", "elsewhere"]}, index=["a", "b"])).to_pandas()
    assert found.prediction["a"] == pytest.approx(trial().query("centre == 1").pressure.mean())
    assert "only site-0, site-1" in found.reason["b"]
    with pytest.raises(DataError, match=r"add a column \.site"):
        predictions(model, [PATIENT])


@pytest.mark.parametrize(
    ("model", "time", "message"),
    [
        ("own baselines", None, "each site keeps its baseline"),
        ("collinear", None, "has no estimate"),
        ("nobody", None, "has failed"),
        ("sites", 5, "time is for a Cox model"),
        ("sites", "5", "give one number"),
    ],
)
def test_a_model_that_cannot_predict_says_why(report, model, time, message):
    with pytest.raises(fedjob.UsageError, match=message):
        report.models[model].predict([PATIENT], time=time)


def test_durations_are_computed_from_the_dates_of_new_rows():
    table = trial().assign(born=lambda rows: pd.Timestamp("2020-01-01") - pd.to_timedelta(rows.age * 365, "D"))
    dated = paper(table, "pressure ~ days", derived={"days": 'as.Date("2020-01-01") - born'})
    intercept, slope = (term["estimate"] for term in dated.coefficients)
    assert predictions(dated, [{"born": "2019-01-01"}]).columns["prediction"] == pytest.approx(
        [intercept + 365 * slope]
    )
    assert predictions(dated, [{"born": None, "id": 1}]).columns["reason"] == ["born is missing"]
    with pytest.raises(DataError, match="has no dates"):
        predictions(dated, [{"born": 1960}])


def test_a_cox_model_gives_risks_only_at_stated_times_within_the_follow_up():
    cox = paper(cohort(), "Surv(left, died) ~ age", times=[100, 300, 5000], models={"untimed": {"times": None}})
    rows = [{"age": 50}, {"age": 51}]
    younger, older = predictions(cox, rows, time=300).columns["prediction"]
    assert math.log1p(-older) / math.log1p(-younger) == pytest.approx(math.exp(cox.coefficients[0]["estimate"]))
    assert list(predictions(cox, rows).columns) == ["risk(100)", "risk(300)", "linear_predictor"]
    untimed = predictions(cox.models["untimed"], rows)
    slope = cox.coefficients[0]["estimate"]
    assert untimed.columns == {"linear_predictor": pytest.approx([50 * slope, 51 * slope])}
    assert "its reference has 0 in every term" in untimed.notes[1]
    with pytest.raises(fedjob.UsageError, match="risks at 100, 300, but not at 5000"):
        cox.predict(rows, time=5000)
    with pytest.raises(fedjob.UsageError, match="state these in times"):
        cox.models["untimed"].predict(rows, time=100)
