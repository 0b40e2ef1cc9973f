"""When the training diverges: one round from the best model with half the learning rate, then the job fails."""

import pytest

from fedjob_operator._api.status_models import BestModel, CommittedModel, Divergence, Metric, Recovery
from fedjob_operator._api.status_rounds import RecentRound
from fedjob_operator._api.types import Phase
from fedjob_operator._build.config import client_config
from fedjob_operator._core.lifecycle.reopening import obstacle, reopened
from fedjob_operator._core.state.actions import OpenRound, StartTask
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._core.steps.divergence import watched
from fedjob_operator._core.steps.tasks import base_of_round, training_config
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import ModelReference
from tests.support.builders import (
    CLUSTER,
    a_job,
    at,
    chain_digest,
    contribution,
    failure,
    of_type,
    only,
    record,
    seen,
    settled,
)

BEST = BestModel(round=2, value=0.5, digest=chain_digest(2))
RATE = {"learningRate": 0.8}


def minimising(**status):
    job = a_job().rounds(9).evaluated().objective("loss", "Min").having(training=RATE)
    return job.committed(5).with_status(best=BEST, metrics=(Metric(name="loss", value=90.0),), **status)


def spec_of(builder):
    return builder.build().spec


PLAIN = a_job().rounds(9).evaluated()


def losses(*values, spec=None, name="loss", **others):
    """Return the state after evaluations with these losses; ``None`` stands for a non-finite loss."""
    known = None
    for number, value in enumerate(values, 1):
        metrics = others if value is None else {name: value, **others}
        problem = None if value is not None else NON_FINITE_METRICS + "auc, loss"
        evaluated = record(number, 0, metrics=metrics, evaluation_problem=problem)
        known = watched(spec or spec_of(minimising()), known, evaluated)
    return known


@pytest.mark.parametrize(
    ("values", "with_objective", "without"),
    [
        ([1.0, 11.0], 1, 1),
        ([1.0, 11.0, 12.0, 13.0], 3, 3),
        ([1.0, 30.0, 20.0, 15.0], 3, 1),
        ([1.0, 11.0, 12.0, 9.0], 0, 0),
        ([1.0, 10.0], 0, 0),
        ([5.0, 1.0, 11.0], 1, 1),
        ([1.0, None], 3, 1),
        ([None, None, None], 3, 3),
    ],
)
def test_losses_that_are_too_high_are_counted(values, with_objective, without):
    assert (losses(*values).rounds, losses(*values, spec=spec_of(PLAIN)).rounds) == (with_objective, without)


@pytest.mark.parametrize(
    "values",
    [[2.3, 0.004, 0.1, 0.2, 0.3], [1e-7, 1e-4, 1e-3, 2e-3], [-0.2, 0.1, 0.3, 0.5], [3.0, -0.01, 0.5, 0.6, 0.7]],
    ids=["after a lucky round", "tiny", "negative", "around zero"],
)
def test_noise_is_no_divergence(values):
    assert losses(*values).rounds == losses(*values, spec=spec_of(PLAIN)).rounds == 0


def test_only_a_held_out_loss_of_a_usual_name_is_watched():
    spec = spec_of(PLAIN.objective("accuracy", "Max"))
    assert losses(1.0, 20.0, spec=spec, name="val_loss").rounds == 1
    assert losses(1.0, 20.0, spec=spec, name="generator_loss") is None


def test_a_regression_that_is_far_worse_than_a_constant_may_not_double_its_loss():
    assert (losses(30.0, 70.0, r2=-8.0).rounds, losses(30.0, 70.0, r2=0.4).rounds) == (1, 0)


@pytest.mark.parametrize(
    ("fields", "later", "rounds"),
    [
        ({"evaluation": {"modes": []}}, [40.0, 50.0, 60.0], 1),
        ({"evaluation": {"periodRounds": 9}}, [40.0, 50.0, 60.0], 1),
        ({"evaluation": {"modes": []}}, [0.9, 0.8, 1e9], 0),
        ({"evaluation": {"modes": []}, "roundPolicy": {"clientsPerRound": 2}}, [40.0, 50.0], 0),
        ({"evaluation": {"modes": []}, "roundPolicy": {"clientsPerRound": 2}}, [4e3, 5e3], 1),
    ],
)
def test_without_a_series_of_evaluations_the_median_training_loss_is_watched(fields, later, rounds):
    known = None
    for number, values in enumerate([[1.0, 1.0], later], 1):
        updates = [contribution(i).model_copy(update={"metrics": {"loss": loss}}) for i, loss in enumerate(values)]
        trained = record(number).model_copy(update={"contributors": updates})
        known = watched(spec_of(PLAIN.having(**fields)), known, trained)
    assert known.rounds == rounds


