"""A study on a cluster: from the sites' files to the report and the served model."""

import json

from tests.e2e.jobs import JOB_SECONDS, is_complete
from tests.support.cohorts import cohorts, study
from tests.support.kubectl import command
from tests.support.runs import FEDJOB, Folder, write_manifest


def test_a_study_gives_the_report_and_the_predictions_of_the_local_run(kubectl, tmp_path):
    def ask(*words):
        return json.loads(command(FEDJOB, *words, "-o", "json", cwd=tmp_path, seconds=JOB_SECONDS).splitlines()[-1])

    job = study(tmp_path, cohorts(), serve={"replicas": 1})
    ask("run", write_manifest(tmp_path, job), "--dir", "local")
    for group in job["spec"]["clientGroups"]:
        name = group["name"]
        kubectl("create", "configmap", name, f"--from-file={group['data']['path']}")
        container = {"name": "client", "volumeMounts": [{"name": "table", "mountPath": "/tables"}]}
        group["template"] = {
            "spec": {"containers": [container], "volumes": [{"name": "table", "configMap": {"name": name}}]}
        }
        group["data"]["path"] = f"/tables/{name}.csv"
    kubectl.apply(job)
    status = kubectl.wait_for_job("study", is_complete, "Complete", JOB_SECONDS)
    assert (status["reason"], status["model"]["digest"]) == ("Converged", Folder(tmp_path / "local").digests()[-1])

    there = ("study", "-n", kubectl.namespace)
    assert ask("report", *there)["coefficients"] == ask("report", "local")["coefficients"]
    kubectl("wait", "--for=create", "deployment/study-serve", "--timeout=100s")
    kubectl("rollout", "status", "deployment/study-serve", "--timeout=110s")
    served, local = (ask("predict", *target, "--inputs", "north.csv") for target in (there, ["local"]))
    assert served["probabilities"] == local["probabilities"]
