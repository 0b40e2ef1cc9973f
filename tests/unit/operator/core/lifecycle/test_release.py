"""Clients that are released, kept for their logs, or replaced."""

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.actions import CreatePod, DeletePod, Dismiss, ListReplaced
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole
from fedjob_operator._observations import Observations
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import ClientReplacements, ReplacedClients
from tests.support.builders import CLUSTER, a_job, at, callee, failure, of_type, only, pod, seen, settled

WAITING = a_job().committed(0).having(startupDeadlineSeconds=100)
AGGREGATOR = seen().aggregator(committed=0)


def made(decision):
    return {action.index for action in of_type(decision, CreatePod) if action.role is PodRole.CLIENT}


def deleted(decision):
    return {(action.pod.role, action.pod.index) for action in of_type(decision, DeletePod)}


def test_a_job_that_waits_too_long_releases_and_recreates_its_clients():
    what = AGGREGATOR.ready(0, 1).waiting(2, Reason.UNSCHEDULABLE, "no node")
    job, decision = settled(WAITING, what, platform=CLUSTER)
    assert (job.status.phase, decision.wake_at) == (Phase.WAITING_FOR_CLIENTS, at(100))
    job, decision = settled(job, what, now=at(100), platform=CLUSTER)
    assert deleted(decision) == {(PodRole.CLIENT, index) for index in range(3)}
    assert "the pods of the others are released until 2026-01-01T00:03:20Z" in job.status.message
    job, decision = settled(job, AGGREGATOR, now=at(199), platform=CLUSTER)
    assert (made(decision), decision.wake_at) == (set(), at(200))
    _, decision = settled(job, AGGREGATOR, now=at(200), platform=CLUSTER)
    assert made(decision) == {0, 1, 2}


def test_a_resumed_job_has_as_long_as_any_other_to_get_its_clients():
    suspended, _ = settled(WAITING.having(suspend=True), seen().checked(), platform=CLUSTER)
    assert suspended.status.phase is Phase.SUSPENDED
    job = suspended.model_copy(update={"spec": suspended.spec.model_copy(update={"suspend": False})})
    job, decision = settled(job, seen().checked(), now=at(150), platform=CLUSTER)
    assert made(decision) == {0, 1, 2}
    starting = (
        AGGREGATOR.ready(0).waiting(1, Reason.UNSCHEDULABLE, "no node").waiting(2, Reason.UNSCHEDULABLE, "no node")
    )
    job, decision = settled(job, starting.checked(), now=at(151), platform=CLUSTER)
    assert (job.status.phase, deleted(decision), decision.wake_at) == (Phase.WAITING_FOR_CLIENTS, set(), at(250))


def test_a_job_that_needs_a_lost_client_holds_no_resources_until_it_is_replaced():
    end = Cause(reason=Reason.OOM_KILLED, message="it needed more")
    lost = pod(index=2, ordinal=3, phase=PodPhase.EXITED, exit=end)
    job, _ = settled(WAITING, AGGREGATOR.ready(0, 1).pod(lost), platform=CLUSTER)
    for now in (100, 250, 1000):
        job, decision = settled(job, AGGREGATOR.ready(0, 1).pod(lost), now=at(now), platform=CLUSTER)
        assert deleted(decision) == {(PodRole.CLIENT, 0), (PodRole.CLIENT, 1)}
        assert "client 2: OOMKilled: it needed more (given up)" in job.status.message
        assert "released until a lost client is replaced" in job.status.message
    _, decision = settled(job, AGGREGATOR, now=at(1000), platform=CLUSTER)
    assert made(decision) == {0, 1, 2}


def test_a_client_that_misses_two_deadlines_in_a_row_is_replaced():
    """After the first missed deadline training continues, and the next attempt uses the result."""
    late, ready = [failure(1, Reason.DEADLINE_EXCEEDED)], AGGREGATOR.ready(0, 1, 2)
    job = a_job().in_round(1, 0, 1, 2)
    for attempt, overdue in ((1, (1,)), (2, ())):
        what = ready.round(1, RoundState.ABANDONED, attempt=attempt, reported=[0, 2], failed=late)
        job, decision = settled(job, what, now=at(attempt * 10), platform=CLUSTER)
        assert job.status.clients.overdue == overdue
    assert deleted(decision) == {(PodRole.CLIENT, 1)}
    starting = AGGREGATOR.ready(0, 2).round(1, attempt=3)
    assert CreatePod(role=PodRole.CLIENT, index=1, ordinal=1) in settled(job, starting, platform=CLUSTER)[1].actions


