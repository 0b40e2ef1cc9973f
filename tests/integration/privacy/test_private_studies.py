"""Drafts, previews and reports of studies with secure sums or differential privacy, with real processes."""

import pytest

import fedjob
from tests.support.cohorts import cohorts, write_table
from tests.support.runs import fedjob as command

NOISE = {"noise_multiplier": 3, "max_epsilon": 4}
COLUMNS = [
    {"name": "Age", "mean": 60, "scale": 10},
    {"name": "smoker", "mean": 0.5, "scale": 0.5},
    {"name": "ward", "categories": ["east", "main", "West"]},
]


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return [write_table(tmp_path / f"{name}.csv", columns) for name, columns in cohorts().items()]


@pytest.mark.slow
def test_a_secure_study_reports_the_plain_totals_and_no_site(files):
    secure = fedjob.Job.from_tables(files, label="ill", privacy={"secure_aggregation": {}})
    assert [column.name for column in secure.spec.privacy.columns] == ["age", "weight", "ward", "smoker", "year"]
    run = secure.run()
    report, plain = run.report().to_dict(), secure.replace(privacy=None).run().report().to_dict()
    assert report["coefficients"] == [pytest.approx(each) for each in plain["coefficients"]]
    assert report["metrics"] == {**plain["metrics"], "overall": pytest.approx(plain["metrics"]["overall"]), "sites": {}}
    assert report["table1"][0]["numbers"] == {**plain["table1"][0]["numbers"], "sites": {}}
    assert (report["warnings"], "Data of 3 sites" in report["methods"]) == ([], True)
    for kind in ("html", "json", "csv"):
        text = run.report().to_text(kind)
        assert ("totals only" in text, "north" in text) == (True, False)
    assert "Characteristics of the training rows" in run.report().to_text()
    assert run.verify().rounds == len([row["seal"] for row in run.rounds()])


@pytest.mark.slow
def test_a_total_that_lacks_the_rare_rows_of_a_site_is_marked(files):
    north = cohorts()["north"]
    north["ward"] = ["west"] * 2 + ["east", "main"] * 49
    write_table(files[0], north)
    job = fedjob.Job.from_tables(files, label="ill", held_out=0, privacy={"secure_aggregation": {}})
    report = job.run().report().to_dict()
    lines = {each["name"]: [row["overall"] for row in each["levels"]] for each in report["table1"]}
    # The total of the rare value is hidden: with the others, it would tell the two rows.
    assert [(cell["count"] is None, cell["isPartial"]) for cell in lines["ward"]] == [(False, True)] * 2 + [
        (True, False)
    ]
    assert [cell["isPartial"] for cell in lines["smoker"]] == [False, False]
    assert report["metrics"]["measuredOn"] == "training rows"


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["Record", "Client"])
def test_a_study_with_noise_reports_its_epsilon_and_no_characteristics(files, unit):
    privacy = {"differential": {"unit": unit, **NOISE}, "columns": COLUMNS}
    run = fedjob.Job.from_tables(files, label="ill", positive=1, privacy=privacy).run()
    report, found = run.report(), run.privacy()
    assert (run.status.reason, 0 < found.epsilon <= 4, found.is_exhausted) == ("PrivacyBudgetSpent", True, True)
    assert (report.to_dict()["table1"], report.to_dict()["rows"], report.to_dict()["metrics"]["sites"]) == ([], [], {})
    assert [row["term"] for row in report.coefficients] == ["Age", "smoker", "ward=main", "ward=West", "(intercept)"]
    assert "There is no table of characteristics" in report.to_text()
    assert run.model().card["privacy"]["epsilon"] == found.epsilon


def test_noise_takes_no_figures_from_the_files(files):
    with pytest.raises(fedjob.ManifestError, match=r"spec\.privacy\.columns: missing"):
        fedjob.Job.from_tables(
            files, model="logistic", label="ill", privacy={"differential": {"unit": "Record", **NOISE}}
        )


@pytest.mark.slow
@pytest.mark.parametrize(
    "privacy", [{"secure_aggregation": {}}, {"differential": {"unit": "Record", **NOISE}}], ids=["sums", "noise"]
)
def test_previews_work_on_a_private_manifest(files, tmp_path, privacy):
    job = fedjob.Job.from_tables(files, label="ill", positive=1, privacy={**privacy, "columns": COLUMNS})
    job.to_yaml("study.yaml")
    for name in ("validate", "survey", "try"):
        done = command(name, "study.yaml", cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
    shown = repr(job.survey())
    assert ("weight" in shown, "mean" in shown) == (False, "differential" not in privacy)
    wrong = job.replace(privacy={"columns": [{"name": "height", "mean": 170, "scale": 10}]})
    with pytest.raises(fedjob.FedjobError, match="height"):
        wrong.survey()
