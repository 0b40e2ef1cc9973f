"""A committed round is evaluated before the status adopts it."""

from dataclasses import replace

import pytest

from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._core.lifecycle.reopening import obstacle
from fedjob_operator._core.state.actions import AskClients, RecordEvaluation
from fedjob_operator._core.state.clients import is_due
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluationState
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, at, chain_digest, info, of_type, only, pod, record, seen, settled

JOB = a_job().rounds(5).evaluated(deadlineSeconds=60).objective()
IN_ROUND = JOB.in_round(1, 0, 1, 2)


def committed(*, evaluator=True, **fields):
    what = seen().aggregator(committed=0).ready(0, 1, 2)
    what = what.evaluator() if evaluator else what
    done = record(1, 0, 1, 2, expects_evaluation=True, **fields)
    return what.round(1, RoundState.COMMITTED, record=done)


def test_the_evaluator_gets_the_committed_model_and_the_batch_size_of_the_training():
    job, decision = settled(IN_ROUND.having(training={"batchSize": 4}), committed())
    action = only(decision, AskClients)
    assert action.task.question.batch_size == 4
    assert action.pod.url == "http://evaluator-0-0"
    assert (action.task.base.round, action.task.base.digest) == (1, chain_digest(1))
    assert action.task.origin.model_url == "http://aggregator-0-0/v1/models/1"
    assert job.status.rounds.committed == 0


def test_an_objective_that_is_not_finite_never_stops_the_rounds():
    problem = NON_FINITE_METRICS + "accuracy"
    done = record(1, 0, 1, 2, expects_evaluation=True, metrics={"mean": 0.5}, evaluation_problem=problem)
    job, _ = settled(IN_ROUND, committed().round(1, RoundState.EVALUATED, record=done))
    assert (job.status.phase, job.status.best, job.status.current_round.number) == (Phase.RUNNING, None, 2)


def test_the_evaluator_gets_a_new_aggregator_address_immediately():
    # With the same key it would wait for the previous call, which is stuck on the old address.
    first = only(settled(IN_ROUND, committed())[1], AskClients)
    moved = committed().pod(replace(pod(PodRole.AGGREGATOR), url="http://elsewhere"))
    again = only(settled(IN_ROUND, moved)[1], AskClients)
    assert again.task.origin.model_url == "http://elsewhere/v1/models/1"
    assert again.task.base == first.task.base
    assert again.key != first.key


def test_the_evaluation_is_recorded_before_the_round_is_adopted():
    what = committed().evaluation(1, metrics={"accuracy": 0.9, "loss": 0.3}, examples=50)
    job, decision = settled(IN_ROUND, what)
    evaluation = only(decision, RecordEvaluation).evaluation
    assert (evaluation.term, evaluation.digest) == (1, chain_digest(1))
    assert evaluation.metrics == {"accuracy": 0.9, "loss": 0.3}
    assert (evaluation.examples, evaluation.best, evaluation.problem) == (50, True, None)
    assert job.status.rounds.committed == 0


def test_an_evaluated_round_is_adopted_with_its_metrics():
    done = record(1, 0, 1, 2, expects_evaluation=True, metrics={"loss": 0.3, "accuracy": 0.9}, best=True)
    what = committed().round(1, RoundState.EVALUATED, record=done)
    job, _ = settled(IN_ROUND, what)
    assert [(metric.name, metric.value) for metric in job.status.metrics] == [("accuracy", 0.9), ("loss", 0.3)]
    assert (job.status.best.round, job.status.best.value, job.status.best.digest) == (1, 0.9, chain_digest(1))
    assert job.status.summary.metric == "accuracy 0.9000"
    assert job.status.current_round.number == 2


def test_an_answer_about_another_model_does_not_count():
    _, decision = settled(IN_ROUND, committed().evaluation(0, metrics={"accuracy": 0.9}))
    assert only(decision, AskClients)
    assert of_type(decision, RecordEvaluation) == []


@pytest.mark.parametrize(("period", "is_extra"), [(1, False), (2, True)])
def test_an_evaluation_that_only_the_end_asks_for_is_marked(period, is_extra):
    job = a_job().rounds(1).evaluated(periodRounds=period).in_round(1, 0, 1, 2)
    assert only(settled(job, committed())[1], AskClients).task.is_extra is is_extra


def test_a_slow_evaluation_is_requested_again():
    view = committed().evaluation(1).observed.evaluation
    _, decision = settled(IN_ROUND, committed().evaluated_by(pod(PodRole.EVALUATOR), view, is_running=True))
    assert only(decision, AskClients)


def test_metrics_that_no_status_can_hold_are_omitted():
    metrics = {f"metric {index:03}": 1.0 for index in range(70)} | {"zeal": 0.5, "": 1.0, "x" * 65: 1.0}
    _, decision = settled(JOB.objective("zeal").in_round(1, 0, 1, 2), committed().evaluation(1, metrics=metrics))
    kept = only(decision, RecordEvaluation).evaluation.metrics
    assert (len(kept), kept["zeal"]) == (64, 0.5), "the objective is the last to be left out"
    assert all(1 <= len(name) <= 64 for name in kept)


