"""Conditions, the display fields derived from them, and deferrable status changes."""

import pytest

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import Metric
from fedjob_operator._api.types import ConditionType, IntentState, Phase
from fedjob_operator._core.state.conditions import (
    TERMINAL,
    TRANSITIONS,
    describe,
    finish,
    is_progress_only,
    set_condition,
)
from fedjob_operator._core.state.observed import MAX_MESSAGE
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import EPOCH, a_job, at, seen, settled

EMPTY = FederatedJobStatus()


def holding(status, kind, *, holds=True, reason=Reason.STARTING, message="", now=EPOCH):
    return set_condition(status, kind, holds=holds, reason=reason, message=message, now=now)


def test_setting_the_same_condition_again_changes_nothing():
    once = holding(EMPTY, ConditionType.PROGRESSING)
    assert holding(once, ConditionType.PROGRESSING, now=at(10)) is once


def test_another_reason_keeps_the_transition_time():
    before = holding(EMPTY, ConditionType.PROGRESSING)
    after = holding(before, ConditionType.PROGRESSING, reason=Reason.ROUND_IN_PROGRESS, now=at(10))
    condition = after.condition(ConditionType.PROGRESSING)
    assert (condition.reason, condition.last_transition_time) == (Reason.ROUND_IN_PROGRESS, EPOCH)


def test_conditions_have_a_fixed_order_and_one_entry_per_type():
    status = EMPTY
    for kind in (ConditionType.FAILED, ConditionType.ACCEPTED, ConditionType.PROGRESSING, ConditionType.ACCEPTED):
        status = holding(status, kind, message=f"{len(status.conditions)}")
    assert [condition.type for condition in status.conditions] == ["Accepted", "Progressing", "Failed"]


def test_long_messages_are_cut():
    status = holding(EMPTY, ConditionType.PROGRESSING, message="x" * 5000)
    assert len(status.conditions[0].message) == MAX_MESSAGE
    assert holding(status, ConditionType.PROGRESSING, message="x" * 5000) is status


ACCEPTED = a_job().accepted().status
RUNNING = a_job().committed(1).status


def test_the_most_relevant_reason_is_shown():
    job = a_job().accepted().build()
    starting = holding(ACCEPTED, ConditionType.CLIENTS_READY, holds=False, reason=Reason.WAITING_FOR_CLIENTS)
    assert describe(job, starting).reason == Reason.WAITING_FOR_CLIENTS
    both = holding(starting, ConditionType.AGGREGATOR_READY, holds=False, reason=Reason.AGGREGATOR_STARTING)
    assert describe(job, both).reason == Reason.AGGREGATOR_STARTING
    running = holding(RUNNING, ConditionType.PROGRESSING, reason=Reason.ROUND_IN_PROGRESS, message="round 2")
    assert (describe(job, running).reason, describe(job, running).message) == (Reason.ROUND_IN_PROGRESS, "round 2")
    gone = holding(running, ConditionType.AGGREGATOR_READY, holds=False, reason=Reason.CRASHED, message="exit code 1")
    assert (describe(job, gone).reason, describe(job, gone).message) == (Reason.CRASHED, "exit code 1")
    over = finish(gone, failed=False, reason=Reason.TARGET_REACHED, message="enough", now=EPOCH)
    assert (describe(job, over).reason, describe(job, over).message) == (Reason.TARGET_REACHED, "enough")


@pytest.mark.parametrize(
    ("job", "metrics", "text"),
    [
        (a_job(), {}, ""),
        (a_job(), {"loss": 0.5, "zeal": 1.0}, "loss 0.5000"),
        (a_job(), {"loss": 0.5, "accuracy": 0.91234}, "accuracy 0.9123"),
        (a_job().objective("zeal"), {"accuracy": 0.9, "zeal": 1.0}, "zeal 1.0000"),
    ],
)
def test_the_columns_show_the_objective_then_accuracy_then_any_metric(job, metrics, text):
    built = job.committed(1).build()
    status = built.status.model_copy(
        update={"metrics": tuple(Metric(name=name, value=value) for name, value in sorted(metrics.items()))}
    )
    summary = describe(built, status).summary
    assert (summary.rounds, summary.metric) == ("1/2", text)


def test_before_the_initial_model_zero_rounds_are_shown():
    job = a_job().accepted().build()
    assert describe(job, job.status).summary.rounds == "0/2"


# The table of phases


def test_a_finished_job_can_only_start_again():
    assert {after for phase in TERMINAL for after in TRANSITIONS[phase]} == {Phase.PENDING, Phase.STARTING}


def test_every_phase_can_be_reached():
    reached = {Phase.PENDING}
    while new := {after for before in reached for after in TRANSITIONS[before]} - reached:
        reached |= new
    assert reached == set(Phase)


# Deferrable status writes

TRAINING, _ = settled(a_job().evaluated().in_round(1, 0, 1, 2), seen().aggregator(committed=0).ready(0, 1, 2).round(1))
BEFORE = TRAINING.status


def progressing(holds, reason, message):
    return set_condition(BEFORE, ConditionType.PROGRESSING, holds=holds, reason=reason, message=message, now=at(9))


def in_round(**fields):
    return BEFORE.model_copy(update={"current_round": BEFORE.current_round.model_copy(update=fields)})


@pytest.mark.parametrize(
    "after",
    [
        pytest.param(in_round(reported=2), id="reports"),
        pytest.param(in_round(state=IntentState.EVALUATING), id="evaluating"),
        pytest.param(progressing(True, Reason.EVALUATING, "round 1 is being evaluated"), id="another reason"),
        pytest.param(
            BEFORE.model_copy(update={"clients": BEFORE.clients.model_copy(update={"ready": 2})}), id="who is ready"
        ),
    ],
)
def test_counter_updates_can_be_deferred(after):
    assert after != BEFORE
    assert is_progress_only(BEFORE, after)


@pytest.mark.parametrize(
    "after",
    [
        pytest.param(in_round(attempt=2), id="an attempt"),
        pytest.param(in_round(state=IntentState.PROVISIONING), id="an opening"),
        pytest.param(in_round(selected=(0, 1)), id="participants"),
        pytest.param(progressing(False, Reason.QUORUM_LOST, ""), id="a condition that ends"),
        pytest.param(BEFORE.model_copy(update={"term": 2}), id="a term"),
        pytest.param(BEFORE.model_copy(update={"observed_generation": 2}), id="a spec that was seen"),
        pytest.param(
            BEFORE.model_copy(update={"clients": BEFORE.clients.model_copy(update={"lost_indices": (1,)})}), id="a loss"
        ),
        pytest.param(BEFORE.model_copy(update={"current_round": None}), id="the end of a round"),
        pytest.param(BEFORE.model_copy(update={"completion_time": at(1)}), id="the end"),
    ],
)
def test_changes_that_decisions_depend_on_cannot_be_deferred(after):
    assert not is_progress_only(BEFORE, after)
