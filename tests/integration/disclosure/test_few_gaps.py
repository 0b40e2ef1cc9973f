"""A new cohort leaves out the few patients who lack a value of a listed model, and an analysed one never does."""

import numpy as np
import pandas as pd
import pytest

from fedjob_workloads._tables.strict.history import RowHistory
from tests.integration.disclosure.patients import patients
from tests.integration.disclosure.protection import VICTIM
from tests.support.disclosure.project import LocalProject
from tests.support.disclosure.search import leaks

PLAIN = "marker ~ age"
WITH_PULSE = "marker ~ age + pulse"
OVERLAP = {"allowOverlapWith": ["risk", "second"]}


def listing(*formulas):
    return [{"name": f"model-{number}", "formula": formula} for number, formula in enumerate(formulas)]


def lacking(column, *rows, table=None):
    table = patients() if table is None else table.copy()
    table[column] = table[column].astype(float)
    table.loc[list(rows), column] = np.nan
    return table


def analysed(analysis):
    return analysis.report.flow["analysed"]


def test_listed_models_run_on_the_same_rows_and_show_nobody(tmp_path):
    table = lacking("pulse", 0, 3, *range(1, 13, 3))
    project = LocalProject(tmp_path, table, analyses=listing(PLAIN, WITH_PULSE))
    first, second = project.fit(PLAIN), project.fit(WITH_PULSE)
    assert (analysed(first), analysed(second)) == (114, 114)
    slope, _ = np.polyfit(table.dropna().age, table.dropna().marker, 1)
    assert first.report.coefficients[-1]["estimate"] == pytest.approx(slope)
    assert (first.report.project["few_gaps"], first.report.project["incomplete"]) == (6, 0)
    assert "left out of all its analyses to protect them. This excluded 6 observations" in first.report.to_text()
    assert leaks(project, "marker") == []


def test_a_report_hides_a_small_number_and_the_total_that_would_give_it(tmp_path):
    table = lacking("visits", *range(100, 112), table=lacking("pulse", 0, 1, 2))
    project = LocalProject(tmp_path, table, analyses=listing(WITH_PULSE), complete=["visits"])
    report = project.fit(WITH_PULSE).report
    assert (report.project["few_gaps"], report.project["incomplete"], report.flow["offered"]) == (None, 12, 105)
    page = report.to_text()
    assert "This excluded fewer than 5 observations" in page
    assert "Rows at the sites: 118 to 121" in page


def test_kept_patients_refuse_the_model_and_the_advice_names_only_their_column(tmp_path):
    project = LocalProject(tmp_path, lacking("pulse", VICTIM), analyses=listing(WITH_PULSE), keep_incomplete=True)
    refusal = project.ask("pulse ~ age + sex").refusal
    assert "missing values in pulse; before the first analysis, amend complete with pulse," in refusal
    assert "age" not in refusal
    assert "sex" not in refusal
    project.fit(PLAIN)
    assert "amend" not in project.ask(WITH_PULSE).refusal


def test_many_gaps_cost_the_other_models_nothing(tmp_path):
    table = lacking("pulse", *range(90), table=patients(rows=360))
    project = LocalProject(tmp_path, table, analyses=listing(PLAIN, WITH_PULSE))
    first = project.fit(PLAIN)
    assert (analysed(first), analysed(project.fit(WITH_PULSE))) == (360, 270)
    assert "to protect them" not in first.report.to_text()


def test_an_amendment_chooses_anew_until_the_first_analysis(tmp_path):
    table = lacking("pulse", VICTIM)
    project = LocalProject(tmp_path, table, analyses=listing(PLAIN))
    project.freeze(table, analyses=listing(PLAIN, WITH_PULSE))
    assert analysed(project.fit(WITH_PULSE)) == 119


@pytest.mark.slow_except("on-list")
@pytest.mark.parametrize("amendment", [{}, {"refresh": "2026-01-01"}], ids=["list", "refresh"])
def test_an_analysed_cohort_loses_nobody_by_an_amendment(tmp_path, protection, amendment):
    table = lacking("pulse", VICTIM)
    project = LocalProject(tmp_path, table, analyses=listing(PLAIN))
    project.fit(PLAIN)
    if not protection.is_on:  # as if no sum had left
        for history in tmp_path.glob("*/projects/risk/history.json"):
            history.unlink()
    protection.if_off(RowHistory, "earlier_gaps", lambda *_: None)
    project.freeze(table, analyses=listing(PLAIN, WITH_PULSE), **amendment)
    project.fit(PLAIN)
    protection.check(project)


@pytest.mark.slow
def test_nobody_returns_to_an_analysed_cohort_and_new_patients_meet_its_rule(tmp_path):
    table = lacking("pulse", VICTIM)
    project = LocalProject(tmp_path, table, analyses=listing(WITH_PULSE))
    project.fit(PLAIN)
    project.freeze(table, keep_incomplete=True)
    assert analysed(project.fit(PLAIN)) == 119
    project.freeze(pd.concat([table, lacking("pulse", VICTIM, table=patients(seed=1))]), refresh="2026-01-01")
    assert analysed(project.fit(WITH_PULSE)) == 238
    assert leaks(project, "marker") == []


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), [(PLAIN, WITH_PULSE), (WITH_PULSE, PLAIN)], ids=["loses", "gains"])
def test_a_further_project_on_analysed_patients_has_the_same_rows(tmp_path, protection, first, second):
    protection.if_off(RowHistory, "earlier_gaps", lambda *_: None)
    protection.if_off(RowHistory, "_check_shared_patients", lambda *_: None)
    table = lacking("pulse", VICTIM)
    earlier = LocalProject(tmp_path, table, OVERLAP, analyses=listing(first))
    earlier.fit(PLAIN)
    later = LocalProject(tmp_path, table, OVERLAP, name="second", analyses=listing(second))
    later.fit(PLAIN)
    later.analyses += earlier.analyses
    protection.check(later)


@pytest.mark.slow
def test_a_project_on_other_patients_of_the_table_chooses_for_itself(tmp_path):
    table = lacking("pulse", VICTIM, table=patients(rows=240))
    LocalProject(tmp_path, table, subset='sex == "male"').fit(PLAIN)
    women = LocalProject(tmp_path, table, name="second", subset='sex == "female"', analyses=listing(WITH_PULSE))
    assert analysed(women.fit(WITH_PULSE)) == 119


@pytest.mark.slow
def test_of_two_projects_that_were_approved_with_other_rows_only_the_first_runs(tmp_path):
    table = lacking("pulse", VICTIM)
    earlier = LocalProject(tmp_path, table, OVERLAP, analyses=listing(PLAIN))
    later = LocalProject(tmp_path, table, OVERLAP, name="second", analyses=listing(WITH_PULSE))
    earlier.fit(PLAIN)
    assert "with other rules for missing values" in later.ask(PLAIN).refusal
    earlier.fit("marker ~ sex")
