"""Clients with several nodes: the operator's process on a cluster in memory, in virtual time."""

import asyncio
import logging

import pytest

from fedjob_operator._adapters.kube.documents import EVENTS, JOBS, PODS, SERVICES, meta, name_of, uid_of
from fedjob_operator._api.types import ConditionType, Phase
from tests.support.builders import a_job
from tests.support.virtual_time import now
from tests.support.world.cluster import NAMESPACE
from tests.unit.operator.adapters.kube.test_few_gpus import NEVER, cluster_with
from tests.unit.operator.adapters.kube.test_simulation import play

pytestmark = pytest.mark.costly
FIRST, FURTHER = "job-client-0-0", "job-client-0-0-node-1"


@pytest.fixture(autouse=True)
def _silent():
    logging.disable()
    yield
    logging.disable(logging.NOTSET)


def sharded(clients=1, *, rounds=1000, nodes=2, **group):
    job = a_job().clients(clients, **{"trainer": "train.py", "gpus": 1, "nodes": nodes, "backoffLimit": 0, **group})
    job = job.having(model={"name": "own"}, training={}, startupDeadlineSeconds=NEVER)
    return job.rounds(rounds).policy(maxAttempts=2)


def uids(cluster, prefix="job"):
    return {uid_of(pod) for pod in cluster.gpu_pods(prefix)}


def set_status(cluster, name, **status):
    pod = cluster.api.find(PODS, name)
    cluster.api._store(PODS, {**pod, "status": pod["status"] | status}, uid_of(pod))


def crash(cluster, name, **status):
    end = {"terminated": {"exitCode": 3, "reason": "Error", "finishedAt": now().isoformat()}}
    set_status(cluster, name, phase="Failed", containerStatuses=[{"name": "client", "state": end}], **status)


def restart(cluster, name):
    (container,) = cluster.api.find(PODS, name)["status"]["containerStatuses"]
    set_status(cluster, name, containerStatuses=[container | {"restartCount": 1}])


def shut_down(cluster, name):
    target = {"type": "DisruptionTarget", "status": "True", "reason": "TerminationByKubelet"}
    message = "Pod was terminated in response to imminent node shutdown."
    crash(cluster, name, reason="Terminated", message=message, conditions=[target | {"message": message}])


def evict(cluster, name):
    cluster.evict(cluster.api.find(PODS, name))


def force_delete(cluster, name):
    cluster.api.drop(PODS, cluster.api.find(PODS, name))


def messages(cluster, name):
    conditions = (each for status in cluster.history[name] for each in status.get("conditions", ()))
    return {each.get("message", "") for each in conditions if each["type"] == ConditionType.CLIENTS_READY}


@pytest.mark.parametrize("name", [FIRST, FURTHER])
@pytest.mark.parametrize("fault", [crash, restart, shut_down, evict, force_delete])
def test_the_loss_of_any_pod_replaces_those_of_its_client_and_counts_once(fault, name):
    is_failure = fault in (crash, restart)

    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 2, 2) as cluster:
            cluster.apply("job", sharded(2, backoffLimit=int(is_failure)))
            await cluster.until_trained("job")
            assert (cluster.status("job").gpus.requested, cluster.status("job").gpus.held) == (4, 4)
            own, others = uids(cluster, "job-client-0"), uids(cluster, "job-client-1")
            fault(cluster, name)
            await cluster.until_trained("job", 90)
            assert len(uids(cluster, "job-client-0") - own) == 2
            assert uids(cluster) - uids(cluster, "job-client-0") == others
            (stop,) = cluster.status("job").stopped_pods
            assert (stop.is_failure, stop.message.split()[1].rstrip(":")) == (is_failure, name)
            first = min(cluster.gpu_pods("job-client-0"), key=name_of)
            selector = cluster.api.find(SERVICES, "job-job-nodes-0")["spec"]["selector"]
            assert selector.items() <= meta(first)["labels"].items()

    play(0, scenario)


def test_a_client_is_given_up_after_its_backoff_limit_and_holds_no_gpu():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 2) as cluster:
            cluster.apply("job", sharded())
            await cluster.until_trained("job")
            crash(cluster, FURTHER)
            await cluster.until(lambda: cluster.status("job").clients.lost and not cluster.gpu_pods(), 60)
            await asyncio.sleep(60)
            (record,) = cluster.status("job").ended_pods
            assert (record.node, record.message, cluster.gpu_pods()) == (1, f"pod {FURTHER}: exit code 3", [])

    play(0, scenario)


def test_pods_that_an_operator_has_left_incomplete_are_replaced_at_no_cost():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 3) as cluster:
            cluster.apply("job", sharded(nodes=3))
            while not cluster.gpu_pods():  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(0.0001)
            await cluster.stop()
            left = uids(cluster)
            assert len(left) < 3
            cluster.start()
            await cluster.until_trained("job", 120)
            assert (len(uids(cluster) - left), cluster.status("job").stopped_pods) == (3, None)

    play(0, scenario)


