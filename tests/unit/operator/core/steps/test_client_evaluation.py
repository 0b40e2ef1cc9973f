"""Client-side evaluation: selection, aggregation of the results, and recording."""

import pytest

from fedjob_operator._core.state.actions import AskClients, RecordEvaluation
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluationState, EvaluationView
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._statistics.evaluation import combined
from fedjob_protocol.aggregator_api import ClientEvaluation, ModelReference
from tests.support.builders import a_job, at, chain_digest, of_type, only, pod, record, seen, settled

BASE = ModelReference(round=1, digest=chain_digest(1))
BY_CLIENTS = a_job().rounds(5).having(evaluation={"modes": ["Clients"], "deadlineSeconds": 60}).objective()
IN_ROUND = BY_CLIENTS.in_round(1, 0, 1, 2)


def committed(*ready):
    what = seen().aggregator(committed=0).ready(*(ready or (0, 1, 2)))
    return what.round(1, RoundState.COMMITTED, record=record(1, 0, 1, 2, expects_evaluation=True))


def answering(what, **by_client):
    """Build responses by client: metrics and example counts, or a problem."""
    for name, response in by_client.items():
        index = int(name.removeprefix("c"))
        values = {"state": EvaluationState.DONE, **response} if isinstance(response, dict) else response
        what = what.evaluated_by(pod(PodRole.CLIENT, index), EvaluationView(**{"base": BASE, **values}))
    return what


def accuracy(value, examples):
    return {"metrics": {"accuracy": value}, "examples": examples}


def test_only_clients_without_a_response_are_queried_again():
    what = answering(committed(), c0=accuracy(0.5, 10))
    what = what.evaluated_by(pod(PodRole.CLIENT, 1), EvaluationView(base=BASE, state="Done"), is_running=True)
    _, decision = settled(IN_ROUND, what)
    assert [action.pod.index for action in of_type(decision, AskClients)] == [1, 2]
    assert of_type(decision, RecordEvaluation) == []


def test_the_mean_is_weighted_by_examples_and_the_spread_is_recorded():
    what = answering(committed(), c0=accuracy(1.0, 30), c1=accuracy(0.5, 10), c2=accuracy(0.0, 0))
    evaluation = only(settled(IN_ROUND, what)[1], RecordEvaluation).evaluation
    assert evaluation.metrics == {"accuracy": 0.875}
    assert evaluation.examples == 40
    assert evaluation.best
    spread = evaluation.spread["accuracy"]
    assert (spread.clients, spread.lowest, spread.highest) == (3, 0.0, 1.0)
    assert spread.deviation == pytest.approx(0.21650635)
    assert [(item.client, item.metrics["accuracy"]) for item in evaluation.clients] == [(0, 1.0), (1, 0.5), (2, 0.0)]


def test_held_out_examples_count_up_to_the_same_multiple_of_the_median_as_training_examples():
    what = answering(committed(), c0=accuracy(0.5, 10), c1=accuracy(0.5, 10), c2=accuracy(1.0, 2**53))
    evaluation = only(settled(IN_ROUND.having(strategy={"maxWeightRatio": 10}), what)[1], RecordEvaluation).evaluation
    assert evaluation.metrics == {"accuracy": pytest.approx((2 * 10 * 0.5 + 100) / 120)}
    assert [(item.examples, item.weight) for item in evaluation.clients] == [(10, None), (10, None), (2**53, 100)]


@pytest.mark.parametrize("lie", [1e6, -1e6, 1e200])
def test_with_a_robust_strategy_one_dishonest_client_cannot_control_the_metrics(lie):
    job = BY_CLIENTS.having(strategy={"name": "Median"}, stop={"target": 0.9}).in_round(1, 0, 1, 2)
    what = answering(committed(), c0=accuracy(0.5, 10), c1=accuracy(0.6, 10), c2=accuracy(lie, 2**53))
    metric = only(settled(job, what)[1], RecordEvaluation).evaluation.metrics["accuracy"]
    assert 0.5 <= metric <= 0.6


def test_a_client_that_fails_in_all_attempts_is_named_and_not_waited_for():
    failed = {"state": EvaluationState.FAILED, "reason": "TrainerError", "message": "ValueError: no"}
    what = answering(committed(), c0=accuracy(0.5, 10), c1=failed, c2=accuracy(1.0, 10))
    evaluation = only(settled(IN_ROUND.policy(maxAttempts=1), what)[1], RecordEvaluation).evaluation
    assert evaluation.metrics == {"accuracy": 0.75}
    assert evaluation.problem == "client 1: TrainerError: ValueError: no"


