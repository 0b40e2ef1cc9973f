"""Observations that the loop keeps from responses."""

from dataclasses import replace

import pytest

from fedjob_operator._core.state.actions import (
    AskClients,
    CreatePod,
    FetchInfo,
    OpenRound,
    ReadState,
    StartTask,
    WatchRound,
)
from fedjob_operator._core.state.observed import PodRole, ReplicaSeen
from fedjob_operator._observations import Observations
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._messages.client_api import TaskState
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._steps.api import ClientAnswer, StepView
from tests.support.builders import BOOT, a_job, at, callee, chain_digest, info, of_type, pod, record, seen, settled

AGGREGATOR, CLIENT, EVALUATOR = pod(PodRole.AGGREGATOR), pod(PodRole.CLIENT, 0), pod(PodRole.EVALUATOR)
PODS = (AGGREGATOR, CLIENT, EVALUATOR)
STATE = seen().aggregator(committed=0).state
READ = ReadState(pod=callee(PodRole.AGGREGATOR, "http://aggregator-0-0", "aggregator-0-0"))
WATCH = WatchRound(pod=callee(PodRole.AGGREGATOR, "http://aggregator-0-0", "aggregator-0-0"), round=1, attempt=1)


ROUND = seen().aggregator(committed=0).ready(0, 1, 2)
IN_ROUND = a_job().in_round(1, 0, 1, 2)


def asked(kind, *, job=IN_ROUND, what=ROUND):
    """Build a call as a decision would request it."""
    return of_type(settled(job, what)[1], kind)[0]


OPEN = asked(OpenRound)
TASK = asked(StartTask, what=ROUND.round(1))
COMMITTED = ROUND.evaluator().round(1, RoundState.COMMITTED, reported=[0, 1, 2])
EVALUATED = a_job().evaluated().in_round(1, 0, 1, 2)
EVALUATE = asked(AskClients, job=EVALUATED, what=COMMITTED)


def knowing_state():
    observations = Observations()
    observations.look(PODS)
    observations.learn(READ, STATE)
    return observations


def known(observations):
    """Return the observations of the aggregator."""
    return observations.look(PODS).replicas["aggregator-0-0"]


def view(number=1, state=RoundState.OPEN, **fields):
    return seen().round(number, state, **fields).view


@pytest.mark.parametrize(
    ("relay", "is_forgotten"), [(None, True), (0, False)], ids=["a pod", "a client outside the cluster"]
)
def test_an_external_client_cannot_report_an_operator_takeover(relay, is_forgotten):
    observations = knowing_state()
    task = replace(TASK, pod=callee(PodRole.CLIENT, "", "client-0-0", relay=relay))
    observations.fail(task, code=ErrorCode.STALE_TERM, message="", now=at(0))
    assert (observations.look(PODS).replicas == {}) == is_forgotten


def test_responses_are_returned_with_the_current_pods():
    observations = knowing_state()
    observations.learn(FetchInfo(pod=callee(PodRole.CLIENT, "", "client-0-0")), info(0))
    observations.learn(WATCH, view())
    looked = observations.look((AGGREGATOR, CLIENT))
    assert looked.pods == (AGGREGATOR, CLIENT)
    assert looked.replicas == {"aggregator-0-0": ReplicaSeen(state=STATE, round=view())}
    assert looked.infos == {"client-0-0": info(0)}


def test_a_new_aggregator_invalidates_observations_of_the_old_one():
    observations = knowing_state()
    observations.learn(WATCH, view())
    assert observations.look((pod(PodRole.AGGREGATOR, ordinal=1), CLIENT)).replicas == {}
    observations.learn(WATCH, view())
    observations.learn(READ, STATE)
    assert observations.look((pod(PodRole.AGGREGATOR, ordinal=1), CLIENT)).replicas == {}


def test_a_state_includes_its_round():
    observations = Observations()
    observations.look(PODS)
    current = view(reported=[1])
    observations.learn(READ, STATE.model_copy(update={"current": current}))
    assert known(observations).round == current


def test_the_state_tracks_commits_made_after_it_was_read():
    """The state is read once per boot; compared with the status, a stale one would look like lost checkpoints."""
    observations = knowing_state()
    observations.learn(WATCH, view(1, RoundState.COMMITTED, record=record(1, 0)))
    observations.learn(WATCH, view(2))
    newest = known(observations)
    assert (newest.state.committed.round, newest.state.committed.digest) == (1, chain_digest(1))
    assert newest.round.round == 2


