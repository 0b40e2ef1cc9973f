"""One task per job, regardless of events and failures."""

import asyncio
import itertools
from contextlib import asynccontextmanager

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._driver import END_SECONDS, MAX_BACKOFF_SECONDS, Supervisor
from tests.support.virtual_time import settle
from tests.unit.operator.adapters.kube.fake_api import counting
from tests.unit.operator.adapters.kube.pod_documents import pod
from tests.unit.operator.virtual import in_virtual_time, within


def document(name="mnist", uid="uid-1", version="1", **more):
    metadata = {"namespace": "lab", "name": name, "uid": uid, "resourceVersion": version}
    return {"metadata": metadata | more.pop("metadata", {}), **more}


class FakeDriver:
    """A driver that runs until the test sets its outcome."""

    def __init__(self, key, world):
        self.key, self.world = key, world
        self.reconciler = self.cache = self.store = self
        self.is_resting = False
        self.heard = []
        self.ignored = 0
        """Number of cancellations to ignore."""

    def put(self, pod):
        self.heard.append(pod["metadata"]["name"])

    def remove(self, pod_uid):
        self.heard.append(f"without {pod_uid}")

    def changed(self, version):
        self.heard.append(version)

    def want_model(self):
        self.heard.append("want model")

    def refresh_soon(self):
        self.heard.append("refresh")

    async def run(self):
        self.world.running.append(self)
        try:
            error = await self._end()
            if error is not None:
                raise error
        finally:
            self.world.running.remove(self)

    async def _end(self):
        while True:
            try:
                return await self.world.ends(self.key.uid)
            except asyncio.CancelledError:
                if not self.ignored:
                    raise
                self.ignored -= 1


class World:
    def __init__(self):
        self.running, self.made, self.grown = [], [], counting()
        self._ends = {}
        self.supervisor = Supervisor(drive=self._drive)

    def _drive(self, key):
        driver = FakeDriver(key, self)
        self.made.append((key.uid, asyncio.get_running_loop().time()))
        return driver

    async def ends(self, uid):
        return await self._queue(uid).get()

    def _queue(self, uid):
        return self._ends.setdefault(uid, asyncio.Queue())

    def end(self, uid="uid-1", error=None, *, times=1):
        for _ in range(times):
            self._queue(uid).put_nowait(error)

    def hear(self, *documents, is_deleted=False):
        for found in documents:
            self.supervisor.on_event(found, is_deleted=is_deleted)

    @property
    def driven(self):
        return sorted(driver.key.uid for driver in self.running)


@asynccontextmanager
async def leading():
    world = World()
    await world.supervisor.lead(True)
    try:
        yield world
    finally:
        await world.supervisor.lead(False)
        assert world.running == []


@within(leading)
async def test_jobs_of_other_controllers_are_left_alone(world):
    theirs, ours = ({"managedBy": name} for name in ("kueue.x-k8s.io/multikueue", "fedjob.dev/operator"))
    world.hear(document(spec=theirs), document("other", "uid-2", spec=ours))
    await settle()
    assert world.driven == ["uid-2"]


@within(leading)
async def test_each_job_has_one_task_despite_repeated_events(world):
    world.hear(document(), document(version="2"), document("other", "uid-2"))
    await settle()
    world.hear(document(version="3"))
    await settle()
    assert world.driven == ["uid-1", "uid-2"]
    assert world.running[0].heard == ["3"]


@within(leading)
async def test_pod_events_reach_only_their_job(world):
    world.hear(document(), document("other", "uid-2"))
    await settle()
    for uid in ("uid-2", "uid-of-a-forgotten-job"):
        world.supervisor.on_pod(pod(job_uid=uid, uid="gone"), is_deleted=True)
        world.supervisor.on_pod(pod(job_uid=uid), is_deleted=False)
    world.supervisor.on_pod({"metadata": {"name": "unowned"}}, is_deleted=False)
    assert [driver.heard for driver in world.running] == [[], ["without gone", "mnist-client-3-0"]]
    world.supervisor.listed_again()
    assert [driver.heard[-1] for driver in world.running] == ["refresh", "refresh"]


@within(leading)
async def test_a_restarted_watch_does_not_wake_resting_jobs(world):
    world.hear(document(), document("other", "uid-2"))
    await settle()
    world.running[0].is_resting = True
    world.supervisor.listed_again()
    assert [driver.heard for driver in world.running] == [[], ["refresh"]]


