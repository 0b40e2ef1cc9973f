"""Warm start from another job: checkpoint selection, waiting, and the client's task."""

import pytest

from fedjob_operator._api.spec import JobCheckpoint
from fedjob_operator._api.status_models import BestModel, Origin
from fedjob_operator._api.status_rounds import RecentRound
from fedjob_operator._api.types import Phase
from fedjob_operator._build.network import origin_policy
from fedjob_operator._core.scheduling.startup import choose_checkpoint
from fedjob_operator._core.state.actions import CreatePod, FindOrigin, StartTask
from fedjob_operator._core.state.conditions import describe, finish
from fedjob_operator._core.state.observed import OriginSeen
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import EPOCH, UID, a_job, at, chain_digest, decided, of_type, only, seen, settled

ORIGIN = Origin(job="before", uid="other", round=4, digest=chain_digest(4))


def warm():
    return a_job().having(model={"name": "mlp", "initFrom": {"federatedJob": {"name": "before"}}})


def finding(found, what=None):
    begun = what or seen()
    return begun.with_observed(origin=found)


def another(committed=5, *, best=None, over=True, failed=False):
    """Build the source job, with its last rounds in the status."""
    rows = tuple(RecentRound(number=number, digest=chain_digest(number)) for number in range(committed + 1))
    builder = a_job().rounds(5).committed(committed).with_status(recent_rounds=rows)
    if best is not None:
        builder = builder.with_status(best=BestModel(round=best, value=0.9, digest=chain_digest(best)))
    job = builder.build()
    status = job.status
    if over:
        status = finish(status, failed=failed, reason=Reason.ROUNDS_COMPLETED, message="", now=EPOCH)
    return job.model_copy(update={"status": describe(job, status)})


@pytest.mark.parametrize(
    ("ask", "number"),
    [
        ({"checkpoint": "Final"}, 5),
        ({"checkpoint": "Best"}, 2),
        ({"checkpoint": "Round", "round": 4}, 4),
        ({"checkpoint": "Round", "round": 2}, 2),
    ],
)
@pytest.mark.parametrize("failed", [False, True])
def test_the_newest_best_and_previous_models_of_a_finished_job_are_available(ask, number, failed):
    found = choose_checkpoint(JobCheckpoint(name="job", **ask), another(best=2, failed=failed))
    assert found.origin == Origin(job="job", uid=UID, round=number, digest=chain_digest(number))


@pytest.mark.parametrize(
    ("ask", "expected_message"),
    [
        ({"checkpoint": "Round", "round": 1}, "does not keep the checkpoint of round 1; it has round 4 and 5"),
        ({"checkpoint": "Round", "round": 9}, "does not keep the checkpoint of round 9"),
    ],
)
def test_a_checkpoint_that_a_finished_job_lacks_is_permanently_unavailable(ask, expected_message):
    found = choose_checkpoint(JobCheckpoint(name="job", **ask), another())
    assert found.is_final
    assert expected_message in found.message


@pytest.mark.parametrize("checkpoint", ["Best", "Final"])
def test_best_and_final_are_known_when_the_other_job_has_finished(checkpoint):
    found = choose_checkpoint(JobCheckpoint(name="job", checkpoint=checkpoint), another(best=2, over=False))
    assert (found.origin, found.is_final) == (None, False)
    assert "has not finished: it is Running" in found.message


def test_a_round_of_a_running_job_is_available_once_committed():
    ask = JobCheckpoint(name="job", checkpoint="Round", round=4)
    assert choose_checkpoint(ask, another(4, over=False)).origin is not None
    before = choose_checkpoint(ask, another(3, over=False))
    assert (before.origin, before.is_final) == (None, False)
    assert "waiting for round 4" in before.message


def test_no_resources_are_held_while_waiting_for_the_source_job():
    written, decision = settled(warm(), finding(OriginSeen(attempt=0, message="job before has not finished")))
    assert (written.status.phase, written.status.reason) == (Phase.STARTING, Reason.INITIAL_MODEL_PENDING)
    assert "job before has not finished" in written.status.message
    assert of_type(decision, CreatePod) == []
    assert only(decision, FindOrigin).ask == JobCheckpoint(name="before")


