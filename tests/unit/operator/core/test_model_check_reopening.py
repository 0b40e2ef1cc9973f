"""The model check of a job that ends and goes on: whatever crashes, its models are those of one that never stopped."""

from dataclasses import replace

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.conditions import TERMINAL, TRANSITIONS
from tests.support.world.simulation import no_faults
from tests.support.world.whole import WholeWorld
from tests.support.world.world import World, check, undisturbed
from tests.unit.operator.core import test_model_check_steps as steps
from tests.unit.operator.core.test_model_check import CLUSTER, setting, unclaimed

ROUNDS = 3


class GoingOn:
    """A user who adds a round, and lifts the deadline, whenever the job has ended."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.shares_machine = False
        self.ends = []

    def _is_done(self):
        return self.store.status.phase is Phase.COMPLETE and self.store.status.rounds.committed == ROUNDS

    def _written(self, before, after):
        if before.phase in TERMINAL:
            assert after.phase is before.phase or after.phase in TRANSITIONS[before.phase]
            before = before.model_copy(update={"phase": Phase.STARTING})
            if after.phase in TERMINAL:
                return
        super()._written(before, after)
        if after.phase in TERMINAL and not self._is_done():
            self.ends.append(after.reason)
            self.simulation.soon(self._edit, most=2.0)

    def _edit(self):
        rounds = min(self.store.read().spec.rounds + 1, ROUNDS)
        self.store.edit(rounds=rounds, active_deadline_seconds=None)

    def end(self, error=None):
        if error or self._is_done():
            super().end(error)
            return
        while self.drivers:  # the loop of this platform returns once its job is finished
            self.drivers.pop().alive = False
        self.simulation.later(3.0, self._start_operator)


class PlainWorld(GoingOn, World):
    pass


class ProgramsWorld(GoingOn, WholeWorld):
    pass


SETTINGS = {
    "sampled": setting("sampled", unclaimed().clients(4).policy(clientsPerRound=2).evaluated(periodRounds=3)),
    "standbys": setting("standbys", unclaimed().clients(2).having(aggregator={"replicas": 3})),
    "memory": steps.setting("memory", steps.remembered(3, 1, clientsPerRound=2)),
    "masked": steps.setting("masked", steps.counted(3).having(privacy=steps.MASKS)),
}


def going_on(name, **fields):
    which = SETTINGS[name]
    world = ProgramsWorld if which.world else PlainWorld
    job = which.job.model_copy(update={"spec": which.job.spec.model_copy(update=fields)})
    return replace(which, job=job, platform=CLUSTER, world=world)


@pytest.mark.costly
@pytest.mark.parametrize("schedules", [1, pytest.param(12, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", SETTINGS)
def test_rounds_that_are_added_one_by_one_give_the_same_models(name, schedules, sampled):
    baseline = undisturbed(going_on(name, rounds=ROUNDS))
    for seed in sampled(range(schedules)):
        check(going_on(name, rounds=1), seed, baseline)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["sampled", "masked"])
def test_a_job_may_fail_at_any_moment(name, sampled):
    baseline = undisturbed(going_on(name, rounds=ROUNDS))
    ends = []
    for seed in sampled(range(8)):
        which = going_on(name, rounds=ROUNDS, active_deadline_seconds=1 + seed % 4)
        world = which.world(which, seed, faults=no_faults)
        outcome = world.run()
        assert (outcome.status.phase, outcome.chain) == (Phase.COMPLETE, baseline.chain)
        ends += world.ends
    assert set(ends) == {"ActiveDeadlineExceeded"}
