"""Boosted trees on a cluster, as examples/61-trees describes them."""

import runpy
import shutil

from tests.e2e.jobs import JOB_SECONDS, REASON_SECONDS, client_selector, is_complete, job_selector, running
from tests.e2e.test_study import ask_in
from tests.support.kubectl import committed
from tests.support.repository import ROOT
from tests.support.runs import manifest


def test_masked_trees_with_a_killed_pod_are_those_of_a_local_run(kubectl, tmp_path):
    folder = shutil.copytree(ROOT / "examples/61-trees", tmp_path / "example")
    runpy.run_path(folder / "make_data.py", run_name="__main__")
    local = ask_in(folder, "run", "job.yaml", "--dir", "local")["status"]
    for bank in ("north", "south", "west"):
        kubectl("create", "configmap", f"loans-{bank}", f"--from-file={folder / bank}.csv")

    kubectl("apply", "-f", folder / "cluster.yaml")
    kubectl.wait_for_job("loans", lambda status: committed(status) >= 2, "two trees", JOB_SECONDS)
    kubectl("delete", "pod", running(kubectl, client_selector("loans"))[1], "--now")
    assert not is_complete(kubectl.status("loans"))
    status = kubectl.wait_for_job("loans", is_complete, "Complete", 3 * JOB_SECONDS)

    assert (status["model"]["digest"], status["best"]["digest"]) == (local["model"]["digest"], local["best"]["digest"])
    report = ask_in(folder, "report", "loans", "-n", kubectl.namespace)
    assert report["trees"]["importance"] == ask_in(folder, "report", "local")["trees"]["importance"]


def test_a_setting_that_trees_would_ignore_gets_no_pod(kubectl):
    spec = {"rounds": 3, "model": {"name": "trees"}, "data": {"name": "table", "path": "/tables/a.csv"}}
    kubectl.apply(manifest("rate", **spec, training={"learningRate": 0.3}, clientGroups=[{"name": "a", "replicas": 1}]))
    status = kubectl.wait_for_job("rate", lambda at: at.get("reason") == "InvalidSpec", "InvalidSpec", REASON_SECONDS)
    assert "set spec.model.parameters.learningRate" in status["message"]
    assert not kubectl.list("pods", job_selector("rate"))