def decided_after(job, **fields):
    """Return the job after its round 6, whose record has these fields."""
    ready = seen().aggregator(committed=5).ready(0, 1, 2).evaluator()
    evaluated = record(6, 0, 1, 2, expects_evaluation=True, **fields)
    return settled(job.in_round(6, 0, 1, 2), ready.round(6, RoundState.EVALUATED, record=evaluated))[0]


@pytest.mark.parametrize(("total", "before"), [(9, 2), (6, 0)], ids=["as soon as it is known", "at its end"])
def test_a_job_without_an_objective_fails_and_has_no_result(total, before):
    known = Divergence(metric="loss", first_loss=2.0, lowest_loss=0.5, last_loss=4.0, rounds=before)
    job = decided_after(PLAIN.rounds(total).committed(5).with_status(divergence=known), metrics={"loss": 80.0})
    assert (job.status.phase, job.status.reason, resulting_model(job)) == (Phase.FAILED, Reason.DIVERGED, None)
    assert "loss rose from 0.5 to 80; lower the learning rate, or set spec.objective" in job.status.message


@pytest.mark.parametrize(("before", "goes_on"), [(0, True), (2, False)])
def test_more_rounds_continue_a_job_that_failed_only_for_its_last_loss(before, goes_on):
    known = Divergence(metric="loss", first_loss=2.0, lowest_loss=0.5, last_loss=4.0, rounds=before)
    job = decided_after(PLAIN.rounds(6).committed(5).with_status(divergence=known), metrics={"loss": 80.0})
    assert ("raise spec.rounds" in job.status.message) is goes_on
    assert ("raise spec.rounds" if goes_on else "is final") in obstacle(job.status, job.spec)
    longer = job.model_copy(update={"spec": spec_of(PLAIN.rounds(7))})
    assert (obstacle(job.status, longer.spec) is None) is goes_on
    if goes_on:
        status = reopened(Context(job=longer, seen=seen().observed, now=at(9), platform=CLUSTER))
        assert (status.phase, status.extended_after, status.divergence.rounds) == (Phase.STARTING, 6, 1)


def test_a_weight_beyond_float16_fails_the_job_at_once():
    job = decided_after(PLAIN.committed(5), metrics={"loss": 0.1}, overflow="scale")
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.DIVERGED)
    assert "the tensor 'scale', rounded to its type float16" in job.status.message


def test_the_next_round_begins_from_the_best_model_with_half_the_learning_rate():
    there = seen().aggregator(committed=5).ready(0, 1, 2).evaluator()
    written, decision = settled(minimising(divergence=Divergence(lowest_loss=0.5, rounds=3)), there)
    model = CommittedModel(round=2, digest=chain_digest(2))
    assert written.status.divergence == Divergence(lowest_loss=0.5, recovery=Recovery(round=6, base=model))
    assert written.status.current_round.number == 6
    assert "from the model of round 2 with 0.5 times the learning rate" in written.status.message
    opened, base = only(decision, OpenRound), ModelReference(round=2, digest=chain_digest(2))
    assert (opened.round, opened.spec.base) == (6, base)
    assert opened.spec.attempt == 2, "attempt 1 may have begun during the evaluation"
    tasks = [start.task for start in of_type(settled(written, there.round(6, attempt=2))[1], StartTask)]
    assert [task.base for task in tasks] == [base] * 3
    assert all(task.origin.model_url.endswith("/v1/models/2") for task in tasks)
    assert [task.config.learning_rate for task in tasks] == pytest.approx([0.4] * 3)


def recovered(**fields):
    model = CommittedModel(round=2, digest=chain_digest(2))
    return Divergence(**{"lowest_loss": 0.5, "recovery": Recovery(round=4, base=model), **fields})