def test_lost_clients_and_clients_without_pods_do_not_block():
    what = seen().aggregator(committed=0).ready(0).lost(1).starting(2)
    what = what.round(1, RoundState.COMMITTED, record=record(1, 0, 1, expects_evaluation=True))
    job = IN_ROUND.having(minClients=1).policy(minReports=1)
    _, decision = settled(job, answering(what, c0=accuracy(0.5, 10)))
    assert only(decision, RecordEvaluation).evaluation.metrics == {"accuracy": 0.5}


def test_a_contributor_being_replaced_is_awaited_until_the_timeout():
    what = seen().aggregator(committed=0).ready(0, 1).starting(2)
    what = what.round(1, RoundState.COMMITTED, record=record(1, 0, 1, 2, expects_evaluation=True))
    what = answering(what, c0=accuracy(0.5, 10), c1=accuracy(0.5, 10))
    assert of_type(settled(IN_ROUND, what, now=at(59))[1], RecordEvaluation) == []
    assert of_type(settled(IN_ROUND, what, now=at(60))[1], RecordEvaluation) == [], "the job needs all clients"
    evaluation = only(settled(IN_ROUND.policy(minReports=2), what, now=at(60))[1], RecordEvaluation).evaluation
    assert evaluation.metrics == {"accuracy": 0.5}
    assert evaluation.problem == "client 2 did not answer in time"


def test_client_metrics_have_separate_names_if_there_is_an_evaluator():
    job = BY_CLIENTS.having(evaluation={"modes": ["Evaluator", "Clients"]}).in_round(1, 0, 1, 2)
    what = answering(committed().evaluator(), c0=accuracy(0.5, 1), c1=accuracy(0.5, 1), c2=accuracy(0.8, 1))
    assert of_type(settled(job, what)[1], RecordEvaluation) == []
    what = what.evaluation(1, metrics={"accuracy": 0.7}, examples=360)
    evaluation = only(settled(job, what)[1], RecordEvaluation).evaluation
    assert evaluation.metrics == pytest.approx({"accuracy": 0.7, "clients/accuracy": 0.6})
    assert evaluation.examples == 360


def test_when_no_client_can_evaluate_the_round_is_closed_without_metrics():
    failed = {"state": EvaluationState.FAILED, "reason": "TrainerError", "message": "no method evaluate"}
    what = answering(committed(), c0=failed, c1=failed, c2=failed)
    evaluation = only(
        settled(IN_ROUND.having(objective=None).policy(maxAttempts=1), what)[1], RecordEvaluation
    ).evaluation
    assert evaluation.metrics == {}
    assert evaluation.problem.startswith("no client evaluated it: client 0: TrainerError: no method evaluate")


def test_a_metric_with_no_finite_value_is_reported_as_by_the_evaluator():
    nan = {"metrics": {"accuracy": 0.1}, "examples": 5, "message": NON_FINITE_METRICS + "loss"}
    evaluation = only(settled(IN_ROUND, answering(committed(), c0=nan, c1=nan, c2=nan))[1], RecordEvaluation).evaluation
    assert evaluation.problem == NON_FINITE_METRICS + "loss"


def test_a_client_with_a_number_near_infinity_does_not_spoil_the_metric_of_the_others():
    lie = {"metrics": {"accuracy": 1e308}, "examples": 5}
    what = answering(committed(), c0=lie, c1=accuracy(0.25, 5), c2=accuracy(0.75, 5))
    evaluation = only(settled(IN_ROUND, what)[1], RecordEvaluation).evaluation
    assert evaluation.metrics == {"accuracy": 0.5}


def test_names_and_numbers_that_no_record_can_hold_are_omitted():
    wild = {"metrics": {"x" * 65: 1.0, "": 1.0, "loss": 1e300, "accuracy": 0.5}, "examples": -3}
    odd = {"metrics": {"loss": -1e300, "accuracy": 1.0}, "examples": 2**60}
    what = answering(committed(), c0=wild, c1=odd, c2=accuracy(0.75, None))
    evaluation = only(settled(IN_ROUND, what)[1], RecordEvaluation).evaluation
    assert evaluation.metrics == {"accuracy": 0.75}, "squaring a spread of 1e300 overflows"
    assert [item.examples for item in evaluation.clients] == [None, None, None]


def test_the_order_of_the_answers_does_not_matter():
    items = [ClientEvaluation(client=index, examples=index + 1, metrics={"loss": 0.1 * index}) for index in range(9)]
    forwards = combined(items)
    backwards = combined(items[::-1])
    assert forwards == backwards
