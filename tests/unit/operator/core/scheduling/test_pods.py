"""Pod lifecycle: creation, replacement, loss, first query and release."""

from dataclasses import replace
from datetime import timedelta

import pytest

from fedjob_operator._api.status_pods import Startup
from fedjob_operator._api.types import Phase
from fedjob_operator._core.scheduling.pods import plan_pods, replacement_delay
from fedjob_operator._core.state.actions import CreatePod, DeletePod, FetchInfo, ReadState
from fedjob_operator._core.state.context import LOCAL, Context, Platform
from fedjob_operator._core.state.inventory import SILENCE
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, EPOCH, a_job, at, decided, of_type, only, pod, seen, settled

STARTED = a_job().committed(0)


def plan(job, what, *, now=EPOCH):
    return plan_pods(Context(job=job.build(), seen=what.observed, now=now, platform=LOCAL))


def test_pods_with_credentials_from_a_lost_key_are_replaced():
    """Their responses and timeouts are ignored until they are gone; terminated pods are kept."""
    job, platform = a_job().in_round(1, 0, 1, 2), replace(CLUSTER, key_id="new")
    what = seen().aggregator(committed=0).ready(0, 1).exited(index=2)
    first = decided(job, what, platform=platform)
    assert (first.status.key_id, first.actions) == ("new", ())
    keyed = job.with_status(key_id="new")
    then = decided(keyed, what, platform=platform)
    assert then.status == keyed.status
    assert [action.key for action in then.actions] == [
        "delete/aggregator/0/0",
        "delete/client/0/0",
        "delete/client/1/0",
    ]
    successor = replace(pod(PodRole.AGGREGATOR), key_id="new")
    assert of_type(decided(keyed, seen().pod(successor), platform=platform), DeletePod) == []


def since(what, began_at, *, has_rival=False):
    return what.with_observed(began_at=began_at, has_rival=has_rival)


def test_pods_of_another_active_operator_are_left_alone():
    """An operator that lost its key takes over permanently; a rival with its own key returns within seconds."""
    job, platform = a_job().in_round(1, 0, 1, 2).with_status(key_id="new"), replace(CLUSTER, key_id="new")
    what = seen().aggregator(committed=0).ready(0, 1, 2)
    early = decided(job, since(what, EPOCH), now=at(24), platform=platform)
    assert (early.status, early.actions, early.wake_at) == (job.status, (), at(25))
    assert len(of_type(decided(job, since(what, EPOCH), now=at(25), platform=platform), DeletePod)) == 4
    seldom = since(what, EPOCH, has_rival=True)
    assert of_type(decided(job, seldom, now=at(899), platform=platform), DeletePod) == []
    assert of_type(decided(job, seldom, now=at(900), platform=platform), DeletePod), "it is gone"


@pytest.mark.parametrize(
    ("phase", "deleted"),
    [(PodPhase.STARTING, 3), (PodPhase.READY, 3), (PodPhase.STOPPING, 0), (PodPhase.EXITED, 0)],
)
def test_pods_of_another_operator_are_replaced_at_once_if_own_pods_run_too(phase, deleted):
    """No operator can run a job whose pods have different keys, so waiting for the other one would never end."""
    job, platform = a_job().with_status(key_id="new"), replace(CLUSTER, key_id="new")
    what = seen().pod(replace(pod(PodRole.AGGREGATOR, phase=phase), key_id="new")).ready(0, 1, 2)
    decision = decided(job, since(what, EPOCH, has_rival=True), platform=platform)
    assert [action.pod.role for action in of_type(decision, DeletePod)] == [PodRole.CLIENT] * deleted


@pytest.mark.parametrize(
    ("ordinal", "seconds"), [(0, 0), (1, 1), (2, 2), (3, 4), (4, 8), (5, 16), (6, 30), (7, 30), (10_000, 30)]
)
def test_a_repeatedly_failing_pod_is_replaced_with_backoff(ordinal, seconds):
    assert replacement_delay(ordinal).total_seconds() == seconds


