"""Jobs whose sites wait for their training pods, with whole programs in virtual time."""

from functools import partial

import pytest

from fedjob_operator._adapters.kube.events import changes
from fedjob_operator._api.types import Phase
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import PodWait, Verdict
from tests.support.builders import digest_of
from tests.support.world import world as worlds
from tests.unit.operator.core.federation.test_federation import (
    HASTY,
    LONG,
    PLAIN,
    assert_cost_nothing,
    completed,
    is_awaiting,
    is_starting,
    is_training,
    messages,
    world_of,
)
from tests.unit.operator.core.test_model_check_steps import MASKS

pytestmark = pytest.mark.timeout(900)
STRICT = HASTY.policy(onQuorumLoss="Fail")
SPARING = HASTY.having(minClients=2, joinWaitSeconds=5, activeDeadlineSeconds=None).policy(minReports=2)


def is_held_up(status):
    return status.federation and status.federation.held_up_since


def is_evaluating(status):
    return status.current_round and (status.current_round.number, status.current_round.state) == (1, "Evaluating")


def lacking(world, name, wait=PodWait.GPU, *, since, seconds):
    """Let a site get no new pod for some time."""
    world.when(since, partial(world.hub.change, name, lacks=wait))
    world.when(since, partial(world.hub.change, name, lacks=None), seconds)


def lacking_for(world, name, is_step, seconds):
    """Let a site get no pod for the first task of a kind."""
    perform, site = world.perform, world.hub.sites[name]
    seen = []

    async def watched(action):
        task = getattr(action, "task", None)
        if not seen and getattr(task, "clients", None) == (world._indices[name],) and is_step(task):
            seen.append(task)
            site.lacks = PodWait.GPU
            world.simulation.later(seconds, partial(world.hub.change, name, lacks=None))
        return await perform(action)

    world.perform = watched


def initial_model(task):
    return task.destination and task.round == 0


def training(task):
    return task.destination and task.round == 1


def evaluation(task):
    return not task.destination and task.round == 1


def columns(world):
    return {(status.reason, status.summary.waiting) for status in world.statuses if status.summary}


def warnings(world):
    pairs = zip(world.statuses[1:], world.statuses, strict=False)
    return [change.reason for after, before in pairs for change in changes(after, before) if change.is_warning]


@pytest.mark.costly
@pytest.mark.parametrize("privacy", [None, pytest.param(MASKS, marks=pytest.mark.slow)])
def test_waiting_for_the_first_pod_costs_no_attempt_at_starting(privacy):
    world, idle = world_of(STRICT.having(privacy=privacy)), []
    lacking(world, "east", PodWait.QUEUE, since=is_starting, seconds=LONG)
    for seconds in (60, LONG - 1):
        world.when(is_starting, lambda: idle.append((world.store.writes, world.pods.any_exists())), seconds)
    completed(world)
    assert "Starting: WaitingAtSite: 3 of 3 sites have approved; east: its training pod waits in" in messages(world)
    assert (Reason.WAITING_AT_SITE, "east: Queue") in columns(world)
    assert idle[0] == idle[1] == (idle[0][0], False)
    assert_cost_nothing(world)


@pytest.mark.costly
@pytest.mark.parametrize("privacy", [None, pytest.param(MASKS, marks=pytest.mark.slow)])
@pytest.mark.parametrize("step", [initial_model, training, evaluation])
def test_waiting_for_a_later_pod_costs_neither_attempts_nor_deadlines(step, privacy):
    world = world_of(STRICT.having(privacy=privacy))
    lacking_for(world, "north", step, LONG)
    status = completed(world).status
    assert (Reason.WAITING_AT_SITE, "north: GPU") in columns(world)
    assert "; north: its training pod waits for a GPU" in messages(world)
    assert status.suspended_seconds == pytest.approx(LONG, abs=5)
    assert (status.summary.waiting, status.federation.held_up_since) == (None, None)
    assert {Reason.WAITING_AT_SITE, "RoundRetried"}.isdisjoint(warnings(world))
    assert_cost_nothing(world)


@pytest.mark.matrix
@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, MASKS])
@pytest.mark.parametrize("step", [None, training, evaluation])
def test_hours_of_waiting_need_no_status_writes(step, privacy, monkeypatch):
    monkeypatch.setattr(worlds, "MAX_STEPS", 1_000_000)
    world, writes, hours = world_of(STRICT.having(privacy=privacy)), [], 2 * 3600
    if step:
        lacking_for(world, "north", step, hours)
    else:
        lacking(world, "north", since=is_starting, seconds=hours)
    for seconds in (LONG, hours - LONG):
        world.when(is_starting, lambda: writes.append(world.store.writes), seconds)
    completed(world)
    assert writes[0] == writes[1]
    assert_cost_nothing(world)


