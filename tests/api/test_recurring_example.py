"""The script of examples/36-recurring, with the rights of its CronJob, on a real API server."""

import hashlib
import json
import subprocess
import sys
from urllib.parse import urlsplit

import pytest
import yaml

from fedjob._cluster.client import Cluster
from fedjob._federation.hub import find_hub
from tests.support.cluster.hubs import Heart
from tests.support.cluster.jobs import a_job
from tests.support.repository import ROOT
from tests.support.runs import environment
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples/36-recurring"


@pytest.fixture
def tick(cluster, home, tmp_path):
    """Runs the script as the CronJob's pod does."""
    applied = cluster.server.kubectl("apply", "-n", home, "-k", EXAMPLE)
    assert applied.returncode == 0, applied.stderr
    token = cluster.server.service_account_token(home, "weekly")
    config = cluster.server.kubeconfig(tmp_path / "weekly.kubeconfig", token=token, namespace=home)
    wait_until(lambda: cluster.server.kubectl("get", "federatedjobs", kubeconfig=config).returncode == 0, "the Role")
    for name, content in {"token": token, "namespace": home, "ca.crt": cluster.server.ca.read_text()}.items():
        (tmp_path / name).write_text(content)
    address = urlsplit(cluster.server.url)
    variables = environment(
        KUBERNETES_SERVICE_HOST=address.hostname,
        KUBERNETES_SERVICE_PORT=str(address.port),
        SERVICE_ACCOUNT_FOLDER=str(tmp_path),
    )

    def run(name, document):
        manifest = tmp_path / "job.yaml"
        manifest.write_text(json.dumps(document))
        command = [sys.executable, EXAMPLE / "next_job.py", manifest, name]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    return run


def test_each_job_starts_from_the_last_complete_one_and_none_overlap(cluster, home, tick):
    job = a_job("weekly", rounds=1, clients=1)
    assert tick("weekly-1", a_job("weekly", rounds=1, clients=1, suspend=True)).endswith("manifest's initial model")
    assert tick("weekly-2", job).startswith("weekly-2 is left out, since weekly-1 is still")
    cluster.change(home, "weekly-1", suspend=False)
    first = cluster.until_phase(home, "weekly-1", "Complete")
    assert tick("weekly-1", job) == "weekly-1 exists already"
    cluster.change(home, "weekly-1", suspend=True)  # a week later, its aggregator is gone too
    wait_until(lambda: not cluster.pods(home, "weekly-1"), "the end of all pods")

    tick("weekly-3", a_job("weekly", clients=1, model={"name": "softmax"}, data={"name": "digits"}))
    cluster.until_phase(home, "weekly-3", "Failed")
    assert tick("weekly-4", job) == "weekly-4 starts from weekly-1"
    assert cluster.until_phase(home, "weekly-4", "Complete")["origin"]["digest"] == first["model"]["digest"]
    assert tick("weekly-5", job) == "weekly-5 starts from weekly-4"


def test_the_job_reaches_the_hub_with_code_from_a_config_map(cluster, home, tick, tmp_path):
    heart = Heart(cluster, home)
    heart.create(members=["north", "south", "east"])
    heart.until()
    (tmp_path / "own.py").write_text("class Own: ...\n")
    subprocess.run(["tar", "czf", "code.tar.gz", "own.py"], cwd=tmp_path, check=True)
    cluster.server.kubectl("create", "configmap", "weekly-code", "-n", home, "--from-file", tmp_path / "code.tar.gz")
    digest = f"sha256:{hashlib.sha256((tmp_path / 'code.tar.gz').read_bytes()).hexdigest()}"
    job = yaml.safe_load((EXAMPLE / "job.yaml").read_text(encoding="utf-8"))
    job["spec"]["code"] = {"configMap": "weekly-code", "digest": digest, "groups": ["sites"]}
    job["spec"]["clientGroups"][0]["trainer"] = "own:Own"

    tick("weekly-1", job)
    cluster.until_phase(home, "weekly-1", "AwaitingApproval")
    with cluster.proxy() as proxy:
        hub = find_hub("heart", Cluster(kubeconfig=str(cluster.access.at(proxy.url).kubeconfig(tmp_path / "k", home))))
        (file,) = wait_until(lambda: [file for view in hub.view().jobs for file in view.files], "the code")
    assert file.digest == digest
    assert tick("weekly-2", job) == "weekly-2 is left out, since weekly-1 is still AwaitingApproval"
    code = cluster.api.get("configmaps", home, "weekly-code")
    assert "ownerReferences" not in code["metadata"]  # so it outlasts the job
