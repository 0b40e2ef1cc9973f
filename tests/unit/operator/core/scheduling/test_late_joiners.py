"""Clients that become ready after the start of a job that rejects late joiners."""

import pytest

from fedjob_operator._api.status_pods import Clients
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from tests.support.builders import a_job, at, decided, of_type, only, seen, settled

JOB = a_job().clients(4).having(minClients=2, joinWaitSeconds=10).policy(clientsPerRound=2, minReports=1)
REFUSING = JOB.having(lateJoiners="Refuse")
TWO = seen().aggregator().ready(1, 3).starting(0, 2)


def begun(job=REFUSING):
    return settled(job, TWO, now=at(10))[0]


def test_a_client_not_ready_at_the_start_is_recorded_and_gets_no_more_pods():
    assert begun(JOB).status.clients.late_indices == ()
    clients = begun().status.clients
    assert (clients.late_indices, clients.desired, clients.ready) == ((0, 2), 4, 2)
    assert {action.pod.index for action in of_type(decided(begun(), TWO, now=at(10)), DeletePod)} == {0, 2}
    without = decided(begun(), seen().aggregator().ready(1, 3), now=at(10))
    assert of_type(without, CreatePod) == []


@pytest.mark.parametrize("number", range(1, 6))
def test_selection_ignores_late_joiners_even_once_they_are_ready(number):
    job = REFUSING.rounds(9).committed(number - 1).with_status(clients=Clients(late_indices=(2,)))
    there = seen().aggregator(committed=number - 1).ready(0, 1, 2, 3)
    wanted = select(seed=7, round_number=number, resample=0, candidates=[0, 1, 3], count=2)
    assert settled(job, there)[0].status.current_round.selected == wanted


def test_an_initial_client_stays_eligible_after_its_pod_is_replaced():
    what = seen().aggregator().ready(3).exited(index=1)
    assert only(decided(begun(), what, now=at(20)), CreatePod).index == 1


# Accepted clients that never joined

WAITING = JOB.in_round(1, 0, 1, state="Provisioning", deadline=None)


def state_at(seconds: float, what=None):
    job = settled(WAITING, what or seen().aggregator(committed=0).ready(1, 3).starting(0, 2), now=at(seconds))[0]
    return job.status.current_round.state


def test_a_round_waits_for_a_client_that_never_joined_as_long_as_the_start_does():
    assert [state_at(seconds) for seconds in (0, 9.9, 10)] == ["Provisioning", "Provisioning", "Open"]
    assert decided(WAITING, seen().aggregator(committed=0).ready(1, 3).starting(0, 2), now=at(2)).wake_at == at(10)


def test_with_fewer_than_min_clients_ready_a_round_waits_for_their_pods():
    assert state_at(899, seen().aggregator(committed=0).ready(1).starting(0, 2, 3)) == "Provisioning"
