"""Status write budget: slightly more than one write per round, regardless of activity."""

from typing import Final

import pytest

from fedjob_operator._core.state.context import Platform
from tests.support.builders import CLUSTER, a_job
from tests.support.world.clients import Behaviour
from tests.support.world.simulation import no_faults
from tests.support.world.world import Setting, World

ROUNDS: Final = 10
PLATFORM: Final = Platform(images=CLUSTER.images)


def writes(seed, *, num_clients=3, platform=PLATFORM, **behaviour):
    job = a_job().with_status(term=0).rounds(ROUNDS).clients(num_clients).evaluated().objective().build()
    setting = Setting(
        name="budget", job=job, num_clients=num_clients, behaviour=Behaviour(**behaviour), platform=platform
    )
    world = World(setting, seed, faults=no_faults)
    outcome = world.run()
    assert outcome.finished
    assert outcome.status.rounds.committed == ROUNDS
    return world.store.writes


@pytest.mark.parametrize("seed", range(10))
def test_an_undisturbed_job_writes_one_status_per_round_and_a_few_more(seed):
    """Claim, acceptance, start, end, and states that outlast the write delay; the initial model counts as a round."""
    assert writes(seed) <= (ROUNDS + 1) + 5


def test_many_clients_need_no_more_writes():
    assert writes(1, num_clients=20) <= (ROUNDS + 1) + 5


def test_long_rounds_show_their_progress_a_few_times():
    """Evaluations of 10 s on average are shown, each in one write."""
    few = writes(2, evaluate_seconds=20.0)
    assert ROUNDS + 1 < few <= 2 * (ROUNDS + 1) + 6


def test_without_throttling_every_step_would_be_written():
    hasty = Platform(images=CLUSTER.images, progress_seconds=0.0)
    assert writes(3, platform=hasty) > 2 * ROUNDS