def test_a_replacement_is_not_due_before_its_delay():
    what = seen().exited(index=1, ordinal=2, since=at(10))
    early, due = plan(STARTED, what, now=at(11.9)), plan(STARTED, what, now=at(12))
    assert early.wake_at == at(12)
    assert not any(isinstance(action, CreatePod) and action.index == 1 for action in early.actions)
    assert CreatePod(role=PodRole.CLIENT, index=1, ordinal=3) in due.actions


def test_a_client_whose_data_are_unavailable_for_45_seconds_is_not_lost():
    gone = Cause(reason=Reason.DATA_ERROR, message="store:443: connection refused")
    ordinal, now, elsewhere = 0, at(0), Platform()
    while now < at(45):
        what = seen().pod(pod(index=1, ordinal=ordinal, phase=PodPhase.EXITED, since=now, exit=gone)).observed
        context = Context(job=STARTED.build(), seen=what, now=now, platform=elsewhere)
        now = plan_pods(context).wake_at
        planned = plan_pods(replace(context, now=now))
        ordinal += 1
        assert CreatePod(role=PodRole.CLIENT, index=1, ordinal=ordinal) in planned.actions
    assert (ordinal, now) == (2, at(70))


@pytest.mark.parametrize(("limit", "ordinal", "lost"), [(0, 0, True), (3, 2, False), (3, 3, True), (3, 4, True)])
def test_a_client_is_lost_when_backoff_limit_pods_replaced_it(limit, ordinal, lost):
    job = a_job().clients(3, backoffLimit=limit).committed(0)
    planned = plan(job, seen().exited(index=1, ordinal=ordinal), now=at(1000))
    assert (1 in planned.lost) == lost
    created = any(isinstance(action, CreatePod) and action.index == 1 for action in planned.actions)
    assert created != lost


def test_the_aggregator_is_replaced_forever_and_the_evaluator_three_times():
    planned = plan(STARTED, seen().exited(PodRole.AGGREGATOR, ordinal=100), now=at(30))
    assert CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=101) in planned.actions
    planned = plan(a_job().evaluated().committed(0), seen().exited(PodRole.EVALUATOR, ordinal=3), now=at(1000))
    assert planned.evaluator.is_lost
    assert not any(isinstance(action, CreatePod) and action.role is PodRole.EVALUATOR for action in planned.actions)


def test_a_newly_ready_pod_is_queried():
    what = seen().pod(pod(PodRole.AGGREGATOR)).pod(pod(PodRole.CLIENT, 1)).starting(2)
    planned = plan(STARTED, what)
    assert [action.key for action in planned.actions if isinstance(action, ReadState | FetchInfo)] == [
        "state/aggregator-0-0",
        "info/client/1/client-1-0",
    ]
    assert planned.ready == frozenset()


def test_the_predecessor_of_a_pod_is_removed():
    what = seen().exited(index=1, ordinal=0).pod(pod(PodRole.CLIENT, 1, ordinal=1, phase=PodPhase.STARTING))
    action = only(decided(STARTED, what), DeletePod)
    assert (action.pod.index, action.pod.ordinal, action.pod.incarnation) == (1, 0, "client-1-0")


def test_surplus_pods_are_removed_and_do_not_participate():
    """The job was scaled down, and its evaluation switched off."""
    planned = plan(STARTED, seen().aggregator().ready(0, 1, 2, 3).evaluator())
    assert {action.key for action in planned.actions} == {"delete/client/3/0", "delete/evaluator/0/0"}
    assert planned.ready == {0, 1, 2}
    assert planned.evaluator is None


def test_each_client_has_the_limit_of_its_group():
    groups = [{"name": "a", "replicas": 1, "backoffLimit": 0}, {"name": "b", "replicas": 1, "backoffLimit": 2}]
    job = a_job().having(clientGroups=groups, minClients=1).committed(0)
    planned = plan(job, seen().exited(index=0, ordinal=1).exited(index=1, ordinal=1), now=at(100))
    assert planned.lost == {0}


@pytest.mark.parametrize("reason", [Reason.TRAINER_ERROR, Reason.DATA_ERROR, Reason.INVALID_SPEC])
def test_too_many_permanently_failed_clients_fail_the_job_with_their_messages(reason):
    what = seen().aggregator().ready(0)
    for index in (1, 2):
        what = what.exited(index=index, ordinal=3, reason=reason, message="no file /data")
    job, _ = settled(a_job().having(minClients=2).accepted(), what)
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, reason)
    assert "client 1: " in job.status.message
    assert "no file /data" in job.status.message