def test_a_late_view_reverts_nothing():
    observations = knowing_state()
    observations.learn(WATCH, view(2, RoundState.COMMITTED, record=record(2, 0)))
    observations.learn(WATCH, view(1, RoundState.COMMITTED, record=record(1, 0)))
    newest = known(observations)
    assert (newest.round.round, newest.state.committed.round) == (2, 2)
    observations.learn(WATCH, view(3, attempt=2))
    observations.learn(WATCH, view(3, attempt=1))
    assert known(observations).round.attempt == 2


def test_a_view_from_another_boot_triggers_a_state_refresh():
    observations = knowing_state()
    observations.learn(WATCH, view(boot_id="boot-b"))
    assert observations.look(PODS).replicas == {}


@pytest.mark.parametrize(
    ("kind", "code", "is_forgotten"),
    [
        (WatchRound, ErrorCode.NOT_FOUND, True),
        (WatchRound, ErrorCode.WRONG_ROUND, True),
        (OpenRound, ErrorCode.ROUND_CONFLICT, True),
        (OpenRound, ErrorCode.STALE_TERM, True),
        (OpenRound, None, False),
        (OpenRound, ErrorCode.INTERNAL, False),
        (StartTask, ErrorCode.WRONG_ROUND, False),
        (StartTask, ErrorCode.STALE_TERM, True),
    ],
)
def test_a_rejection_that_reveals_stale_state_triggers_a_refresh(kind, code, is_forgotten):
    refused = {WatchRound: WATCH, StartTask: TASK}.get(kind, OPEN)
    observations = knowing_state()
    observations.fail(refused, code=code, message="no", now=at(0))
    assert (observations.look(PODS).replicas == {}) == is_forgotten


def test_an_accepted_task_is_recorded_with_its_full_scope():
    observations = knowing_state()
    observations.learn(TASK, StepView(round=1, state=TaskState.FETCHING, term=1, attempt=1))
    assert observations.look(PODS).accepted == {0: f"task/0/client-0-0/1/1/1/{BOOT}/0"}


def test_failures_in_a_row_are_counted_from_the_first():
    observations = Observations()
    for seconds in (1, 2, 3):
        observations.fail(WATCH, code=None, message=f"try {seconds}", now=at(seconds))
    failure = observations.look(PODS).failures[WATCH.key]
    assert (failure.since, failure.message) == (at(1), "try 3")


def test_a_response_clears_the_silent_state():
    """Regression: a once-frozen leader was deposed repeatedly because of an old unanswered call."""
    observations = knowing_state()
    observations.fail(WATCH, code=None, message="no answer", now=at(0))
    observations.fail(FetchInfo(pod=callee(PodRole.CLIENT, "", "client-0-0")), code=None, message="no", now=at(0))
    observations.learn(READ, STATE)
    assert [key.split("/")[0] for key in observations.look(PODS).failures] == ["info"]


def test_failures_outlive_answers_about_a_round_unless_they_are_of_an_earlier_one():
    """With more than 100 of them, the reasons why pods cannot be created were lost."""
    refused = [CreatePod(role=PodRole.CLIENT, index=index, ordinal=0) for index in range(200)]
    silent = FetchInfo(pod=callee(PodRole.CLIENT, "", "client-0-0"))
    earlier, same = (
        WatchRound(pod=callee(PodRole.AGGREGATOR, "", "aggregator-0-0"), round=number, attempt=1) for number in (6, 7)
    )
    observations = knowing_state()
    for action in (*refused, silent, earlier, same):
        observations.fail(action, code="QuotaExceeded", message="exceeded quota", now=at(0))
    observations.learn(WATCH, view(7))
    assert observations.look(PODS).failures.keys() == {action.key for action in (*refused, silent, same)}


def test_a_pod_answers_only_for_the_clients_that_it_was_asked_about():
    observations, failure = knowing_state(), ClientAnswer(reason="TrainerError", message="no")
    answer = StepView(purpose="Evaluation", round=1, state="Failed", answers={0: failure, 1: failure})
    observations.learn(replace(EVALUATE, pod=CLIENT), answer)
    assert list(observations.look(PODS).client_evaluations) == [0]


def test_a_response_that_does_not_match_the_call_is_ignored():
    observations = knowing_state()
    before = observations.look(PODS)
    observations.learn(READ, info(0))
    observations.learn(WATCH, None)
    assert observations.look(PODS) == before