def test_half_a_client_is_released_with_growing_pauses_until_all_of_it_fits():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 1) as cluster:
            cluster.apply("job", sharded())
            await asyncio.sleep(20)
            gpus = cluster.status("job").gpus
            assert (gpus.requested, gpus.held, gpus.waiting) == (2, 1, 1)
            assert any("1 GPU is missing" in message and FURTHER in message for message in messages(cluster, "job"))
            held_seconds = 0
            for _ in range(120):
                await asyncio.sleep(5)
                held_seconds += 5 * len(cluster.placed())
            assert 60 < held_seconds < 260
            assert any("only 1 of its 2 pods found a node" in message for message in messages(cluster, "job"))
            cluster.add_node(1)
            await cluster.until_trained("job", 420)
            assert cluster.status("job").half_placed is None

    play(0, scenario)


def test_half_a_client_waits_for_the_node_that_an_autoscaler_adds():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 1) as cluster:
            cluster.apply("job", sharded())
            await asyncio.sleep(10)
            before = uids(cluster)
            event = {
                "metadata": {"name": "scale-up", "namespace": NAMESPACE},
                "reason": "TriggeredScaleUp",
                "lastTimestamp": now().isoformat(),
                "involvedObject": {"kind": "Pod", "uid": uid_of(cluster.api.find(PODS, FURTHER))},
            }
            cluster.api.put(EVENTS, event)
            await asyncio.sleep(300)
            cluster.add_node(1)
            await cluster.until_trained("job")
            assert uids(cluster) == before

    play(0, scenario)


def schedule_first_nodes_first(cluster):
    """Make the scheduler as unlucky as it can be, and let it see all pods before it has any GPU."""
    in_order = cluster.gpu_pods
    cluster.gpu_pods = lambda job="": sorted(in_order(job), key=lambda pod: "-node-" in name_of(pod))


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("labels", [{}, {"kueue.x-k8s.io/queue-name": "queue"}], ids=["giving way", "without"])
def test_two_jobs_that_each_got_half_both_complete(seed, labels):
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 0) as cluster:
            schedule_first_nodes_first(cluster)
            for name in ("one", "two"):
                cluster.apply(name, sharded(rounds=2), **labels)
            await asyncio.sleep(5)
            cluster.add_node(2)
            assert (len(cluster.placed("one")), len(cluster.placed("two"))) == (1, 1)
            await cluster.until_complete(400)

    play(seed, scenario)


def test_clients_that_each_got_half_take_turns():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 2) as cluster:
            schedule_first_nodes_first(cluster)
            cluster.apply("job", sharded(3, rounds=2).having(clientPods="PerRound"))
            await cluster.until_complete(1200)
            assert any("halfPlaced" in status for status in cluster.history["job"])

    play(0, scenario)


def test_a_job_gives_way_with_whole_clients():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 0) as cluster:
            in_order = cluster.gpu_pods
            cluster.gpu_pods = lambda job="": sorted(in_order(job), key=lambda pod: "client-1" in name_of(pod))
            for name in ("one", "two"):
                cluster.apply(name, sharded(2, rounds=2))
                await asyncio.sleep(2)
            cluster.add_node(4)
            await cluster.until_complete(400)
            trials = (status.get("givingWay", {}).get("trial", {}) for status in cluster.history["two"])
            assert {trial["gpus"] for trial in trials if trial.get("role") == "Giving"} == {2}

    play(0, scenario)


def test_a_quota_for_half_a_client_is_left_free():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 2, quota=1) as cluster:
            cluster.apply("job", sharded())
            await asyncio.sleep(60)
            await cluster.until(lambda: not cluster.gpu_pods(), 10)
            assert cluster.status("job").reason == "QuotaExceeded"
            cluster.quota = 2
            await cluster.until_trained("job", 90)

    play(0, scenario)


def test_all_pods_are_protected_in_a_round_and_released_by_a_suspension():
    async def scenario(loop, rng):
        async with cluster_with(loop, rng, 2) as cluster:
            cluster.apply("job", sharded())
            await cluster.until_trained("job")
            assert [meta(pod)["annotations"]["karpenter.sh/do-not-disrupt"] for pod in cluster.placed()] == ["true"] * 2
            job = cluster.api.find(JOBS, "job")
            changes = {"spec": job["spec"] | {"suspend": True}, "metadata": meta(job) | {"generation": 2}}
            cluster.api._store(JOBS, job | changes, uid_of(job))
            await cluster.until(lambda: cluster.status("job").phase is Phase.SUSPENDED, 30)
            assert cluster.gpu_pods() == []

    play(0, scenario)