@pytest.mark.parametrize("is_going", [False, True])
@within(leading)
async def test_a_deleted_or_terminating_job_has_no_task_and_is_forgotten(world, is_going):
    world.hear(document())
    await settle()
    going = document(metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"})
    world.hear(going if is_going else document(), is_deleted=not is_going)
    await settle()
    assert (world.driven, list(world.supervisor.phases())) == ([], [])


@within(leading)
async def test_a_driver_that_finds_its_job_gone_ends_it(world):
    world.hear(document())
    await settle()
    world.end()
    await settle()
    assert (world.driven, list(world.supervisor.phases())) == ([], [])


@within(leading)
async def test_a_failing_job_restarts_with_backoff_without_affecting_others(world, caplog):
    world.hear(document(), document("other", "uid-2"))
    await settle()
    world.end(error=RuntimeError("boom"), times=12)
    await asyncio.sleep(1000)
    times = [when for uid, when in world.made if uid == "uid-1"]
    pauses = [after - before for before, after in itertools.pairwise(times)]
    assert world.driven == ["uid-1", "uid-2"]
    assert len(pauses) == world.grown("fedjob_job_tasks_restarted_total") == 12
    assert 0.75 <= pauses[0] <= 1 < pauses[3] < pauses[5] < max(pauses) <= MAX_BACKOFF_SECONDS
    assert [uid for uid, _ in world.made].count("uid-2") == 1
    lines = [record for record in caplog.records if "reconciling job lab/mnist failed" in record.message]
    assert len(lines) == 12
    assert [record.exc_info is not None for record in lines] == [True] + [False] * 11


@within(leading)
async def test_a_different_error_is_logged_with_a_new_traceback(world, caplog):
    world.hear(document())
    await settle()
    world.end(error=RuntimeError("boom"))
    world.end(error=KeyError("other"))
    await asyncio.sleep(10)
    assert len(caplog.records) == 2
    assert all(record.exc_info for record in caplog.records)


@within(leading)
async def test_backoff_resets_after_a_long_healthy_period(world):
    world.hear(document())
    await settle()
    world.end(error=RuntimeError("boom"), times=6)
    await asyncio.sleep(1000)
    world.end(error=RuntimeError("boom"))
    before = asyncio.get_running_loop().time()
    await asyncio.sleep(30)
    assert world.made[-1][1] - before <= 1


@within(leading)
async def test_a_job_deleted_during_backoff_does_not_restart(world):
    world.hear(document())
    await settle()
    world.end(error=RuntimeError("boom"))
    await settle()
    world.hear(document(), is_deleted=True)
    await asyncio.sleep(600)
    assert len(world.made) == 1


@in_virtual_time
async def test_a_standby_tracks_all_jobs_but_drives_none():
    world = World()
    world.hear(document(status={"phase": "Running"}), document("other", "uid-2", status="nonsense"))
    await settle()
    assert world.driven == []
    assert sorted(world.supervisor.phases()) == [("lab", Phase.PENDING), ("lab", Phase.RUNNING)]
    await world.supervisor.lead(True)
    await settle()
    assert world.driven == ["uid-1", "uid-2"]
    await world.supervisor.lead(False)
    assert world.driven == []
    await world.supervisor.lead(True)
    await settle()
    assert world.driven == ["uid-1", "uid-2"]
    await world.supervisor.lead(False)


@in_virtual_time
async def test_stepping_down_also_waits_for_jobs_that_are_ending():
    world = World()
    await world.supervisor.lead(True)
    world.hear(document())
    await settle()
    world.hear(document(), is_deleted=True)
    await world.supervisor.lead(False)
    assert world.running == []


@in_virtual_time
async def test_a_task_that_ignores_cancellation_is_reported():
    world = World()
    await world.supervisor.lead(True)
    world.hear(document(), document("other", "uid-2"))
    await settle()
    [deaf] = [driver for driver in world.running if driver.key.uid == "uid-2"]
    deaf.ignored = 1
    assert await world.supervisor.lead(False) == ["job lab/other"]
    assert asyncio.get_running_loop().time() == END_SECONDS
    assert await world.supervisor.lead(False) == []


@within(leading)
async def test_an_event_without_a_uid_is_ignored(world):
    world.hear({}, {"metadata": 7}, document(uid=""))
    await settle()
    assert world.driven == []
