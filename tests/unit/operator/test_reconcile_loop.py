"""The reconcile loop: claim, observe, decide, act, write once, repeat."""

import asyncio
import logging
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Phase
from fedjob_operator._core.decide import HEAR_SECONDS
from fedjob_operator._core.state.actions import Action, DeletePod, FetchInfo, ReadState
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.context import LOCAL
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._ports import StatusConflictError, StoreUnavailableError
from fedjob_operator._reconcile import (
    MAX_STAND_DOWN_SECONDS,
    QUIET_SECONDS,
    RESYNC_SECONDS,
    STAND_DOWN_SECONDS,
    Reconciler,
    Takeovers,
)
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, EPOCH, a_job, at, info, seen, settled
from tests.support.ports import FakePods, FakePrograms, FakeStore
from tests.support.virtual_time import now, settle
from tests.unit.operator.core.lifecycle.test_upgrade import HELD
from tests.unit.operator.virtual import in_virtual_time, within

APPLIED = a_job().with_status(term=0).build()
DONE = a_job().committed(2)
FINISHED = DONE.with_status(
    **dict(finish(DONE.status, failed=False, reason=Reason.ROUNDS_COMPLETED, message="done", now=EPOCH))
).build()
READY = seen().aggregator().ready(0, 1, 2).observed.pods


def introduce(action: Action):
    """Answer the initial query to each program, and no other call."""
    match action:
        case ReadState():
            return seen().aggregator().state
        case FetchInfo():
            return info(action.pod.index)
        case _:
            return None


class Stage:
    """A loop with fake dependencies."""

    def __init__(self, job=APPLIED, *, pods=(), answer=introduce, platform=LOCAL):
        self.store, self.pods, self.programs = FakeStore(job), FakePods(pods), FakePrograms(answer)
        self.platform = platform
        self.changes = []
        self.reconcilers = []
        self.reconciler = self.another()

    def another(self):
        """Create another operator's loop for the same job."""
        reconciler = Reconciler(
            store=self.store,
            pods=self.pods,
            programs=self.programs,
            clock=now,
            on_change=lambda job, before: self.changes.append((job.status, before)),
            platform=self.platform,
        )
        self.reconcilers.append(reconciler)
        return reconciler

    async def started(self):
        self.running = asyncio.create_task(self.reconciler.run())
        await settle()
        return self

    async def stop(self):
        self.running.cancel()
        await asyncio.gather(self.running, return_exceptions=True)

    @property
    def status(self) -> FederatedJobStatus:
        return self.store.job.status

    def version(self):
        return self.store.job.metadata.resource_version


@asynccontextmanager
async def playing(*, prepare=lambda _: None, **fields):
    stage = Stage(**fields)
    prepare(stage)
    yield await stage.started()
    await stage.stop()


@within(playing)
async def test_a_job_is_claimed_then_accepted_then_its_pods_are_created(stage):
    assert [status.term for status in stage.store.written[:2]] == [1, 1]
    assert stage.store.written[0].layout == ()
    assert stage.store.written[1].layout
    assert len(stage.pods.created) == 4
    assert stage.status.phase is Phase.STARTING


@in_virtual_time
async def test_nothing_is_done_before_the_claim_is_written():
    stage = Stage(pods=READY)
    stage.store.problems = [StoreUnavailableError("no")] * 100
    await stage.started()
    await asyncio.sleep(60)
    assert (stage.store.written, stage.pods.created, stage.programs.calls) == ([], [], [])
    await stage.stop()


@in_virtual_time
async def test_a_claim_that_loses_a_race_is_recreated():
    stage = Stage()
    stage.store.problems = [StatusConflictError("concurrent write")] * 2
    await stage.started()
    await asyncio.sleep(1)
    assert stage.status.term == 1
    assert stage.store.reads == 3
    await stage.stop()


@within(playing)
async def test_every_operator_has_its_own_term(stage):
    await stage.stop()
    stage.reconciler = stage.another()
    await stage.started()
    assert stage.status.term == 2


RUNNING, _ = settled(
    a_job().in_round(1, 0, 1, 2).with_status(start_time=at(-60)), seen().aggregator(committed=0).ready(0, 1, 2).round(1)
)


def introduce_in_a_round(action):
    return seen().aggregator(committed=0).state if isinstance(action, ReadState) else introduce(action)


@within(playing, job=RUNNING, pods=READY, answer=introduce_in_a_round)
async def test_a_successor_does_not_report_on_pods_that_have_not_responded_yet(stage):
    await asyncio.sleep(10)
    shown = [(status.phase, status.reason, status.clients.ready) for status in stage.store.written]
    assert set(shown) == {(Phase.RUNNING, Reason.ROUND_IN_PROGRESS, 3)}


@within(playing, job=RUNNING, pods=READY, answer=lambda _: None)
async def test_a_successor_does_not_wait_for_unresponsive_pods(stage):
    await asyncio.sleep(HEAR_SECONDS + 1)
    assert stage.status.clients.ready == 0


