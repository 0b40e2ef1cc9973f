"""Kills programs and leaders, restarts services, and drains and stops nodes, at seeded times.

The final model must match the undisturbed run's.
"""

import random

import pytest

from tests.e2e.faults.run import CLIENTS, ROUNDS, running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.matrix
SEEDS = range(3)
"""Number of kills per program, each in a separate run."""


def moment(*parts: object) -> random.Random:
    """Return the random source for one run."""
    return random.Random(" ".join(map(str, parts)))


def was_restarted(there, name):
    return any(item["restartCount"] for item in there.get("pod", name)["status"]["containerStatuses"])


@pytest.mark.parametrize("seed", SEEDS)
def test_the_operator_is_killed(kubectl, installation, nodes, judge, seed):
    with running(kubectl, "job") as run:
        run.until_committed(moment("operator", seed).randrange(ROUNDS - 1))
        (pod,) = installation.kubectl.list("pods", "app.kubernetes.io/name=fedjob-operator")
        before = pod["status"]["containerStatuses"][0]["restartCount"]
        nodes.kill(pod, "fedjob-operator")
        judge("operator killed", run)
    name = pod["metadata"]["name"]
    wait_until(
        lambda: installation.kubectl.get("pod", name)["status"]["containerStatuses"][0]["restartCount"] > before,
        "the restart of the operator",
    )


@pytest.mark.parametrize("seed", SEEDS)
def test_the_aggregator_is_killed(kubectl, nodes, judge, seed):
    with running(kubectl, "job") as run:
        run.until_committed(moment("aggregator", seed).randrange(ROUNDS - 1))
        (pod,) = run.pods("aggregator")
        nodes.kill(pod, "fedjob-aggregator")
        wait_until(lambda: was_restarted(kubectl, pod["metadata"]["name"]), "the aggregator's restart")
        judge("aggregator killed", run)


@pytest.mark.parametrize("seed", SEEDS)
def test_clients_are_killed(kubectl, nodes, judge, seed):
    drawn = moment("clients", seed)
    with running(kubectl, "job") as run:
        run.until_committed(drawn.randrange(ROUNDS - 2))
        for pod in drawn.sample(run.pods("client"), 1 + seed % CLIENTS):
            nodes.kill(pod, "fedjob-client")
        judge("clients killed", run)


def node_of(run, role):
    """Return the node of a job's first pod of a role."""
    return run.pods(role)[0]["spec"]["nodeName"]


def early(seed):
    """Pick an early round after which to inject the fault."""
    return random.Random(seed).randrange(ROUNDS // 2)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("unit", ["kubelet", "containerd"])
def test_a_service_of_every_worker_is_restarted(kubectl, nodes, judge, unit, seed):
    with running(kubectl, "job") as run:
        run.until_committed(early(seed))
        for node in nodes.workers():
            nodes.restart_service(node, unit)
        judge(f"{unit} restarted", run)


@pytest.mark.parametrize("seed", SEEDS)
def test_clients_move_when_their_node_is_drained(kubectl, nodes, judge, seed):
    with running(kubectl, "job") as run:
        run.until_committed(early(seed))
        (home,) = {node_of(run, "aggregator")}
        away = next(node for node in nodes.workers() if node != home)
        nodes.drain(away)
        judge("node of clients drained", run)
        assert {pod["spec"]["nodeName"] for pod in run.pods()} <= {home}


@pytest.mark.parametrize("seed", SEEDS)
def test_the_aggregator_waits_for_its_drained_node_and_resumes(kubectl, nodes, judge, seed):
    with running(kubectl, "job") as run:
        run.until_committed(early(seed))
        home = node_of(run, "aggregator")
        nodes.drain(home)
        message = run.until_reason("Unschedulable")
        assert "aggregator" in message or "node" in message
        nodes.uncordon(home)
        judge("node of the aggregator drained", run)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("which", ["node of the aggregator", "other node"])
def test_a_node_stops_and_is_started_again(kubectl, nodes, judge, which, seed):
    with running(kubectl, "job") as run:
        run.until_committed(early(seed))
        home = node_of(run, "aggregator")
        stopped = home if which == "node of the aggregator" else next(node for node in nodes.workers() if node != home)
        nodes.stop(stopped)
        nodes.start(stopped)
        judge(f"{which} stopped", run)


def leader_of(run):
    """Return the leader's pod."""
    return run.kubectl.get("pod", run.kubectl.status(run.name)["aggregator"]["leader"])


@pytest.mark.parametrize("seed", SEEDS)
def test_the_leader_is_killed(kubectl, nodes, judge, seed):
    with running(kubectl, "job", aggregators=3) as run:
        run.until_committed(random.Random(seed).randrange(ROUNDS - 2))
        nodes.kill(leader_of(run), "fedjob-aggregator")
        judge("leader of three aggregators killed", run)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_leader_and_its_volume_are_lost(kubectl, judge, seed):
    with running(kubectl, "job", aggregators=3) as run:
        run.until_committed(0)
        pod = leader_of(run)
        (claim,) = [
            volume["persistentVolumeClaim"]["claimName"]
            for volume in pod["spec"]["volumes"]
            if "persistentVolumeClaim" in volume
        ]
        gone = [f"pvc/{claim}", f"pod/{pod['metadata']['name']}"]
        # Delete early and in one call: a complete job keeps one copy, so no standby would take over.
        run.until_committed(random.Random(seed).randrange(ROUNDS // 2))
        kubectl("delete", *gone, "--wait=false", "--grace-period=0", "--force")
        judge("leader of three aggregators gone with its volume", run)
