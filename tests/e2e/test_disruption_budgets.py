"""Evictions, as a drain requests them, of a job with standbys and secure aggregation."""

import json

import pytest

from tests.e2e.jobs import JOB_SECONDS, LONG_TRAINING, MANY_ROUNDS, digits, job_selector, running
from tests.support.kubectl import RESOURCE, CommandError, committed
from tests.support.waiting import wait_until

BUDGETS = "poddisruptionbudgets"


def test_standbys_are_spread_and_keep_their_majority_and_parties_keep_their_updates(kubectl):
    def evict(pod):
        address = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}/eviction"
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod["metadata"]["name"]}}
        kubectl("create", "--raw", address, "-f", "-", text=json.dumps(body))

    def two_more_rounds():
        due = max(committed(kubectl.status("j")), 0) + 2
        return kubectl.wait_for_job("j", lambda status: committed(status) >= due, f"round {due}", JOB_SECONDS)

    def allowed():
        return [budget["status"]["disruptionsAllowed"] for budget in kubectl.list(BUDGETS)]

    job = digits("j", rounds=MANY_ROUNDS, training=LONG_TRAINING, privacy={"secureAggregation": {}})
    job["spec"]["aggregator"]["replicas"] = 3
    kubectl.apply(job)
    two_more_rounds()
    selector = f"{job_selector('j')},fedjob.dev/role=aggregator"
    pods = kubectl.list("pods", selector)
    workers = [node for node in kubectl.list("nodes") if not node["spec"].get("taints")]
    assert len({pod["spec"]["nodeName"] for pod in pods}) >= min(len(workers), 2)
    assert sum("fedjob-state" in name for name in kubectl.names("persistentvolumeclaims", job_selector("j"))) == 3

    wait_until(lambda: allowed() == [1], "a budget that allows one eviction")
    evict(pods[0])
    with pytest.raises(CommandError, match="disruption budget"):
        evict(pods[1])
    evict(kubectl.list("pods", f"{job_selector('j')},fedjob.dev/role=client")[0])
    status = two_more_rounds()
    assert "SealedUpdateNotKept" not in [warning["reason"] for warning in status.get("warnings", [])]
    wait_until(lambda: len(running(kubectl, selector)) == 3 and allowed() == [1], "three aggregators", JOB_SECONDS)

    kubectl.patch(RESOURCE, "j", {"spec": {"suspend": True}})
    wait_until(lambda: allowed() == [], "the end of the budget")
