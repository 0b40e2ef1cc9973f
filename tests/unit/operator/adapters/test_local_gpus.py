"""The clients of a local run see only their own GPUs."""

import asyncio
import os
from types import SimpleNamespace

import pytest

from fedjob_operator._adapters import local
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._runtime import gpu_driver
from fedjob_protocol._runtime.forkserver import Forked
from tests.support.builders import EPOCH, a_job
from tests.support.waiting import async_wait_until


@pytest.mark.skipif(not local.HAS_FORK_SERVER, reason="it replaces the fork server")
async def test_each_client_sees_only_the_least_used_gpus(tmp_path, monkeypatch):
    monkeypatch.setattr(gpu_driver, "gpus_of_first_type", lambda _: dict.fromkeys("523", 1 << 30))
    started = []

    async def start(invocation, *_):
        (output := asyncio.StreamReader()).feed_eof()
        started.append((invocation.environment, Forked(stdout=output, lifeline=os.open(os.devnull, os.O_RDONLY))))
        return started[-1][1]

    (tmp_path / "logs").mkdir()
    forks, visible = SimpleNamespace(start=start, load=lambda _: None), {"CUDA_VISIBLE_DEVICES": "5,2,3"}
    settings = local.LocalSettings(folder=tmp_path, trainer_path=str(tmp_path), forks=forks, environment=visible)
    pods = local.LocalPods(settings, clock=lambda: EPOCH)
    groups = [{"name": "a", "gpus": 2}, {"name": "b", "device": "CPU"}, {"name": "c"}, {"name": "d"}]
    job = a_job().having(clientGroups=[{"replicas": 1, **group} for group in groups]).accepted().build()
    for index in range(3):
        await pods.create(job, CreatePod(role=PodRole.CLIENT, index=index, ordinal=0))
    started[0][1].settle(0)
    await async_wait_until(lambda: pods.pods()[0].exit, "the end of client 0")
    await pods.create(job, CreatePod(role=PodRole.CLIENT, index=3, ordinal=0))
    await pods.create(job, CreatePod(role=PodRole.EVALUATOR, index=0, ordinal=0))
    for _, process in started:
        process.settle(0)
    await pods.close()
    told = [(environment["CUDA_VISIBLE_DEVICES"], environment.get("FEDJOB_GPUS")) for environment, _ in started]
    assert told == [("5,2", "2"), ("5,2,3", None), ("3", None), ("5", None), ("5", None)]
    assert [environment.get("FEDJOB_GPU_SLOT") for environment, _ in started] == ["0", None, "0", "0", "0"]
