"""When the training diverges: one round from the best model with half the learning rate, then the job fails."""

import pytest

from fedjob_operator._api.status import BestModel, CommittedModel, Divergence, Metric, Recovery
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.actions import OpenRound, StartTask
from fedjob_operator._core.steps.divergence import watched
from fedjob_operator._core.steps.tasks import base_of_round, training_config
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import ModelReference
from tests.support.builders import a_job, chain_digest, failure, of_type, only, record, seen, settled

BEST = BestModel(round=2, value=0.5, digest=chain_digest(2))
RATE = {"learningRate": 0.8}


def minimising(**status):
    job = a_job().rounds(9).evaluated().objective("loss", "Min").having(training=RATE)
    return job.committed(5).with_status(best=BEST, metrics=(Metric(name="loss", value=90.0),), **status)


def spec_of(builder):
    return builder.build().spec


def losses(*values, spec=None):
    """Return the state after evaluations with these losses; ``None`` stands for a non-finite loss."""
    known = None
    for value in values:
        metrics = {} if value is None else {"loss": value}
        problem = None if value is not None else NON_FINITE_METRICS + "auc, loss"
        known = watched(spec or spec_of(minimising()), known, metrics, problem)
    return known


@pytest.mark.parametrize(
    ("values", "rounds"),
    [
        ([1.0, 11.0], 1),
        ([1.0, 11.0, 12.0, 13.0], 3),
        ([1.0, 11.0, 12.0, 9.0], 0),
        ([1.0, 10.0], 0),
        ([5.0, 1.0, 11.0], 1),
        ([1.0, None], 3),
        ([None], 3),
        ([1e-12, 1e-9, 1e-9, 1e-9], 0),
        ([-1.0, 0.5], 1),
    ],
)
def test_a_loss_over_ten_times_the_lowest_counts_and_one_that_is_not_finite_counts_three_times(values, rounds):
    assert losses(*values).rounds == rounds


def test_a_maximized_objective_monitors_the_loss_metric_if_present():
    spec = spec_of(a_job().evaluated().objective("accuracy", "Max"))
    assert losses(1.0, 20.0, spec=spec).rounds == 1
    assert watched(spec, None, {"accuracy": 0.1}, None) is None
    assert losses(1.0, 20.0, None, spec=spec_of(a_job().evaluated())) is None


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
    assert all(task.model_url.endswith("/v1/models/2") for task in tasks)
    assert [task.config.learning_rate for task in tasks] == pytest.approx([0.4] * 3)


def recovered(**fields):
    model = CommittedModel(round=2, digest=chain_digest(2))
    return Divergence(**{"lowest_loss": 0.5, "recovery": Recovery(round=4, base=model), **fields})


def test_the_learning_rate_stays_halved_and_later_rounds_begin_from_the_newest_model():
    job = minimising(divergence=recovered()).build()
    rates = [training_config(job, round_number=number, index=0).learning_rate for number in (3, 4, 5, 9)]
    assert rates == pytest.approx([0.8, 0.4, 0.4, 0.4])
    assert base_of_round(job, 6) == ModelReference(round=5, digest=chain_digest(5))


def test_the_second_time_the_job_fails_and_the_best_model_is_kept():
    job = minimising(divergence=recovered(rounds=3))
    written, _ = settled(job, seen().aggregator(committed=5).ready(0, 1, 2).evaluator())
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.DIVERGED)
    assert "loss was over 10 times the lowest (0.5) for 3 rounds, 90 now" in written.status.message
    assert "the best model is that of round 2" in written.status.message
    assert written.status.best == BEST


def test_where_there_is_no_best_model_yet_the_job_fails():
    job = minimising(divergence=Divergence(rounds=3)).with_status(best=None, metrics=())
    written, _ = settled(job, seen().aggregator(committed=5).ready(0, 1, 2).evaluator())
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.DIVERGED)
    assert written.status.message == "loss is not finite"


def test_a_job_with_no_rounds_left_still_completes():
    job = minimising(divergence=Divergence(lowest_loss=0.5, rounds=3)).rounds(5)
    written, _ = settled(job, seen().aggregator(committed=5).ready(0, 1, 2).evaluator())
    assert written.status.phase is Phase.COMPLETE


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


def test_adopted_rounds_are_checked_for_divergence():
    job = minimising(divergence=Divergence(lowest_loss=0.5, rounds=1)).in_round(6, 0, 1, 2)
    evaluated = record(6, 0, 1, 2, expects_evaluation=True, metrics={"loss": 80.0})
    ready = seen().aggregator(committed=5).ready(0, 1, 2).evaluator()
    written, _ = settled(job, ready.round(6, RoundState.EVALUATED, record=evaluated))
    assert written.status.divergence == Divergence(lowest_loss=0.5, rounds=2)
