"""Which finished jobs go on, and with what."""

import pytest

from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.results import located
from fedjob_operator._api.status_models import CommittedModel, Serving, TrainingEnd
from fedjob_operator._api.status_rounds import PrivacyStatus, SecureSum
from fedjob_operator._api.types import Phase, dump
from fedjob_operator._api.v1alpha1 import EXTENDED_LABEL, FederatedJob
from fedjob_operator._build.pods import server_deployment
from fedjob_operator._core.lifecycle.failures import active_until
from fedjob_operator._core.lifecycle.reopening import RESUME, is_over
from fedjob_operator._core.state.actions import DeleteJob, DeletePod
from fedjob_operator._core.state.conditions import describe, finish
from fedjob_operator._core.state.context import Context
from fedjob_protocol._codes.reasons import HEALTHY, Reason
from tests.support.builders import CLUSTER, a_job, at, chain_digest, decided, of_type, seen, settled

COMPLETE = a_job().rounds(2).committed(2)
IN_ROUND = a_job().rounds(5).in_round(3, 0, 1, attempt=3, repeats=2, max_weight=40)
END = at(50)
RESUMED = {RESUME: END.isoformat()}


def ended(builder, reason=Reason.ROUNDS_COMPLETED, annotations=None, **edit):
    """Return a finished job as the API server has it after an edit."""
    job = builder.build()
    status = finish(job.status, failed=reason not in HEALTHY, reason=reason, message="over", now=END)
    status = describe(job, status).model_copy(update={"accepted_spec": spec_record(job.spec)})
    document = dump(builder.edited(**edit).build())
    document["metadata"]["annotations"] = annotations or {}
    return FederatedJob.from_document({**document, "status": dump(status)})


def after_pass(job, now=END):
    status = decided(job, seen(), now=now, platform=CLUSTER).status
    return job.model_copy(
        update={"status": status, "spec": job.next_spec if status.phase != job.status.phase else job.spec}
    )


def test_more_rounds_replace_the_aggregator_and_come_before_the_time_to_live():
    job = ended(COMPLETE.having(ttlSecondsAfterFinished=1), rounds=4)
    assert not is_over(job)
    step = decided(job, seen().aggregator(committed=2), now=at(99), platform=CLUSTER)
    assert (step.status, len(of_type(step, DeletePod)), of_type(step, DeleteJob)) == (job.status, 1, [])
    status = after_pass(job).status
    assert (status.phase, status.completion_time, status.rounds.committed) == (Phase.STARTING, None, 2)
    assert '"rounds":4' in status.accepted_spec


def test_the_time_since_the_end_does_not_count_towards_the_deadline():
    job = after_pass(ended(COMPLETE.having(activeDeadlineSeconds=80), rounds=4), now=at(1050))
    assert active_until(Context(job=job, seen=seen().observed, now=at(1050), platform=CLUSTER), job.status) == at(1080)


def test_results_and_model_servers_of_the_new_end_differ_from_those_of_the_first():
    before = ended(COMPLETE.having(results={"url": "s3://bucket/runs"}), rounds=4)
    job = after_pass(before)
    assert located(job, job.spec.results).url == located(before, job.spec.results).url + "-after-2"
    job = job.model_copy(update={"status": job.status.model_copy(update={"images": CLUSTER.images})})
    serving = Serving(replicas=1, service="job-serve", model=CommittedModel(round=4, digest=chain_digest(4)))
    template = server_deployment(job, serving, CLUSTER.jobs)["spec"]["template"]
    assert template["metadata"]["labels"][EXTENDED_LABEL] == "2"


@pytest.mark.parametrize("request_", [{"annotations": RESUMED}, {"activeDeadlineSeconds": 900}, {"rounds": 9}])
def test_a_failed_job_repeats_its_round_under_its_seal(request_):
    seal = SecureSum(purpose="Update", round=3, clients=(0, 1), seal=chain_digest(9))
    job = ended(IN_ROUND.with_status(secure_sum=seal, failed_attempts=3), Reason.TRAINER_ERROR, **request_)
    status = after_pass(job).status
    current = status.current_round
    assert (status.phase, status.failed_attempts, status.secure_sum) == (Phase.STARTING, 0, seal)
    assert (current.number, current.attempt, current.repeats, current.max_weight) == (3, 3, 0, 40)