@within(playing, pods=READY)
async def test_on_change_is_called_after_each_write_with_the_previous_status(stage):
    assert [status for status, _ in stage.changes] == stage.store.written[1:]
    previous = [before for _, before in stage.changes]
    assert previous == stage.store.written[: len(previous)]


@within(playing)
async def test_the_loop_continues_once_there_is_space_again(stage, caplog):
    caplog.set_level(logging.WARNING)
    stage.store.problems = [StoreUnavailableError("No space left on device")] * 5
    stage.pods.views = READY
    stage.reconciler.wake()
    await asyncio.sleep(60)
    assert stage.store.problems == []
    assert stage.status.current_round.number == 0
    assert "No space left on device; trying again" in caplog.text


@within(playing)
async def test_a_missed_wake_up_costs_no_more_than_the_resync(stage):
    stage.pods.views = READY
    await asyncio.sleep(RESYNC_SECONDS)
    assert "state/aggregator-0-0" in stage.programs.called()


@within(playing)
async def test_the_loop_wakes_at_the_requested_time(stage):
    """A pod that ended twice is replaced after a second, long before the resync."""
    ended = seen().exited(index=1, ordinal=1, since=now()).observed.pods
    stage.pods.views = ended
    stage.reconciler.wake()
    await settle()
    assert not any(action.ordinal for action in stage.pods.created)
    await asyncio.sleep(1.1)
    assert [action.index for action in stage.pods.created if action.ordinal == 2] == [1]


def introduce_all_but_one(action):
    return None if isinstance(action, FetchInfo) and action.pod.index == 1 else introduce(action)


@within(playing, pods=READY, answer=introduce_all_but_one)
async def test_a_hanging_call_does_not_block_the_loop(stage):
    assert (stage.status.clients.ready, stage.status.clients.desired) == (2, 3)
    assert stage.status.current_round is None
    stage.programs.answer("info/client/1/client-1-0", info(1))
    await settle()
    assert stage.status.current_round.number == 0


@within(playing, pods=READY)
async def test_an_operator_that_sees_a_higher_term_steps_down_and_restarts(stage):
    """Earlier observations may predate the other operator's writes; in-flight calls are cancelled."""
    assert "open/aggregator-0-0/0/1/1/0" in stage.programs.called()
    stage.store.change(stage.status.model_copy(update={"term": 5}))
    stage.pods.views = READY[:-1]
    stage.reconciler.wake()
    await settle()
    assert "open/aggregator-0-0/0/1/1/0" in stage.programs.cancelled
    assert stage.status.term == 5
    calls = len(stage.programs.calls)
    await asyncio.sleep(STAND_DOWN_SECONDS - 0.1)
    assert len(stage.programs.calls) == calls
    await asyncio.sleep(0.2)
    assert stage.status.term == 6
    assert stage.programs.called().count("state/aggregator-0-0") == 2


def ignore_a_cancellation(stage):
    perform = stage.programs.perform

    async def stubborn(action):
        try:
            return await perform(action)
        except asyncio.CancelledError:
            await asyncio.sleep(1000)
            raise

    stage.programs.perform = stubborn


@within(playing, pods=READY, prepare=ignore_a_cancellation)
async def test_a_call_that_outlives_its_cancellation_does_not_hold_up_the_job_forever(stage):
    stage.store.change(stage.status.model_copy(update={"term": 5}))
    stage.reconciler.changed()
    with pytest.raises(TimeoutError):
        await stage.running


STALE_SECONDS = 60
FEW_TRIES = 30
"""Maximum number of tries within `STALE_SECONDS`; the sustained rate is at most one per second."""


@in_virtual_time
async def test_a_claim_with_a_stale_response_is_retried_with_backoff():
    stage = Stage()
    stage.store.stale = stage.store.job
    stage.store.edit(rounds=7)
    await stage.started()
    await asyncio.sleep(STALE_SECONDS)
    assert stage.store.tries <= FEW_TRIES
    stage.store.stale = None
    await asyncio.sleep(10)
    assert stage.status.term == 1
    await stage.stop()


@within(playing)
async def test_stale_responses_are_retried_with_backoff(stage):
    """A lagging API server checks writes against the newest version but serves reads from an older one."""
    stage.store.stale = stage.store.job
    stage.store.edit(rounds=7)
    stage.pods.views = READY
    stage.reconciler.wake()
    tries = stage.store.tries
    await asyncio.sleep(STALE_SECONDS)
    assert stage.store.tries - tries <= FEW_TRIES
    stage.store.stale = None
    await asyncio.sleep(10)
    assert stage.status.rounds.total == 7
    assert stage.status.current_round.number == 0


