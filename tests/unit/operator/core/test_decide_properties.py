"""Properties of every decision, for any status and any observations.

FEDJOB_DECIDE_EXAMPLES sets the number of examples.
"""

import os
from dataclasses import replace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from fedjob_operator._api.resolve import evaluates_apart
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Phase, dump
from fedjob_operator._core.decide import decide
from fedjob_operator._core.state.actions import (
    DeletePod,
    OpenRound,
    RecordEvaluation,
    ReportFailure,
    StartTask,
    WatchRound,
)
from fedjob_operator._core.state.conditions import TERMINAL, TRANSITIONS, is_finished
from tests.support.contexts import RandomContext

EXAMPLES = int(os.environ.get("FEDJOB_DECIDE_EXAMPLES") or 3 * settings().max_examples)


@pytest.mark.costly
@given(seed=st.integers(0, 2**64 - 1))
@example(seed=11_914_387_301_862_158)  # a round in progress without participants
@settings(max_examples=EXAMPLES, deadline=None)
def test_every_decision_is_total_consistent_and_converges(seed):
    context = RandomContext(seed)
    job, now, platform = context.job, context.now, context.platform
    seen = context.with_failures(decide(job, context.seen, now, platform=platform).actions)
    decision = decide(job, seen, now, platform=platform)
    check_is_monotonic(job, decision)
    check_suspended_job_only_releases(job, decision)
    check_calls_match_stored_status(job, decision)
    check_action_keys_are_unique(decision)
    check_pod_order_is_irrelevant(job, seen, now, platform, decision)
    check_converges(job, seen, now, platform)


def check_is_monotonic(job, decision):
    before, after = job.status, decision.status
    assert after.term >= before.term
    assert after.rounds.committed >= before.rounds.committed
    assert after.phase is before.phase or after.phase in TRANSITIONS[before.phase]
    assert is_finished(after) == (after.phase in TERMINAL)
    assert before.phase not in TERMINAL or (after.phase, after.rounds) == (before.phase, before.rounds)


def check_suspended_job_only_releases(job, decision):
    if job.spec.suspend and not is_finished(decision.status):
        assert all(isinstance(action, DeletePod) for action in decision.actions)
        assert decision.status.phase in (Phase.SUSPENDING, Phase.SUSPENDED)


def check_calls_match_stored_status(job, decision):
    """Check that the term, round and attempt of every call are already in the stored status."""
    current, term = job.status.current_round, job.status.term
    for action in decision.actions:
        match action:
            case OpenRound() | StartTask() | WatchRound() if action.round != current.number:
                check_is_head_start(job, decision, action)
            case OpenRound(spec=spec):
                written = (term, current.number, current.attempt, current.resample)
                assert (spec.term, action.round, spec.attempt, spec.resample) == written
                assert tuple(item.client for item in spec.participants) == current.selected
            case StartTask():
                goal = action.task.destination
                written = (term, current.number, current.attempt, current.boot_id)
                assert (goal.term, action.round, goal.attempt, goal.boot_id) == written
                assert action.pod.index in current.selected
            case ReportFailure(report=report):
                assert (report.term, action.round, report.attempt) == (term, current.number, current.attempt)
                assert action.client in current.selected
            case WatchRound() | RecordEvaluation():
                assert action.round == current.number


def check_is_head_start(job, decision, action):
    """Check that only the next round begins without an intent, during an evaluation, and that it cannot commit."""
    assert action.round == job.status.current_round.number + 1
    assert decision.status.rounds.committed == job.status.rounds.committed
    assert evaluates_apart(job.spec)
    if isinstance(action, OpenRound):
        spec = action.spec
        assert (spec.is_held, spec.term, spec.attempt, spec.base.round) == (True, job.status.term, 1, action.round - 1)


def check_status_round_trips(decision):
    assert FederatedJobStatus.model_validate(dump(decision.status)) == decision.status


def check_action_keys_are_unique(decision):
    keys = [action.key for action in decision.actions]
    assert len(set(keys)) == len(keys)


def check_pod_order_is_irrelevant(job, seen, now, platform, decision):
    backwards = decide(job, replace(seen, pods=seen.pods[::-1]), now, platform=platform)
    assert backwards.status == decision.status
    assert {action.key for action in backwards.actions} == {action.key for action in decision.actions}


def check_converges(job, seen, now, platform):
    """Check that with fixed observations and time, decisions soon stop causing writes and wakeups."""
    for _ in range(12):
        decision = decide(job, seen, now, platform=platform)
        check_status_round_trips(decision)
        assert decision.wake_at is None or decision.wake_at > now
        if decision.status == job.status:
            assert decide(job, seen, now, platform=platform) == decision
            return
        job = job.model_copy(update={"status": decision.status})
    raise AssertionError(f"still changing: {job.status}")