@pytest.mark.parametrize(
    "request_",
    [
        {"suspend": True},
        {"ttlSecondsAfterFinished": 999},
        {"commonMetadata": {"labels": {"team": "b"}}},
        {"annotations": {RESUME: at(10).isoformat()}},
        {"annotations": {RESUME: "now"}},
    ],
)
def test_a_failed_job_stays_failed_after_other_edits_and_earlier_requests(request_):
    assert after_pass(ended(IN_ROUND, Reason.TRAINER_ERROR, **request_)).status.phase is Phase.FAILED


@pytest.mark.parametrize(
    ("builder", "reason", "cause"),
    [
        (COMPLETE, Reason.CONVERGED, "Converged"),
        (COMPLETE.having(data={"name": "digits"}), Reason.ROUNDS_COMPLETED, "spec.data.partition"),
        (COMPLETE, Reason.SEPARATION, "Separation"),
        (COMPLETE, Reason.MODEL_UNCHANGED, "ModelUnchanged"),
        (IN_ROUND, Reason.SEAL_BROKEN, "SealBroken"),
        (COMPLETE, Reason.DIVERGED, "Diverged"),
        (COMPLETE.with_status(privacy=PrivacyStatus(is_exhausted=True)), Reason.ROUNDS_COMPLETED, "privacy budget"),
    ],
)
def test_a_final_end_stays_and_the_edit_is_explained(builder, reason, cause):
    job = ended(builder, reason, RESUMED, rounds=9)
    later = after_pass(job)
    assert is_over(later)
    assert later.spec.rounds == builder.build().spec.rounds
    assert cause in later.status.warnings[0].message


def test_a_round_whose_updates_were_not_finite_can_be_repeated():
    assert after_pass(ended(IN_ROUND, Reason.DIVERGED, RESUMED)).status.current_round.number == 3


@pytest.mark.parametrize(("rounds", "trains"), [(2, False), (4, True)])
def test_a_job_that_failed_while_writing_its_results_trains_only_if_it_has_more_rounds(rounds, trains):
    builder = COMPLETE.having(results={"url": "s3://bucket/runs"})
    end = TrainingEnd(reason=Reason.ROUNDS_COMPLETED, message="over", ended_at=at(40))
    results = located(builder.build(), builder.build().spec.results).model_copy(update={"training_end": end})
    job = ended(builder.with_status(results=results), Reason.CHECKPOINT_LOST, RESUMED, rounds=rounds)
    status = after_pass(job).status
    assert (status.completion_time, status.results) == (None, None if trains else results)


def test_a_job_that_has_not_converged_needs_more_rounds():
    assert is_over(ended(COMPLETE, Reason.NOT_CONVERGED, RESUMED))
    assert after_pass(ended(COMPLETE, Reason.NOT_CONVERGED, rounds=9)).status.phase is Phase.STARTING


@pytest.mark.parametrize(("reason", "is_taken"), [(Reason.TRAINER_ERROR, True), (Reason.ROUNDS_COMPLETED, False)])
def test_only_a_failed_job_takes_other_code(reason, is_taken):
    def code(digit):
        return {"git": {"url": "https://git.example.org/a.git", "commit": digit * 40}}

    groups = [{"name": "clients", "replicas": 3, "trainer": "own:Trainer"}]
    job = after_pass(ended(COMPLETE.having(code=code("1"), clientGroups=groups), reason, code=code("2"), rounds=4))
    assert job.status.phase is Phase.STARTING
    assert ("2" * 40 in job.status.accepted_spec) == is_taken


def test_a_round_that_was_committed_just_before_a_failure_counts_even_if_the_status_lacks_it():
    failed = ended(IN_ROUND.with_status(current_round=None), Reason.ACTIVE_DEADLINE_EXCEEDED, RESUMED)
    folder = seen().aggregator(committed=3, parent=chain_digest(2))
    job, _ = settled(after_pass(failed), folder.ready(0, 1, 2), now=at(60))
    assert (job.status.completion_time, job.status.current_round.number) == (None, 3)
