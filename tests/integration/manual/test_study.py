"""docs/start/first-study.md, the guides to formulas in docs/studies, and examples/60-study, by their commands."""

import csv
import html
import json
import runpy
import shutil
import subprocess
import urllib.request
from contextlib import closing

import pandas as pd
import pytest
import statsmodels.api as sm

from fedjob._local.folder import RunFolder
from fedjob._manifest.reading import check_document, load_manifest
from fedjob._page.serve import PageServer
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._storage.yaml_files import read_documents
from tests.integration.steering import invoke
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment

PAGE, EXAMPLE = ROOT / "docs/start/first-study.md", ROOT / "examples/60-study"
GUIDES = ROOT / "docs/studies"
GENERATE, *THREE_COMMANDS = blocks(PAGE, "sh")
BY_HAND, GROUP = blocks(GUIDES / "index.md", "yaml")
EXPORT = "fedjob report runs/study -o json > study.json\nfedjob report runs/study -o csv --file study.csv\n"


def shell(script, folder):
    command = ["bash", "-euc", script]
    done = subprocess.run(command, cwd=folder, env=environment(), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def folder(tmp_path):
    shell(GENERATE, tmp_path)
    return tmp_path / "study"


def follow(guide, folder):
    """Run the first commands of a guide, and check the output that it quotes for them."""
    output = shell(blocks(GUIDES / guide, "sh")[0], folder)
    assert blocks(GUIDES / guide, "text")[0] in output
    return output


def pooled_rows():
    patients = runpy.run_path(EXAMPLE / "make_data.py")["patients"]
    sites = [("north", 900, 66), ("south", 700, 69), ("east", 500, 62), ("west", 150, 64)]
    rows = pd.DataFrame([row | {"site": site[0]} for site in sites for row in patients(*site)])
    return rows.assign(Diabetes=(rows.Diabetes == "yes") * 1, Readmitted=(rows.Readmitted == "yes") * 1)


@pytest.mark.timeout(300)
def test_three_commands_lead_from_the_files_to_the_pooled_estimates(folder):
    output = shell("".join(THREE_COMMANDS), folder)
    first_rows, notes, estimates, _ = blocks(PAGE, "text")
    assert (folder / "north.csv").read_text("utf-8").startswith(first_rows)
    assert notes in output
    assert estimates in output
    assert blocks(GUIDES / "tables.md", "text")[1] in (folder / "job.yaml").read_text("utf-8")
    assert "  fedjob report runs/study\n" in output
    assert "warning" not in output
    report = json.loads(invoke("report", "runs/study", "-o", "json", cwd=folder).stdout)
    found = next(item for item in report["coefficients"] if item["term"] == "Diabetes")
    rows = pooled_rows().eval("Creatinine = log(Creatinine)")
    pooled = sm.formula.logit("Readmitted ~ Diabetes + Age + Sex + BMI + Smoking + Creatinine + site", rows).fit(disp=0)
    assert [found["low"], found["high"]] == pytest.approx([*pooled.conf_int().loc["Diabetes"]], rel=1e-6)
    assert report["methods"] in html.unescape((folder / "study-report.html").read_text("utf-8"))


@pytest.mark.slow
def test_files_in_four_formats_give_the_example_and_name_each_guess(tmp_path):
    shutil.copytree(EXAMPLE, tmp_path / "examples/60-study")
    output = follow("tables.md", tmp_path)
    assert "note: south, east: the usual spellings of a missing value" in output
    assert "note: east: the cells are taken to be separated by tabs (data.parameters.delimiter)" in output
    assert load_manifest(tmp_path / "formats/job.yaml").spec == load_manifest(EXAMPLE / "job.yaml").spec


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_subset_and_another_reference_give_the_pooled_estimates(folder):
    follow("regression.md", folder)
    report = json.loads(invoke("report", "runs/older", "-o", "json", cwd=folder).stdout)
    formula = "Readmitted ~ Diabetes + I(Age / 10) + C(Smoking, Treatment('never')) + site"
    pooled = sm.formula.logit(formula, pooled_rows().query("Age >= 65")).fit(disp=0).params
    found = [item["estimate"] for item in report["coefficients"] if not item["term"].startswith((".site", "(inter"))]
    assert sorted(found) == pytest.approx(sorted(pooled.filter(regex="Diabetes|Age|Smoking")), rel=1e-6)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_random_intercept_has_its_deviation_in_the_report(folder):
    shell(blocks(GUIDES / "regression.md", "sh")[1], folder)
    report = json.loads(invoke("report", "runs/mixed", "-o", "json", cwd=folder).stdout)
    assert 0 <= report["model"]["siteDeviation"] < 0.2  # the hospitals differ only in age


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_example_of_a_prediction_has_its_report_and_its_model(tmp_path):
    folder = tmp_path
    runpy.run_path(shutil.copy(EXAMPLE / "make_data.py", folder), run_name="__main__")
    tables = "--table north.xlsx --table south.csv --table east.txt --table west.parquet"
    commands = f"fedjob init --label Readmitted --ignore Days {tables}\nfedjob run job.yaml\nfedjob report runs/study\n"
    output = shell(commands + EXPORT, folder).partition("study: runs/study")[2]
    assert output.count("note: column 'Patient' is left out") == 1
    assert "  fedjob report runs/study\n" in output
    leaking = invoke("survey", "job.yaml", "--set", "spec.data.parameters.ignore=[]", cwd=folder)
    assert (leaking.exit_code, "column 'Days' gives the label away" in leaking.output) == (1, True)

    report = json.loads((folder / "study.json").read_text())
    assert report["coefficients"] == []
    assert report["metrics"]["overall"]["auc"] > 0.7
    assert list(report["metrics"]["sites"]) == ["north", "south", "east", "west"]
    assert sum(group["rows"] for group in report["calibration"]) == report["rows"][1]["overall"]["count"] == 450
    assert report["title"].lower().endswith(" = yes")
    assert "no effects are reported" in report["methods"]
    assert f"digest: {report['digest']}" in output
    lines = list(csv.reader((folder / "study.csv").read_text("utf-8-sig").splitlines()))
    sections = {line[0] for line in lines}
    assert ("metrics" in sections, "coefficients" in sections) == (True, False)

    written = (folder / "study-report.html").read_text("utf-8")
    assert report["methods"] in html.unescape(written)
    server = PageServer([RunFolder(folder / "runs/study")])
    with closing(server), urllib.request.urlopen(f"{server.url}jobs/0/report", timeout=60) as response:
        assert response.read().decode() == written.removesuffix("\n")

    invoke("model", "pull", "runs/study", "--file", "model", cwd=folder)
    card = json.loads((folder / "model.json").read_text())
    assert card["columns"] == ["Age", "BMI", "Creatinine", "Diabetes", "Sex", "Smoking"]
    assert round(card["preparation"]["features"][0]["mean"], 1) == report["table1"][0]["numbers"]["overall"]["mean"]

    drafted, example = (load_manifest(file).spec for file in (folder / "job.yaml", EXAMPLE / "prediction.yaml"))
    assert drafted.model_copy(update={"evaluation": example.evaluation}) == example


@pytest.mark.slow
def test_the_hazard_ratios_are_those_of_the_pooled_rows(folder):
    follow("survival.md", folder)
    report = json.loads(invoke("report", "runs/cox", "-o", "json", cwd=folder).stdout)
    rows, found = pooled_rows(), pd.DataFrame(report["coefficients"])
    pooled = sm.PHReg(
        rows.Days, rows[found["term"]], rows.Readmitted, strata=pd.factorize(rows.site)[0], ties="efron"
    ).fit()
    assert found[["low", "high"]].to_numpy() == pytest.approx(pooled.conf_int(), rel=1e-6)
    assert (report["ratio"], len(report["survival"])) == ("hazard ratio", 2)


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("guide", ["regression", "formulas", "survival", "effects", "risk-models", "report"])
def test_the_python_of_a_guide_prints_what_the_guide_quotes(guide, folder):
    page = GUIDES / f"{guide}.md"
    (folder / "guide.py").write_text("".join(blocks(page, "python")), encoding="utf-8")
    shutil.copy(EXAMPLE / "add_columns.py", folder)
    output = shell("python add_columns.py && python guide.py", folder)
    quoted = blocks(page, "text")[1 if blocks(page, "sh") else 0 :]  # `follow` checks the output of commands
    assert [text for text in quoted if text not in output] == []


def test_the_group_for_a_cluster_is_valid():
    document = read_documents(BY_HAND)[0]
    (document["spec"]["clientGroups"],) = read_documents(GROUP)
    assert not unsupported_on_cluster(check_document(document).spec)
