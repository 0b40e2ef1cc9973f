"""Model check of workers that share their clients, with whole programs in virtual time."""

from dataclasses import replace
from itertools import cycle

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.observed import PodRole
from tests.support.world import sharing
from tests.support.world.sharing import SharingWorld
from tests.support.world.simulation import late_requests, no_faults
from tests.support.world.whole import CRASHES
from tests.support.world.world import check, check_outcome, undisturbed
from tests.unit.operator.core.test_model_check_steps import (
    GROUP,
    JOB,
    SCHEDULES,
    STRIDE,
    many_crashes,
    setting,
    single_crashes,
)

pytestmark = pytest.mark.timeout(900)  # the number of steps is limited; a timeout would look like a job that hangs


def eight_clients(*, stateless=True, policy=None, **group):
    job = JOB.clients(
        8, clientsPerPod=3, trainer=f"{sharing.__name__}:Forgetting", stateless=stateless, **GROUP | group
    )
    job = job.rounds(2).having(minClients=2, strategy={"name": "FedAvg", "weighting": "Uniform"}).policy(**policy or {})
    return replace(setting("shared clients", job), world=SharingWorld)


SHARED = eight_clients()


@pytest.fixture(scope="module")
def fixed():
    """Return the outcome without sharing."""
    return undisturbed(eight_clients(stateless=False))


class Struck(SharingWorld):
    """Kills a program some seconds after round 1 was dealt."""

    def __init__(self, which, role, index, seconds):
        super().__init__(which, 0, faults=no_faults)
        self._victim, self._seconds = (role, index), seconds

    def _written(self, before, after):
        had_deal = bool(self.deals)
        super()._written(before, after)
        if self.deals and not had_deal:
            self.simulation.later(self._seconds, self._kill)

    def _kill(self):
        role, index = self._victim
        self.pods.kill(next(view for view in self.pods.running(role) if view.index == index))


@pytest.mark.costly
def test_sharing_keeps_the_digests_and_trains_each_client_once(fixed):
    world = SharingWorld(SHARED, 0, faults=no_faults)
    check_outcome(SHARED, world.run(), fixed, title="undisturbed")
    assert [sorted(deal) for deal in world.deals.values()] == [[0, 3, 6], [0, 3, 6]]
    assert set(world.times_trained.values()) == {1}


@pytest.mark.costly
def test_after_a_restart_of_the_aggregator_no_client_trains_again(fixed):
    world = Struck(SHARED, PodRole.AGGREGATOR, 0, seconds=2.0)
    outcome = world.run()
    check_outcome(SHARED, outcome, fixed, title="restart")
    assert outcome.records[1].attempt == 2
    assert set(world.times_trained.values()) == {1}


@pytest.mark.costly
def test_a_lost_worker_costs_no_client_of_another():
    world = Struck(eight_clients(backoffLimit=0, policy={"minReports": 2}), PodRole.CLIENT, 6, seconds=0.2)
    outcome = world.run()
    assert (outcome.status.phase, world.recalls) == (Phase.COMPLETE, 1)
    assert (outcome.records[1].attempt, outcome.contributors[1]) == (1, (0, 1, 2, 3, 4, 5))
    assert not outcome.status.clients.overdue


@pytest.mark.costly
def test_the_clients_of_a_lost_worker_count_if_they_are_guests_elsewhere():
    world = Struck(eight_clients(backoffLimit=0, policy={"minReports": 2}), PodRole.CLIENT, 0, seconds=0.2)
    outcome = world.run()
    guests = {client for clients in next(iter(world.deals.values())).values() for client in clients}
    assert set(outcome.contributors[1]) >= guests & {0, 1, 2} != set()


@pytest.mark.costly
def test_a_job_survives_a_schedule_of_crashes(fixed):
    assert check(SHARED, 1, fixed, faults=many_crashes).faults


@pytest.mark.slow
def test_a_job_survives_random_faults(fixed):
    kinds = cycle((SHARED.faults, many_crashes, SHARED.faults, late_requests))
    outcomes = [check(SHARED, seed, fixed, faults=next(kinds)) for seed in range(2, 2 + SCHEDULES)]
    assert any(outcome.faults for outcome in outcomes)


@pytest.mark.slow
@pytest.mark.parametrize("crash", CRASHES)
def test_a_job_survives_a_crash_at_any_step(crash, fixed, sampled):
    for faults in sampled(single_crashes(SHARED, crash, STRIDE)):
        assert check(SHARED, 0, fixed, faults=faults).faults
