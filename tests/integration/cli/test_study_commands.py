"""``fedjob init --table``, ``survey`` and ``report`` on tables with problems."""

import csv
import html
import json
import re

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm

from fedjob._manifest.reading import load_manifest
from tests.integration.steering import invoke
from tests.support.runs import fedjob

BOTH = ("--table", "a.csv", "--table", "b.csv")


def rows(seed, count=120):
    random = np.random.default_rng(seed)
    weight = random.normal(75, 10, count).round(1)
    score = (weight / 10 + random.normal(size=count)).round(3)
    return pd.DataFrame({"Weight": weight, "Ward": random.choice(["A", "B"], count), "y": score})


def binary(seed):
    return rows(seed).assign(y=lambda frame: (frame["y"] > 7.5).astype(int))


def save(folder, **frames):
    for name, frame in frames.items():
        frame.to_csv(folder / f"{name}.csv", index=False)


def test_collinear_columns_get_no_penalty_and_paths_start_at_the_manifest(tmp_path):
    binary(0).assign(Grams=lambda frame: frame["Weight"] * 1000).to_csv(tmp_path / "a.csv", index=False, header=False)
    (tmp_path / "jobs").mkdir()
    done = invoke("init", "jobs/j.yaml", "--table", "a.csv", "--label", "2", "--clients", "3", cwd=tmp_path)
    for text in (done.stdout, (tmp_path / "jobs/j.yaml").read_text()):
        assert set(re.findall(r"\d", re.search(r"are collinear: (.*?)\. ", text)[1])) == {"0", "3"}
    spec = load_manifest(tmp_path / "jobs/j.yaml").spec
    assert (spec.model.name, spec.strategy.parameters) == ("logistic", {"omitInestimable": True})
    assert (spec.data.path, spec.client_groups[0].replicas) == ("../a.csv", 3)


@pytest.mark.slow
def test_labels_that_are_coded_differently_are_an_error_and_no_measurement(tmp_path):
    save(tmp_path, a=binary(0), b=binary(1))
    assert invoke("init", *BOTH, "--label", "y", cwd=tmp_path).exit_code == 0
    save(tmp_path, b=binary(1).assign(y=lambda frame: frame["y"] + 1))
    for command in (["survey", "job.yaml"], ["init", "other.yaml", *BOTH, "--label", "y"]):
        done = invoke(*command, "-o", "json", cwd=tmp_path)
        assert done.exit_code == 1
        assert "0, 1 at a; 1, 2 at b" in json.loads(done.stdout)["errors"][0]
    assert not (tmp_path / "other.yaml").exists()


def study(folder, *options):
    """Return the output of the run, and the report."""
    drafted = invoke("init", *BOTH, "--label", "y", *options, cwd=folder)
    assert drafted.exit_code == 0, drafted.output
    done = fedjob("run", "job.yaml", cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    assert invoke("report", "runs/study", cwd=folder).exit_code == 0
    return done.stdout, json.loads(invoke("report", "runs/study", "-o", "json", cwd=folder).stdout)


def test_a_linear_study_has_students_intervals_its_warning_and_names_as_text(tmp_path):
    name, value = "=SUM(A1)<script>", "z;@b<img src=x>{{7*7}}"
    pounds = rows(1, 30).assign(Weight=lambda frame: (frame["Weight"] * 2.2).round(1)).replace("A", "C")
    a, b = (frame.rename(columns={"Weight": name}).replace("B", value) for frame in (rows(0, 30), pounds))
    save(tmp_path, a=a, b=b)
    rules = f"spec.data.parameters.recode={json.dumps({name: {'checked': True}})}"
    output, report = study(tmp_path, "--set", "spec.data.parameters.heldOut=0", "--set", rules)
    both, found = pd.concat([a, b]), pd.DataFrame(report["coefficients"])
    wards = [both["Ward"] == ward for ward in ("C", value)]
    pooled = sm.OLS(both["y"].to_numpy(), np.c_[both[name], *wards, np.ones(60)]).fit()
    assert list(found["term"]) == [name, "Ward=C", f"Ward={value}", "(intercept)"]
    assert found[["low", "high", "p"]].to_numpy() == pytest.approx(np.c_[pooled.conf_int(), pooled.pvalues], rel=1e-6)
    assert ("filled" in report["methods"].lower(), "optimistic" in report["methods"]) == (False, True)

    confounding, warning = report["warnings"]
    assert (confounding.startswith("the site confounds"), output.count(confounding)) == (True, 1)
    page = (tmp_path / "study-report.html").read_text("utf-8")
    others = (invoke(command, "runs/study", cwd=tmp_path).stdout for command in ("describe", "watch"))
    assert [text.count(warning) for text in (output, html.unescape(page), *others)] == [1] * 4
    assert (re.search("<script|<img", page), value in html.unescape(page)) == (None, True)
    lines = invoke("report", "runs/study", "-o", "csv", cwd=tmp_path).stdout.splitlines()
    cells = {cell for delimiter in ",;" for line in csv.reader(lines, delimiter=delimiter) for cell in line}
    assert f"'{name}" in cells
    assert not [cell for cell in cells if cell.startswith(("=", "@", "+"))]


@pytest.mark.slow
def test_without_newton_there_are_estimates_in_the_files_units_but_no_intervals(tmp_path):
    save(tmp_path, a=rows(0), b=rows(1))
    settings = ("strategy.name=Median", "training.learningRate=0.05", "data.parameters.heldOut=0")
    _, report = study(tmp_path, *(f"--set=spec.{setting}" for setting in settings))
    weight = report["coefficients"][0]
    assert (weight["estimate"], weight["low"], weight["p"]) == (pytest.approx(0.1, abs=0.02), None, None)
    for words in ("no intervals", "evaluated on the training rows", "not computed over all rows"):
        assert words in report["methods"]
    assert "95 %" not in (tmp_path / "study-report.html").read_text("utf-8")


@pytest.mark.slow
def test_three_words_are_learnt_by_softmax(tmp_path):
    frames = {"a": rows(0, 300), "b": rows(1, 300)}
    save(tmp_path, **{at: own.assign(y=pd.qcut(own["y"], 3, ["low", "mid", "high"])) for at, own in frames.items()})
    _, report = study(tmp_path)
    assert (report["title"], report["coefficients"], report["roc"]) == ("Multinomial logistic regression of y", [], [])
    assert report["metrics"]["sites"]["a"]["auc"] > 0.65
    assert "threshold" not in report["methods"]