def test_a_message_names_the_client_that_a_round_waits_for():
    job, _ = settled(a_job().in_round(1, 0, 1, 2), AGGREGATOR.ready(0, 1, 2).round(1, reported=[0, 2]))
    expected = "round 1 with 3 clients; 2 reported, waiting for client 1 since 2026-01-01T00:00:00Z"
    assert job.status.message == expected


def test_a_site_that_a_round_waits_for_is_named_with_its_index():
    sites = a_job().having(clientGroups=[{"name": name, "replicas": 1} for name in ("north", "south", "east")])
    job, _ = settled(sites.in_round(1, 0, 1, 2), AGGREGATOR.ready(0, 1, 2).round(1, reported=[0, 2]))
    assert "waiting for south (client 1) since" in job.status.message


# Failed pods, which are kept only for their logs


def failed_pod(index=0, ordinal=0, *, since=0):
    end = Cause(reason=Reason.OOM_KILLED, message="it needed more")
    return pod(index=index, ordinal=ordinal, phase=PodPhase.EXITED, since=at(since), exit=end)


def ended(decision):
    return {(action.pod.index, action.pod.ordinal) for action in of_type(decision, DeletePod)}


def test_the_client_that_made_a_job_fail_is_dismissed_and_its_pod_is_kept():
    job = a_job().policy(maxAttempts=1).in_round(1, 0, 1, 2)
    what = AGGREGATOR.ready(0, 1, 2).round(1, RoundState.ABANDONED, reported=[0, 2], failed=[failure(1)])
    over, decision = settled(job, what, platform=CLUSTER)
    assert over.status.phase is Phase.FAILED
    dismissal = only(decision, Dismiss)
    assert (dismissal.pod.incarnation, dismissal.notice.reason) == ("client-1-0", "Failed")
    assert (ended(decision), decision.wake_at) == ({(0, 0), (2, 0)}, at(30))
    exited = what.pod(failed_pod(1, since=1))
    assert ended(settled(over, exited, now=at(500), platform=CLUSTER)[1]) == {(0, 0), (2, 0)}
    assert (1, 0) in ended(settled(over, what, now=at(30), platform=CLUSTER)[1]), "it does not exit"


def test_only_the_newest_three_failed_pods_are_kept():
    what = AGGREGATOR.ready(0, 1, 2)
    for ordinal in range(5):
        what = what.pod(failed_pod(0, ordinal, since=ordinal))
    what = what.pod(pod(index=0, ordinal=5))
    _, decision = settled(a_job().in_round(1, 0, 1, 2), what, platform=CLUSTER)
    assert ended(decision) == {(0, 0), (0, 1)}


