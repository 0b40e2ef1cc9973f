"""Only figures of the same clients, data and code compete for the best model, and count for `stop` and divergence."""

import pytest

from fedjob_operator._api.status import resulting_metrics
from fedjob_operator._api.status_models import BestModel
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import Phase
from fedjob_operator._core.lifecycle.reopening import edit_obstacle, obstacle
from fedjob_operator._core.state.actions import AskClients, RecordEvaluation
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._records.edits import Edit
from fedjob_protocol._records.provenance import Provenance
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import ModelReference
from tests.support.builders import BOOT, a_job, chain_digest, of_type, only, pod, record, seen, settled

BY_CLIENTS = a_job().rounds(20).having(evaluation={"modes": ["Clients"]}).policy(maxAttempts=1)
STRICT = BY_CLIENTS.objective("loss", "Min")
TOLERANT = STRICT.policy(minReports=2)
FAILS = {"state": "Failed", "reason": "TrainerError", "message": "OSError: no"}


def answers(number, losses, *, code=None, **fields):
    """Return the observations once each client has told its loss. ``None`` is a failure."""
    committed = record(number, 0, 1, 2, expects_evaluation=True, **fields)
    what = seen().aggregator(committed=number - 1).ready(0, 1, 2).round(number, RoundState.COMMITTED, record=committed)
    base = ModelReference(round=number, digest=chain_digest(number))
    provenance = Provenance(trainer_fingerprint=f"{'0' * 8}:{code * 32}") if code else None
    for index, loss in enumerate(losses):
        told = {"state": "Done", "metrics": {"loss": loss, "gain": loss}, "examples": 10, "provenance": provenance}
        what = what.evaluated_by(pod(PodRole.CLIENT, index), EvaluationView(base=base, **(told if loss else FAILS)))
    return what, committed


def after_round(job, losses, **options):
    """Return the job after its current round, with the record that an aggregator makes of the evaluation."""
    number = job.status.current_round.number
    what, committed = answers(number, losses if isinstance(losses, tuple) else (losses,) * 3, **options)
    job, decision = settled(job, what)
    if job.status.phase is Phase.FAILED:
        return job
    told = only(decision, RecordEvaluation).evaluation
    update = {"metrics": told.metrics, "best": told.best, "basis": told.basis, "evaluation_problem": told.problem}
    return settled(job, what.round(number, RoundState.EVALUATED, record=committed.model_copy(update=update)))[0]


def after(job, *rounds):
    job = job if hasattr(job, "metadata") else job.in_round(1, 0, 1, 2).build()
    for losses in rounds:
        job = after_round(job, losses)
    return job


def edited(job, **fields):
    """Return the job with other fields of its spec."""
    document = job.spec.model_dump(by_alias=True, exclude_none=True) | fields
    return job.model_copy(update={"spec": type(job.spec).model_validate(document)})


def warnings_of(job):
    return {warning.reason: warning.message for warning in job.status.warnings or ()}


def test_a_job_that_needs_all_clients_fails_without_one_and_repeats_the_evaluation_when_it_goes_on():
    status = after(STRICT, 2.0, (1.0, 1.0, None)).status
    assert (status.phase, status.reason, status.failed_round.number) == (Phase.FAILED, Reason.EVALUATION_FAILED, 2)
    assert status.message == "spec.objective needs the metrics of round 2: client 2: TrainerError: OSError: no"
    assert obstacle(status, STRICT.build().spec) is None


def test_a_client_that_never_evaluates_is_tried_again_only_once_in_the_job():
    job = edited(after(STRICT, (2.0, 2.0, None)), roundPolicy={"maxAttempts": 3})
    assert after(job, (1.0, 1.0, None)).status.best.round == 2


def test_a_new_failure_is_repeated_for_that_client_alone():
    job = edited(after(TOLERANT, 2.0), roundPolicy={"maxAttempts": 3, "minReports": 2})
    what, _ = answers(2, (1.0, None, 1.0))
    job, pausing = settled(job, what)
    assert of_type(pausing, AskClients | RecordEvaluation) == []
    task = only(settled(job, what, now=pausing.wake_at)[1], AskClients).task
    assert (task.clients, task.repeats) == ((1,), 1)


def test_a_round_without_one_client_neither_wins_nor_stops_the_job():
    job = TOLERANT.having(stop={"target": 0.5, "patienceRounds": 2})
    job = after(job, 2.0, (0.1, 0.1, None), 3.0)
    assert (job.status.phase, job.status.best.round) == (Phase.RUNNING, 1)
    assert "round 2 was not compared" in warnings_of(job)["RoundNotCompared"]
    assert after(job, 3.0).status.reason == Reason.NO_IMPROVEMENT


def test_a_best_model_that_has_stood_outlasts_an_absence():
    without_one = (0.1, 0.1, None)
    job = after(TOLERANT, 1.0, 2.0, 2.0, 2.0, without_one, without_one, without_one)
    assert after(job, 2.0).status.best.round == 1
    status = after(job, (5.0, 5.0, None)).status
    assert (status.best.round, status.choice.since) == (8, 8)


