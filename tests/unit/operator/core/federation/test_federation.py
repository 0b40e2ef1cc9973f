"""Jobs of a federation from their list of sites to their results, with whole programs in virtual time."""

import json
from dataclasses import replace
from functools import cache, partial

import pytest

from fedjob_operator._adapters import hub as _hub
from fedjob_operator._api.resolve import is_secure
from fedjob_operator._api.types import IntentState, Phase
from fedjob_operator._core.state.context import LOCAL
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import JobFile, JobState, Verdict
from tests.support.world import counting
from tests.support.world.federation import SITES, FederationWorld, sha256
from tests.support.world.simulation import Fault, draw_faults, exactly, no_faults
from tests.support.world.whole import CRASHES, WHOLE_RATES
from tests.support.world.world import check_outcome, undisturbed
from tests.unit.operator.core.test_model_check_steps import GROUP, JOB, MASKS, SCHEDULES, STRIDE, counted, setting

pytestmark = pytest.mark.timeout(900)
TRAINER = {"trainer": f"{counting.__name__}:Counting", **GROUP}
SITE_GROUP = {"name": "sites", "external": {"federation": "heart"}, **TRAINER}
PLAIN = JOB.having(clientGroups=[SITE_GROUP])
HASTY = PLAIN.having(
    startupDeadlineSeconds=30, activeDeadlineSeconds=100, evaluation={"modes": ["Clients"], "deadlineSeconds": 30}
).policy(deadlineSeconds=30, maxAttempts=1)
LONG = 200.0
"""Seconds that exceed all the deadlines of `HASTY`, and the lease."""
RESULTS = {JobFile.MODEL, JobFile.REPORT, JobFile.REPORT_JSON}


def world_of(job=PLAIN, seed=0, faults=no_faults, clients=3):
    which = replace(setting("federation", job), num_clients=clients, is_fixed=True, platform=LOCAL)
    return FederationWorld(which, seed, faults=faults)


@cache
def with_pods(rounds, has_masks):
    return undisturbed(setting("pods", counted(3).rounds(rounds).having(privacy=MASKS if has_masks else None)))


def completed(world, rounds=2):
    """Run a job, which has to give the models and metrics of pods, and publish them."""
    outcome = world.run()
    check_outcome(
        world.setting, outcome, with_pods(rounds, is_secure(world.setting.job.spec)), title=str(outcome.faults)
    )
    assert (outcome.status.federation.is_published, outcome.status.federation.message) == (True, None)
    assert world.hub.files.keys() >= RESULTS
    assert sha256(world.hub.files[JobFile.MODEL]) == outcome.status.model.digest
    return outcome


def is_awaiting(status):
    return status.phase is Phase.AWAITING_APPROVAL


def is_training(status):
    return status.current_round and (status.current_round.number, status.current_round.state) == (1, IntentState.OPEN)


def is_evaluating(status):
    return status.current_round and status.current_round.state is IntentState.EVALUATING


def is_starting(status):
    return status.startup is not None


def is_complete(status):
    return status.phase is Phase.COMPLETE


def messages(world):
    return "\n".join(f"{status.phase}: {status.reason}: {status.message}" for status in world.statuses)


def assert_cost_nothing(world):
    assert not any(status.failed_attempts or (status.startup and status.startup.retry_at) for status in world.statuses)


@pytest.mark.costly
@pytest.mark.parametrize("privacy", [None, MASKS], ids=["plain", "masked"])
def test_sites_accept_all_tasks_of_a_job_with_rounded_updates(privacy):
    group = SITE_GROUP | {"trainer": f"{counting.__name__}:Wide"}
    world = world_of(JOB.having(clientGroups=[group], training={"updateType": "Int4"}, privacy=privacy))
    status = world.run().status  # the world compares each task with its site's mandate
    assert (status.phase, status.rounds.committed) == (Phase.COMPLETE, 2)


def test_a_job_gives_the_model_of_pods_and_its_report():
    world = world_of()
    world.code = b"an archive"
    known = completed(world).status.federation
    assert [(site.name, site.verdict) for site in known.sites] == [(name, "Approved") for name in SITES]
    assert (world.hub.digests, known.code) == ({known.analysis}, sha256(world.hub.files[JobFile.CODE]))
    assert world.hub.states == [JobState.ACTIVE, JobState.COMPLETE]
    assert "south" in json.dumps(json.loads(world.hub.files[JobFile.REPORT_JSON]))
    noticed = world.statuses[-1].start_time - max(site.since for site in world.hub.sites.values())
    assert noticed.total_seconds() < 2  # of virtual time