def test_record_metrics_have_the_same_limits():
    metrics = {f"metric {index:03}": 1.0 for index in range(70)} | {"": 1.0, "x" * 65: 1.0}
    done = record(1, 0, 1, 2, expects_evaluation=True, metrics=metrics)
    job, _ = settled(IN_ROUND, committed().round(1, RoundState.EVALUATED, record=done))
    assert len(job.status.metrics) == 64


# Without an answer


def test_the_time_limit_does_not_run_while_the_job_is_interrupted():
    """The record is a day old, but the evaluator has just started."""
    what = committed(committed_at=at(-100_000))
    _, decision = settled(IN_ROUND, what, now=at(59))
    assert only(decision, AskClients)
    assert decision.wake_at == at(60)
    starting = committed(evaluator=False, committed_at=at(-100_000)).pod(
        pod(PodRole.EVALUATOR, phase=PodPhase.STARTING)
    )
    _, decision = settled(IN_ROUND, starting, now=at(59))
    assert of_type(decision, RecordEvaluation) == []


def test_an_evaluator_that_comes_back_is_waited_for():
    what = committed(evaluator=False).exited(PodRole.EVALUATOR, ordinal=0)
    job, decision = settled(IN_ROUND, what, now=at(1))
    assert not of_type(decision, RecordEvaluation | AskClients)
    assert job.status.current_round.number == 1


FAILED = committed().evaluation(1, EvaluationState.FAILED, reason="TrainerError", message="ValueError: no")
LOST = committed(evaluator=False).exited(PodRole.EVALUATOR, ordinal=3, reason=Reason.DATA_ERROR, message="no file")


PROBLEMS = pytest.mark.parametrize(
    ("what", "seconds", "problem"),
    [
        pytest.param(FAILED, 1, "evaluation failed: TrainerError: ValueError: no", id="failed"),
        pytest.param(committed(), 60, "no evaluation within 60 s", id="too late"),
        pytest.param(LOST, 1, "the evaluator is lost: DataError: no file", id="lost"),
    ],
)


@PROBLEMS
def test_without_an_objective_training_continues_without_an_evaluation(what, seconds, problem):
    job = IN_ROUND.having(objective=None).policy(maxAttempts=1)
    evaluation = only(settled(job, what, now=at(seconds))[1], RecordEvaluation).evaluation
    assert (evaluation.metrics, evaluation.best, evaluation.problem) == ({}, False, problem)


def test_an_objective_waits_for_a_late_evaluation_unless_the_job_is_to_fail():
    job, decision = settled(IN_ROUND, committed(), now=at(10_000))
    assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.EVALUATION_FAILED)
    assert not job.status.holds(ConditionType.PROGRESSING)
    assert "spec.objective needs the metrics of round 1: no evaluation within 60 s" in job.status.message
    assert only(decision, AskClients)
    assert of_type(decision, RecordEvaluation) == []
    impatient = IN_ROUND.policy(onQuorumLoss="Fail")
    assert settled(impatient, committed(), now=at(179))[1].wake_at == at(180)
    assert only(settled(impatient, committed(), now=at(180))[1], RecordEvaluation)


def test_an_objective_without_the_metrics_of_round_1_fails_the_job_which_can_go_on():
    done = record(1, 0, 1, 2, expects_evaluation=True, metrics={}, evaluation_problem="evaluation failed: no data")
    status = settled(IN_ROUND, committed().round(1, RoundState.EVALUATED, record=done))[0].status
    assert (status.phase, status.reason, status.rounds.committed) == (Phase.FAILED, Reason.EVALUATION_FAILED, 1)
    assert obstacle(status, JOB.build().spec) is None


def test_the_time_in_which_the_operator_stood_still_does_not_count():
    job = IN_ROUND.having(objective=None)
    _, decision = settled(job, committed().with_observed(continued_at=at(7200)), now=at(7201))
    assert (of_type(decision, RecordEvaluation), decision.wake_at) == ([], at(7260))


@pytest.mark.parametrize(("state", "calls"), [(EvaluationState.DONE, 0), (EvaluationState.FAILED, 1)])
def test_only_a_failed_evaluation_is_repeated_by_the_next_evaluator(state, calls):
    successor = pod(PodRole.EVALUATOR, ordinal=1)
    what = committed(evaluator=False).evaluation(1, state).pod(successor)
    what = what.with_observed(infos={**what.observed.infos, successor.incarnation: info(0, role="Evaluator")})
    assert len(of_type(settled(IN_ROUND, what)[1], AskClients)) == calls


def test_a_failed_evaluation_is_repeated_after_a_pause():
    job, decision = settled(IN_ROUND, FAILED)
    assert (of_type(decision, AskClients), decision.wake_at) == ([], at(0.5))
    assert "ValueError: no; trying again after 0.5 s" in job.status.message
    job, decision = settled(job, FAILED, now=at(0.5))
    assert only(decision, AskClients).task.repeats == 1
    assert decision.wake_at == at(60.5)


@pytest.mark.parametrize(
    ("period", "modes", "due"),
    [(1, ["Evaluator"], [1, 2, 3, 4, 5]), (2, ["Evaluator"], [2, 4, 5]), (9, ["Evaluator"], [5]), (1, [], [])],
)
def test_every_nth_round_and_the_last_are_evaluated_never_the_initial_model(period, modes, due):
    spec = a_job().rounds(5).having(evaluation={"modes": modes, "periodRounds": period}).build().spec
    assert [number for number in range(6) if is_due(spec, number)] == due
