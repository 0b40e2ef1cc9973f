"""A report's files lack a covariance matrix that could reveal a small count. The owner of the run still gets it."""

import pytest

import fedjob
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.transfer import packed, unpacked
from fedjob_protocol._tables.clearance import Clearance
from tests.unit.workloads.studies.papers import paper, stored_study
from tests.unit.workloads.studies.trials import trial


def is_shared(report):
    return "covariance" in report.to_dict()


def with_small_cell(table):
    return table.drop(table.index[(table.stage == "early") & (table.smoker == "No")][3:])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "model"),
    [
        ("Surv(years, ill) ~ stage + smoker + age", "cox"),
        ("grade ~ stage + smoker + age", "ordinal"),
        ("pressure ~ stage + smoker + strata(.site)", "linear"),
        ("pressure ~ stage + code", "linear"),
    ],
)
def test_a_small_cell_keeps_the_matrix_out_of_the_files(formula, model):
    table = trial().assign(code=lambda table: 1 + (table.smoker == "No"))
    assert is_shared(paper(table, formula, model=model))
    report = paper(with_small_cell(table), formula, model=model)
    assert not is_shared(report)
    assert repr(report.covariance[0]["stage=late"]) not in report.to_text("csv") + report.to_text("html")


@pytest.mark.costly
def test_a_further_model_shares_its_matrix_only_with_the_same_rows_and_groups():
    table = trial()
    table.loc[table.index[table.smoker == "No"][:19], "crp"] = None
    table.loc[table.index[table.smoker == "Yes"][0], "crp"] = None
    models = {
        "same rows": "pressure ~ smoker + stage",
        "one smoker fewer": "pressure ~ smoker + crp",
        "other threshold": "pressure ~ I(age > 51)",
    }
    report = paper(table, "pressure ~ smoker + I(age > 50)", models=models)
    assert is_shared(report)
    assert [name for name, model in report.models.items() if is_shared(model)] == ["same rows"]
    assert all(model.covariance for model in report.models.values())


def test_a_projects_researcher_is_not_sent_a_hidden_matrix(monkeypatch):
    stored = stored_study(with_small_cell(trial()), "pressure ~ stage + smoker")
    monkeypatch.setattr(JobResults, "clearance", Clearance(is_pooled=True, min_cell=5))
    assert not fedjob.Report(unpacked(packed(report_of(stored)))).covariance
