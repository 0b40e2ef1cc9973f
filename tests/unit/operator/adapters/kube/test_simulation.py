"""The operator on an in-memory cluster, in virtual time, with API server and pod faults.

A seed determines the faults, their duration and the length of each event loop iteration. After each disturbance, a new
job must get a status, other jobs must progress, and no task from an earlier leadership may remain. Finally, deleting
all jobs must free the operator's state for them. For a longer run, use ``make soak ARGS="--simulated-hours 10"``.
"""

import asyncio
import gc
import logging
import random
from collections import Counter
from random import Random
from unittest.mock import patch

import aiohttp
import pytest

from tests.support.builders import a_job
from tests.support.memory_network import MemoryLoop, NetworkFaults
from tests.support.waiting import async_wait_until
from tests.support.world.cluster import SimulatedCluster

DISTURBANCES = 8
JOBS = 12
STATUS_SECONDS = 20.0
"""Time limit for a new job to get a status after a disturbance."""
PROGRESS_SECONDS = 120.0
"""Time limit for each job to commit a round after a disturbance."""
QUIET_SECONDS = 150.0
"""Time limit for releasing the resources of deleted jobs, such as connections to their pods."""
KNOWN_BUG_SEEDS = 30
"""Number of seeds needed to find requests that outlive their cancellation."""


def draw_server_faults(rng):
    kind = rng.choice(("none", "frozen", "frozen", "away", "rough"))
    if kind in ("frozen", "away"):
        return NetworkFaults(**{kind: True})
    rates = {name: rng.choice((0.0, 0.1, 0.5)) for name in ("delayed", "unavailable", "silent", "reset", "half")}
    return NetworkFaults(**rates) if kind == "rough" else NetworkFaults()


async def disturbed(loop, rng):
    """Run jobs and disturb them repeatedly."""
    cluster = SimulatedCluster(loop, rng)
    operator = asyncio.create_task(cluster.operate(), name="operator")
    await recovered(cluster, "first")
    cluster.delete("first")
    await asyncio.sleep(QUIET_SECONDS)
    before = remembered()
    for number in range(JOBS):
        cluster.apply(f"job-{number}", a_job().clients(2).rounds(1000 if number % 4 else 1))
    for number in range(DISTURBANCES):
        await asyncio.sleep(rng.uniform(1.0, 10.0))
        cluster.loop.long_turns = rng.choice((0.0, 0.5, 0.9))
        for _ in range(rng.randint(1, 3)):
            cluster.label_all()
            cluster.change(draw_server_faults(rng))
            cluster.change_pods(draw_server_faults(rng))
            await asyncio.sleep(rng.uniform(1.0, 20.0))
        cluster.loop.long_turns = 0.0
        cluster.change(NetworkFaults())
        cluster.change_pods(NetworkFaults())
        await recovered(cluster, f"new-{number}")
    for name in cluster.statuses():
        cluster.delete(name)
    await asyncio.sleep(QUIET_SECONDS)
    left = remembered() - before
    assert not left, f"left of deleted jobs: {left}"
    assert not cluster.problems, cluster.problems
    losses = cluster.losses
    operator.cancel()
    await asyncio.wait({operator})
    return losses


async def recovered(cluster, new):
    """Apply a job and wait until all jobs have made progress."""
    before = {name: committed(status) for name, status in cluster.statuses().items()}
    cluster.apply(new, a_job().clients(2).rounds(1))
    await reached(cluster, STATUS_SECONDS, lambda: [] if cluster.statuses()[new] else [f"status of {new}"])
    await reached(
        cluster,
        PROGRESS_SECONDS,
        lambda: [
            f"round of {name}"
            for name, status in cluster.statuses().items()
            if status.get("phase") != "Complete" and committed(status) <= before.get(name, -1)
        ],
    )


async def reached(cluster, seconds, missing):
    """Wait until nothing is missing."""

    def is_reached():
        is_missing = missing()
        assert not cluster.problems, cluster.problems
        return not is_missing

    await async_wait_until(is_reached, lambda: f"{missing()}; {cluster.health.ready()}", seconds, pause=1.0)


def committed(status):
    return status.get("rounds", {}).get("committed", -1)


def remembered():
    """Count operator and aiohttp objects by type."""
    gc.collect()
    kinds = (type(item) for item in gc.get_objects())
    return Counter(kind.__qualname__ for kind in kinds if str(kind.__module__).startswith(("fedjob_op", "aiohttp")))


def play(seed, scenario=disturbed):
    """Run one seed and return its virtual seconds and the scenario's result."""
    rng = Random(seed)
    random.seed(seed)
    loop = MemoryLoop(rng)
    try:
        found = loop.run_until_complete(scenario(loop, rng))
        return loop.time(), found
    finally:
        tasks = asyncio.all_tasks(loop)
        for task in tasks:
            task.cancel()
        if tasks:
            loop.run_until_complete(asyncio.wait(tasks, timeout=QUIET_SECONDS))
        loop.close()


@pytest.fixture(autouse=True)
def _silent():
    """Disable logging: pytest retains log records, which keep exceptions and their frames alive."""
    logging.disable()
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_the_operator_recovers_from_every_disturbance(seed):
    _, losses = play(seed)
    assert losses > 0


def test_a_lost_key_is_restored_without_replacing_pods():
    async def scenario(loop, rng):
        cluster = SimulatedCluster(loop, rng)
        operator = asyncio.create_task(cluster.operate(), name="operator")
        cluster.apply("job", a_job().clients(2).rounds(1000))
        await asyncio.sleep(60)
        objects, before = cluster.api.objects, dict(cluster.api.objects)
        [where] = [where for where in before if where[0] == "secrets" and where[1] == "system"]
        del objects[where]
        await asyncio.sleep(60)
        assert objects[where]["data"] == before[where]["data"]
        assert [key for key in objects if key[0] == "pods"] == [key for key in before if key[0] == "pods"]
        operator.cancel()
        await asyncio.wait({operator})

    play(0, scenario)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_requests_that_outlive_their_cancellation_are_detected():
    """aiohttp's own timeout swallows a `cancel()` that arrives in the same loop iteration."""
    real = aiohttp.ClientTimeout

    def limited(*, total, **others):
        return real(total=total or 8.0, **others)

    with patch("aiohttp.ClientTimeout", limited), pytest.raises(AssertionError):
        _ = [play(seed) for seed in range(KNOWN_BUG_SEEDS)]
