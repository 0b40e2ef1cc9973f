"""Model check of replicated aggregators: no round is lost when leaders die, freeze, are duplicated or lose volumes.

Like `test_model_check`, with several aggregators per job. A round counts once a majority stores it, and is durable as
long as only one volume is lost at a time. FEDJOB_MODEL_CHECK_STANDBYS sets the total number of schedules.
"""

import os
from dataclasses import replace
from functools import partial
from random import Random
from typing import Final

import pytest

from fedjob_aggregator._replication.replica import Replica
from fedjob_aggregator._rounds.events import Claim, Event
from fedjob_aggregator._rounds.machine import step as real_step
from fedjob_aggregator._rounds.state import State
from fedjob_aggregator._rounds.transition import Step
from fedjob_operator._core.decide import decide
from tests.support.builders import JobBuilder, a_job
from tests.support.world.simulation import STANDBY_RATES, Faults, draw_faults, late_requests
from tests.support.world.world import Outcome, Setting, check, undisturbed
from tests.unit.operator.core.test_model_check import is_found

pytestmark = pytest.mark.timeout(900)  # the number of steps is limited; a timeout would look like a job that hangs
SCHEDULES: Final = int(os.environ.get("FEDJOB_MODEL_CHECK_STANDBYS", "400"))


def setting(name: str, job: JobBuilder, **fields) -> Setting:
    built = job.build()
    faults = partial(draw_faults, rates=STANDBY_RATES)
    return Setting(name=name, job=built, num_clients=built.spec.client_groups[0].replicas, faults=faults, **fields)


def with_aggregators(replicas: int, ack: str = "Majority") -> JobBuilder:
    return a_job().with_status(term=0).having(aggregator={"replicas": replicas, "replication": {"ack": ack}})


REACHES: Final = {"aggregator killed", "aggregator frozen", "volume lost", "operator doubled", "another leader"}
"""Events that the schedules of each kind must cover."""

SETTINGS: Final = (
    setting("three aggregators", with_aggregators(3).clients(3)),
    setting("three aggregators, evaluated", with_aggregators(3).clients(2).evaluated().objective()),
    setting("two aggregators", with_aggregators(2).clients(2), reaches=frozenset({"aggregator frozen", "volume lost"})),
    setting("five aggregators", with_aggregators(5).rounds(2).clients(2)),
    setting(
        "three aggregators, on-demand pods",
        with_aggregators(3).clients(4).policy(clientsPerRound=2).having(clientPods="PerRound").evaluated(),
        gpus=1,
    ),
)


@pytest.mark.costly
@pytest.mark.parametrize("which", SETTINGS, ids=lambda which: which.name)
def test_every_round_is_committed_once_in_a_sample_of_schedules(which):
    baseline = undisturbed(which)
    assert any(check(which, seed, baseline).faults for seed in range(4))


@pytest.mark.slow
@pytest.mark.parametrize("which", SETTINGS, ids=lambda which: which.name)
def test_every_round_is_committed_once_under_any_aggregator_faults(which, pytestconfig):
    baseline = undisturbed(which)
    seen = set[str]()
    for seed in range(-(-SCHEDULES // len(SETTINGS))):
        if seed >= 20 and (which.reaches or REACHES) <= seen and not pytestconfig.getoption("--whole"):
            break  # further seeds are only for rare events
        outcome = check(which, seed, baseline)
        seen |= {*(fault.name for fault in outcome.faults), *led_by(outcome)}
    missed = (which.reaches or REACHES) - seen
    assert not missed, f"no schedule covered: {', '.join(sorted(missed))}"


def led_by(outcome: Outcome) -> set[str]:
    leader = outcome.status.aggregator.leader
    return set() if "-aggregator-0-" in leader else {"another leader"}


def leaders_lost(rng: Random) -> Faults:
    """Return faults in which leaders freeze and recover, or lose their volumes."""
    rates = {"aggregator frozen": 0.1, "volume lost": 0.1, "request delayed": 0.1, "request lost": 0.1}
    return Faults(rng=rng, rates=rates, budget=30)


@pytest.mark.slow
def test_leaders_may_be_lost_during_evaluations_when_standbys_are_a_round_ahead_of_the_status():
    assert not is_found(SETTINGS[1], within=40, faults=leaders_lost)


# The check itself is checked: with a broken rule, some schedule has to fail.


def without_term_fence(state: State, event: Event) -> Step:
    """Accept the latest command regardless of its term."""
    if isinstance(event, Claim):
        return Step(state=replace(state, job_uid=event.job_uid, term=event.term))
    return real_step(state, event)


@pytest.mark.slow
def test_aggregators_without_the_term_fence_are_detected():
    assert is_found(SETTINGS[0], within=200, faults=late_requests, machine=without_term_fence)
    assert not is_found(SETTINGS[0], within=10, faults=late_requests)


@pytest.mark.slow
def test_a_leader_that_does_not_wait_for_standbys_is_detected(monkeypatch):
    assert not is_found(SETTINGS[0], within=10, faults=leaders_lost)
    monkeypatch.setattr(Replica, "counts", lambda self, state, *, closed=False: self.leads(state))
    assert is_found(SETTINGS[0], within=200, faults=leaders_lost)


@pytest.mark.slow
def test_an_operator_that_promotes_the_first_responder_is_detected():
    """It promotes an aggregator that was not queried in its term or lacks committed rounds."""

    def hasty(job, seen, now, platform):
        known = job.status.aggregator
        if known is not None and known.boot_id is None and seen.replicas:
            first = next((pod for pod in seen.pods if pod.incarnation in seen.replicas and pod.url), None)
            if first is not None:
                name = f"{job.metadata.name}-aggregator-{first.index}-{first.ordinal}"
                boot = seen.replicas[first.incarnation].state.boot_id
                chosen = known.model_copy(update={"leader": name, "uid": first.incarnation, "boot_id": boot})
                ahead = job.status.model_copy(update={"aggregator": chosen})
                return replace(decide(job, seen, now, platform=platform), status=ahead, actions=())
        return decide(job, seen, now, platform=platform)

    assert is_found(SETTINGS[0], within=200, faults=leaders_lost, decide_=hasty)
