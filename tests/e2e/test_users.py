"""Pod user IDs and volume ownership."""

import json

import pytest

from tests.e2e.installation import OPERATOR_SELECTOR
from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, digits, is_complete, job_selector
from tests.support.kubectl import RESOURCE, command, committed

CLASS = "by-hand"
ASSIGNED = {"runAsUser": 1_000_650_000, "runAsGroup": 0, "fsGroup": 1_000_650_000}
"""As OpenShift does."""
OTHER_GROUP = {"runAsUser": 4321, "runAsGroup": 4321, "fsGroup": 4321}
CONTEXT_VALUES = ("operator.podSecurityContext", "jobs.template.spec.securityContext")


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
    kubectl.apply(digits("users", rounds=2, clients=1, aggregator={"storage": storage}, group=clients))
    status = kubectl.wait_for_job("users", is_complete, "Complete", JOB_SECONDS)
    assert status["rounds"]["committed"] == 2, json.dumps(status)


def test_the_chart_runs_the_operator_and_all_pods_of_a_job_under_another_id(kubectl, installation):
    """The variable USER stays unset, and the images have no account with these ids."""
    options = [f"--set-json={value}={json.dumps(OTHER_GROUP)}" for value in CONTEXT_VALUES]
    try:
        installation.install(*options)  # it waits until the operator's watches run
        (operator, *_) = (pod for pod in installation.kubectl.list("pods", OPERATOR_SELECTOR) if stays(pod))
        kubectl.apply(digits("ids", rounds=MANY_ROUNDS, clients=2))
        kubectl.wait_for_job("ids", lambda status: committed(status) >= 2, "two rounds", JOB_SECONDS)
        pods = kubectl.list("pods", job_selector("ids"))
        assert {"client", "aggregator"} <= {pod["metadata"]["labels"]["fedjob.dev/role"] for pod in pods}
        for pod in (operator, *pods):
            there, name = kubectl.within(pod["metadata"]["namespace"]), pod["metadata"]["name"]
            found = there("exec", name, "--", "sh", "-c", "id -u; id -g").split()
            assert found == ["4321", "4321"], name
        kubectl("delete", RESOURCE, "ids")
    finally:
        installation.install()


def stays(pod):
    return "deletionTimestamp" not in pod["metadata"]
