"""A member leaves: the job goes on with enough others, or says whom it waits for and what would help."""

import pytest

from fedjob_operator._core.state.actions import ConfigureClient, RecordEvaluation, ReportFailure
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, at, decided, of_type, only, record, seen, settled
from tests.unit.operator.core.steps.test_client_evaluation import accuracy, answering

GROUPS = [{"name": "sites", "external": {"members": ["north", "south", "west"]}}]
NEEDS_ALL = a_job().rounds(5).having(clientGroups=GROUPS, evaluation={"modes": ["Clients"]}).objective()
NEEDS_TWO = NEEDS_ALL.having(minClients=2).policy(minReports=2)
TWO = seen().aggregator(committed=0).configured(0, 1)
LEFT = TWO.members(lost=(2,))
BOTH_SETTINGS = "a new job with spec.minClients: 2 and spec.roundPolicy.minReports: 2 would go on"


def back_and_refusing():
    call = only(decided(NEEDS_TWO.in_round(1, 0, 1, 2), TWO.members(2)), ConfigureClient)
    return TWO.members(2).failing(call, code="bad-request", message="RefusedBySite: data: no")


def evaluated_by_two(job, there):
    committed = there.round(1, RoundState.COMMITTED, record=record(1, 0, 1, 2, expects_evaluation=True))
    answers = answering(committed, c0=accuracy(1.0, 10), c1=accuracy(0.5, 10))
    return settled(job.in_round(1, 0, 1, 2), answers, now=at(30))[1]


def test_an_evaluation_with_enough_others_does_not_wait():
    for there in (LEFT, back_and_refusing()):
        evaluation = only(evaluated_by_two(NEEDS_TWO, there), RecordEvaluation).evaluation
        assert evaluation.metrics == {"accuracy": 0.75}
        assert "client 2 did not answer" in evaluation.problem


def test_an_evaluation_waits_for_a_member_that_loads_the_job_again():
    assert of_type(evaluated_by_two(NEEDS_TWO, TWO.members(2)), RecordEvaluation) == []


def test_an_evaluation_that_needs_all_names_the_member_and_the_settings():
    decision = evaluated_by_two(NEEDS_ALL, LEFT)
    assert of_type(decision, RecordEvaluation) == []
    assert "west: " in decision.status.message
    assert BOTH_SETTINGS in decision.status.message


def test_a_round_does_not_wait_for_a_member_that_came_back_with_a_stricter_policy():
    decision = decided(NEEDS_TWO.in_round(1, 0, 1, 2), back_and_refusing().round(1, "Open"), now=at(30))
    reported = only(decision, ReportFailure)
    assert reported.client == 2
    assert "RefusedBySite" in reported.report.message


@pytest.mark.parametrize(
    ("job", "remedy"),
    [
        (NEEDS_ALL, BOTH_SETTINGS),
        (NEEDS_ALL.having(minClients=2), "a new job with spec.roundPolicy.minReports: 2 would"),
        (NEEDS_ALL.policy(minReports=2), "a new job with spec.minClients: 2 would"),
    ],
)
def test_a_waiting_job_names_the_member_and_the_settings(job, remedy):
    status = settled(job.committed(0), LEFT, now=at(30))[0].status
    assert status.phase == "WaitingForClients"
    assert "west: " in status.message
    assert remedy in status.message


def test_no_setting_lets_newton_go_on_without_a_site():
    job = NEEDS_ALL.having(strategy={"name": "Newton"}, model={"name": "logistic"}, data={"name": "patients"})
    message = settled(job.committed(0), LEFT, now=at(30))[0].status.message
    assert "west: " in message
    assert "Newton needs all sites" in message
