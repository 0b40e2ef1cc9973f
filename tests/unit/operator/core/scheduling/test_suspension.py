"""Suspended jobs hold no resources and resume where they stopped."""

import pytest

from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._core.state.actions import CheckPods, CreatePod, DeletePod, OpenRound
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import (
    CLUSTER,
    JobBuilder,
    a_job,
    at,
    chain_digest,
    decided,
    of_type,
    only,
    record,
    seen,
    settled,
)

THERE = seen().aggregator(committed=1).ready(0, 1, 2).evaluator()
ROUNDS = a_job().rounds(3).evaluated()


def edited(job, spec=ROUNDS, *, generation=2, **fields):
    built = JobBuilder(spec={**spec.spec, **fields}, generation=generation).build()
    return built.model_copy(update={"status": job.status})


def training():
    return settled(ROUNDS.in_round(2, 0, 1, 2), THERE.round(2, reported=[1]))[0]


def suspended():
    """Return a job that was suspended at second 100."""
    releasing, _ = settled(edited(training(), suspend=True), THERE.round(2), now=at(100))
    return settled(releasing, seen(), now=at(100))[0]


def test_all_pods_are_released_at_once_and_the_job_is_suspended_when_the_last_one_is_gone():
    job, decision = settled(edited(training(), suspend=True), THERE.round(2))
    assert (job.status.phase, job.status.reason) == (Phase.SUSPENDING, Reason.SUSPENDING)
    clients = {(PodRole.CLIENT, index) for index in range(3)}
    released = {(action.pod.role, action.pod.index) for action in of_type(decision, DeletePod)}
    assert released == {(PodRole.AGGREGATOR, 0), (PodRole.EVALUATOR, 0), *clients}
    assert len(decision.actions) == 5
    job, decision = settled(job, seen().stopping(0, 1))
    assert (job.status.phase, decision.actions) == (Phase.SUSPENDING, ())
    gone, decision = settled(job, seen(), now=at(5))
    condition = gone.status.condition(ConditionType.SUSPENDED)
    assert (gone.status.phase, condition.status, condition.last_transition_time) == (Phase.SUSPENDED, "True", at(5))
    assert (gone.status.clients.ready, decision.actions, decision.wake_at) == (0, (), None)


def test_a_job_whose_status_was_lost_is_suspended_when_the_last_pod_is_gone():
    """Its existing pods are the only evidence that it was accepted."""
    lost = a_job().having(suspend=True).build()
    job, decision = settled(lost, THERE)
    assert (job.status.phase, job.status.reason) == (Phase.SUSPENDING, Reason.SUSPENDING)
    assert len(of_type(decision, DeletePod)) == 5
    assert settled(job, seen())[0].status.phase is Phase.SUSPENDED


def test_a_pod_that_appears_late_is_removed_and_the_job_stays_suspended():
    job, decision = settled(suspended(), seen().starting(1))
    assert job.status.phase is Phase.SUSPENDED
    assert only(decision, DeletePod).pod.index == 1


def test_a_resumed_job_tries_the_same_round_again_with_the_same_participants():
    resumed, decision = settled(edited(suspended(), generation=3), seen())
    assert resumed.status.phase is Phase.STARTING
    assert resumed.status.condition(ConditionType.SUSPENDED).reason == Reason.RESUMED
    assert len(of_type(decision, CreatePod)) == 5
    back, decision = settled(resumed, seen().aggregator(committed=1, boot="boot-b").ready(0, 1, 2).evaluator())
    current = back.status.current_round
    assert (current.number, current.attempt, current.resample, current.selected) == (2, 2, 0, (0, 1, 2))
    assert only(decision, OpenRound).spec.attempt == 2
    assert back.status.phase is Phase.RUNNING


def test_a_job_resumed_before_its_aggregator_was_gone_does_not_reuse_the_old_attempt():
    releasing, _ = settled(edited(training(), suspend=True), THERE.round(2))
    back, _ = settled(edited(releasing, generation=3), THERE.round(2))
    assert back.status.current_round.attempt == 2


def test_a_round_committed_before_the_pods_were_released_is_adopted():
    done = record(2, 0, 1, 2, metrics={"accuracy": 0.5})
    after = seen().aggregator(committed=2, boot="boot-b").ready(0, 1, 2).evaluator()
    after = after.round(2, "Evaluated", reported=[0, 1, 2], boot_id="boot-b", record=done)
    job, _ = settled(edited(suspended(), generation=3), after)
    assert (job.status.rounds.committed, job.status.model.digest) == (2, chain_digest(2))
    assert job.status.current_round.number == 3


def test_a_job_that_is_created_suspended_has_no_pods():
    job, decision = settled(ROUNDS.having(suspend=True), seen(), platform=CLUSTER)
    assert job.status.phase is Phase.SUSPENDED
    assert decision.actions == ()
    assert job.status.layout
    assert not any(condition.type == "Failed" for condition in job.status.conditions)


def test_templates_that_were_changed_meanwhile_are_checked_before_the_job_is_resumed():
    job, _ = settled(ROUNDS.having(suspend=True), seen(), platform=CLUSTER)
    resumed = edited(job)
    assert decided(resumed, seen().checked(), platform=CLUSTER).actions == (CheckPods(generation=2),)
    refused, decision = settled(resumed, seen().checked("no such image", generation=2), platform=CLUSTER)
    assert (refused.status.phase, refused.status.reason) == (Phase.SUSPENDED, Reason.INVALID_POD_TEMPLATE)
    assert of_type(decision, CreatePod) == []
    fixed, decision = settled(edited(refused, generation=3), seen().checked(generation=3), platform=CLUSTER)
    assert fixed.status.phase is Phase.STARTING
    assert of_type(decision, CreatePod)


@pytest.mark.parametrize(("now", "over"), [(at(1100), False), (at(1599), False), (at(1600), True)])
def test_the_active_deadline_does_not_run_while_the_job_is_suspended(now, over):
    """Started at 0, suspended from 100 to 600 with 1,100 seconds to run."""
    limited = ROUNDS.having(activeDeadlineSeconds=1100)
    stopped = edited(suspended(), limited, suspend=True)
    asleep, decision = settled(stopped, seen(), now=at(5000))
    assert asleep.status.phase is Phase.SUSPENDED
    resumed, _ = settled(edited(stopped, limited, generation=3), seen(), now=at(600))
    assert resumed.status.suspended_seconds == 500
    assert resumed.status.start_time == at(0)
    job, decision = settled(resumed, seen(), now=now)
    assert (job.status.phase is Phase.FAILED) == over
    if over:
        assert job.status.reason == Reason.ACTIVE_DEADLINE_EXCEEDED
    else:
        assert decision.wake_at <= at(1600)


def test_time_suspended_before_the_start_does_not_count():
    job, _ = settled(ROUNDS.having(suspend=True), seen(), now=at(0))
    resumed, _ = settled(edited(job), seen(), now=at(1000))
    assert resumed.status.suspended_seconds == 0
    assert resumed.status.startup.began_at == at(1000)


def test_a_suspended_job_with_an_invalid_spec_still_releases_its_pods():
    job = edited(training(), suspend=True, clientGroups=[{"name": "others", "replicas": 3}])
    assert len(of_type(decided(job, THERE), DeletePod)) == 5
