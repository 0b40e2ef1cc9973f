"""The Events of a job. Emitting them never blocks."""

from functools import partial

import pytest

from fedjob_operator._adapters.kube.events import BURST, MAX_WAITING, WINDOW_SECONDS, EventWriter, changes, event
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import Clients
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import Phase
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import JobBuilder, at
from tests.unit.operator.adapters.kube.fake_api import FakeApi, counting, refused, unavailable


def status(phase=Phase.RUNNING, reason=Reason.ROUND_IN_PROGRESS, message="", **more):
    return FederatedJobStatus(phase=phase, reason=reason, message=message, **more)


def events(after, before):
    return [(item.reason, item.message, item.is_warning) for item in changes(after, before)]


def test_a_phase_change_emits_an_event():
    after = status(message="round 1 is open")
    assert events(after, status(Phase.STARTING)) == [("RoundInProgress", "Starting -> Running: round 1 is open", False)]


@pytest.mark.parametrize("phase", [Phase.FAILED, Phase.WAITING_FOR_CLIENTS])
def test_a_phase_that_needs_attention_is_a_warning(phase):
    [(reason, _, is_warning)] = events(status(phase, Reason.QUORUM_LOST, "too few"), status())
    assert (reason, is_warning) == ("QuorumLost", True)


def test_a_reason_that_needs_attention_is_reported_without_a_phase_change():
    after = status(Phase.STARTING, Reason.UNSCHEDULABLE, "0/1 nodes are available")
    before = status(Phase.STARTING, Reason.WAITING_FOR_CLIENTS)
    assert events(after, before) == [("Unschedulable", "0/1 nodes are available", True)]


def test_normal_rounds_emit_no_events():
    evaluating = status(reason=Reason.EVALUATING, current_round=CurrentRound(number=3))
    opened = status(reason=Reason.ROUND_IN_PROGRESS, current_round=CurrentRound(number=4))
    assert events(evaluating, opened) == events(opened, evaluating) == []


def test_lost_clients_are_named_unless_they_are_very_many():
    after = status(clients=Clients(desired=30, lost=2, lost_indices=(3, 17)))
    before = status(clients=Clients(desired=30, lost=1, lost_indices=(3,)))
    assert events(after, before) == [("ClientLost", "lost clients: 17", True)]
    [(_, message, _)] = events(status(clients=Clients(lost_indices=tuple(range(9000)))), status())
    assert len(message) < 200


@pytest.mark.parametrize("change", [{"attempt": 2}, {"resample": 1, "attempt": 2}])
def test_a_round_retry_emits_an_event(change):
    [(reason, message, _)] = events(
        status(current_round=CurrentRound(number=3, **change)), status(current_round=CurrentRound(number=3))
    )
    assert (reason, "retrying round 3: attempt 2" in message) == ("RoundRetried", True)


def test_the_same_occurrence_gets_the_same_event_name():
    job = JobBuilder().build()
    [change] = changes(status(Phase.FAILED, Reason.QUORUM_LOST, "x" * 5000), status())
    one, again = event(job, change, "op-1", at(0)), event(job, change, "op-2", at(7))
    assert one["metadata"]["name"] == again["metadata"]["name"]
    assert one["involvedObject"]["uid"] == job.metadata.uid
    assert (one["type"], one["reason"], len(one["message"])) == ("Warning", "QuorumLost", 1000)


class Emitter:
    def __init__(self):
        self.api = FakeApi()
        self.count = partial(counting(), "fedjob_events_total")
        self.seconds = 0.0
        self.writer = EventWriter(self.api, instance="op", clock=lambda: at(self.seconds))

    def emit(self, message):
        job = JobBuilder().build()
        failed = status(Phase.FAILED, Reason.QUORUM_LOST, message)
        self.writer.report(job.model_copy(update={"status": failed}), status())


@pytest.mark.parametrize("error", [unavailable(), refused("not in a namespace that is being terminated")])
async def test_a_failed_event_is_dropped_and_the_next_is_written(error):
    emitter = Emitter()
    emitter.api.fail("create", error)
    emitter.emit("a")
    emitter.emit("b")
    await emitter.writer.close(5)
    assert emitter.count(result="dropped") == emitter.count(result="written") == 1


async def test_a_job_that_keeps_changing_does_not_flood_the_cluster():
    emitter = Emitter()
    for number in range(100):
        emitter.emit(f"n{number}")
    await emitter.writer.close(5)
    assert emitter.count(result="written") == BURST
    emitter.seconds = WINDOW_SECONDS + 1
    emitter.emit("later")
    await emitter.writer.close(5)
    assert emitter.count(result="written") == BURST + 1


async def test_unwritten_events_do_not_pile_up():
    emitter = Emitter()
    for number in range(2 * MAX_WAITING):
        emitter.seconds += WINDOW_SECONDS
        emitter.emit(f"n{number}")
    assert emitter.count(result="dropped") == MAX_WAITING


@pytest.mark.parametrize(("started", "expected"), [(5, ("Resumed", False)), (15, ("RoundRetried", True))])
def test_only_the_attempt_that_a_suspension_ended_is_no_warning(started, expected):
    before = status(current_round=CurrentRound(number=3, started_at=at(started)), released_at=at(10))
    after = status(current_round=CurrentRound(number=3, attempt=2), released_at=at(10))
    [(reason, _, is_warning)] = events(after, before)
    assert (reason, is_warning) == expected