CLAIMS = [{"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}]
SUSPENDED = {
    "between rounds": a_job().committed(0),
    "starting": a_job().accepted(),
    "with a volume of each client": a_job().clients(3, volumeClaimTemplates=CLAIMS).committed(0),
}


@pytest.mark.parametrize("job", SUSPENDED.values(), ids=SUSPENDED)
def test_failed_pods_neither_block_suspension_nor_count_against_limits(job):
    what = AGGREGATOR.pod(failed_pod(0, 3, since=5))
    stopping, decision = settled(job.having(suspend=True), what, now=at(10), platform=CLUSTER)
    assert (stopping.status.phase, ended(decision)) == (Phase.SUSPENDING, {(0, 0)}), "only the aggregator's"
    left = seen().pod(failed_pod(0, 3, since=5)).checked()
    suspended, _ = settled(stopping, left, now=at(20), platform=CLUSTER)
    assert suspended.status.phase is Phase.SUSPENDED
    resumed = suspended.model_copy(update={"spec": suspended.spec.model_copy(update={"suspend": False})})
    again, decision = settled(resumed, left, now=at(30), platform=CLUSTER)
    assert again.status.clients.lost == 0
    assert CreatePod(role=failed_pod().role, index=0, ordinal=4) in decision.actions
    assert ended(decision) == set()


def test_a_failed_pod_outlives_the_turn_of_its_client():
    job = a_job().clients(3).policy(clientsPerRound=1).having(clientPods="PerRound")
    what = AGGREGATOR.ready(1).pod(failed_pod(0, since=5)).round(1)
    _, decision = settled(job.in_round(1, 1), what, now=at(10), platform=CLUSTER)
    assert ended(decision) == set()
    _, decision = settled(job.in_round(1, 0), what, now=at(10), platform=CLUSTER)
    assert CreatePod(role=failed_pod().role, index=0, ordinal=1) in decision.actions


# Requested replacements: the next pod takes the index, once, and with a fresh count

JOB = a_job().clients(3).committed(0)
TWO = seen().aggregator(committed=0).ready(0, 1)
LOST = TWO.lost(2)


def asked(what, **replaced):
    generations = {int(key.removeprefix("client_")): count for key, count in replaced.items()}
    return what.with_observed(replaced=generations)


def noted(job):
    return [(entry.index, entry.generation, entry.first_ordinal) for entry in job.status.clients.replaced]


def test_a_lost_client_is_replaced_by_the_next_pod_with_a_fresh_count():
    job, decision = settled(JOB, asked(LOST, client_2=1))
    assert noted(job) == [(2, 1, 4)]
    assert only(decision, CreatePod).key == "create/client/2/4"
    assert only(decision, DeletePod).key == "delete/client/2/3"
    assert job.status.clients.lost_indices == ()
    again = asked(TWO.exited(index=2, ordinal=4 + 2), client_2=1)
    assert only(settled(job, again, now=at(100))[1], CreatePod).ordinal == 7
    lost_again, _ = settled(job, asked(TWO.exited(index=2, ordinal=4 + 3), client_2=1), now=at(100))
    assert lost_again.status.clients.lost_indices == (2,)


def test_a_client_that_is_ready_is_replaced_too():
    job, decision = settled(JOB, asked(TWO.ready(2), client_2=1))
    assert noted(job) == [(2, 1, 1)]
    assert only(decision, CreatePod).key == "create/client/2/1"
    assert only(decision, DeletePod).key == "delete/client/2/0"
    assert job.status.clients.ready == 2


def test_the_replacement_is_replaced_only_when_a_further_generation_is_asked_for():
    job, _ = settled(JOB, asked(LOST, client_2=1))
    there = TWO.ready(2, ordinal=4)
    for what in (asked(there, client_2=1), there):  # the request is repeated; the aggregator forgot it
        after, decision = settled(job, what)
        assert noted(after) == noted(job)
        assert [*of_type(decision, DeletePod), *of_type(decision, CreatePod)] == []
    assert only(settled(job, asked(TWO, client_2=1))[1], CreatePod).ordinal == 4, "the pod was deleted externally"
    after, decision = settled(job, asked(there, client_2=2))
    assert noted(after) == [(2, 2, 5)]
    assert only(decision, CreatePod).ordinal == 5


def test_a_client_with_a_volume_of_its_own_is_replaced_once_the_old_pod_is_gone():
    job = a_job().clients(3, volumeClaimTemplates=CLAIMS).committed(0)
    job, decision = settled(job, asked(TWO.ready(2), client_2=1))
    assert of_type(decision, CreatePod) == []
    assert only(decision, DeletePod).key == "delete/client/2/0"
    assert of_type(settled(job, asked(TWO.stopping(2), client_2=1))[1], CreatePod) == []
    assert only(settled(job, asked(TWO, client_2=1))[1], CreatePod).ordinal == 1


@pytest.mark.parametrize("requested", [{"client_7": 1}, {"client_2": 0}], ids=["no such client", "never"])
def test_a_request_that_matches_no_client_changes_nothing(requested):
    assert noted(settled(JOB, asked(LOST, **requested))[0]) == []


def test_replacements_are_polled_while_clients_are_missing_and_reported_by_an_open_round():
    waiting = settled(JOB, LOST)[1]
    assert only(waiting, ListReplaced).pod.incarnation == "aggregator-0-0"
    all_ready = settled(JOB, TWO.ready(2))[1]
    assert of_type(all_ready, ListReplaced) == []
    open_round = JOB.in_round(1, 0, 1)
    assert of_type(settled(open_round, LOST.round(1, RoundState.OPEN))[1], ListReplaced) == []


def test_both_responses_are_recorded_and_survive_an_aggregator_change():
    requested = [ClientReplacements(client=2, generation=1)]
    observations = Observations()
    observations.look((pod(PodRole.AGGREGATOR),))
    ask = ListReplaced(pod=callee(PodRole.AGGREGATOR, "http://a", "aggregator-0-0"))
    observations.learn(ask, ReplacedClients(clients=requested))
    assert observations.look((pod(PodRole.AGGREGATOR, ordinal=1),)).replaced == {2: 1}
