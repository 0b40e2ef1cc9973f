"""Finished and suspended jobs make no requests, and the sweep finds their lost events. No watch runs here."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from fedjob_operator._adapters.kube.documents import JOBS, PODS, SERVICES
from fedjob_operator._adapters.kube.sweep import SWEEP_SECONDS, SWEEPS_PER_JOB_LIST, Sweep
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import dump
from fedjob_operator._core.state.conditions import finish
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.concurrency import background
from tests.support.virtual_time import now
from tests.unit.operator.adapters.kube.fake_api import unavailable
from tests.unit.operator.adapters.kube.test_driver import driving
from tests.unit.operator.adapters.kube.test_store import KEY
from tests.unit.operator.virtual import in_virtual_time, within

FULL_SWEEP_SECONDS = SWEEP_SECONDS * SWEEPS_PER_JOB_LIST + 10


def edit(world, **spec):
    job = world.api.find(JOBS, KEY.name)
    job["spec"] |= spec
    job["metadata"]["generation"] += 1
    world.api.put(JOBS, job)


def failed_with(**spec):
    def prepare(world):
        status = finish(FederatedJobStatus(), failed=True, reason=Reason.INVALID_SPEC, message="no", now=now())
        world.api.find(JOBS, KEY.name)["status"] = dump(status) | {"phase": "Failed"}
        edit(world, **spec)

    return prepare


@asynccontextmanager
async def suspended():
    async with driving() as world:
        await asyncio.sleep(5)
        world.earlier_pod = world.api.find(PODS, "mnist-client-0-0")
        edit(world, suspend=True)
        world.driver.reconciler.changed()
        await asyncio.sleep(5)
        for uid in world.driver.cache.versions():
            world.driver.cache.remove(uid)
        await asyncio.sleep(5)
        assert world.driver.store.is_resting
        world.api.counts.clear()
        async with background(Sweep(world.api).run(lambda: [world.driver]), "sweep"):
            yield world


@pytest.mark.parametrize(
    "prepared",
    [failed_with(), failed_with(rounds="many"), lambda world: edit(world, suspend=True)],
    ids=["failed", "unreadable", "suspended"],
)
@in_virtual_time
async def test_a_resting_job_makes_no_request(prepared):
    async with driving(prepared=prepared) as world:
        await asyncio.sleep(10)
        world.api.calls.clear()
        await asyncio.sleep(3600)
        assert world.api.calls == []
        assert not world.task.done()


@in_virtual_time
async def test_a_resting_job_is_deleted_after_its_time_to_live():
    async with driving(prepared=failed_with(ttlSecondsAfterFinished=1000)) as world:
        await asyncio.sleep(990)
        assert world.api.find(JOBS, KEY.name)
        await asyncio.sleep(11)
        assert world.api.find(JOBS, KEY.name) is None


@within(suspended)
async def test_a_sweep_that_finds_no_change_wakes_no_job(world):
    await asyncio.sleep(FULL_SWEEP_SECONDS)
    assert world.api.counts == {("list", "pods"): SWEEPS_PER_JOB_LIST, ("list", "federatedjobs"): 1}


@within(suspended)
async def test_a_stray_pod_is_deleted_even_after_a_failed_sweep(world):
    world.earlier_pod["metadata"]["uid"] = "stray"
    world.api.put(PODS, world.earlier_pod)
    world.api.fail("list", unavailable())
    await asyncio.sleep(2 * SWEEP_SECONDS + 10)
    assert world.pods() == []


@within(suspended)
async def test_a_missed_deletion_ends_the_driver(world):
    world.api.remove(JOBS, KEY.name)
    await asyncio.sleep(FULL_SWEEP_SECONDS)
    assert world.driver.is_deleted


@within(suspended)
async def test_a_missed_edit_resumes_the_job(world):
    edit(world, suspend=False)
    await asyncio.sleep(FULL_SWEEP_SECONDS)
    assert len(world.pods()) == 4


@within(suspended)
async def test_a_resumed_job_creates_the_objects_that_were_deleted_meanwhile(world):
    world.api.remove(SERVICES, "mnist-aggregator")
    await asyncio.sleep(FULL_SWEEP_SECONDS)
    edit(world, suspend=False)
    world.driver.reconciler.changed()
    await asyncio.sleep(0.5)
    assert world.api.find(SERVICES, "mnist-aggregator")
