"""The loop on a cluster: it detects edits, recognizes its own writes and outlives the job."""

import asyncio
from dataclasses import replace
from functools import partial

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._performer import RECHECK_SECONDS
from fedjob_operator._ports import StoreUnavailableError, UnreadableJobError
from fedjob_operator._reconcile import RESYNC_SECONDS
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import CLUSTER, EPOCH, a_job, seen
from tests.support.virtual_time import settle
from tests.unit.operator.test_reconcile_loop import READY
from tests.unit.operator.test_reconcile_loop import playing as playing_here
from tests.unit.operator.virtual import within

playing = partial(playing_here, platform=CLUSTER)


@within(playing)
async def test_watch_events_for_our_own_writes_cause_no_read(stage):
    stage.pods.views = READY
    stage.reconciler.wake()
    await settle()
    for version in range(int(stage.version()) + 1):
        stage.reconciler.changed(str(version or 1))
        await settle()
    assert stage.store.reads == 1


@within(playing)
async def test_several_edits_at_once_cost_one_read(stage):
    for rounds in (3, 4, 5):
        stage.store.edit(rounds=rounds)
        stage.reconciler.changed(stage.version())
    await settle()
    assert stage.store.reads == 2
    assert stage.status.rounds.total == 5


@pytest.mark.costly
@within(playing)
async def test_wake_ups_cost_no_read_and_no_write(stage):
    await asyncio.sleep(2 * CLUSTER.progress_seconds)
    written = len(stage.store.written)
    for _ in range(50):
        stage.reconciler.wake()
        await settle()
    await asyncio.sleep(300)
    assert (stage.store.reads, len(stage.store.written)) == (1, written)


@within(playing)
async def test_an_edit_that_could_not_be_read_is_read_later(stage):
    stage.store.edit(rounds=7)
    stage.store.read_problems = [StoreUnavailableError("no route")] * 3
    stage.reconciler.changed(stage.version())
    await asyncio.sleep(10)
    assert stage.status.rounds.total == 7


# Jobs that cannot be read


@within(playing)
async def test_an_unparsable_job_is_left_alone_until_it_is_fixed(stage):
    stage.pods.views = READY
    stage.store.edit(rounds=7)
    stage.store.read_problems = [UnreadableJobError("spec.rounds: is no number")] * 2
    stage.reconciler.changed(stage.version())
    await settle()
    reads, calls = stage.store.reads, len(stage.programs.calls)
    stage.reconciler.wake()
    await asyncio.sleep(30)
    assert (stage.store.reads, len(stage.programs.calls)) == (reads, calls)
    stage.reconciler.changed("a version with which it is still wrong")
    await settle()
    assert stage.store.reads == reads + 1
    stage.reconciler.changed(stage.version())
    await settle()
    assert stage.status.rounds.total == 7


def misspelt(stage):
    stage.store.read_problems = [UnreadableJobError("spec.rounds: is no number")]


@within(playing, prepare=misspelt)
async def test_a_missed_fix_is_detected(stage):
    assert stage.store.written == []
    await asyncio.sleep(RESYNC_SECONDS + 1)
    assert stage.status.term == 1


# Pods are checked


@within(playing)
async def test_pods_are_checked_as_they_will_be_once_the_job_is_accepted(stage):
    (checked,) = stage.pods.checked
    assert [entry.group for entry in checked.status.layout] == ["clients"]
    assert checked.status.images == CLUSTER.images.model_copy(update={"client_gpu": CLUSTER.images.client})


def refused(stage):
    stage.pods.pod_problem = "no service account"


@within(playing, prepare=refused)
async def test_rejected_pods_are_rechecked_periodically(stage):
    await asyncio.sleep(RECHECK_SECONDS * 10 + 1)
    assert 9 <= len(stage.pods.checked) <= 12
    assert stage.status.reason == Reason.INVALID_POD_TEMPLATE
    stage.pods.pod_problem = None
    await asyncio.sleep(RECHECK_SECONDS + 1)
    assert stage.status.phase is Phase.STARTING


# Finished jobs


def over(**spec):
    job = a_job().having(**spec).committed(2)
    ended = finish(job.status, failed=False, reason=Reason.ROUNDS_COMPLETED, message="done", now=EPOCH)
    return replace(job, status=ended).build()


@within(playing, job=over(), pods=seen().aggregator(committed=2).observed.pods)
async def test_the_loop_outlives_its_job(stage):
    await asyncio.sleep(500)
    assert not stage.running.done()
    stage.pods.views = ()
    stage.reconciler.wake()
    await settle()
    assert [action.role for action in stage.pods.created] == [PodRole.AGGREGATOR]


@within(playing, job=over(), pods=seen().aggregator(committed=2).observed.pods)
async def test_a_finished_job_costs_nothing(stage):
    await asyncio.sleep(601)
    assert [action.pod.role for action in stage.pods.deleted] == [PodRole.AGGREGATOR]
    stage.pods.views = ()
    await asyncio.sleep(60)
    written, reads = len(stage.store.written), stage.store.reads
    await asyncio.sleep(3600)
    assert (len(stage.store.written), stage.store.reads) == (written, reads)


# Writes that can wait


@within(playing, pods=READY)
async def test_counter_updates_are_delayed_and_important_changes_are_written_at_once(stage):
    view = seen().round(0, reported=[]).view
    stage.programs.answer("open/aggregator-0-0/0/1/1/0", view)
    await settle()
    written = len(stage.store.written)
    done = view.model_copy(update={"reported": [0]})
    stage.programs.answer("watch/aggregator-0-0/0/1", done)
    await settle()
    assert (stage.status.current_round.reported, len(stage.store.written)) == (0, written)
    await asyncio.sleep(CLUSTER.progress_seconds)
    await settle()  # timers of one instant have no order
    assert (stage.status.current_round.reported, len(stage.store.written)) == (1, written + 1)
    over = seen().aggregator().round(0, RoundState.EVALUATED, reported=[0]).view
    stage.programs.answer("watch/aggregator-0-0/0/1", over)
    await settle()
    assert stage.status.current_round.number == 1