def test_crash_looping_clients_are_awaited_because_they_may_be_fixed():
    what = seen().aggregator().ready(0).lost(1, 2)
    job, _ = settled(a_job().having(minClients=2).accepted(), what)
    assert job.status.reason == Reason.WAITING_FOR_CLIENTS


# Pods on a node that does not report their termination

LATER = EPOCH + SILENCE
SOON = LATER - timedelta(seconds=1)
CLAIMS = [{"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}]


def silent(role=PodRole.CLIENT, index=2, ordinal=0):
    return replace(pod(role, index, ordinal=ordinal, phase=PodPhase.STOPPING), silent_since=EPOCH)


def training(**group):
    return a_job().clients(3, **group).committed(0)


AROUND = seen().aggregator(committed=0).ready(0, 1)


def test_a_client_on_a_silent_node_is_reported_and_replaced_after_a_timeout():
    what = AROUND.pod(silent())
    decision = decided(training(), what, now=SOON)
    assert (of_type(decision, CreatePod), decision.wake_at) == ([], LATER)
    job, decision = settled(training(), what, now=LATER)
    created = only(decision, CreatePod)
    assert (created.role, created.index, created.ordinal) == (PodRole.CLIENT, 2, 1)
    assert (job.status.phase, job.status.reason) == (Phase.WAITING_FOR_CLIENTS, Reason.NODE_UNREACHABLE)
    assert "client 2: NodeUnreachable: its node does not confirm that pod 0 has ended" in job.status.message


def test_a_client_with_its_own_volume_waits_and_reports_why():
    job, decision = settled(training(volumeClaimTemplates=CLAIMS), AROUND.pod(silent()), now=LATER)
    assert of_type(decision, CreatePod) == []
    assert job.status.reason == Reason.NODE_UNREACHABLE
    assert "must not have two writers" in job.status.message


def test_the_aggregator_waits_for_its_volume_and_reports_why():
    what = seen().ready(0, 1, 2).pod(silent(PodRole.AGGREGATOR, 0))
    job, decision = settled(training(), what, now=LATER)
    assert of_type(decision, CreatePod) == []
    assert job.status.reason == Reason.NODE_UNREACHABLE
    assert "the volume with the model must not have two writers" in job.status.message


def test_the_evaluator_is_replaced_like_a_client():
    what = AROUND.ready(2).pod(silent(PodRole.EVALUATOR, 0))
    assert only(settled(training().evaluated(), what, now=LATER)[1], CreatePod).key == "create/evaluator/0/1"


def test_a_replacement_takes_the_slot_while_the_old_pod_still_exists():
    what = AROUND.pod(silent()).ready(2, ordinal=1)
    job, decision = settled(training(), what, now=LATER)
    assert of_type(decision, CreatePod) == []
    assert job.status.clients.ready == 3
    assert job.status.phase is Phase.RUNNING


def test_loss_of_nodes_does_not_use_up_the_pods_of_a_client():
    what = AROUND.pod(silent(ordinal=3))
    assert only(settled(training(backoffLimit=3), what, now=LATER)[1], CreatePod).ordinal == 4


@pytest.mark.parametrize(("now", "phase"), [(SOON, Phase.SUSPENDING), (LATER, Phase.SUSPENDED)])
def test_a_job_is_suspended_without_confirmation_from_a_lost_node(now, phase):
    job, _ = settled(training().having(suspend=True), seen().pod(silent()), now=now)
    assert job.status.phase is phase


def test_a_failed_start_is_retried_without_confirmation_from_a_lost_node():
    job = a_job().having(startupDeadlineSeconds=60).accepted().with_status(startup=Startup(began_at=EPOCH))
    released, _ = settled(job, seen().starting(0), now=EPOCH + timedelta(seconds=61))
    assert released.status.startup.retry_at is not None
    at = released.status.startup.retry_at
    begun, _ = settled(released, seen().pod(silent()), now=at)
    assert begun.status.startup.attempt == 2