def test_the_choice_is_recorded_before_any_pod_is_created_and_never_changes():
    waiting, _ = settled(warm(), seen())
    found = finding(OriginSeen(attempt=0, origin=ORIGIN))
    first = decided(waiting, found, now=at(5000))
    assert (first.status.origin, of_type(first, CreatePod)) == (ORIGIN, [])
    written, decision = settled(waiting, found, now=at(5000))
    assert written.status.startup.began_at == at(5000), "the start timeout begins here"
    assert of_type(decision, CreatePod)
    newer = ORIGIN.model_copy(update={"round": 5, "digest": chain_digest(5)})
    again, _ = settled(written, finding(OriginSeen(attempt=0, origin=newer)), now=at(5000))
    assert again.status.origin == ORIGIN


def test_a_permanently_unavailable_checkpoint_fails_the_job_with_the_reason():
    written, _ = settled(warm(), finding(OriginSeen(attempt=0, message="it is not kept", is_final=True)))
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.INITIAL_MODEL_LOST)
    assert written.status.message == "it is not kept"


def opened():
    begun = finding(OriginSeen(attempt=0, origin=ORIGIN), seen().aggregator().ready(0, 1, 2).round(0))
    return settled(warm(), begun)[0], begun


def test_the_initializing_client_gets_the_model_location_and_a_credential():
    written, begun = opened()
    served = OriginSeen(attempt=1, origin=ORIGIN, url="http://before", token="secret")
    _, decision = settled(written, finding(served, begun))
    task = only(decision, StartTask).task
    assert (task.round, task.config) == (0, None)
    assert (task.origin.model_url, task.origin.token) == ("http://before/v1/models/4", "secret")
    assert (task.origin.round, task.origin.digest) == (4, chain_digest(4))
    assert "secret" not in repr(served)


def test_a_long_download_keeps_asking_for_the_other_jobs_aggregator():
    written, begun = opened()
    served = finding(OriginSeen(attempt=1, origin=ORIGIN, url="http://before", token="secret"), begun)
    written, decision = settled(written, served)
    assert of_type(decision, FindOrigin) == []
    _, decision = settled(written, served, now=at(300))
    assert only(decision, FindOrigin).origin == ORIGIN


def test_each_attempt_looks_up_the_model_location_again():
    written, begun = opened()
    _, decision = settled(written, begun)
    assert of_type(decision, StartTask) == []
    assert only(decision, FindOrigin) == FindOrigin(ask=JobCheckpoint(name="before"), attempt=1, origin=ORIGIN)


def test_a_job_whose_model_is_not_served_now_waits_and_one_whose_origin_is_gone_fails():
    written, begun = opened()
    away = OriginSeen(attempt=1, origin=ORIGIN, message="the aggregator of job before is not ready to serve it")
    waiting, decision = settled(written, finding(away, begun))
    assert waiting.status.reason == Reason.INITIAL_MODEL_PENDING
    assert only(decision, FindOrigin).attempt == 1
    gone = OriginSeen(attempt=1, message="job before is not there any more", is_final=True)
    failed, _ = settled(written, finding(gone, begun))
    assert (failed.status.phase, failed.status.reason) == (Phase.FAILED, Reason.INITIAL_MODEL_LOST)


def test_a_model_on_the_same_machine_is_not_fetched():
    local = ORIGIN.model_copy(update={"path": "/runs/before/model"})
    begun = finding(OriginSeen(attempt=0, origin=local), seen().aggregator().ready(0, 1, 2).round(0))
    _, decision = settled(warm(), begun)
    assert only(decision, StartTask).task.origin is None


def test_the_network_policy_lets_only_clients_reach_the_source_aggregator():
    policy = origin_policy(warm().accepted().build(), ORIGIN)
    spec = policy["spec"]
    assert spec["podSelector"]["matchLabels"] == {"fedjob.dev/job-uid": "other", "fedjob.dev/role": "aggregator"}
    (rule,) = spec["ingress"]
    labels = {"fedjob.dev/job-uid": UID, "fedjob.dev/role": "client"}
    assert rule["from"] == [{"podSelector": {"matchLabels": labels}}]
    assert [owner["uid"] for owner in policy["metadata"]["ownerReferences"]] == [UID]


@pytest.mark.parametrize(("best", "number"), [(2, 2), (None, 5)])
def test_by_default_a_job_starts_from_the_result_of_the_other(best, number):
    assert choose_checkpoint(JobCheckpoint(name="job"), another(best=best)).origin.round == number
