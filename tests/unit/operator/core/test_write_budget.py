"""Status write budget: slightly more than one write per round, regardless of activity."""

from itertools import pairwise
from typing import Final

import pytest

from fedjob_operator._api.types import IntentState
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.steps import progress
from tests.support.builders import CLUSTER, a_job
from tests.support.world.clients import Behaviour
from tests.support.world.driver import Store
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


@pytest.mark.slow_except("0", "1", "2")
@pytest.mark.costly
@pytest.mark.parametrize("seed", range(10))
def test_an_undisturbed_job_writes_one_status_per_round_and_a_few_more(seed):
    """Claim, acceptance, start, end, and states that outlast the write delay; the initial model counts as a round."""
    assert writes(seed) <= (ROUNDS + 1) + 5


@pytest.mark.costly
def test_many_clients_need_no_more_writes():
    assert writes(1, num_clients=20) <= (ROUNDS + 1) + 5


def test_long_rounds_show_their_progress_a_few_times():
    """Evaluations of 10 s on average are shown, each in one write."""
    few = writes(2, evaluate_seconds=20.0)
    assert ROUNDS + 1 < few <= 2 * (ROUNDS + 1) + 6


def test_without_throttling_every_step_would_be_written():
    hasty = Platform(images=CLUSTER.images, progress_seconds=0.0)
    assert writes(3, platform=hasty) > 2 * ROUNDS


def written(seed, **behaviour):
    """Return each status of a job of two rounds, and the chain of its models."""
    statuses = []

    class Recording(Store):
        def write(self, job, status):
            statuses.append(status)
            return super().write(job, status)

    job = a_job().with_status(term=0).rounds(2).clients(3).evaluated().build()
    behaviour = Behaviour(**behaviour)
    setting = Setting(name="progress", job=job, num_clients=3, behaviour=behaviour, platform=PLATFORM)
    outcome = World(setting, seed, faults=no_faults, store=Recording).run()
    assert outcome.status.rounds.committed == 2
    return statuses, outcome.chain


def with_progress(statuses):
    return [status.current_round for status in statuses if status.current_round and status.current_round.progress]


@pytest.mark.slow_except("0")
@pytest.mark.costly
@pytest.mark.parametrize("seed", range(2))
def test_progress_adds_one_write_in_30_seconds_and_changes_no_model(seed, monkeypatch):
    statuses, chain = written(seed, train_seconds=400.0, evaluate_seconds=20.0)
    shown = with_progress(statuses)
    times = sorted({current.progress.observed_at for current in shown})
    assert len(times) > 5
    assert min((later - earlier).total_seconds() for earlier, later in pairwise(times)) >= 30
    for current in shown:
        assert current.state is IntentState.OPEN
        assert (current.progress.observed_at - current.started_at).total_seconds() >= 30
        assert len(current.progress.clients) <= len(current.selected) - current.reported
    assert {(row.device, row.loss == 1 / row.step) for row in shown[0].progress.clients} == {("cpu", True)}

    def without_progress(status):
        current = status.current_round and status.current_round.model_copy(update={"progress": None})
        return status.model_copy(update={"current_round": current})

    added = sum(without_progress(before) == without_progress(after) for before, after in pairwise(statuses))
    assert added <= len(times)
    monkeypatch.setattr(progress, "PROGRESS_SECONDS", 1e6)
    assert written(seed, train_seconds=400.0, evaluate_seconds=20.0)[1] == chain


def test_short_rounds_write_no_progress():
    assert with_progress(written(0, train_seconds=28.0)[0]) == []
