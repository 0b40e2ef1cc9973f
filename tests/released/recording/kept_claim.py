"""Keep a job with submitted code, and its claims. The recording runs this file among the release's own API tests."""

import json
import os
import shutil
from pathlib import Path

from tests.support.own_code import TRAINER, a_project
from tests.support.waiting import wait_until


def test_record(cluster, home, call, folder):
    file = a_project(folder, strategy={"name": "FedAvgM"})
    counting = "self.calls = getattr(self, 'calls', 0) + 1\n        scale *= self.calls\n        return Update("
    (folder / "walk/client.py").write_text(TRAINER.replace("return Update(", counting))

    def submit(*overrides):
        done = call("submit", file, "--include=settings.json", "--watch", *overrides)
        assert done.returncode == 0, done.stdout + done.stderr

    submit()
    job = cluster.job(home, "walk")
    code = cluster.api.get("configmaps", home, job["spec"]["code"]["configMap"])
    cluster.delete(home, "walk")
    wait_until(lambda: not cluster.leftovers(home), "the end of the job's objects")
    claims = cluster.api.list("persistentvolumeclaims", home)
    claim, of_client = sorted(claims, key=lambda each: "-aggregator-" not in each["metadata"]["name"])
    submit("--set=metadata.name=longer", "--set=spec.rounds=4")
    objects = {"job": job, "code": code, "claim": claim, "clientClaim": of_client}
    objects["after4Rounds"] = cluster.status(home, "longer")["model"]
    target = Path(os.environ["RECORD_TO"])
    shutil.copytree(cluster.volume(claim["metadata"]), target / "volume")
    shutil.copytree(cluster.volume(of_client["metadata"]), target / "client-volume")
    (target / "objects.json").write_text(json.dumps(objects, indent=1) + "\n")
