"""The user's algorithms in a job: their rows, and their results in each output."""

import csv
import os
import subprocess
import sys

import numpy as np
import pandas as pd
import pytest

import fedjob as api
from fedjob_client.testing import simulate
from fedjob_protocol.strategies._scaffold import Scaffold
from tests.support.analyses import MARKUP, Survival
from tests.support.cohorts import OUTCOMES, cohorts, study
from tests.support.outside import hand_started
from tests.support.repository import ROOT
from tests.support.runs import fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

EXAMPLE = ROOT / "examples/13-own-analysis"


def run(folder, job, name="run"):
    (folder / "mine.py").write_bytes((ROOT / "tests/support/analyses.py").read_bytes())
    done = fedjob("run", write_manifest(folder, job), "--dir", name, cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return api.open(folder / name), done.stdout


def survival(folder, **spec):
    sites = cohorts("cox")
    sites["south"]["days"][::5] = np.nan
    job = study(folder, sites, "cox", strategy={"name": "mine:Survival"}, **spec)
    job["spec"]["model"] = {"name": "none"}
    return job, sites


def test_the_results_of_an_analysis_are_in_every_output_as_text(tmp_path):
    job, sites = survival(tmp_path)
    done, printed = run(tmp_path, job)
    report, expected = done.report(), simulate(Survival(), sites, parameters=OUTCOMES["cox"]).results
    assert tuple(each.details for each in report.results) == expected
    assert sum(row["0"] + row["1"] for row in report.results[0]) == 480
    assert f"result: {MARKUP}\n  {MARKUP}\n  second line [2J" in printed
    assert "fedjob predict" not in printed
    content = report.to_dict()
    assert [each["kind"] for each in content["results"]] == ["Table", "Curve", "Text"]
    assert (content["coefficients"], content["metrics"]["overall"], len(content["table1"])) == ([], {}, 7)
    assert content["methods"].endswith("their rows. The results were computed with mine:Survival in 1 step.")
    page = report.to_text("html")
    assert (page.count("<script"), page.count("&lt;script"), page.count("<polyline")) == (0, 4, 3)
    lines = list(csv.reader(report.to_text("csv").splitlines(keepends=True)))
    assert ["results", "Smokers", "1", "", f"'{MARKUP}", "east"] in lines


@pytest.mark.slow
def test_a_host_divides_all_rows_among_its_clients(tmp_path):
    job, sites = survival(tmp_path, clientGroups=[{"name": "parts", "replicas": 4, "clientsPerPod": 2}])
    job["spec"]["data"] |= {"path": "south.csv", "partition": {"scheme": "IID"}}
    expected = simulate(Survival(), [sites["south"]], parameters=OUTCOMES["cox"]).results
    assert run(tmp_path, job)[0].rounds().details[-1].results == expected


@pytest.mark.slow
def test_a_training_algorithm_reports_its_own_results_and_no_coefficients(tmp_path):
    done, printed = run(tmp_path, study(tmp_path, cohorts(), rounds=2, strategy={"name": "mine:HalfSteps"}))
    report = done.report()
    assert "result: Progress\n  2 half steps" in printed
    assert (report.results, report.coefficients) == ([[{"text": "2 half steps"}]], [])
    assert "trained with mine:HalfSteps" in report.to_text()
    assert not any(name in report.to_text() for name in ("Newton", "FedAvg"))


@pytest.mark.slow
def test_a_simulation_has_the_bits_of_the_job(tmp_path):
    settings = {"rounds": 3, "seed": 5, "training": {"epochs": 2, "batchSize": 16}}
    done, _ = run(tmp_path, study(tmp_path, cohorts(), strategy={"name": "Scaffold"}, **settings))
    model = simulate(Scaffold(), cohorts(), model="logistic", **settings).state.model
    assert done.model()["w"].tobytes() == model["w"].tobytes()


@pytest.mark.slow
def test_the_package_with_an_analysis_is_installed_tested_and_run(tmp_path):
    build = ["-m", "pip", "install", "--quiet", "--no-deps", "--no-index", "--no-build-isolation"]
    subprocess.run([sys.executable, *build, "--target", tmp_path / "site", EXAMPLE], check=True)
    settings = {"PYTHONPATH": str(tmp_path / "site")}
    subprocess.run([sys.executable, "-m", "pytest", "-q", EXAMPLE], check=True, env=os.environ | settings)
    done = fedjob("run", EXAMPLE / "job.yaml", "--dir", "run", cwd=tmp_path, **settings)
    assert done.returncode == 0, done.stdout + done.stderr
    pooled = pd.concat(map(pd.read_csv, EXAMPLE.glob("*.csv"))).dropna().groupby("Ward").Stay
    assert api.open(tmp_path / "run").report().results[0].details.rows == tuple(
        (ward.lower(), len(stay), *np.quantile(stay, [0.25, 0.5, 0.75], method="inverted_cdf")) for ward, stay in pooled
    )


@pytest.mark.slow
def test_a_job_waits_for_a_member_whose_limits_the_analysis_would_break(tmp_path):
    name, address = "own_analysis:Quantiles", f"127.0.0.1:{free_port()}"
    settings = {"PYTHONPATH": str(EXAMPLE / "src"), "FEDJOB_REGISTRATION_TOKEN": "token-of-the-sites"}
    job = manifest(
        "study",
        rounds=20,
        model={"name": "none"},
        strategy={"name": name, "parameters": {"column": "Stay", "low": 0, "high": 30}},
        data={"name": "stays"},
        clientGroups=[{"name": "hospitals", "external": {"minClients": 2}}],
    )

    def member(site, min_cell=5):
        (folder := tmp_path / site).mkdir(exist_ok=True)
        offer = f"data: {{stays: {{path: '{EXAMPLE / site}.csv', ignore: [Age]}}}}\nalgorithms: ['{name}']\n"
        (folder / "site.yaml").write_text(f"{offer}statistics: {{minCell: {min_cell}}}", encoding="utf-8")
        options = ("--site", str(folder / "site.yaml"), "--state-dir", str(folder))
        return hand_started(folder, f"http://{address}", 1, *options, **settings)

    file = write_manifest(tmp_path, job)
    with live_run(file, tmp_path / "run", "--listen", address, settings=settings) as live, member("south"):
        with member("north", 20):
            live.wait_until(lambda: "these quantiles need 80 values of Stay" in live.output, "the refusal")
        assert live.folder.committed() == -1
        with member("north"):
            assert live.finish() == 0, live.output
    stay = pd.concat(pd.read_csv(EXAMPLE / f"{site}.csv") for site in ("north", "south")).Stay.dropna()
    report, median = api.open(tmp_path / "run").report(), np.quantile(stay, 0.5, method="inverted_cdf")
    assert (report.results[0][0]["n"], report.results[0][0]["50 %"]) == (len(stay), median)
    assert [column["name"] for column in report.to_dict()["table1"]] == ["Ward", "Stay"]
