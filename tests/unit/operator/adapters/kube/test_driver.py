"""The driver of one job: initial sync, and keeping its view of the cluster current."""

import asyncio
from contextlib import asynccontextmanager

from fedjob_operator import _driver as drivers
from fedjob_operator._adapters.kube.documents import JOBS, PODS, SERVICES
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.context import Platform
from fedjob_operator._driver import Dependencies, JobDriver
from fedjob_operator._ports import CallError
from tests.support.virtual_time import now, settle
from tests.unit.operator.adapters.kube.fake_api import FakeApi, counting, unavailable
from tests.unit.operator.adapters.kube.test_store import KEY, document
from tests.unit.operator.virtual import in_virtual_time, within


class SilentPrograms:
    """Programs that do not answer."""

    async def perform(self, action):
        raise CallError(f"{action.key}: unreachable")


class World:
    def __init__(self):
        self.api = FakeApi()
        self.transitions = []
        self.figure = counting()
        shared = Dependencies(
            api=self.api,
            programs=lambda *_: SilentPrograms(),
            job_key=lambda uid: f"key of {uid}",
            platform=Platform(images=Images(client="c:1", aggregator="a:1"), looks_after_finished=True),
            clock=now,
            on_change=lambda job, before: self.transitions.append((before.phase, job.status.phase)),
            want_model=lambda _: (),
        )
        self.driver = JobDriver(KEY, shared)
        self.task = None

    def pods(self):
        return sorted(name for plural, _, name in self.api.objects if plural == "pods")


@asynccontextmanager
async def driving(*, prepared=lambda _: None):
    world = World()
    world.api.put(JOBS, document())
    prepared(world)
    world.task = asyncio.get_running_loop().create_task(world.driver.run())
    await settle()
    yield world


@within(driving)
async def test_a_job_creates_and_reports_its_pods(world):
    await asyncio.sleep(5)
    assert world.pods() == ["mnist-aggregator-0-0"] + [f"mnist-client-{index}-0" for index in range(3)]
    assert world.driver.store.job.status.phase is Phase.STARTING
    assert (Phase.PENDING, Phase.STARTING) in world.transitions
    written = world.figure("fedjob_status_writes_total", result="written")
    assert written == world.api.counts["patch", "federatedjobs"]
    assert world.figure("fedjob_pass_seconds_count") >= written > 0


@in_virtual_time
async def test_nothing_is_done_before_the_jobs_pods_are_known():
    def unlisted(world):
        world.api.fail("list", unavailable(), times=3)

    async with driving(prepared=unlisted) as world:
        await asyncio.sleep(3 * drivers.RETRY_SECONDS - 0.1)
        assert {verb for verb, *_ in world.api.calls} == {"list"}
        await asyncio.sleep(5)
        assert world.pods() != []


@within(driving)
async def test_a_pod_is_recreated_after_a_missed_deletion_event(world):
    await asyncio.sleep(5)
    world.api.remove(PODS, "mnist-client-1-0")
    await asyncio.sleep(drivers.REFRESH_SECONDS + drivers.RETRY_SECONDS + 5)
    assert "mnist-client-1-0" in world.pods()


@within(driving)
async def test_a_pod_is_recreated_promptly_after_a_watch_gap(world):
    await asyncio.sleep(5)
    world.api.remove(PODS, "mnist-client-1-0")
    world.driver.refresh_soon()
    await asyncio.sleep(2)
    assert "mnist-client-1-0" in world.pods()


@within(driving)
async def test_a_deleted_service_is_recreated(world):
    await asyncio.sleep(5)
    world.api.remove(SERVICES, "mnist-aggregator")
    await asyncio.sleep(drivers.REFRESH_SECONDS + drivers.RETRY_SECONDS)
    assert world.api.find(SERVICES, "mnist-aggregator") is not None


@within(driving)
async def test_repeated_watch_gaps_do_not_cause_constant_listing(world):
    before = world.api.counts["list", "pods"]
    for _ in range(100):
        world.driver.refresh_soon()
        await asyncio.sleep(0.1)
    assert world.api.counts["list", "pods"] - before <= 10 / drivers.RETRY_SECONDS + 1


@within(driving)
async def test_a_job_ends_after_a_missed_deletion_event(world):
    await asyncio.sleep(5)
    world.api.remove(JOBS, KEY.name)
    await asyncio.sleep(drivers.REFRESH_SECONDS + drivers.RETRY_SECONDS + 5)
    assert world.task.done()
    assert world.task.exception() is None


@within(driving)
async def test_an_idle_job_makes_few_requests(world):
    await asyncio.sleep(200)
    before = world.api.counts.copy()
    await asyncio.sleep(600)
    spent = world.api.counts - before
    assert sum(spent.values()) <= 2 * (600 / (drivers.REFRESH_SECONDS * 0.8) + 1) + 20


@within(driving)
async def test_the_driver_waits_for_an_unresponsive_api_server(world):
    await asyncio.sleep(5)
    for verb in ("get", "list", "patch", "create", "delete"):
        world.api.fail(verb, unavailable(), times=40)
    world.driver.reconciler.changed("")
    await asyncio.sleep(120)
    world.api.failures.clear()
    await asyncio.sleep(60)
    assert not world.task.done()