@within(playing)
async def test_a_stale_state_triggers_no_action(stage):
    """A lagging API server returns a status from before the open round."""
    before = stage.store.job
    stage.pods.views = READY
    stage.reconciler.wake()
    await settle()
    assert stage.status.current_round.number == 0
    calls, created = len(stage.programs.calls), len(stage.pods.created)
    stage.store.stale = before
    stage.reconciler.changed("of a watch that is not behind")
    await asyncio.sleep(STALE_SECONDS)
    assert [action.key for action in stage.programs.calls[calls:]] == []
    assert len(stage.pods.created) == created


HOUR_SECONDS = 3600


@pytest.mark.slow
@within(playing, pods=READY)
async def test_competing_operators_settle_to_few_takeovers(stage):
    """Two operators without a shared Lease each see the other's term and back off."""
    begun = stage.status.term
    other = asyncio.create_task(stage.another().run())
    takeovers = []
    for _ in range(3):
        await follow(stage, HOUR_SECONDS)
        takeovers.append(stage.status.term - begun - sum(takeovers))
    other.cancel()
    await asyncio.gather(other, return_exceptions=True)
    assert takeovers[0] <= 12
    assert takeovers[1] <= HOUR_SECONDS / MAX_STAND_DOWN_SECONDS + 1


@pytest.mark.parametrize("before", [None, "ours", "lost"])
@in_virtual_time
async def test_a_job_gets_the_id_of_the_operators_key(before):
    job = a_job().with_status(key_id=before).build()
    async with playing(job=job, platform=replace(CLUSTER, key_id="ours")) as stage:
        await settle()
        assert {status.key_id for status in stage.store.written} == {"ours"}


@in_virtual_time
async def test_a_held_job_keeps_the_key_id_under_which_its_own_operator_takes_it_back():
    job = HELD["state in the pod"][0].with_status(key_id="theirs").build()
    async with playing(job=job, platform=replace(CLUSTER, key_id="ours")) as stage:
        await settle()
        assert stage.store.written[-1].reason == "OtherRelease"
        assert {status.key_id for status in stage.store.written} == {"theirs"}


@pytest.mark.costly
@within(playing, job=FINISHED, platform=replace(CLUSTER, key_id="first"))
async def test_operators_with_different_keys_also_back_off_from_a_finished_job(stage):
    """Otherwise each would answer the other's write at once by writing its own key into the status."""
    stage.platform = replace(CLUSTER, key_id="second")
    written = len(stage.store.written)
    other = asyncio.create_task(stage.another().run())
    await follow(stage, HOUR_SECONDS)
    other.cancel()
    await asyncio.gather(other, return_exceptions=True)
    assert 2 <= len(stage.store.written) - written <= 12


async def follow(stage, seconds):
    """Advance time and notify both operators of each change, as watches do."""
    end = asyncio.get_running_loop().time() + seconds
    while asyncio.get_running_loop().time() < end:
        await asyncio.sleep(1)
        for reconciler in stage.reconcilers:
            reconciler.changed(stage.store.job.metadata.resource_version)


def test_takeover_backoff_resets_after_a_quiet_period():
    takeovers = Takeovers()
    assert [takeovers.stand_down_seconds(at(minute * 60)) for minute in (0, 1, 2, 3, 4)] == [15, 60, 240, 600, 600]
    assert takeovers.stand_down_seconds(at(240 + QUIET_SECONDS + 1)) == STAND_DOWN_SECONDS


@within(playing)
async def test_deleting_the_job_ends_the_loop(stage):
    stage.store.job = None
    stage.store.problems = [StatusConflictError("not found")]
    stage.pods.views = READY
    stage.reconciler.wake()
    await settle()
    assert await stage.running is None


@in_virtual_time
async def test_a_finished_job_is_returned_as_it_is_once_nothing_is_left_to_release():
    stage = Stage(FINISHED, pods=seen().aggregator().ready(0).observed.pods)
    assert await stage.reconciler.run() == FINISHED
    assert stage.store.written == []
    assert [action.pod.index for action in stage.pods.deleted] == [0]


@within(playing, pods=READY)
async def test_cancelling_the_loop_cancels_running_actions(stage):
    assert "open/aggregator-0-0/0/1/1/0" in stage.programs.called()
    stage.running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await stage.running
    assert stage.programs.cancelled == ["open/aggregator-0-0/0/1/1/0"]


@in_virtual_time
async def test_a_pod_is_deleted_after_its_log_is_saved_and_gets_no_call_meanwhile():
    stage, saved = Stage(pods=READY), asyncio.Event()
    leaving = next(view for view in READY if view.role is PodRole.CLIENT)
    stage.reconciler.save_log = lambda _job, _pod: saved.wait()
    deleting = asyncio.create_task(stage.reconciler.perform(APPLIED, DeletePod(pod=leaving)))
    await stage.started()
    called = {call.pod.incarnation for call in stage.programs.calls}
    assert (called, stage.pods.deleted) == ({view.incarnation for view in READY if view is not leaving}, [])
    saved.set()
    await deleting
    assert stage.pods.deleted == [DeletePod(pod=leaving)]
    await stage.stop()
