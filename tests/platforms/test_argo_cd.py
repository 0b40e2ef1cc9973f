"""The health rule of examples/71-argo-cd on statuses that the operator writes, and the absence of drift."""

import json
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.chart.helm import Helm
from tests.platforms.tools import find_program, go_build
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.repository import ROOT


@pytest.fixture(scope="module")
def health(tmp_path_factory):
    """A function from a job to its health and message."""
    program = go_build(Path(__file__).with_name("lua"), tmp_path_factory.mktemp("lua") / "health")
    rules = yaml.safe_load((ROOT / "examples/71-argo-cd/health.yaml").read_bytes())["data"]

    def assess(job):
        rule = rules[f"resource.customizations.health.{job['apiVersion'].partition('/')[0]}_{job['kind']}"]
        result = json.loads(subprocess.check_output([program, rule], input=json.dumps(job), text=True))
        return result["status"], result["message"]

    return assess


def drift(wanted, live, path=""):
    """Return the paths of a manifest whose values differ on the cluster. Added fields, such as defaults, are none."""
    if isinstance(wanted, dict) and isinstance(live, dict):
        return [found for key in wanted for found in drift(wanted[key], live.get(key), f"{path}.{key}")]
    if isinstance(wanted, list) and isinstance(live, list) and len(wanted) == len(live):
        return drift(dict(enumerate(wanted)), dict(enumerate(live)), path)
    return [] if wanted == live else [f"{path}: {wanted!r} became {live!r}"]


def test_a_job_progresses_is_suspended_and_ends_healthy_without_drift(cluster, home, health, tmp_path):
    hold(tmp_path, 2)
    manifest = a_steered_job("j", tmp_path, clients=1, suspend=False)
    created = cluster.submit(home, manifest)
    assert health(created) == ("Progressing", "waiting for the fedjob operator")
    cluster.until_committed(home, "j", 1)
    running = cluster.job(home, "j")
    assert health(running) == ("Progressing", "{reason}: {message}".format(**running["status"]))

    assert health(cluster.change(home, "j", suspend=True))[0] == "Progressing"
    cluster.until_phase(home, "j", "Suspended")
    assert health(cluster.job(home, "j"))[0] == "Suspended"
    assert drift(manifest, cluster.job(home, "j")) == [".spec.suspend: False became True"]

    release(tmp_path, 2)
    assert health(cluster.change(home, "j", suspend=False))[0] == "Progressing"
    cluster.until_phase(home, "j", "Complete")
    complete = cluster.job(home, "j")
    assert health(complete)[0] == "Healthy"
    assert (drift(manifest, complete), complete["spec"]) == ([], created["spec"])


def test_a_failed_job_is_degraded(cluster, home, health, tmp_path):
    hold(tmp_path, 1)
    cluster.submit(home, a_steered_job("j", tmp_path, clients=1, activeDeadlineSeconds=1))
    status = cluster.until_phase(home, "j", "Failed")
    assert health(cluster.job(home, "j")) == ("Degraded", f"ActiveDeadlineExceeded: {status['message']}")


def test_a_refused_job_is_degraded_until_its_spec_changes(cluster, home, health):
    cluster.submit(home, a_job("j", group={"template": {"spec": {"dnsPolicy": "Wrong"}}}))
    refusal = cluster.until_reason(home, "j", "InvalidPodTemplate")
    assert health(cluster.job(home, "j")) == ("Degraded", f"InvalidPodTemplate: {refusal['message']}")
    assert health(cluster.change(home, "j", suspend=True))[0] == "Progressing"


def test_objects_of_a_job_do_not_inherit_the_marks_by_which_argo_cd_prunes(cluster, home):
    job = a_job("j", group={"image": "missing/client:1"})
    job["metadata"]["labels"] = {"app.kubernetes.io/instance": "my-application"}
    job["metadata"]["annotations"] = {
        "argocd.argoproj.io/tracking-id": f"my-application:fedjob.dev/FederatedJob:{home}/j"
    }
    cluster.submit(home, job)
    cluster.until_reason(home, "j", "AggregatorReady")
    for kind in ("persistentvolumeclaims", "pods", "services", "secrets"):
        found = [item["metadata"] for item in cluster.api.list(kind, home)]
        assert found
        assert "my-application" not in json.dumps(found)


def test_the_examples_are_stored_as_written(cluster, namespace):
    jobs = [yaml.safe_load(file.read_bytes()) for file in ROOT.glob("examples/*.yaml")]
    assert jobs
    for job in jobs:
        assert drift(job, cluster.api.create("federatedjobs", namespace, job, dryRun="All")) == []


def test_the_chart_renders_the_same_each_time_and_is_stored_as_rendered(api_server, namespace):
    find_program("helm")
    first, second = (Helm().template("--skip-tests", namespace=namespace).documents for _ in range(2))
    assert first == second
    listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": first})
    done = api_server.kubectl("apply", "--dry-run=server", "--output=json", "-f", "-", stdin=listed)
    assert done.returncode == 0, done.stderr
    assert drift(list(first), json.loads(done.stdout)["items"]) == []
