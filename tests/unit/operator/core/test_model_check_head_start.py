"""Rounds that begin during an evaluation end as if they had waited for it, under any faults, and sooner."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from fedjob_operator._core.steps import rounds
from fedjob_protocol._codes.reasons import Reason
from tests.support.world.clients import Behaviour
from tests.support.world.simulation import no_faults
from tests.support.world.world import World, check, undisturbed
from tests.unit.operator.core.test_model_check import CLUSTER, setting, unclaimed

SLOW = Behaviour(evaluate_seconds=3.0)
JOB = unclaimed().rounds(4).clients(3).evaluated()
SETTINGS = (
    setting("plain", JOB, behaviour=SLOW),
    setting("target", JOB.objective().having(stop={"target": 0.0}), behaviour=SLOW),
    setting("patience", JOB.rounds(8).objective().having(stop={"patienceRounds": 2}), behaviour=SLOW),
    setting("divergence", JOB.objective(), behaviour=replace(SLOW, diverged=2), platform=CLUSTER),
    setting("standbys", JOB.rounds(3).having(aggregator={"replicas": 3}), behaviour=SLOW, platform=CLUSTER),
    setting(
        "lost clients",
        JOB.clients(4, backoffLimit=0).policy(clientsPerRound=2, minReports=1),
        behaviour=SLOW,
        spare=2,
        is_fixed=False,
    ),
)
each_setting = pytest.mark.parametrize("which", SETTINGS, ids=lambda which: which.name)


def in_order(run):
    with patch.object(rounds, "head_start", return_value=None):
        return run()


def result(outcome):
    status = outcome.status
    metrics = [(record.metrics, record.best, record.base) for record in outcome.records]
    return outcome.chain, metrics, status.reason, status.message, status.best, status.divergence, status.warnings


@pytest.mark.costly
@each_setting
def test_model_metrics_and_stopping_are_those_of_a_job_that_waits(which):
    world = World(which, 0, faults=no_faults)
    assert result(world.run()) == result(in_order(lambda: undisturbed(which)))
    assert world.invariants.held


def test_a_round_that_has_begun_is_not_committed_once_the_target_is_reached():
    world = World(SETTINGS[1], 0, faults=no_faults)
    outcome = world.run()
    assert (world.invariants.held, outcome.status.reason) == ({2}, Reason.TARGET_REACHED)
    assert [record.round for record in outcome.records] == [0, 1]


@pytest.mark.costly
def test_no_round_begins_on_top_of_one_that_only_the_leader_may_hold():
    job = JOB.having(aggregator={"replicas": 3, "replication": {"ack": "None"}})
    world = World(setting("unacknowledged", job, behaviour=SLOW, platform=CLUSTER), 0, faults=no_faults)
    assert len(world.run().records) == 5
    assert not world.invariants.held


@pytest.mark.costly
def test_the_clients_do_not_wait_for_the_evaluator():
    def seconds():  # of the virtual clock
        long = setting("long", JOB.rounds(12), behaviour=Behaviour(train_seconds=80.0, evaluate_seconds=60.0))
        status = undisturbed(long).status
        return (status.completion_time - status.start_time).total_seconds()

    assert seconds() < 0.8 * in_order(seconds)


@pytest.mark.costly
@each_setting
@pytest.mark.parametrize("seeds", [range(12), pytest.param(range(12, 60), marks=pytest.mark.slow)], ids=["few", "many"])
def test_faults_change_nothing(which, seeds, sampled):
    baseline = in_order(lambda: undisturbed(which))
    outcomes = [check(which, seed, baseline) for seed in sampled(seeds)]
    assert any(outcome.faults for outcome in outcomes)