def test_a_short_wait_costs_no_attempt_and_gives_no_event():
    world = world_of(STRICT)
    lacking_for(world, "north", training, 10)
    assert {record.attempt for record in completed(world).records} == {1}
    assert (Reason.ROUND_IN_PROGRESS, "north: GPU") in columns(world)
    assert Reason.WAITING_AT_SITE not in {status.reason for status in world.statuses}


@pytest.mark.costly
@pytest.mark.parametrize("step", [training, evaluation])
def test_a_step_has_its_whole_deadline_after_a_wait(step):
    world = world_of(STRICT)
    lacking_for(world, "north", step, 25)
    world.when(is_held_up, partial(world.hub.change, "north", slowed_by=20))
    completed(world)
    assert_cost_nothing(world)


def test_a_trainer_that_hangs_after_a_wait_still_fails_the_job():
    world = world_of(STRICT)
    lacking_for(world, "north", training, 40)
    world.when(is_held_up, partial(world.hub.change, "north", slowed_by=5000))
    status = world.run().status
    assert (status.phase, status.reason) == (Phase.FAILED, Reason.QUORUM_LOST)


@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, MASKS])
def test_sites_that_never_have_a_gpu_at_the_same_time_finish_their_round(privacy):
    world = world_of(STRICT.having(privacy=privacy))
    lacking_for(world, "north", training, LONG)
    lacking_for(world, "east", training, 2 * LONG)
    # North gives its GPU back once it has trained, and gets none until the round is over.
    world.when(is_training, partial(world.hub.change, "north", lacks=PodWait.GPU), 1.5 * LONG)
    world.when(is_evaluating, partial(world.hub.change, "north", lacks=None))
    completed(world)
    assert_cost_nothing(world)


@pytest.mark.matrix
@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, MASKS])
@pytest.mark.parametrize("lost", ["operator", "aggregator", "hub", "agent"])
def test_a_wait_outlasts_a_crash(lost, privacy):
    world = world_of(HASTY.having(privacy=privacy))
    world.shares_machine = False
    lacking_for(world, "north", training, LONG)

    def restart_agent():
        world.hub.change("north", is_connected=False)
        world.hub.change("north", is_connected=True)

    crash = {
        "operator": lambda: world.drivers[0].kill(),  # noqa: PLW0108 - it starts later
        "aggregator": lambda: world.pods.kill(*world.pods.running(worlds.PodRole.AGGREGATOR)),
        "hub": world.hub.crash,
        "agent": restart_agent,
    }
    world.when(is_training, crash[lost], 50)
    assert completed(world).status.suspended_seconds == pytest.approx(LONG, abs=35)
    assert_cost_nothing(world)


@pytest.mark.slow
def test_a_suspension_during_a_wait_counts_once():
    world = world_of(STRICT)
    lacking_for(world, "north", training, 2 * LONG)
    world.when(is_training, partial(world.store.edit, suspend=True), 50)
    world.when(is_training, partial(world.store.edit, suspend=False), LONG)
    assert completed(world).status.suspended_seconds == pytest.approx(2 * LONG, abs=15)
    assert_cost_nothing(world)


@pytest.mark.costly
@pytest.mark.parametrize("step", [None, training])
def test_a_job_goes_on_without_a_waiting_site_that_it_does_not_need(step):
    world = world_of(SPARING.rounds(1))
    if step:
        lacking_for(world, "east", step, 5000)
    else:
        world.hub.change("east", lacks=PodWait.GPU)
    outcome = world.run()
    assert (outcome.status.phase, outcome.contributors[1:]) == (Phase.COMPLETE, ((0, 1),))
    assert "east: GPU" in {waiting for _, waiting in columns(world)}
    assert not any(status.federation.held_up_since for status in world.statuses if status.federation)
    assert_cost_nothing(world)


@pytest.mark.costly
def test_a_long_join_wait_for_a_queued_site_costs_no_attempt_at_starting():
    world = world_of(SPARING.having(joinWaitSeconds=5000))
    lacking(world, "east", since=is_starting, seconds=LONG)
    completed(world)
    assert_cost_nothing(world)


def test_the_columns_name_a_site_that_has_not_approved():
    world = world_of(PLAIN.rounds(1))
    world.hub.change("north", verdict=Verdict.AWAITING_APPROVAL)
    world.hub.change("south", is_connected=False)
    world.when(is_awaiting, partial(world.hub.change, "north", verdict=Verdict.APPROVED), 20)
    world.when(is_awaiting, partial(world.hub.change, "south", is_connected=True), 20)
    completed(world, 1)
    assert (Reason.AWAITING_APPROVAL, "north: Approval; south: Connection") in columns(world)


def test_another_image_needs_a_new_approval():
    world = world_of(PLAIN.rounds(1))
    (group,) = world.setting.job.spec.client_groups
    image = f"team/unet@{digest_of('image')}"
    world.when(is_starting, partial(world.store.edit, client_groups=(group.model_copy(update={"image": image}),)))
    completed(world, 1)
    assert (len(world.hub.digests), world.hub.told.analysis.image) == (2, image)