def test_a_client_that_joins_begins_the_choice_anew():
    job = after(TOLERANT, (1.0, 1.0, None), 5.0)
    assert (job.status.best.round, job.status.best.value) == (2, 5.0)
    assert "begun anew: 3 clients have evaluated it, and 2 the best model" in warnings_of(job)["RoundNotCompared"]


@pytest.mark.parametrize(
    ("change", "best"),
    [
        ({"edits": (Edit(round=3, field="spec.clientGroups[0].args"),)}, 3),
        ({"edits": (Edit(round=3, field="spec.clientGroups[0].replicas"),)}, 3),
        ({"edits": (Edit(round=3, field="spec.clientGroups[1]"),)}, 3),
        ({"has_new_inputs": True}, 3),
        ({"code": "b"}, 3),
        ({"edits": (Edit(round=3, field="spec.training.learningRate"),)}, 1),
    ],
    ids=str,
)
def test_other_figures_begin_the_choice_the_patience_and_the_watch_anew(change, best):
    job = after_round(after(STRICT.having(stop={"patienceRounds": 2}), 1.0, 2.0), 50.0, **change)
    status = job.status
    assert (status.best.round, status.last_improvement.round) == (best, best)
    assert (status.phase is Phase.RUNNING, status.divergence.rounds == 0) == (best == 3, best == 3)


@pytest.mark.parametrize(
    "stored",
    [
        {"edits": (Edit(round=4, field="spec.clientGroups[1]"),), "examples": None},
        {"edits": None, "examples": 20},
    ],
)
def test_a_stored_best_model_of_other_clients_is_replaced(stored):
    best = BestModel(round=2, value=0.5, digest=chain_digest(2), examples=stored["examples"])
    job = STRICT.in_round(6, 0, 1, 2)
    assert after(job.with_status(best=best, edits=stored["edits"]).build(), 3.0).status.best.round == 6
    comparable = best.model_copy(update={"examples": None})
    assert after(job.with_status(best=comparable).build(), 3.0).status.best.round == 2


def test_a_job_that_has_stopped_early_goes_on_with_another_site():
    job = after(STRICT.having(stop={"patienceRounds": 1}), 1.0, 2.0)
    assert "change or remove spec.stop" in edit_obstacle(job, edited(job, rounds=30).spec)
    groups = [{"name": "clients", "replicas": 3}, {"name": "new", "replicas": 1, "data": {"name": "synthetic"}}]
    assert edit_obstacle(job, edited(job, clientGroups=groups).spec) is None


def test_without_an_objective_the_lowest_loss_is_kept_but_is_not_the_result():
    job = after(BY_CLIENTS.rounds(3), 2.0, 1.0, 3.0)
    assert (job.status.phase, job.status.best.round, resulting_model(job).round) == (Phase.COMPLETE, 2, 3)
    assert {metric.value for metric in resulting_metrics(job.status)} == {3.0}


@pytest.mark.parametrize(
    ("objective", "since"), [({"metric": "loss", "mode": "Min"}, None), ({"metric": "gain", "mode": "Min"}, 4)]
)
def test_the_kept_model_competes_under_an_objective_that_is_added(objective, since):
    job = after(edited(after(BY_CLIENTS, 2.0, 1.0, 3.0), objective=objective, rounds=4), 1.5)
    assert (job.status.phase, resulting_model(job).round, job.status.choice.since) == (Phase.COMPLETE, 2, since)


def test_the_target_of_an_added_objective_is_not_compared_with_the_loss():
    job = edited(after(BY_CLIENTS, 2.0), objective={"metric": "gain", "mode": "Max"}, stop={"target": 1.5})
    between_rounds = job.with_status(job.status.model_copy(update={"current_round": None}))
    status = settled(between_rounds, seen().aggregator(committed=1).ready(0, 1, 2))[0].status
    assert (status.phase, status.current_round.number) == (Phase.RUNNING, 2)


def test_an_added_objective_with_an_unknown_metric_fails_the_job_until_it_is_corrected():
    job = after(edited(after(BY_CLIENTS, 2.0), objective={"metric": "gian", "mode": "Max"}), 1.0)
    assert "spec.objective.metric is 'gian', but the metrics are gain, loss" in job.status.message
    assert obstacle(job.status, job.spec) is None


def test_a_client_that_restarts_is_awaited_although_it_has_not_trained():
    job = after(STRICT.policy(clientsPerRound=2), 2.0)
    current = CurrentRound(number=2, selected=(0, 1), boot_id=BOOT)
    job = job.with_status(job.status.model_copy(update={"current_round": current}))
    what = answers(2, (1.0, 1.0))[0].starting(2)
    what = what.round(2, RoundState.COMMITTED, record=record(2, 0, 1, expects_evaluation=True))
    assert of_type(settled(job, what)[1], RecordEvaluation) == []
