"""The user's analysis on a cluster."""

import shutil

import fedjob
from fedjob_client.testing import simulate
from tests.e2e.jobs import JOB_SECONDS
from tests.support import analyses
from tests.support.cohorts import OUTCOMES, cohorts, study
from tests.support.runs import write_manifest


def test_the_results_of_an_analysis_are_read_from_the_cluster(kubectl, tmp_path):
    sites = cohorts("cox")
    job = study(tmp_path, sites, "cox", strategy={"name": "mine:Survival"})
    job["spec"]["model"] = {"name": "none"}
    shutil.copy(analyses.__file__, tmp_path / "mine.py")
    kubectl("create", "configmap", "tables", *(f"--from-file={tmp_path / name}.csv" for name in sites))
    container = {"name": "client", "volumeMounts": [{"name": "tables", "mountPath": "/tables"}]}
    pod = {"containers": [container], "volumes": [{"name": "tables", "configMap": {"name": "tables"}}]}
    for group in job["spec"]["clientGroups"]:
        group.update(template={"spec": pod}, data={"path": f"/tables/{group['name']}.csv"})
    run = fedjob.Job.from_yaml(write_manifest(tmp_path, job)).submit(namespace=kubectl.namespace).wait(JOB_SECONDS)
    expected = simulate(analyses.Survival(), sites, parameters=OUTCOMES["cox"]).results
    assert tuple(each.details for each in run.report().results) == expected
