"""Servers of a complete job's model: recorded in the status first, then created and scaled to match the spec."""

import pytest

from fedjob_operator._api.status_models import BestModel, CommittedModel, Serving
from fedjob_operator._core.state.actions import ServeModel
from fedjob_operator._core.state.observed import ModelServersSeen
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, EPOCH, a_job, at, chain_digest, decided, of_type, seen, settled
from tests.unit.operator.core.lifecycle.test_finished import over

NEWEST = CommittedModel(round=2, digest=chain_digest(2))
AGGREGATOR = seen().aggregator(committed=2)
TWO = Serving(replicas=2, service="job-serve", model=NEWEST)


def job(replicas=2, **status):
    return over(a_job().having(serve={"replicas": replicas}).committed(2), **status)


def having(replicas, *, now=EPOCH):
    return AGGREGATOR.with_observed(model_servers=ModelServersSeen(replicas=replicas, at=now))


def test_the_desired_state_is_recorded_before_anything_is_created():
    first = decided(job(), AGGREGATOR, platform=CLUSTER)
    assert first.status.serving == TWO
    assert of_type(first, ServeModel) == []
    _, then = settled(job(), AGGREGATOR, platform=CLUSTER)
    assert of_type(then, ServeModel) == [ServeModel(replicas=2)]


def test_created_objects_are_rechecked_periodically():
    written, decision = settled(job(), having(2), platform=CLUSTER)
    assert (of_type(decision, ServeModel), decision.wake_at) == ([], at(60))
    later = decided(written, having(2), now=at(60), platform=CLUSTER)
    assert of_type(later, ServeModel) == [ServeModel(replicas=2)]


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_new_replica_count_is_requested_immediately(replicas):
    written, decision = settled(job(replicas, serving=TWO), having(2), platform=CLUSTER)
    assert written.status.serving.replicas == replicas
    assert of_type(decision, ServeModel) == [ServeModel(replicas=replicas)]


def test_scaling_to_zero_removes_all_servers():
    written, decision = settled(job(0, serving=TWO), having(2), platform=CLUSTER)
    assert of_type(decision, ServeModel) == [ServeModel(replicas=0)]
    gone, decision = settled(written, having(0), platform=CLUSTER)
    assert gone.status.serving is None
    assert decision.actions == ()


def test_neither_a_failed_job_nor_one_that_never_asked_for_servers_has_any():
    for without in (job(0), job(failed=True, reason=Reason.DIVERGED)):
        written, decision = settled(without, AGGREGATOR, platform=CLUSTER)
        assert (written.status.serving, of_type(decision, ServeModel)) == (None, [])


def test_the_best_model_is_served_where_there_is_one():
    best = BestModel(round=1, value=0.9, digest=chain_digest(1))
    written, _ = settled(job(best=best), AGGREGATOR, platform=CLUSTER)
    assert written.status.serving.model == CommittedModel(round=1, digest=chain_digest(1))
