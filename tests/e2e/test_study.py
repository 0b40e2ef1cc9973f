"""A study on a cluster: from the sites' files to the report and the served model."""

import json
from functools import partial
from pathlib import Path

from fedjob._manifest.reading import read_document
from tests.e2e.jobs import JOB_SECONDS, REASON_SECONDS, is_complete, job_selector
from tests.support.cohorts import cohorts, study, write_table
from tests.support.kubectl import command
from tests.support.runs import FEDJOB, Folder, write_manifest


def ask_in(folder, *words):
    return json.loads(command(FEDJOB, *words, "-o", "json", cwd=folder, seconds=JOB_SECONDS).splitlines()[-1])


def apply_with_tables(kubectl, job, folder):
    for group in job["spec"]["clientGroups"]:
        name, path = group["name"], group["data"]["path"]
        kubectl("create", "configmap", name, f"--from-file={folder / path}")
        container = {"name": "client", "volumeMounts": [{"name": "table", "mountPath": "/tables"}]}
        group["template"] = {
            "spec": {"containers": [container], "volumes": [{"name": "table", "configMap": {"name": name}}]}
        }
        group["data"]["path"] = f"/tables/{Path(path).name}"
    kubectl.apply(job)


def report_from_cluster(kubectl, folder, files, formula, *options, **settings):
    """Draft a study with options of `init`, run it here and on the cluster, and return the report of both."""
    ask = partial(ask_in, folder)
    ask("init", "--formula", formula, *options, *(f"--table={file}" for file in files))
    job = read_document(folder / "job.yaml")
    job["spec"]["strategy"]["parameters"] |= settings
    local = ask("run", write_manifest(folder, job), "--dir", "local")["status"]
    apply_with_tables(kubectl, job, folder)
    status = kubectl.wait_for_job("study", is_complete, "Complete", 2 * JOB_SECONDS)
    assert (status["model"]["digest"], status.get("warnings")) == (local["model"]["digest"], local.get("warnings"))
    report, expected = ask("report", "study", "-n", kubectl.namespace), ask("report", "local")
    for key in ("coefficients", "table1", "rows", "warnings"):
        assert report[key] == expected[key]
    assert report.get("overview") == expected.get("overview")
    assert "95 % CI" in command(FEDJOB, "watch", "study", "-n", kubectl.namespace, cwd=folder, seconds=JOB_SECONDS)
    return report


def test_a_plan_keeps_its_order_and_its_removed_settings(kubectl, tmp_path):
    files = [write_table(tmp_path / f"{name}.csv", columns) for name, columns in cohorts().items()]
    plan = {
        "subset": "older",
        "derived": [{"name": "older", "expression": "age >= 50"}],
        "labels": {"smoker": "Smoking", "ill": "Illness"},
        "models": [
            {"name": "weighted", "propensity": "smoker ~ age + ward", "without": ["siteEstimates"]},
            {"name": "standardised", "formula": "ill ~ smoker + age + strata(.site)", "effect": "smoker"},
            {"name": "all ages", "without": ["subset"]},
        ],
    }
    report = report_from_cluster(kubectl, tmp_path, files, "ill ~ smoker", "--by=smoker", **plan)
    ratios = [each for each in report["overview"] if each["measure"] == "odds ratio"]
    assert [each.get("model") for each in ratios] == [None, "weighted", "standardised", "all ages"]
    assert ratios[-1]["rows"] > ratios[0]["rows"]
    assert sum(each["measure"] == "risk difference" for each in report["overview"]) == 2


def test_a_bad_formula_gets_no_pod(kubectl, tmp_path):
    strategy = {"name": "Study", "parameters": {"formula": "ill ~ age +"}}
    kubectl.apply(study(tmp_path, cohorts(), "none", strategy=strategy, data={"name": "table"}))
    status = kubectl.wait_for_job("study", lambda at: at.get("reason") == "InvalidSpec", "InvalidSpec", REASON_SECONDS)
    assert status["message"].startswith("spec.strategy.parameters.formula: ")
    assert not kubectl.list("pods", job_selector("study"))


def test_a_study_gives_the_report_and_the_predictions_of_the_local_run(kubectl, tmp_path):
    ask, job = partial(ask_in, tmp_path), study(tmp_path, cohorts(), serve={"replicas": 1})
    ask("run", write_manifest(tmp_path, job), "--dir", "local")
    apply_with_tables(kubectl, job, tmp_path)
    status = kubectl.wait_for_job("study", is_complete, "Complete", JOB_SECONDS)
    assert (status["reason"], status["model"]["digest"]) == ("Converged", Folder(tmp_path / "local").digests()[-1])

    there = ("study", "-n", kubectl.namespace)
    assert ask("report", *there)["coefficients"] == ask("report", "local")["coefficients"]
    kubectl("wait", "--for=create", "deployment/study-serve", "--timeout=100s")
    kubectl("rollout", "status", "deployment/study-serve", "--timeout=110s")
    served, local = (ask("predict", *target, "--inputs", "north.csv") for target in (there, ["local"]))
    assert served["probabilities"] == local["probabilities"]
