"""docs/studies/prediction.md: its commands, and what it says about doubtful estimates and small counts."""

import html
import runpy
import subprocess

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm

import fedjob
from tests.support.cohorts import cohort, study, write_table
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment

GENERATE = blocks(ROOT / "docs/start/first-study.md", "sh")[0]
THREE_COMMANDS, PREDICT, COX, _ = blocks(ROOT / "docs/studies/prediction.md", "sh")


def follow(commands, folder):
    command = ["bash", "-euc", GENERATE + commands]
    done = subprocess.run(command, cwd=folder, env=environment(), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return folder / "study"


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_three_commands_give_a_model_and_say_how_it_was_made(tmp_path):
    folder = follow(THREE_COMMANDS + PREDICT, tmp_path)
    report = fedjob.open(folder / "runs/prediction").report().to_dict()
    low, high = report["metrics"]["aucInterval"]
    assert 0.6 < low < report["metrics"]["overall"]["auc"] < high < 0.9
    assert sum(group["rows"] for group in report["calibration"]) == report["rows"][1]["overall"]["count"] == 450
    assert (report["warnings"], report["coefficients"]) == ([], [])
    page = html.unescape((folder / "prediction-report.html").read_text("utf-8"))
    for words in (
        "450 rows were held out",
        "Missing values in BMI",
        "--formula",
        f"fedjob {fedjob.__version__}",
        f"{low:.3f} to",
    ):
        assert words in page


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_hazard_ratios_are_those_of_the_pooled_rows(tmp_path):
    folder = follow(COX.replace("heldOut=0", "heldOut=0 --set spec.data.parameters.missing=Drop"), tmp_path)
    found = pd.DataFrame(fedjob.open(folder / "runs/hazard").report().to_dict()["coefficients"])
    patients = runpy.run_path(ROOT / "examples/60-study/make_data.py")["patients"]
    sites = [("north", 900, 66), ("south", 700, 69), ("east", 500, 62), ("west", 150, 64)]
    rows = pd.DataFrame([row for site in sites for row in patients(*site)]).dropna()
    x = pd.get_dummies(rows.drop(columns="Patient"), prefix_sep="=", drop_first=True, dtype=float)
    x = x.rename(columns=lambda name: name.removesuffix("=yes"))
    strata = pd.factorize(rows["Patient"].str[0])[0]
    pooled = sm.PHReg(rows["Days"], x[found["term"]], x["Readmitted"], strata=strata, ties="efron").fit()
    assert found[["low", "high"]].to_numpy() == pytest.approx(pooled.conf_int(), rel=1e-6)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_doubtful_model_warns_predicts_and_has_true_totals(tmp_path):
    files, cells = [], {"mild": [150, 30, 40, 5], "severe": [8, 40, 50, 120], "tiny": [1, 1, 1, 0]}
    for name, counts in cells.items():
        drug, ill = np.divmod(np.repeat(range(4), counts), 2)
        files.append(write_table(tmp_path / f"{name}.csv", {"drug": drug, "placebo": 1 - drug, "ill": ill}))
    with pytest.warns(fedjob.FedjobWarning) as caught:
        run = fedjob.Job.from_tables(files, label="ill", held_out=0).run(dir=tmp_path / "run")
    report = run.report().to_dict()
    for text in (str(report["warnings"]), " ".join(str(each.message) for each in caught)):
        assert "no estimate of placebo: it follows from drug" in text
        assert "the coefficient of drug has the opposite sign" in text
        assert "DataError" not in text
    drug, placebo, _ = report["coefficients"]
    assert drug["estimate"] == pytest.approx(np.log(125 / 91 / (71 / 159)))
    assert (placebo["estimate"], placebo["reason"] in run.report().to_text()) == (None, True)
    assert [row["overall"]["count"] for row in (report["rows"][0], *report["table1"][-1]["levels"])] == [446, 250, 196]
    assert [name for name, own in report["metrics"]["sites"].items() if own] == ["mild"]
    assert [row["prediction"] for row in run.predict(files[-1])] == [0, 0, 1]


@pytest.mark.slow
def test_too_many_parameters_end_the_job_after_its_survey(tmp_path):
    sites = {"north": cohort(0, 3000) | {"code": np.arange(3000) % 600}}
    job = fedjob.Job.from_dict(study(tmp_path, sites, parameters={"categorical": ["code"], "heldOut": 0}))
    with pytest.raises(fedjob.JobFailedError, match=r"606 parameters, more than 500 \(column 'code' has 600 values"):
        job.run(dir=tmp_path / "run")


def test_an_ordinal_model_needs_a_formula(tmp_path):
    with pytest.raises(fedjob.FedjobError, match="ordinal needs a formula"):
        fedjob.Job.from_tables([write_table(tmp_path / "north.csv", cohort(0))], label="year", model="ordinal")
