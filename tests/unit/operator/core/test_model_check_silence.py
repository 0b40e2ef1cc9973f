"""Model check of frozen clients: whole programs in virtual time, with the real time limits."""

from dataclasses import replace
from functools import cache
from random import Random

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps import secure_sums
from fedjob_operator._core.steps.progress import PROGRESS_SECONDS
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.reasons import Reason
from tests.support.world.freezing import Freeze, FreezingWorld
from tests.support.world.simulation import no_faults
from tests.support.world.world import undisturbed
from tests.unit.operator.core.test_model_check_steps import (
    COLUMNS,
    MASKS,
    SCHEDULES,
    counted,
    many_crashes,
    setting,
    study,
)

pytestmark = pytest.mark.timeout(900)
VICTIM = 2
LEAVE_OUT = {"onSilence": "LeaveOut", "minReports": 3, "deadlineSeconds": 3600}
SEALED = "it is in a sealed sum"


def four_sites(folder):
    job = study(folder)
    return job.having(clientGroups=[group | {"clientsPerPod": 1} for group in job.spec["clientGroups"]])


JOBS = {
    "masks": lambda _: counted(4).policy(**LEAVE_OUT).having(privacy=MASKS),
    "plain": lambda _: counted(4).policy(**LEAVE_OUT),
    "masked hosts": lambda _: counted(8, 2).policy(**LEAVE_OUT).having(privacy=MASKS),
    "sampled": lambda _: counted(4).policy(onSilence="LeaveOut", clientsPerRound=3, maxAttempts=1, onQuorumLoss="Fail"),
    "turns": lambda _: counted(4).policy(**LEAVE_OUT).having(clientPods="PerRound"),
    "survey": lambda folder: four_sites(folder).policy(**LEAVE_OUT),
    "masked survey": lambda folder: four_sites(folder).policy(**LEAVE_OUT).having(privacy=MASKS | {"columns": COLUMNS}),
    "waiting": lambda _: counted(4).policy(minReports=3, deadlineSeconds=3600).having(privacy=MASKS),
    "too few reports": lambda _: counted(4, 2).policy(**LEAVE_OUT),
    "too few parties": lambda _: counted(6, 2).policy(**LEAVE_OUT).having(privacy=MASKS),
}


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tables")

    @cache
    def prepare(name):
        which = replace(setting(name, JOBS[name](folder)), world=FreezingWorld)
        return which, undisturbed(which)

    return prepare


def played(which, freeze, world=FreezingWorld):
    world = world(which, 0, faults=no_faults, freeze=freeze)
    outcome = world.run()
    assert outcome.status.phase is Phase.COMPLETE, (freeze, outcome.status.message)
    return world, outcome


def has_waited(world):
    return world.write_times[-1] >= world.frozen_at + Freeze(client=VICTIM).seconds


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "after"),
    [
        ("masks", routes.STEP_PATH),
        ("masks", f"/ready/{VICTIM}"),
        ("masks", f"/masked/{VICTIM}"),
        ("plain", "/v1/models/0"),
    ],
    ids=["before its upload", "before the roster", "before the seal", "without masks"],
)
def test_a_frozen_party_is_named_within_two_minutes_and_left_out(name, after, prepared):
    world, outcome = played(prepared(name)[0], Freeze(client=VICTIM, after=after))
    [(entry, seconds)] = world.named.items()
    assert entry.left_out
    assert seconds < 120
    assert not has_waited(world)
    assert set(outcome.contributors[1:]) == {(0, 1, 3)}
    for record in outcome.records[1:]:
        assert [(failure.client, failure.reason) for failure in record.failed] == [(VICTIM, Reason.CLIENT_SILENT)]
        assert record.metrics
    assert {record.attempt for record in outcome.records[2:]} == {1}
    assert [warning.round for warning in outcome.status.warnings if warning.reason == "ClientLeftOut"] == [1]


@pytest.mark.slow
def test_without_the_roll_call_a_party_that_froze_after_its_upload_would_hold_the_job(prepared, monkeypatch):
    monkeypatch.setattr(secure_sums, "_call_roll", lambda *_: None)
    world, _ = played(prepared("masks")[0], Freeze(client=VICTIM, after=f"/masked/{VICTIM}"))
    assert has_waited(world)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "freeze", "explanation"),
    [
        ("masks", Freeze(client=VICTIM, after=routes.INFO_PATH), SEALED),
        ("waiting", Freeze(client=VICTIM, after=routes.STEP_PATH), "onSilence: LeaveOut"),
        ("too few reports", Freeze(client=VICTIM, after=routes.STEP_PATH), "2 clients would remain, and spec.round"),
        ("too few parties", Freeze(client=VICTIM, after=routes.STEP_PATH), "2 parties would remain, and minParties"),
    ],
    ids=["after the seal", "not asked for", "minReports", "minParties"],
)
def test_a_party_that_may_not_be_left_out_is_named_and_awaited_without_writes(name, freeze, explanation, prepared):
    which, baseline = prepared(name)
    world, outcome = played(which, freeze)
    (entry, seconds), *_ = world.named.items()
    assert not entry.left_out
    assert explanation in entry.message
    assert seconds < 120
    assert outcome.chain == baseline.chain
    waiting = [at for at in world.write_times if seconds < at - world.frozen_at < freeze.seconds]
    assert len(waiting) <= (0 if explanation == SEALED else freeze.seconds / PROGRESS_SECONDS)  # as in any open round