def test_a_job_waits_for_approval_without_pods_deadlines_or_writes():
    world, writes = world_of(HASTY), []
    world.hub.change("north", verdict=Verdict.AWAITING_APPROVAL)
    world.hub.change("south", verdict=Verdict.REFUSED, message="data: no such set")
    world.when(is_awaiting, world.hub.crash, 50)
    for seconds in (10, LONG - 1):
        world.when(is_awaiting, lambda: writes.append(world.store.writes), seconds)
    for name in SITES:
        world.when(is_awaiting, partial(world.hub.change, name, verdict=Verdict.APPROVED), LONG)
    completed(world)
    assert "1 of 3 sites have approved; south: refused (data: no such set); north: not approved yet" in messages(world)
    assert writes[0] == writes[1]
    assert_cost_nothing(world)


@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, MASKS])
@pytest.mark.parametrize("moment", [is_starting, is_training, is_evaluating])
def test_the_absence_of_a_site_costs_nothing(moment, privacy):
    world = world_of(HASTY.having(privacy=privacy))
    world.when(moment, partial(world.hub.change, "east", is_connected=False))
    world.when(moment, partial(world.hub.change, "east", is_connected=True), LONG)
    completed(world)
    assert "east: not connected" in messages(world)
    assert len(world.hub.digests) == 1
    assert_cost_nothing(world)


@pytest.mark.costly
@pytest.mark.parametrize("seconds", [10, pytest.param(LONG, marks=pytest.mark.slow)])
def test_more_rounds_wait_for_a_new_approval(seconds):
    world = world_of(HASTY.policy(onQuorumLoss="Fail"))
    world.when(is_training, partial(world.store.edit, rounds=3), 0.5)
    world.when(is_training, partial(world.hub.change, "east", verdict=Verdict.AWAITING_APPROVAL), 0.5)
    world.when(is_training, partial(world.hub.change, "east", verdict=Verdict.APPROVED), seconds)
    assert completed(world, 3).status.federation.approved_rounds == 3
    assert "AwaitingApproval: 2 of 3 sites have approved; east: not approved" in messages(world)
    assert_cost_nothing(world)


@pytest.mark.slow
def test_fewer_rounds_and_a_restart_of_the_hub_disturb_nothing():
    world = world_of(PLAIN.rounds(9))
    world.when(is_training, partial(world.store.edit, rounds=2))
    world.when(is_training, world.hub.crash)
    assert {record.attempt for record in completed(world).records} == {1}
    assert len(world.hub.digests) == 1
    assert {status.phase for status in world.statuses if status.start_time} == {Phase.RUNNING, Phase.COMPLETE}


@pytest.mark.slow
def test_a_suspended_job_frees_its_sites_and_waits_for_a_place_again():
    world, calls = world_of(HASTY), []
    world.when(is_training, partial(world.store.edit, suspend=True))
    world.when(is_training, partial(world.hub.change, "east", is_busy=True), 5)
    for seconds in (10, LONG - 1):
        world.when(is_training, lambda: calls.append(world.hub.calls), seconds)
    world.when(is_training, partial(world.store.edit, suspend=False), LONG)
    world.when(is_training, partial(world.hub.change, "east", is_busy=False), 2 * LONG)
    assert completed(world).status.suspended_seconds == pytest.approx(2 * LONG, abs=15)
    assert world.hub.states == [JobState.ACTIVE, JobState.PAUSED, JobState.ACTIVE, JobState.COMPLETE]
    assert "east: busy with other jobs" in messages(world)
    assert calls[0] == calls[1]
    assert_cost_nothing(world)


@pytest.mark.parametrize(
    ("moment", "names", "verdict", "reason"),
    [
        (is_awaiting, ["east"], Verdict.REJECTED, Reason.REJECTED_BY_SITE),
        (is_awaiting, SITES, Verdict.REFUSED, Reason.REFUSED_BY_SITE),
        (is_training, ["east"], Verdict.REMOVED, Reason.SITE_REMOVED),
    ],
)
def test_a_job_fails_without_a_needed_site_and_tells_the_others_only_the_reason(moment, names, verdict, reason):
    world = world_of()
    for name in names:
        world.when(moment, partial(world.hub.change, name, verdict=verdict, message="column hiv"))
    status = world.run().status
    assert (status.phase, status.reason, status.federation.is_published) == (Phase.FAILED, reason, True)
    assert f"east: {verdict.lower()} (column hiv)" in status.message
    assert (world.hub.told.state, world.hub.told.message) == (JobState.FAILED, f"{reason}: {reason.description}")


@pytest.mark.parametrize("moment", [is_awaiting, pytest.param(is_training, marks=pytest.mark.slow)])
def test_a_job_does_without_a_site_that_it_does_not_need(moment):
    world = world_of(PLAIN.having(minClients=2, joinWaitSeconds=5000).policy(minReports=2))
    world.when(moment, partial(world.hub.change, "south", verdict=Verdict.REJECTED))
    outcome = world.run()
    assert (outcome.status.phase, outcome.contributors[1:]) == (Phase.COMPLETE, ((0, 2), (0, 2)))
    assert (world.hub.told.analysis.min_sites, world.hub.told.analysis.is_sampled) == (2, True)
    assert "round 1 lacks south;" in {each.reason: each.message for each in outcome.status.warnings}["SiteMissing"]
    assert "south: asked, but in no round of this job" in json.loads(world.hub.files[JobFile.REPORT_JSON])["warnings"]


