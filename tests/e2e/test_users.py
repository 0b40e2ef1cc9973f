"""Pod user IDs and volume ownership."""

import json

import pytest

from tests.e2e.jobs import JOB_SECONDS, digits, is_complete
from tests.support.kubectl import command

CLASS = "by-hand"
ASSIGNED = {"runAsUser": 1_000_650_000, "runAsGroup": 0, "fsGroup": 1_000_650_000}
"""As OpenShift does."""


@pytest.fixture
def volume_of_root(kubectl):
    """A local volume whose folder only root can write to."""
    (node, *_) = kubectl.list("nodes")
    host, name = node["metadata"]["name"], kubectl.namespace
    command("docker", "exec", host, "mkdir", "--mode=0755", f"/var/{name}")
    terms = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}]
    spec = {
        "capacity": {"storage": "64Mi"},
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": CLASS,
        "local": {"path": f"/var/{name}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": terms}},
    }
    kubectl.apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
    yield
    kubectl("delete", "persistentvolume", name, "--wait=false")
    command("docker", "exec", host, "rm", "-r", f"/var/{name}")


@pytest.mark.usefixtures("volume_of_root")
def test_a_job_writes_to_a_root_owned_volume_and_its_clients_run_as_any_user(kubectl):
    storage = {"size": "64Mi", "storageClassName": CLASS}
    clients = {"template": {"spec": {"securityContext": ASSIGNED}}}
    kubectl.apply(digits("users", rounds=2, aggregator={"storage": storage}, group=clients))
    status = kubectl.wait_for_job("users", is_complete, "Complete", JOB_SECONDS)
    assert status["rounds"]["committed"] == 2, json.dumps(status)
