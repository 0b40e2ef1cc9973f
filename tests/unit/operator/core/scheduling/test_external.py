"""Decisions about self-registering clients: never created, verified before they get work, not waited for."""

from fedjob_operator._core.state.actions import (
    AskClients,
    ConfigureClient,
    CreatePod,
    DeletePod,
    Dismiss,
    ListReplaced,
    ReportFailure,
    StartTask,
)
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, at, decided, of_type, only, record, seen, settled

GROUPS = [{"name": "here", "replicas": 1}, {"name": "outside", "external": {"minClients": 2}}]
JOB = a_job().having(clientGroups=GROUPS, minClients=1, joinWaitSeconds=10).policy(minReports=1)


def test_external_clients_are_never_created_or_deleted():
    decision = decided(JOB.accepted(), seen())
    assert {action.index for action in of_type(decision, CreatePod)} == {0}
    assert of_type(decided(JOB.accepted(), seen().aggregator().ready(0).configured(1, 2)), DeletePod) == []


def test_a_registered_client_gets_the_job_through_the_aggregator():
    there = seen().aggregator().ready(0).members(1)
    call = only(decided(JOB.accepted(), there), ConfigureClient)
    assert (call.pod.index, call.pod.url, call.holder) == (1, "http://aggregator-0-0/v1/members/1", "aggregator/0")
    assert of_type(decided(JOB.accepted(), seen().ready(0).members(1)), ConfigureClient) == [], "no relay"


def test_an_external_client_evaluates_like_a_pod():
    job = JOB.having(evaluation={"modes": ["Clients"]}).objective().in_round(1, 0, 1, 2)
    there = seen().aggregator(committed=0).ready(0).configured(1, 2)
    committed = there.round(1, RoundState.COMMITTED, record=record(1, 0, 1, 2, expects_evaluation=True))
    asked = of_type(decided(job, committed), AskClients)
    assert {call.pod.index: call.holder for call in asked} == {0: "client/0", 1: "aggregator/0", 2: "aggregator/0"}


def test_the_job_starts_when_all_clients_join_or_the_wait_expires():
    all_ready = seen().aggregator().ready(0).configured(1, 2)
    assert settled(JOB.accepted(), all_ready, now=at(1))[0].status.start_time is not None
    two = seen().aggregator().ready(0).configured(1).members(lost=(2,))
    assert settled(JOB.accepted(), two, now=at(12))[0].status.start_time is None, "a registration may be under way"
    assert settled(JOB.accepted(), two, now=at(13))[0].status.start_time is not None


def test_the_start_waits_for_registered_clients_that_are_still_loading_the_job():
    joining = seen().aggregator().ready(0).configured(1).members(2)
    assert settled(JOB.accepted(), joining, now=at(39))[0].status.start_time is None
    assert settled(JOB.accepted(), joining, now=at(40))[0].status.start_time is not None


def test_absent_or_unverified_clients_are_not_selected():
    there = seen().aggregator(committed=0).ready(0).configured(1).members(2)
    committed = there.round(0, "Evaluated", reported=[0])
    assert settled(JOB.in_round(0, 0), committed, now=at(20))[0].status.current_round.selected == (0, 1)
    gone = seen().aggregator(committed=0).ready(0).configured(1).members(lost=(2,)).round(0, "Evaluated", reported=[0])
    job = settled(JOB.in_round(0, 0), gone, now=at(20))[0]
    assert job.status.current_round.selected == (0, 1)
    assert (job.status.clients.lost, job.status.clients.lost_indices) == (1, (2,))


def test_a_disconnected_participant_is_reported_and_the_others_continue():
    there = seen().aggregator(committed=0).ready(0).round(1, "Open")
    unknown = decided(JOB.in_round(1, 0, 1, 2), there)
    assert of_type(unknown, ReportFailure) == [], "not before the aggregator has listed its members"
    decision = decided(JOB.in_round(1, 0, 1, 2), there.configured(1).members(lost=(2,)))
    reported = only(decision, ReportFailure)
    assert (reported.client, reported.report.reason) == (2, Reason.CLIENT_LOST)
    assert {action.pod.index for action in of_type(decision, StartTask)} == {0, 1}
    task = only(decision, StartTask, lambda action: action.pod.index == 1)
    assert task.pod.url == "http://aggregator-0-0/v1/members/1"
    assert only(decision, ListReplaced), "registrations are checked continuously"