@pytest.mark.costly
def test_a_party_that_holds_its_interpreter_is_awaited_and_never_named(prepared):
    which, baseline = prepared("masks")
    world, outcome = played(which, Freeze(client=VICTIM, after=routes.STEP_PATH, is_busy=True))
    assert has_waited(world)
    assert outcome.chain == baseline.chain


@pytest.mark.costly
def test_the_next_in_rank_replaces_a_silent_participant_without_a_failed_attempt(prepared):
    which, baseline = prepared("sampled")
    victim = baseline.contributors[1][-1]
    world, outcome = played(which, Freeze(client=victim, after=routes.STEP_PATH))
    assert not has_waited(world)
    assert set(outcome.contributors[1:]) == {tuple(index for index in range(4) if index != victim)}
    assert "ClientLeftOut" in [warning.reason for warning in outcome.status.warnings]


class Disturbed(FreezingWorld):
    """Has an outage, a little after the client has begun to stand still."""

    outage = None

    def _sent(self, index, path):
        was_running = self.frozen_at is None
        super()._sent(index, path)
        if was_running and self.frozen_at is not None:
            self.shares_machine = False
            self.simulation.later(self.after_seconds, lambda: self.outage(self))


def operator_killed(world):
    world.drivers[0].kill()


def aggregator_killed(world):
    world.pods.kill(*world.pods.running(PodRole.AGGREGATOR))


def aggregator_cut_off(world):
    world.pods.freeze(*world.pods.running(PodRole.AGGREGATOR), 200.0)


def disturbed(outage, after_seconds):
    return type("Disturbed", (Disturbed,), {"outage": staticmethod(outage), "after_seconds": after_seconds})


@pytest.mark.slow_except("aggregator_cut_off")
@pytest.mark.costly
@pytest.mark.parametrize("outage", [operator_killed, aggregator_killed, aggregator_cut_off])
def test_an_outage_does_not_make_a_busy_party_silent(outage, prepared):
    which, baseline = prepared("plain")
    busy = Freeze(client=VICTIM, after="/v1/models/0", is_busy=True)
    world, outcome = played(which, busy, disturbed(outage, 30.0))
    assert not world.named
    assert outcome.contributors[-1] == baseline.contributors[-1]


@pytest.mark.slow_except("aggregator_killed")
@pytest.mark.costly
@pytest.mark.parametrize("outage", [operator_killed, aggregator_killed])
def test_a_party_stays_named_through_a_restart(outage, prepared):
    which, _ = prepared("too few reports")
    world = disturbed(outage, 150.0)(which, 0, faults=no_faults, freeze=Freeze(client=VICTIM, after=routes.STEP_PATH))
    seen, written = [], world.store._written

    def note(before, after):
        written(before, after)
        if world.named and world.simulation.seconds < world.frozen_at + 600:
            seen.append(after.clients.silent)

    world.store._written = note
    assert world.run().status.phase is Phase.COMPLETE
    assert len(set(seen)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ["masks", "plain", "masked hosts", "turns", "survey", "masked survey"])
def test_only_a_seal_makes_a_job_wait_for_a_party_that_freezes_at_any_moment(name, prepared, sampled):
    which, _ = prepared(name)
    counting, _ = played(which, Freeze(client=VICTIM, nth=0))
    left_out = 0
    for nth in sampled(range(1, min(counting.messages, 22))):
        world, _ = played(which, Freeze(client=VICTIM, nth=nth))
        if has_waited(world):
            assert any(SEALED in entry.message for entry in world.named), (nth, world.named)
        left_out += any(entry.left_out for entry in world.named)
    assert left_out


@pytest.mark.slow
@pytest.mark.parametrize("name", ["masks", "plain", "masked hosts", "masked survey"])
def test_a_job_survives_crashes_while_a_party_is_frozen(name, prepared, sampled):
    which, baseline = prepared(name)
    for seed in sampled(range(SCHEDULES)):
        rng = Random(seed)
        freeze = Freeze(client=VICTIM, nth=rng.randint(1, 18), seconds=rng.uniform(50, 200))
        world = FreezingWorld(which, seed, faults=many_crashes, freeze=freeze)
        outcome = world.run()
        assert outcome.status.phase is Phase.COMPLETE, (seed, outcome.status.message)
        assert len(outcome.records) == len(baseline.records)
        if (outcome.contributors[1:], outcome.records[0].survey) == (
            baseline.contributors[1:],
            baseline.records[0].survey,
        ):
            assert outcome.chain == baseline.chain
