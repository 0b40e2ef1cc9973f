"""Two jobs on too few GPUs: the real operator on the tests' cluster in memory, with a virtual clock."""

import asyncio
import logging
import random
import sys
from collections.abc import Callable
from contextlib import nullcontext
from typing import Final
from unittest.mock import patch

from fedjob_operator._adapters import contenders
from fedjob_operator._api.types import IntentState
from tests.support.builders import a_job
from tests.support.memory_network import MemoryLoop
from tests.support.world.gpu_cluster import GpuCluster

JOBS: Final = ("first", "second")
GPUS: Final = 4
CLIENTS: Final = 3
LIMIT_SECONDS: Final = 3600.0
POLL_SECONDS: Final = 0.5


def standstill(*, gives_way: bool, seed: int = 0) -> float:
    """Return the virtual seconds from the eviction of a pod until one of the jobs trains again."""
    random.seed(seed)  # the operator's back-off has jitter
    rng = random.Random(seed)
    loop = MemoryLoop(rng)
    logging.disable()
    try:
        with nullcontext() if gives_way else patch.object(contenders, "first_offer", lambda _: None):
            return loop.run_until_complete(_blocked_seconds(GpuCluster(loop, rng, (GPUS,))))
    finally:
        if tasks := asyncio.all_tasks(loop):
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.wait(tasks, timeout=LIMIT_SECONDS))
        loop.close()
        logging.disable(logging.NOTSET)


async def _blocked_seconds(cluster: GpuCluster) -> float:
    operator = asyncio.create_task(cluster.operate(), name="operator")
    job = a_job().clients(CLIENTS, gpus=1).rounds(1000)
    cluster.apply("first", job)
    await _until(lambda: cluster.status("first").rounds.committed > 0, "the first job's first round")
    cluster.apply("second", job)
    await _until(lambda: len(cluster.placed()) == GPUS, "the second job to take the last GPU")
    began = cluster.loop.time()
    cluster.evict(cluster.placed("first")[0])
    await _until(lambda: len(cluster.placed("second")) == GPUS // 2, "the second job to take the evicted pod's GPU")
    await _until(lambda: any(_trains(cluster, name) for name in JOBS), "a job to train again")
    operator.cancel()
    return cluster.loop.time() - began


def _trains(cluster: GpuCluster, name: str) -> bool:
    status = cluster.status(name)
    current = status.current_round
    is_open = current is not None and current.number > 0 and current.state is IntentState.OPEN
    return is_open and status.clients.ready == len(cluster.placed(name)) == CLIENTS


async def _until(condition: Callable[[], bool], what: str) -> None:
    for _ in range(int(LIMIT_SECONDS / POLL_SECONDS)):
        if condition():
            return
        await asyncio.sleep(POLL_SECONDS)
    sys.exit(f"bench: waited in vain for {what}")
