"""A finished job on a cluster: releasing resources, serving, and deletion."""

from dataclasses import replace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import Serve
from fedjob_operator._api.status_pods import AggregatorStatus
from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._core.lifecycle.finished import SERVE_UNTIL
from fedjob_operator._core.state.actions import CreatePod, DeleteJob, DeletePod, Dismiss
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, EPOCH, a_job, at, decided, of_type, pod, seen, settled

TRAINED = a_job().committed(2)
AGGREGATOR = seen().aggregator(committed=2)


def over(job=TRAINED, *, failed=False, reason=Reason.ROUNDS_COMPLETED, **status):
    ended = finish(job.status, failed=failed, reason=reason, message="over", now=EPOCH)
    return replace(job, status=ended.model_copy(update={"phase": Phase.FAILED if failed else Phase.COMPLETE, **status}))


def test_clients_and_evaluator_are_released_and_the_aggregator_serves_the_model():
    job, decision = settled(over(), AGGREGATOR.ready(0, 1).evaluator().stopping(2), platform=CLUSTER)
    assert [action.key for action in decision.actions] == [
        "delete/client/0/0",
        "delete/client/1/0",
        "delete/evaluator/0/0",
    ]
    assert job.status.phase is Phase.COMPLETE
    assert job.status.holds(ConditionType.AGGREGATOR_READY)
    assert (job.status.aggregator.leader, job.status.aggregator.replicas) == ("job-aggregator-0-0", 1)


@pytest.mark.parametrize("failed", [False, True])
def test_the_parties_of_a_masked_job_delete_their_updates_before_their_pods_go(failed):
    job = over(a_job().clients(3).having(privacy={"secureAggregation": {}}).committed(2), failed=failed)
    what = AGGREGATOR.ready(0, 1, 2)
    notices = decided(job, what, platform=CLUSTER).actions
    assert [(type(action), action.notice.stays) for action in notices] == [(Dismiss, True)] * 3
    told = what.with_observed(dismissed=frozenset(action.pod.incarnation for action in notices))
    assert len(of_type(settled(job, told, platform=CLUSTER)[1], DeletePod)) == 3
    assert of_type(settled(job, what, now=at(600), platform=CLUSTER)[1], DeletePod), "silent pods are not awaited"


def test_a_member_may_fetch_the_final_model_until_the_deadline_of_a_round():
    job = TRAINED.having(clientGroups=[{"name": "sites", "external": {"minClients": 1}}]).policy(deadlineSeconds=5000)
    fetching = AGGREGATOR.configured(0)
    _, decision = settled(over(job), fetching, now=at(4999), platform=CLUSTER)
    assert [(type(action), action.may_repeat) for action in decision.actions] == [(Dismiss, True)]
    _, decision = settled(over(job), fetching, now=at(5000), platform=CLUSTER)
    assert [action.may_repeat for action in of_type(decision, Dismiss)] == [False]
    assert [action.pod.role for action in of_type(decision, DeletePod)] == [PodRole.AGGREGATOR]


def test_a_finished_job_releases_its_gpus():
    what = AGGREGATOR.pod(pod(index=0, gpus_held=1)).pod(pod(index=1, gpus_held=1))
    job, _ = settled(over(a_job().clients(2, gpus=1).committed(2)), what, platform=CLUSTER)
    assert job.status.summary.gpus == "2/2"
    later, decision = settled(job, AGGREGATOR, platform=CLUSTER)
    assert later.status.summary.gpus == "0/2"
    assert decision.actions == ()


@pytest.mark.parametrize("failed", [False, True])
def test_a_missing_aggregator_is_recreated_while_there_is_a_model(failed):
    job = over(failed=failed, reason=Reason.QUORUM_LOST)
    assert decided(job, seen(), platform=CLUSTER).actions == (CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0),)
    ended = decided(job, seen().exited(PodRole.AGGREGATOR), platform=CLUSTER)
    assert ended.actions == (CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=1),)
    later = decided(job, seen().exited(PodRole.AGGREGATOR, ordinal=2, since=at(10)), now=at(10), platform=CLUSTER)
    assert (later.actions, later.wake_at) == ((), at(12))


