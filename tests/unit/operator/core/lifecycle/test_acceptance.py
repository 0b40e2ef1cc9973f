"""Job acceptance, waiting for fixes, and edits to an accepted job's spec."""

import pytest

from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.types import ConditionStatus, ConditionType, Phase
from fedjob_operator._core.state.actions import CheckPods, CreatePod, OpenRound
from fedjob_operator._core.state.context import Platform
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import CLUSTER, JobBuilder, a_job, at, decided, of_type, only, seen, settled

FINE = seen().checked()
GONE = [{"name": "others", "replicas": 3}]


def edited(job, *, generation=2, **fields):
    """Return the stored job with a different spec."""
    built = JobBuilder(spec={**JobBuilder().spec, **fields}, generation=generation).build()
    return built.model_copy(update={"status": job.status})


def accepted_condition(job):
    return job.status.condition(ConditionType.ACCEPTED)


def test_pods_are_checked_on_the_cluster_before_acceptance():
    decision = decided(a_job(), seen(), platform=CLUSTER)
    assert decision.actions == (CheckPods(generation=1),)
    assert decision.status.layout == ()
    assert decision.status.phase is Phase.PENDING


def test_rejected_pods_keep_the_job_pending_with_the_cluster_message():
    words = "spec.clientGroups[0].template: Pod is invalid: spec.containers[0].image: Required value"
    job, decision = settled(a_job(), seen().checked(words), platform=CLUSTER)
    assert (job.status.phase, job.status.reason) == (Phase.PENDING, Reason.INVALID_POD_TEMPLATE)
    assert job.status.message == words
    assert of_type(decision, CreatePod) == []
    assert only(decision, CheckPods)  # rechecked periodically, because the fix may be in the namespace


def test_a_fixed_template_is_rechecked():
    refused, _ = settled(a_job(), seen().checked("no"), platform=CLUSTER)
    fixed = edited(refused)
    assert only(decided(fixed, seen().checked("no"), platform=CLUSTER), CheckPods) == CheckPods(generation=2)
    job, _ = settled(fixed, seen().checked(generation=2), platform=CLUSTER)
    assert job.status.phase is Phase.STARTING
    assert accepted_condition(job).observed_generation == 2


def test_an_unanswered_check_is_reported_as_missing():
    check = CheckPods(generation=1)
    what = seen().failing(check, Reason.QUOTA_EXCEEDED, "pods is forbidden: exceeded quota")
    job, decision = settled(a_job(), what, platform=CLUSTER)
    assert (job.status.phase, job.status.reason) == (Phase.PENDING, Reason.QUOTA_EXCEEDED)
    assert "exceeded quota" in job.status.message
    assert decision.actions == (check,)


def test_images_are_pinned_for_the_life_of_the_job():
    job, _ = settled(a_job(), FINE, platform=CLUSTER)
    assert job.status.images == CLUSTER.images.model_copy(update={"client_gpu": CLUSTER.images.client})
    newer = Platform(images=Images(client="client:2", aggregator="aggregator:2"))
    later, _ = settled(job, FINE, platform=newer)
    assert later.status.images == job.status.images


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        pytest.param({"minClients": 4}, "spec.minClients: 4 is more than the number of clients", id="contradiction"),
        pytest.param(
            {"clientPods": "PerRound", "lateJoiners": "Refuse"}, "spec.lateJoiners: Refuse, but", id="unsupported"
        ),
    ],
)
def test_a_spec_unsupported_on_a_cluster_waits_for_a_fix(fields, words):
    job, decision = settled(a_job().having(**fields), FINE, platform=CLUSTER)
    assert (job.status.phase, job.status.reason) == (Phase.PENDING, Reason.INVALID_SPEC)
    assert words in job.status.message
    assert decision.actions == ()
    fixed, _ = settled(edited(job), seen().checked(generation=2), platform=CLUSTER)
    assert fixed.status.phase is Phase.STARTING


# A spec that changes while the job runs

TRAINING = a_job().in_round(1, 0, 1, 2)
THERE = seen().aggregator(committed=0).ready(0, 1, 2)


def running():
    return settled(TRAINING, THERE.round(1))[0]


