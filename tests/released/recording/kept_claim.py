"""Keep a job with submitted code, and its claim. The recording runs this file among the release's own API tests."""

import json
import os
import shutil
from pathlib import Path

from tests.support.own_code import a_project
from tests.support.waiting import wait_until


def test_record(cluster, home, call, folder):
    file = a_project(folder, strategy={"name": "FedAvgM"})
    assert call("submit", file, "--watch").returncode == 0
    job = cluster.job(home, "walk")
    code = cluster.api.get("configmaps", home, job["spec"]["code"]["configMap"])
    cluster.delete(home, "walk")
    wait_until(lambda: not cluster.leftovers(home), "the end of the job's objects")
    (claim,) = cluster.api.list("persistentvolumeclaims", home)
    assert call("submit", file, "--watch", "--set=metadata.name=longer", "--set=spec.rounds=4").returncode == 0
    objects = {"job": job, "code": code, "claim": claim, "after4Rounds": cluster.status(home, "longer")["model"]}
    target = Path(os.environ["RECORD_TO"])
    shutil.copytree(cluster.folder / "node/volumes" / claim["metadata"]["uid"], target / "volume")
    (target / "objects.json").write_text(json.dumps(objects, indent=1) + "\n")