@pytest.mark.slow
def test_a_run_gives_up_on_an_absent_hub_and_publishes_when_it_is_resumed():
    world, ends = world_of(), []

    def resume(error=None):
        ends.append((error, world.store.status.federation))
        del world.end
        world.drivers.clear()
        world.pods.end_all()
        world.code = b"edited since"
        world.simulation.later(LONG, world._start_operator)

    world.end = resume
    world.when(is_complete, partial(world.hub.crash, LONG))
    completed(world)
    ((error, first),) = ends
    assert (error, first.is_published, len(world.hub.digests)) == (None, None, 1)
    assert "the sites do not have the results" in first.message
    assert "`fedjob resume`" in first.message


@pytest.mark.slow
def test_a_report_that_the_hub_has_dropped_is_sent_again():
    world = world_of()
    world.when(
        lambda status: status.federation and status.federation.has_report, partial(setattr, world.hub, "files", {})
    )
    completed(world)


@pytest.mark.parametrize("kind", [ValueError, pytest.param(_hub.CallError, marks=pytest.mark.slow)])
def test_a_report_that_cannot_be_built_does_not_hold_back_the_model(kind, monkeypatch):
    async def broken(*_):
        raise kind("a damaged log")

    monkeypatch.setattr(_hub, "result_files", broken)
    world = world_of(PLAIN.rounds(1))
    known = world.run().status.federation
    assert (known.is_published, known.has_report, [*world.hub.files]) == (True, False, [JobFile.MODEL])
    assert known.message == "the sites get the model without a report: a damaged log"


@pytest.mark.slow
@pytest.mark.parametrize("schedule", [{"name": "Cosine"}, {"name": "Exponential", "parameters": {"gamma": 0.5}}])
def test_every_task_fits_the_analysis_with_a_schedule_fedprox_partitions_and_pods(schedule):
    job = JOB.having(
        clientGroups=[{"name": "own", "replicas": 2, **TRAINER}, SITE_GROUP],
        data={"name": "digits", "partition": {"scheme": "IID"}},
        strategy={"name": "FedProx", "parameters": {"mu": 0.25}},
        training={"learningRate": 2 / 3, "epochs": 2, "learningRateSchedule": schedule},
    )
    world = world_of(job, clients=5)
    assert is_complete(world.run().status)
    analysis = world.hub.told.analysis
    assert (analysis.other_clients, analysis.min_sites, analysis.config_of("east").data.partition.index) == (2, 3, 4)
    assert len({task.config.learning_rate for task in world.tasks if task.config}) == 2


@pytest.mark.slow
def test_the_initial_model_is_part_of_the_analysis(tmp_path):
    completed(first := world_of())
    (file := tmp_path / "start.safetensors").write_bytes(first.hub.files[JobFile.MODEL])
    world = world_of(PLAIN.having(model={"name": "mlp", "initFrom": {"file": str(file)}}))
    world.init_digest = sha256(file.read_bytes())
    assert is_complete(world.run().status)
    assert world.tasks[0].origin is not None
    assert world.hub.told.analysis.init_from == world.init_digest
    assert len(world.hub.digests) == 1


@pytest.mark.slow
@pytest.mark.parametrize("crash", [*CRASHES, "operator killed at the hub", "hub crashed"])
def test_a_job_survives_a_crash_at_any_step_without_a_new_approval(crash, sampled):
    job = PLAIN.rounds(1).having(privacy=MASKS)
    (first := world_of(job)).run()
    steps = range(first.faults.opportunities[crash] - 1, 0, -1 if "hub" in crash else -STRIDE)
    for number, nth in enumerate(sampled(steps)):
        world = world_of(job, faults=exactly([Fault(crash, nth)]))
        world.shares_machine = number % 2 == 0
        assert completed(world, 1).faults
        assert world.hub.digests == first.hub.digests


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, {"privacy": MASKS}, {"aggregator": {"replicas": 3}}], ids=str)
def test_a_job_survives_random_faults(settings, sampled):
    faults = partial(draw_faults, rates=WHOLE_RATES | {"hub crashed": 0.03, "operator killed at the hub": 0.03})
    worlds = [world_of(PLAIN.having(**settings), seed, faults) for seed in sampled(range(SCHEDULES))]
    assert sum(len(completed(world).faults) for world in worlds)
    assert {len(world.hub.digests) for world in worlds} == {1}
