"""Evictions, as a drain requests them, against the budgets of a job and Kubernetes' own disruption controller."""

from tests.support.cluster.access import path
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.waiting import wait_until

BUDGETS = "poddisruptionbudgets"
ALLOWED, REFUSED = 201, 429


def evict(cluster, namespace, pod, *, is_dry=True):
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    address = f"{path('pods', namespace)}/{pod}/eviction{'?dryRun=All' if is_dry else ''}"
    return cluster.api.request("POST", address, body).status


def until_healthy(cluster, namespace, *counts):
    """Wait until the budgets of a namespace have counted these numbers of pods."""

    def counted():
        return tuple(each["status"]["currentHealthy"] for each in cluster.api.list(BUDGETS, namespace))

    wait_until(lambda: counted() == counts, lambda: f"budgets with {counts} healthy pods, not {counted()}")


def test_a_drain_leaves_a_majority_of_aggregators_and_is_never_blocked_for_good(cluster, home, folder):
    hold(folder, 1)
    cluster.submit(home, a_steered_job("j", folder, clients=1, rounds=1, aggregator={"replicas": 3}))
    cluster.until_committed(home, "j", 0)
    until_healthy(cluster, home, 3)
    (budget,) = cluster.api.list(BUDGETS, home)
    assert budget["metadata"]["ownerReferences"][0]["uid"] == cluster.job(home, "j")["metadata"]["uid"]
    pods = cluster.pod_names(home, "j", "aggregator")
    assert [evict(cluster, home, pod) for pod in pods] == [ALLOWED] * 3

    cluster.lose_node_of((home, pods[2]))
    until_healthy(cluster, home, 2)
    assert [evict(cluster, home, pod) for pod in pods] == [REFUSED, REFUSED, ALLOWED]
    assert evict(cluster, home, "j-client-0-0") == ALLOWED
    assert evict(cluster, home, pods[2], is_dry=False) == ALLOWED
    cluster.collect((home, pods[2]))
    until_healthy(cluster, home, 3)

    release(folder, 1)
    cluster.until_phase(home, "j", "Complete")
    until_healthy(cluster, home)
    wait_until(lambda: len(cluster.pod_names(home, "j", "aggregator")) == 1, "one aggregator")
    assert evict(cluster, home, *cluster.pod_names(home, "j", "aggregator")) == ALLOWED


def test_model_servers_are_evicted_one_at_a_time(cluster, home):
    cluster.submit(home, a_job("j", clients=1, rounds=1, serve={"replicas": 2}))
    cluster.until_phase(home, "j", "Complete")
    until_healthy(cluster, home, 2)
    first, second = cluster.pod_names(home, "j", "server")
    assert evict(cluster, home, second) == ALLOWED
    cluster.lose_node_of((home, first))
    until_healthy(cluster, home, 1)
    assert evict(cluster, home, second) == REFUSED
    cluster.change(home, "j", serve={"replicas": 1})
    until_healthy(cluster, home)