def test_the_learning_rate_stays_halved_and_later_rounds_begin_from_the_newest_model():
    job = minimising(divergence=recovered()).build()
    rates = [training_config(job, round_number=number, index=0).learning_rate for number in (3, 4, 5, 9)]
    assert rates == pytest.approx([0.8, 0.4, 0.4, 0.4])
    assert base_of_round(job, 6) == ModelReference(round=5, digest=chain_digest(5))


def test_a_script_learns_the_factor_and_whether_its_job_has_an_origin():
    model = {"name": "own", "initFrom": {"file": "model.npz"}}
    job = minimising(divergence=recovered()).clients(2, trainer="train.py").having(model=model).build()
    assert [training_config(job, round_number=number, index=0).rate_factor for number in (3, 4)] == [1, 0.5]
    assert client_config(job, role=PodRole.CLIENT, index=0).has_origin


def test_the_second_time_the_job_fails_and_the_best_model_is_kept():
    job = minimising(divergence=recovered(rounds=3, metric="loss", last_loss=90.0))
    written, _ = settled(job, seen().aggregator(committed=5).ready(0, 1, 2).evaluator())
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.DIVERGED)
    assert "loss rose from 0.5 to 90" in written.status.message
    assert "the best model is that of round 2" in written.status.message
    assert written.status.best == BEST


def test_where_there_is_no_best_model_yet_the_job_fails():
    job = minimising(divergence=Divergence(rounds=3)).with_status(best=None, metrics=())
    written, _ = settled(job, seen().aggregator(committed=5).ready(0, 1, 2).evaluator())
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.DIVERGED)
    assert written.status.message == "the training diverged: loss is not finite; lower the learning rate"


@pytest.mark.parametrize(("best", "phase"), [(2, Phase.COMPLETE), (1, Phase.FAILED)])
def test_a_job_with_no_rounds_left_completes_with_its_best_model_unless_that_is_the_first(best, phase):
    job = minimising(divergence=Divergence(lowest_loss=0.5, rounds=3)).rounds(5)
    job = job.with_status(best=BestModel(round=best, value=0.5, digest=chain_digest(best)))
    written, _ = settled(job, seen().aggregator(committed=5).ready(0, 1, 2).evaluator())
    assert (written.status.phase, resulting_model(written).round) == (phase, best)


def exploding(**status):
    """Build a round in its last attempt with only non-finite updates."""
    lost = [failure(index, Reason.NON_FINITE_UPDATE, "NaN") for index in range(3)]
    ready = seen().aggregator(committed=5).ready(0, 1, 2).evaluator()
    what = ready.round(6, RoundState.ABANDONED, attempt=3, failed=lost)
    job = minimising(**status).in_round(6, 0, 1, 2, attempt=3).with_status(failed_attempts=2)
    return job, what


def test_updates_that_are_not_finite_are_a_divergence_of_the_same_round():
    job, what = exploding(divergence=Divergence(lowest_loss=0.5))
    written, decision = settled(job, what)
    current = written.status.current_round
    assert (current.number, current.attempt) == (6, 4)
    assert written.status.divergence.recovery.base.round == 2
    assert only(decision, OpenRound).spec.base == ModelReference(round=2, digest=chain_digest(2))


def test_repeated_non_finite_updates_fail_the_job():
    job, what = exploding(divergence=recovered())
    written, _ = settled(job, what)
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.DIVERGED)


def test_without_a_best_model_the_round_is_retried_from_the_newest():
    job, what = exploding()
    written, _ = settled(job.with_status(best=None), what)
    assert written.status.divergence.recovery.base.round == 5


def test_a_stored_state_without_the_name_of_its_loss_goes_on_counting():
    job = decided_after(minimising(divergence=Divergence(lowest_loss=0.5, rounds=1)), metrics={"loss": 80.0})
    assert job.status.divergence == Divergence(metric="loss", lowest_loss=0.5, last_loss=80.0, rounds=2)


@pytest.mark.parametrize(("last_value", "result"), [(0.5, 6), (90.0, 2)], ids=["improving", "worsening"])
def test_a_stored_job_whose_evaluations_broke_off_keeps_its_result(last_value, result):
    row = RecentRound(number=6, digest=chain_digest(6), evaluation_problem="the evaluator did not answer")
    job = minimising().committed(6).with_status(metrics=(Metric(name="loss", value=last_value),), recent_rounds=(row,))
    assert resulting_model(job.build()).round == result