def test_a_member_that_forbids_its_task_is_named_and_asked_again():
    job = JOB.in_round(1, 0, 1, 2)
    there = seen().aggregator(committed=0).ready(0).round(1, "Open").configured(1, 2)
    task = only(decided(job, there), StartTask, lambda action: action.pod.index == 1)
    written, decision = settled(job, there.failing(task, ErrorCode.FORBIDDEN, "approval: not approved"))
    assert written.status.message.endswith("client 1 refuses its task: approval: not approved")
    assert {action.pod.index for action in of_type(decision, StartTask)} == {0, 1, 2}
    written, _ = settled(job, there.failing(task, ErrorCode.UNAVAILABLE))
    assert "refuses" not in written.status.message


def test_a_managed_client_creates_the_initial_model_if_available():
    groups = list(reversed(GROUPS))
    job = JOB.having(clientGroups=groups).accepted()
    begun = settled(job, seen().aggregator().ready(2).configured(0, 1), now=at(1))[0]
    assert begun.status.current_round.selected == (2,)


def test_a_late_joiner_is_notified_when_all_slots_are_taken():
    there = seen().aggregator().ready(0).configured(1, 2)
    begun = settled(JOB.accepted(), there, now=at(10))[0]
    assert begun.status.start_time is not None
    known = there.members(1, 2, 9)
    dismissal = only(decided(begun, known, now=at(12)), Dismiss)
    assert (dismissal.pod.index, dismissal.notice.reason) == (9, Reason.LATE_JOINER)
    assert (
        dismissal.notice.message
        == f"{begun.metadata.name} started without this client and has no free slot: all 3 are taken"
    )


def test_early_registration_does_not_shorten_the_wait_for_other_clients():
    groups = [{"name": "outside", "external": {"minClients": 3}}]
    job = a_job().having(clientGroups=groups, minClients=2, joinWaitSeconds=10).policy(minReports=2)
    since_yesterday = seen().aggregator().configured(0, 1, since=-86_400)
    begun = settled(job.accepted(), since_yesterday, now=at(5))[0]
    assert begun.status.start_time is None
    assert settled(begun, since_yesterday, now=at(17))[0].status.start_time is None
    assert settled(begun, since_yesterday, now=at(18))[0].status.start_time is not None


def test_after_a_restart_of_the_operator_a_round_waits_for_members_that_may_return():
    there = seen().aggregator(committed=0).ready(0).configured(1).members(2).round(0, "Evaluated", reported=[0])
    resumed = there.with_observed(began_at=at(100))
    job = JOB.in_round(0, 0)
    assert settled(job, resumed, now=at(106))[0].status.rounds.committed == -1
    assert settled(job, resumed, now=at(107))[0].status.current_round.selected == (0, 1)


def refusing(
    index, message="DataError: partition: 1 examples cannot be divided among 2 clients (PUT /v1/job)", **state
):
    """Build observations in which the given clients reject the job with a reason."""
    plain, there = (builder.members(0, 1) for builder in (seen().aggregator(), seen().aggregator(**state)))
    call = {action.pod.index: action for action in of_type(decided(OUTSIDE.accepted(), plain), ConfigureClient)}
    for each in index:
        there = there.failing(call[each], code="bad-request", message=message)
    return there


OUTSIDE = a_job().having(clientGroups=[{"name": "outside", "external": {"minClients": 2}}], minClients=2)


def test_a_job_rejected_by_all_clients_fails_with_their_reason_after_a_grace_period():
    assert decided(OUTSIDE.accepted(), refusing((0,)), now=at(60)).status.phase == "Starting"
    assert decided(OUTSIDE.accepted(), refusing((0, 1)), now=at(4)).status.phase == "Starting", "it can still be fixed"
    status = decided(OUTSIDE.accepted(), refusing((0, 1)), now=at(5)).status
    assert (status.phase, status.reason) == ("Failed", "DataError")
    assert "client 0: DataError: partition: 1 examples" in status.message


def test_the_job_continues_with_enough_clients_or_other_reasons_or_once_running():
    enough = OUTSIDE.having(minClients=1)
    assert decided(enough.accepted(), refusing((0,)), now=at(9)).status.phase == "Starting"
    for message in ("OOMKilled: x", "nonsense", "LateJoiner: x"):
        assert decided(OUTSIDE.accepted(), refusing((0, 1), message), now=at(9)).status.phase == "Starting"
    assert decided(OUTSIDE.committed(0), refusing((0, 1), committed=0), now=at(9)).status.phase != "Failed"
