"""The Lease: mutual exclusion and failover."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from fedjob_operator._adapters.kube.documents import LEASES
from fedjob_operator._adapters.kube.lease import (
    DURATION_SECONDS,
    GIVE_UP_SECONDS,
    LOOK_SECONDS,
    RENEW_SECONDS,
    WAIT_SECONDS,
    LeaseKeeper,
)
from fedjob_protocol._kubernetes.errors import ApiRefusedError
from tests.support.virtual_time import now, settle
from tests.unit.operator.adapters.kube.fake_api import FakeApi, conflict, unavailable
from tests.unit.operator.virtual import in_virtual_time

LONG = 1000


class Operator:
    """A candidate for the Lease that tracks whether it drives jobs."""

    def __init__(self, api, identity):
        self.changes = []
        self.keeper = LeaseKeeper(
            api,
            namespace="ops",
            name="lease",
            identity=identity,
            on_change=self.change,
            clock=now,
            monotonic=lambda: asyncio.get_running_loop().time(),
        )
        self.task = None

    async def change(self, holds):
        self.changes.append((holds, asyncio.get_running_loop().time()))

    @property
    def leads(self):
        return bool(self.changes) and self.changes[-1][0]

    def start(self):
        self.task = asyncio.get_running_loop().create_task(self.keeper.run())

    async def die(self):
        self.task.cancel()
        await asyncio.wait({self.task})


@asynccontextmanager
async def operators(*identities, api=None):
    api = api or FakeApi()
    found = [Operator(api, identity) for identity in identities]
    for operator in found:
        operator.start()
        await settle()
    yield (api, *found)


@in_virtual_time
async def test_when_the_holder_dies_the_other_takes_it_after_its_duration():
    async with operators("a", "b") as (api, first, second):
        await asyncio.sleep(60)
        spec = api.find(LEASES, "lease")["spec"]
        assert (spec["holderIdentity"], spec["leaseDurationSeconds"]) == ("a", DURATION_SECONDS)
        assert (first.changes, second.changes) == ([(True, 0.0)], [])
        await first.die()
        died = asyncio.get_running_loop().time()
        await asyncio.sleep(DURATION_SECONDS)
        [(leads, when)] = second.changes
        assert leads
        assert died + DURATION_SECONDS - RENEW_SECONDS <= when <= died + DURATION_SECONDS
        assert api.find(LEASES, "lease")["spec"]["leaseTransitions"] == 1


@in_virtual_time
async def test_a_released_lease_is_taken_over_immediately():
    async with operators("a", "b") as (_, first, second):
        await first.die()
        await first.keeper.release()
        await asyncio.sleep(WAIT_SECONDS)
        assert second.leads


@in_virtual_time
async def test_only_the_holder_can_release_the_lease():
    async with operators("a", "b") as (api, first, second):
        await second.keeper.release()
        assert api.find(LEASES, "lease")["spec"]["holderIdentity"] == "a"
        assert first.leads


@in_virtual_time
async def test_a_restarted_process_in_the_same_pod_resumes_immediately():
    async with operators("pod-1") as (api, first):
        await first.die()
        async with operators("pod-1", api=api) as (_, again):
            assert again.changes == [(True, 0.0)]
            assert api.find(LEASES, "lease")["spec"]["leaseTransitions"] == 0


@in_virtual_time
async def test_a_holder_that_cannot_renew_steps_down_before_another_can_take_over():
    async with operators("a") as (api, first):
        await asyncio.sleep(30)
        renewed = asyncio.get_running_loop().time()
        api.fail("update", unavailable(), times=LONG)
        api.fail("get", unavailable(), times=LONG)
        await asyncio.sleep(60)
        [(_, _), (leads, when)] = first.changes
        assert not leads
        assert GIVE_UP_SECONDS - 5 <= when - renewed < DURATION_SECONDS
        assert first.keeper.is_held is False
        api.failures.clear()
        await asyncio.sleep(5)
        assert first.leads


@pytest.mark.parametrize(
    "failures",
    [
        pytest.param({"get": (unavailable(), 2), "update": (unavailable(), 2)}, id="a short silence"),
        pytest.param({"get": (unavailable(), LONG)}, id="a renewal is one request"),
        pytest.param({"update": (conflict(), 1)}, id="the answer to a renewal was lost"),
    ],
)
@in_virtual_time
async def test_the_holder_keeps_the_lease(failures):
    async with operators("a") as (api, first):
        await asyncio.sleep(30)
        for verb, (error, times) in failures.items():
            api.fail(verb, error, times=times)
        await asyncio.sleep(600)
        assert first.changes == [(True, 0.0)]


@in_virtual_time
async def test_a_hanging_api_server_counts_as_unavailable():
    async with operators("a") as (api, first):

        async def hang(*_):
            await asyncio.Event().wait()

        api.get = api.replace = hang
        await asyncio.sleep(DURATION_SECONDS)
        assert not first.leads


@in_virtual_time
async def test_a_holder_replaced_during_renewal_steps_down():
    async with operators("a") as (api, first):
        lease = api.find(LEASES, "lease")
        await api.replace(LEASES, "ops", {**lease, "spec": {**lease["spec"], "holderIdentity": "b"}})
        await asyncio.sleep(5)
        assert first.changes[1][0] is False
        await asyncio.sleep(DURATION_SECONDS)
        assert first.leads


@in_virtual_time
async def test_only_one_of_two_candidates_creates_the_lease():
    async with operators() as (api,):
        one, other = Operator(api, "a"), Operator(api, "b")
        one.start()
        other.start()
        await asyncio.sleep(1)
        assert [one.leads, other.leads].count(True) == 1


@in_virtual_time
async def test_the_holder_is_unknown_until_the_first_response():
    api = FakeApi()
    api.fail("get", unavailable(), times=LONG)
    async with operators("a", api=api) as (_, first):
        await asyncio.sleep(60)
        assert (first.keeper.is_held, first.changes) == (None, [])


@in_virtual_time
async def test_without_a_holder_the_lease_is_unsettled_unless_the_api_server_is_silent():
    async with operators("a", "b") as (api, first, second):
        await asyncio.sleep(60)
        assert max(first.keeper.unsettled_seconds(), second.keeper.unsettled_seconds()) <= RENEW_SECONDS
        api.fail("get", unavailable(), times=LONG)
        api.fail("update", unavailable(), times=LONG)
        await asyncio.sleep(60)
        assert first.keeper.unsettled_seconds() <= LOOK_SECONDS
        api.failures.clear()
        api.fail("update", ApiRefusedError("leases are forbidden", status=403, reason="Forbidden"), times=LONG)
        await asyncio.sleep(60)
        assert first.keeper.unsettled_seconds() > 30


class Stuck(Operator):
    async def change(self, holds):
        await asyncio.Event().wait()


@in_virtual_time
async def test_a_stalled_handover_is_unsettled():
    async with operators() as (api,):
        stuck = Stuck(api, "a")
        stuck.start()
        await asyncio.sleep(60)
        assert stuck.keeper.unsettled_seconds() == 60
