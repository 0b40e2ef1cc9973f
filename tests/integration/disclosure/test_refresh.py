"""The few patients of a refresh block no analysis, and enter only those that hide them."""

import pandas as pd
import pytest

from fedjob_workloads._tables.project import screening
from tests.integration.disclosure.patients import patients
from tests.support.disclosure.project import LocalProject
from tests.support.disclosure.search import leaks

MAIN = "ill ~ age + sex"
FIRST = patients(rows=180)
FEW = patients(rows=21, seed=1).assign(sex=["female", *["male"] * 20])


def waits(analysis):
    return any("has added are left out" in warning for warning in analysis.report.warnings)


def estimates(analysis):
    return [term["estimate"] for term in analysis.report.coefficients]


def test_new_patients_stay_out_of_an_analysis_until_they_pass(tmp_path):
    project = LocalProject(tmp_path, FIRST)
    before = project.fit(MAIN, describe=["marker"])
    project.freeze(pd.concat([FIRST, FEW]), refresh="2026-01-01")
    again = project.fit(MAIN, describe=["marker"])
    assert (estimates(again), waits(again)) == (estimates(before), True)
    assert (again.report.flow["offered"], again.report.flow["analysed"]) == (180, 180)
    assert again.report.project["withdrawn"] == 0

    other = project.fit("marker ~ 1")
    assert (other.report.flow["analysed"], waits(other)) == (201, False)

    project.freeze(pd.concat([FIRST, FEW, patients(rows=150, seed=2)]), refresh="2026-06-01")
    later = project.fit(MAIN)
    assert (later.report.flow["analysed"], waits(later)) == (351, False)


@pytest.mark.slow
def test_a_project_that_a_refresh_has_blocked_goes_on_with_all_its_rows(tmp_path, monkeypatch):
    project = LocalProject(tmp_path, FIRST)
    before = project.fit(MAIN)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(screening, "epoch_to_fall_back_on", lambda *_: None)
        project.freeze(pd.concat([FIRST, FEW]), refresh="2026-01-01")
        project.fit("marker ~ 1")
        assert project.ask(MAIN).refusal
    project.freeze(pd.concat([FIRST, FEW, patients(rows=15, seed=2).assign(sex="male")]), refresh="2026-02-01")
    assert estimates(project.fit(MAIN)) == estimates(before)
    assert project.fit("marker ~ 1").report.flow["analysed"] >= 201


def test_a_refusal_names_the_refresh_and_no_missing_values(tmp_path):
    project = LocalProject(tmp_path, FIRST)
    project.fit("marker ~ sex")
    project.freeze(pd.concat([FIRST, FEW.assign(ward=["heron", *["ibis"] * 20])]), refresh="2026-01-01")
    project.fit("marker ~ ward")
    refusal = project.ask("marker ~ sex + ward").refusal
    assert "with the few patients of a refresh" in refusal
    assert "missing" not in refusal


@pytest.mark.slow
def test_an_analysis_by_site_goes_on_too(tmp_path):
    formula = "marker ~ sex + .site"
    project = LocalProject(tmp_path, FIRST)
    before = project.fit(formula)
    project.freeze(pd.concat([FIRST, FEW]), refresh="2026-01-01")
    assert estimates(project.fit(formula)) == estimates(before)
    assert not project.forget("north", FEW.id[3]).further_patients
    assert estimates(project.fit(formula)) == estimates(before)
    project.fit("marker ~ 1")
    assert leaks(project, "marker") == []
