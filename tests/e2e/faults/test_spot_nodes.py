"""A job on nodes that keep taking its pods away ends with the undisturbed model, without a person."""

import time
from collections.abc import Iterator
from random import Random

import pytest

from tests.e2e.faults.disruptions import Disruptor
from tests.e2e.faults.nodes import Nodes
from tests.e2e.faults.run import END_SECONDS
from tests.e2e.gpus import NAME, NODE_LABEL, PLUGIN_FOLDER, Gpus, daemon_set
from tests.e2e.jobs import MANY_ROUNDS, is_complete
from tests.support.kubectl import RESOURCE, committed
from tests.support.runs import manifest

CLIENTS = 3
TRAINING_SECONDS = 3.0
DISRUPTIONS = [
    *[Disruptor.evict_client] * 7,
    *[Disruptor.shut_down_client] * 7,
    *[Disruptor.evict_aggregator] * 6,
    *[Disruptor.evict_operator] * 4,
    *[Disruptor.drain] * 6,
]
TRAINER = """
import os, time
import numpy as np
from fedjob_client.trainer import Update

class Momentum:
    '''A state that is lost, or is not rolled back before a repeated round, changes the model.'''
    num_examples = num_test_examples = 10

    def __init__(self, context):
        self.target = np.random.default_rng(context.index).normal(size=8).astype(np.float32)
        self.velocity = np.zeros(8, np.float32)

    def init(self, seed):
        return {"w": np.zeros(8, np.float32)}

    def train(self, params, config):
        self.velocity = np.float32(0.99) * self.velocity + (self.target - params["w"])
        time.sleep(float(os.environ["TRAINING_SECONDS"]))
        return Update(params={"w": params["w"] + np.float32(0.01) * self.velocity}, num_examples=10)

    def evaluate(self, params, config):
        return {"loss": float(((params["w"] - self.target) ** 2).mean())}
"""


@pytest.fixture
def gpus(plugin: Gpus, nodes: Nodes) -> Iterator[None]:
    """A GPU for each client on each worker."""
    workers = nodes.workers()
    plugin.start()
    plugin.kubectl.apply(daemon_set(NAME, ["run", "--count", str(CLIENTS)], {"sockets": PLUGIN_FOLDER}))
    plugin.kubectl("label", "node", *workers, f"{NODE_LABEL}=true", "--overwrite")
    plugin.await_allocatable(CLIENTS * len(workers))
    yield
    plugin.stop()
    plugin.kubectl("label", "node", *workers, f"{NODE_LABEL}-")


def job(name, *, rounds, seconds):
    """Build a job that tolerates no failure: neither of a pod, nor of an attempt."""
    variables = {"PYTHONPATH": "/trainer", "TRAINING_SECONDS": str(seconds)}
    container = {
        "name": "client",
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "volumeMounts": [{"name": "trainer", "mountPath": "/trainer"}],
    }
    template = {"spec": {"containers": [container], "volumes": [{"name": "trainer", "configMap": {"name": "trainer"}}]}}
    group = {
        "name": "clients",
        "replicas": CLIENTS,
        "gpus": 1,
        "device": "CPU",
        "backoffLimit": 0,
        "trainer": "momentum:Momentum",
    }
    return manifest(
        name,
        rounds=rounds,
        seed=1,
        model={"name": "own"},
        clientGroups=[{**group, "template": template}],
        clientState={"persistent": True},
        privacy={"secureAggregation": {}},
        evaluation={"modes": ["Clients"]},
        roundPolicy={"maxAttempts": 1, "onQuorumLoss": "Fail"},
        aggregator={"storage": {"size": "64Mi", "retentionPolicy": {"whenDeleted": "Delete"}}},
    )


def until_training(kubectl, after):
    """Wait for an open round after the given one, with all pods; return the status."""

    def trains(status):
        current = status.get("currentRound", {})
        is_open = current.get("state") == "Open" and current["number"] > after
        return is_open and status["clients"]["ready"] == CLIENTS and status["gpus"]["held"] == CLIENTS

    return kubectl.wait_for_job("spot", trains, f"an open round after round {after}", END_SECONDS)


@pytest.mark.timeout(3600, func_only=True)
@pytest.mark.parametrize("seed", [0])
@pytest.mark.usefixtures("gpus")
def test_evictions_and_drains_change_nothing(kubectl, installation, nodes, seed, pytestconfig):
    disruptions = DISRUPTIONS if pytestconfig.getoption("--whole") else [*dict.fromkeys(DISRUPTIONS)] * 2
    random, hits = Random(seed), []
    disruptor = Disruptor(kubectl, installation.kubectl, nodes, "spot", random)
    code = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "trainer"}, "data": {"momentum.py": TRAINER}}
    kubectl.apply(code)
    kubectl.apply(job("spot", rounds=MANY_ROUNDS, seconds=TRAINING_SECONDS))
    number = 0
    for disrupt in random.sample(disruptions, len(disruptions)):
        # The next round shows that the job has recovered from the last disruption.
        number = until_training(kubectl, number)["currentRound"]["number"]
        time.sleep(random.uniform(0, TRAINING_SECONDS))  # the moment within the round
        pods, status = disrupt(disruptor), kubectl.status("spot")
        assert status["phase"] in ("Running", "WaitingForClients"), status["message"]
        assert (status["clients"]["lost"], status["failedAttempts"]) == (0, 0), status["message"]
        number = committed(status) + 1
        hits.append({pod["metadata"]["uid"] for pod in pods})
        print(f"{len(hits)}: {disrupt.__name__} by round {number}:", *(pod["metadata"]["name"] for pod in pods))
    assert all(hits)
    assert len(set().union(*hits)) == sum(map(len, hits)), "a pod was hit twice"

    kubectl.patch(RESOURCE, "spot", {"spec": {"rounds": committed(until_training(kubectl, number)) + 3}})
    status = kubectl.wait_for_job("spot", is_complete, "Complete", END_SECONDS)
    kubectl.apply(job("calm", rounds=committed(status), seconds=0))
    calm = kubectl.wait_for_job("calm", is_complete, "Complete", END_SECONDS)
    assert (status["model"], status["metrics"]) == (calm["model"], calm["metrics"])
    assert status.get("warnings") == calm.get("warnings")
    assert [stop["isFailure"] for stop in status["stoppedPods"]] == [False] * 5
    assert status["term"] > disruptions.count(Disruptor.evict_operator)
