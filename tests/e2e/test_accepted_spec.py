"""A study of four hospitals runs from `kubectl apply`, and a later edit changes neither the job nor its report."""

import copy
import json

from tests.e2e.jobs import JOB_SECONDS, REASON_SECONDS, is_complete
from tests.e2e.test_study import apply_with_tables, ask_in
from tests.support.federations import FORMULA, study_files
from tests.support.runs import manifest, write_manifest

PARAMETERS = {"formula": FORMULA, "robust": False}


def swapped(job):
    """Replace one parameter by another, which the API server takes for no change."""
    edited = copy.deepcopy(job)
    edited["spec"]["strategy"]["parameters"] = {"formula": FORMULA, "subset": "age >= 55"}
    return edited


def ignores_an_edit(status):
    return any(warning["reason"] == "EditIgnored" for warning in status.get("warnings", ()))


def test_a_swapped_parameter_changes_neither_the_study_nor_its_report(kubectl, tmp_path):
    files = study_files(tmp_path)
    job = manifest(
        "study",
        rounds=100,
        model={"name": "none"},
        strategy={"name": "Study", "parameters": PARAMETERS},
        data={"name": "table"},
        clientGroups=[{"name": name, "replicas": 1, "data": {"path": str(file)}} for name, file in files.items()],
    )
    local = ask_in(tmp_path, "run", write_manifest(tmp_path, job), "--dir", "local")["status"]
    local_report = ask_in(tmp_path, "report", "local")

    # All pods are created after the edit.
    job["spec"]["suspend"] = True
    apply_with_tables(kubectl, job, tmp_path)
    kubectl.wait_for_job("study", lambda status: "acceptedSpec" in status, "the acceptance", REASON_SECONDS)
    job["spec"]["suspend"] = False
    kubectl.apply(swapped(job))
    status = kubectl.wait_for_job("study", is_complete, "Complete", 2 * JOB_SECONDS)
    assert ignores_an_edit(status)
    assert json.loads(status["acceptedSpec"])["strategy"]["parameters"] == PARAMETERS
    assert status["model"]["digest"] == local["model"]["digest"]
    report = ask_in(tmp_path, "report", "study", "-n", kubectl.namespace)
    for key in ("coefficients", "table1", "rows", "warnings"):
        assert report[key] == local_report[key]

    kubectl.apply(job)
    kubectl.wait_for_job("study", lambda status: not ignores_an_edit(status), "the end of the warning", REASON_SECONDS)
    assert ask_in(tmp_path, "report", "study", "-n", kubectl.namespace) == report