@pytest.mark.parametrize(
    "job",
    [
        pytest.param(over(a_job().accepted(), failed=True, reason=Reason.TRAINER_ERROR), id="no model"),
        pytest.param(over(failed=True, reason=Reason.FOREIGN_VOLUME), id="another job's volume"),
    ],
)
def test_all_pods_are_released_if_there_is_nothing_to_serve(job):
    decision = decided(job, AGGREGATOR.ready(0), platform=CLUSTER)
    assert {action.key for action in decision.actions} == {"delete/aggregator/0/0", "delete/client/0/0"}
    assert decided(job, seen(), platform=CLUSTER).actions == ()


def test_a_job_that_failed_in_round_0_still_serves_its_log_of_failures():
    job = over(a_job().in_round(0, 0), failed=True, reason=Reason.TRAINER_ERROR)
    assert decided(job, seen().aggregator(), now=at(599), platform=CLUSTER).actions == ()
    assert len(of_type(decided(job, seen().aggregator(), now=LATER, platform=CLUSTER), DeletePod)) == 1
    asked = job.annotated(SERVE_UNTIL, "2026-01-01T00:30:00Z")
    assert decided(asked, seen(), now=LATER, platform=CLUSTER).actions == RUN
    released = decided(job, seen(), now=LATER, platform=CLUSTER).status.condition(ConditionType.AGGREGATOR_READY)
    assert "`fedjob logs job -n default` starts it again" in released.message


@pytest.mark.parametrize("status", [{}, {"completion_time": None}], ids=["", "time from the condition"])
def test_a_job_is_deleted_when_its_time_to_live_is_over(status):
    job = over(TRAINED.having(ttlSecondsAfterFinished=60), **status)
    waiting = decided(job, AGGREGATOR, now=at(59), platform=CLUSTER)
    assert (waiting.actions, waiting.wake_at) == ((), at(60))
    assert decided(job, AGGREGATOR, now=at(60), platform=CLUSTER).actions == (DeleteJob(),)


def test_a_reader_outlives_its_time_to_live_while_a_command_downloads():
    storage = {"continueFrom": "kept", "readOnly": True}
    job = over(TRAINED.having(ttlSecondsAfterFinished=60, aggregator={"storage": storage}))
    job = job.annotated(SERVE_UNTIL, "2026-01-01T00:10:00Z")
    assert of_type(decided(job, AGGREGATOR, now=at(599), platform=CLUSTER), DeleteJob) == []
    assert decided(job, AGGREGATOR, now=at(600), platform=CLUSTER).actions == (DeleteJob(),)


def test_the_operator_ttl_is_the_default():
    platform = replace(CLUSTER, jobs=JobSettings(ttl_seconds_after_finished=60))
    assert decided(over(), AGGREGATOR, now=at(60), platform=platform).actions == (DeleteJob(),)
    own = over(TRAINED.having(ttlSecondsAfterFinished=100))
    assert decided(own, AGGREGATOR, now=at(60), platform=platform).actions == ()


RELEASE = (DeletePod(pod=pod(PodRole.AGGREGATOR)),)
RUN = (CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0),)
LATER = at(600)
"""Aggregator release time for a job that finished at the epoch."""


@pytest.mark.parametrize("failed", [False, True])
def test_the_aggregator_is_released_after_a_while_and_not_recreated(failed):
    job = over(failed=failed, reason=Reason.QUORUM_LOST)
    waiting = decided(job, AGGREGATOR, now=at(599), platform=CLUSTER)
    assert (waiting.actions, waiting.wake_at) == ((), LATER)
    assert decided(job, AGGREGATOR, now=LATER, platform=CLUSTER).actions == RELEASE
    released, decision = settled(job, seen(), now=LATER, platform=CLUSTER)
    assert (decision.actions, decision.wake_at) == ((), None)
    ready = released.status.condition(ConditionType.AGGREGATOR_READY)
    assert (ready.status, ready.reason) == ("False", Reason.AGGREGATOR_RELEASED)
    assert ready.message == "released; `fedjob model pull job -n default` starts it again"


def test_suspending_a_finished_job_releases_the_aggregator_and_resuming_restarts_it():
    suspended = over().edited(suspend=True)
    assert decided(suspended, AGGREGATOR, now=at(1), platform=CLUSTER).actions == RELEASE
    assert decided(suspended.edited(suspend=False), seen(), now=at(2), platform=CLUSTER).actions == RUN


