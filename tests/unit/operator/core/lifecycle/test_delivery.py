"""The decision about `spec.results`: the check, refusals and their exits, deadlines, and edits."""

from dataclasses import replace

import pytest

from fedjob_operator._api.results import receipt
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.types import Phase, ResultsState, dump
from fedjob_operator._core.state.actions import CreatePod, Dismiss
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, UID, a_job, at, of_type, only, pod, seen, settled
from tests.unit.operator.api.test_accepted_spec import applied

JOB = a_job().having(results={"url": "s3://bucket/runs/"})
CHECKED = seen().checked()
AGGREGATOR = seen().aggregator(committed=2)


def on_cluster(job, observed, seconds=0):
    return settled(job, observed, now=at(seconds), platform=CLUSTER)


def ended(observed, job, reason=Reason.WRITTEN, message=None):
    results = job.status.results
    return observed.exited(PodRole.RESULTS, ordinal=results.ordinal, reason=reason, message=message or receipt(results))


def refused(observed, job):
    return ended(observed, job, Reason.CANNOT_WRITE_RESULTS, "access is denied")


def keys(step):
    return {action.key for action in step.actions}


@pytest.fixture
def writing():
    return on_cluster(JOB.having(activeDeadlineSeconds=60).committed(2), AGGREGATOR)[0]


def test_no_other_pod_starts_before_the_destination_has_taken_a_file():
    job, step = on_cluster(JOB, CHECKED)
    assert keys(step) == {"create/results/0/0"}
    assert (job.status.reason, job.status.results.url) == (Reason.CHECKING_DESTINATION, f"s3://bucket/runs/job-{UID}")
    _, step = on_cluster(job, ended(CHECKED, job))
    assert keys(step) >= {"delete/results/0/0", "create/aggregator/0/0", "create/client/0/0"}


def test_a_refused_check_is_repeated_until_the_startup_deadline():
    job, _ = on_cluster(JOB, CHECKED)
    job, step = on_cluster(job, refused(CHECKED, job))
    assert job.status.message == "cannot write the results: access is denied"
    assert keys(step) == {"delete/results/0/0"}
    assert keys(on_cluster(job, CHECKED, 899)[1]) == {"create/results/0/1"}
    status = on_cluster(job, CHECKED, 900)[0].status
    assert (status.phase, status.reason) == (Phase.FAILED, Reason.CANNOT_WRITE_RESULTS)


def test_a_check_waits_for_its_quota_without_a_limit():
    job, step = on_cluster(JOB, CHECKED)
    full = CHECKED.failing(only(step, CreatePod), Reason.QUOTA_EXCEEDED, "exceeded quota")
    job, _ = on_cluster(on_cluster(job, full)[0], full, 5000)
    assert job.status.phase is Phase.STARTING
    assert "QuotaExceeded: exceeded quota" in job.status.message


def test_clients_are_deleted_first_and_the_job_completes_with_the_receipt():
    job, step = on_cluster(JOB.committed(2), AGGREGATOR.ready(0, 1))
    assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.WRITING_RESULTS)
    assert job.status.completion_time is None
    assert keys(step) == {"delete/client/0/0", "delete/client/1/0", "create/results/0/1"}
    assert only(step, CreatePod).aggregator_url == "http://aggregator-0-0"
    job, step = on_cluster(job, ended(AGGREGATOR, job), 30)
    assert (job.status.reason, job.status.completion_time) == (Reason.ROUNDS_COMPLETED, at(30))
    assert job.status.results.state is ResultsState.WRITTEN
    assert keys(step) == {"delete/results/0/1"}


def test_members_are_dismissed_without_waiting_for_the_results():
    job = JOB.having(clientGroups=[{"name": "sites", "external": {"minClients": 2}}]).committed(2)
    _, step = on_cluster(job, AGGREGATOR.configured(0, 1))
    assert [action.notice.reason for action in of_type(step, Dismiss)] == ["Complete", "Complete"]


@pytest.mark.parametrize("reason", [Reason.TERMINATED, Reason.WRITTEN])
def test_an_end_without_the_receipt_of_this_task_is_a_failure(writing, reason):
    job, _ = on_cluster(writing, ended(AGGREGATOR, writing, reason, "something else"))
    assert (job.status.phase, job.status.results.failures) == (Phase.RUNNING, 1)


def test_a_sidecar_that_outlives_the_writer_does_not_hold_the_job(writing):
    done = Cause(reason=Reason.WRITTEN, message=receipt(writing.status.results))
    writer = replace(pod(PodRole.RESULTS, ordinal=1, phase=PodPhase.EXITED, exit=done), lingers=True)
    job, step = on_cluster(writing, AGGREGATOR.pod(writer))
    assert (job.status.phase, job.status.ended_pods, keys(step)) == (Phase.COMPLETE, None, {"delete/results/0/1"})


def test_a_writer_on_a_lost_node_is_replaced(writing):
    lost = AGGREGATOR.pod(replace(pod(PodRole.RESULTS, ordinal=1, phase=PodPhase.STOPPING), silent_since=at(0)))
    job, _ = on_cluster(writing, lost, 30)
    assert keys(on_cluster(job, lost, 60)[1]) == {"create/results/0/2"}


def test_a_refusal_at_the_end_outlasts_all_deadlines_and_has_exits(writing):
    job, _ = on_cluster(writing, refused(AGGREGATOR, writing))
    job, step = on_cluster(job, AGGREGATOR, 10**6)
    assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.CANNOT_WRITE_RESULTS)
    assert keys(step) == {"create/results/0/2"}

    moved, step = on_cluster(applied(job, results={"claimName": "out", "path": "/a/./b/"}), AGGREGATOR)
    assert (moved.status.results.path, moved.status.reason) == (f"a/b/job-{UID}", Reason.WRITING_RESULTS)
    assert keys(step) == {"create/results/0/3"}

    removed, _ = on_cluster(applied(job, results=None), AGGREGATOR)
    assert (removed.status.reason, removed.status.results) == (Reason.ROUNDS_COMPLETED, None)


def test_a_resumed_job_only_writes(writing):
    job, _ = on_cluster(applied(writing, suspend=True), seen())
    assert job.status.phase is Phase.SUSPENDED
    job, step = on_cluster(applied(job, suspend=False), seen().checked(generation=3))
    assert keys(step) == {"create/aggregator/0/0"}
    job, step = on_cluster(job, AGGREGATOR)
    assert (job.status.reason, keys(step)) == (Reason.WRITING_RESULTS, {"create/results/0/1"})


def test_a_kept_volume_may_be_ahead_of_the_results_but_a_lost_one_fails_the_job(writing):
    volume = KeptVolume(claims=("kept",), job="job", job_uid=UID, round=3)
    job = writing.model_copy(update={"status": writing.status.model_copy(update={"volume": volume})})
    assert on_cluster(job, seen().aggregator(committed=3))[0].status.reason == Reason.WRITING_RESULTS
    assert on_cluster(job, seen().aggregator())[0].status.reason == Reason.CHECKPOINT_LOST


def test_edits_that_come_too_late_are_reported(writing):
    assert applied(writing, rounds=5).ignored_edits == ("spec.rounds",)
    complete, _ = on_cluster(writing, ended(AGGREGATOR, writing))
    assert applied(complete, results={"url": "s3://other"}).ignored_edits == ("spec.results.url",)


def test_a_job_without_a_destination_here_completes_at_once():
    for job in (a_job(), a_job().having(results={"claimName": "out"})):
        status = settled(job.committed(2), AGGREGATOR)[0].status
        assert status.phase is Phase.COMPLETE
        assert "results" not in dump(status)
