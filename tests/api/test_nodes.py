"""Clients with several nodes, on a real API server. Their ranks need PyTorch, so tests/e2e trains with them."""

from tests.support.cluster.jobs import a_job
from tests.support.waiting import wait_until

FIRST, FURTHER = "j-client-0-0", "j-client-0-0-node-1"
SLOW = {"metadata": {"annotations": {"kubelet.test/start-delay": "600"}}}


def two_nodes(group=None, **spec):
    group = {"trainer": "train.py", "nodes": 2, **(group or {})}
    job = a_job("j", clients=1, group=group, model={"name": "own"}, training={}, **spec)
    del job["spec"]["data"]
    return job


def uids(cluster, home):
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in cluster.pods(home, "j", "client")}


def until_both(cluster, home, *, other_than=()):
    def look():
        found = uids(cluster, home)
        return found.keys() == {FIRST, FURTHER} and set(other_than).isdisjoint(found.values()) and found

    return wait_until(look, "both pods")


def test_a_deleted_pod_takes_the_other_along_and_both_keep_their_claims(cluster, home):
    cluster.submit(home, two_nodes({"template": SLOW}))
    before = until_both(cluster, home)
    claims = cluster.leftovers(home, ["persistentvolumeclaims"])
    assert sum("-fedjob-state-0" in claim for claim in claims) == 2
    for name in (FURTHER, FIRST):
        cluster.api.delete("pods", home, name)
        before = until_both(cluster, home, other_than=before.values())
    assert cluster.leftovers(home, ["persistentvolumeclaims"]) == claims
    cluster.change(home, "j", suspend=True)
    cluster.until_phase(home, "j", "Suspended")
    assert uids(cluster, home) == {}


def test_a_failed_pod_is_named_and_deleted_with_the_other(cluster, home, call):
    cluster.submit(home, two_nodes({"backoffLimit": 0}))  # the image has no train.py
    status = cluster.until_phase(home, "j", "Failed")
    assert "pod j-client-0-0" in status["message"]
    wait_until(lambda: not uids(cluster, home), "the end of both pods")
    assert len(cluster.status(home, "j")["endedPods"]) == 1
    assert "train.py" in call("logs", "j", "--role", "client").stdout
    assert "2 for each client of clients" in call("describe", "j").stdout


def test_the_status_names_the_pod_that_finds_no_gpu(cluster, home, request):
    cluster.set_gpus(1)
    request.addfinalizer(lambda: cluster.set_gpus(0))
    cluster.submit(home, two_nodes({"gpus": 1, "device": "CPU", "template": SLOW}))
    half = {"requested": 2, "held": 1, "waiting": 1}
    cluster.until(home, "j", lambda status: status.get("gpus") == half, "half a client")
    message = cluster.until_reason(home, "j", "GpuUnavailable")["message"]
    assert "1 GPU is missing" in message
    assert "pod j-client-0-0" in message


def test_a_claim_for_one_node_is_refused(cluster, home):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    claim = {"kind": "PersistentVolumeClaim", "apiVersion": "v1", "metadata": {"name": "texts"}, "spec": spec}
    cluster.api.create("persistentvolumeclaims", home, claim)
    cluster.submit(home, two_nodes({"data": {"claimName": "texts"}}))
    message = cluster.until_reason(home, "j", "DataClaimUnusable")["message"]
    assert "the claim texts allows one node, but each client of clients has 2" in message