def test_the_aggregator_makes_room_for_pods_of_other_jobs_and_leaves_it_to_them():
    crowded = AGGREGATOR.with_observed(others_lack_room=True)
    assert decided(over(), crowded, now=at(1), platform=CLUSTER).actions == RELEASE
    released, _ = settled(over(), crowded, now=at(1), platform=CLUSTER)
    assert decided(released, seen(), now=at(2), platform=CLUSTER).actions == ()
    released.metadata.annotations[SERVE_UNTIL] = "2026-01-01T00:30:00Z"
    assert decided(released, seen(), now=at(2), platform=CLUSTER).actions == RUN


@pytest.mark.parametrize("suspend", [False, True])
def test_an_annotation_restarts_the_aggregator(suspend):
    job = over().edited(suspend=suspend).annotated(SERVE_UNTIL, "2026-01-01T02:00:00Z")
    decision = decided(job, seen(), now=at(3601), platform=CLUSTER)
    assert (decision.actions, decision.wake_at) == (RUN, at(7200))
    assert decided(job, AGGREGATOR, now=at(7200), platform=CLUSTER).actions == RELEASE


@pytest.mark.parametrize(
    "value",
    [
        "2026-01-01T02:00:01Z",
        "9999-12-31T23:59:59-23:59",
        "2026-01-01T01:30:00",
        "soon",
        "",
    ],
)
def test_an_annotation_without_a_time_in_the_next_hour_is_ignored_and_reported(value):
    job, decision = settled(over().annotated(SERVE_UNTIL, value), seen(), now=at(3600), platform=CLUSTER)
    assert decision.actions == ()
    assert SERVE_UNTIL in job.status.condition(ConditionType.AGGREGATOR_READY).message


def test_the_aggregator_restarts_for_another_jobs_warm_start():
    asked = seen().with_observed(model_wanted_at=at(5000))
    decision = decided(over(), asked, now=at(5001), platform=CLUSTER)
    assert (decision.actions, decision.wake_at) == (RUN, at(5600))
    assert decided(over(), asked, now=at(5600), platform=CLUSTER).actions == ()


@pytest.mark.parametrize("suspend", [False, True])
def test_the_aggregator_runs_while_model_servers_are_requested(suspend):
    job = over(TRAINED.having(serve={"replicas": 1})).edited(suspend=suspend)
    assert RUN[0] in decided(job, seen(), now=at(10**9), platform=CLUSTER).actions
    failed = over(TRAINED.having(serve={"replicas": 1}), failed=True, reason=Reason.DIVERGED)
    assert decided(failed, seen(), now=at(10**9), platform=CLUSTER).actions == ()


def test_the_former_leader_is_the_replica_that_restarts():
    several = TRAINED.having(aggregator={"replicas": 3}).with_status(
        aggregator=AggregatorStatus(leader="job-aggregator-2-1", uid="u", boot_id="b", replicas=3)
    )
    released, _ = settled(over(several), seen(), now=LATER, platform=CLUSTER)
    assert released.status.aggregator == AggregatorStatus(leader="job-aggregator-2-1")
    asked = released.model_copy(update={"spec": released.spec.model_copy(update={"serve": Serve(replicas=1)})})
    _, decision = settled(asked, seen(), now=at(700), platform=CLUSTER)
    assert CreatePod(role=PodRole.AGGREGATOR, index=2, ordinal=0) in decision.actions


def test_a_blocked_aggregator_restart_is_reported():
    gone = seen().waiting(0, Reason.VOLUME_UNAVAILABLE, 'persistentvolumeclaim "c" not found', PodRole.AGGREGATOR)
    job, _ = settled(over(), gone, platform=CLUSTER)
    ready = job.status.condition(ConditionType.AGGREGATOR_READY)
    assert (ready.reason, 'persistentvolumeclaim "c" not found' in ready.message) == ("VolumeUnavailable", True)


def test_a_later_ttl_change_takes_effect():
    job = over().edited(ttlSecondsAfterFinished=5)
    decision = decided(job, AGGREGATOR, now=at(1), platform=CLUSTER)
    assert decision.wake_at == at(5)
    assert decision.status.observed_generation == 2
    assert decision.status.rounds == job.status.rounds


def test_nothing_is_served_or_deleted_if_finished_jobs_are_unmanaged():
    job = over(TRAINED.having(ttlSecondsAfterFinished=1))
    decision = decided(job, seen().ready(0), now=at(100))
    assert (len(decision.actions), type(decision.actions[0])) == (1, DeletePod)
    assert decision.status == job.status