def test_more_rounds_on_a_running_job_are_trained():
    job, _ = settled(edited(running(), rounds=5), THERE.round(1))
    assert job.status.rounds.total == 5
    assert job.status.summary.rounds == "0/5"
    assert job.status.current_round.number == 1
    done = THERE.round(1, RoundState.EVALUATED, reported=[0, 1, 2])
    assert settled(job, done)[0].status.current_round.number == 2


def test_lowering_rounds_lets_the_open_round_finish():
    raised, _ = settled(a_job().rounds(5).in_round(2, 0, 1, 2), seen().aggregator(committed=1).ready(0, 1, 2).round(2))
    lowered = edited(raised, rounds=1)
    job, _ = settled(lowered, seen().aggregator(committed=1).ready(0, 1, 2).round(2))
    assert (job.status.current_round.number, job.status.rounds.total) == (2, 2)
    done = seen().aggregator(committed=1).ready(0, 1, 2).round(2, RoundState.EVALUATED, reported=[0, 1, 2])
    over, _ = settled(job, done)
    assert (over.status.phase, over.status.rounds.committed) == (Phase.COMPLETE, 2)


def test_more_rounds_on_a_complete_job_change_nothing():
    complete, _ = settled(a_job().committed(2), seen().aggregator(committed=2))
    decision = decided(edited(complete, rounds=9), seen().aggregator(committed=2))
    assert decision.status == complete.status
    assert decision.status.phase is Phase.COMPLETE


def test_a_client_removed_by_scaling_down_is_not_awaited():
    job = edited(running(), clientGroups=[{"name": "clients", "replicas": 2}])
    what = seen().aggregator(committed=0).ready(0, 1).round(1)
    _, decision = settled(job, what)
    assert "failure/aggregator-0-0/2/1/1/1" in [action.key for action in decision.actions]


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        pytest.param({"clientGroups": GONE}, 'group "clients" of the accepted job is missing; restore it', id="gone"),
        pytest.param(
            {"clientGroups": [{"name": "clients", "replicas": 3}, *GONE]}, 'group "others" was added', id="added"
        ),
        pytest.param(
            {"clientGroups": [{"name": "clients", "replicas": 4}]}, "4 is more than maxReplicas (3)", id="more"
        ),
    ],
)
def test_an_invalid_edit_blocks_the_job_until_reverted(fields, words):
    """The API server rejects these edits, but its validation rules may have been disabled."""
    held, decision = settled(edited(running(), **fields), THERE.round(1))
    condition = accepted_condition(held)
    assert (condition.status, condition.reason) == (ConditionStatus.FALSE, Reason.INVALID_SPEC)
    assert words in condition.message
    assert (held.status.reason, decision.actions) == (Reason.INVALID_SPEC, ())
    assert held.status.phase is not Phase.FAILED
    fixed, decision = settled(edited(held, generation=3), THERE)
    assert accepted_condition(fixed).status is ConditionStatus.TRUE
    assert only(decision, OpenRound)


def test_a_job_that_is_being_deleted_is_left_alone():
    job = a_job().build()
    gone = job.model_copy(update={"metadata": job.metadata.model_copy(update={"deletion_timestamp": at(0)})})
    decision = decided(gone, seen(), platform=CLUSTER)
    assert (decision.status, decision.actions) == (job.status, ())


def test_wrong_parameters_of_a_model_are_named_before_a_pod_is_created_unless_the_image_may_know_them():
    wrong = {"name": "mlp", "parameters": {"hiddenSize": [8]}}
    job, decision = settled(edited(a_job().build(), model=wrong), FINE, platform=CLUSTER)
    assert job.status.reason == Reason.INVALID_SPEC
    assert 'spec.model.parameters.hiddenSize: unknown field; did you mean "hiddenSizes"?' in job.status.message
    assert of_type(decision, CreatePod) == []
    groups = [{"name": "clients", "replicas": 3, "image": "mine:1"}]
    mine = edited(a_job().build(), model=wrong, clientGroups=groups)
    own, _ = settled(mine, seen().checked(generation=2), platform=CLUSTER)
    assert own.status.phase is Phase.STARTING
