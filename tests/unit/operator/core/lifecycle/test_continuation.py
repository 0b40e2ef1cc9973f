"""A job builds its status again from the round log of a kept volume."""

import pytest

from fedjob_operator._api.status_models import CommittedModel, KeptVolume, Recovery
from fedjob_operator._api.status_pods import Startup
from fedjob_operator._core.state.actions import CreatePod, ReadRounds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import RoundLog
from tests.support.builders import EPOCH, a_job, chain_digest, decided, of_type, only, record, seen

VOLUME = KeptVolume(claims=("old-aggregator-0",), job="old", job_uid="first")


def continuing(volume=VOLUME, **spec):
    return (
        a_job()
        .rounds(9)
        .evaluated()
        .objective("loss", "Min")
        .having(**spec)
        .accepted()
        .with_status(volume=volume, startup=Startup(began_at=EPOCH))
        .build()
    )


def replayed(job, losses, *, last=None):
    """Answer with pages of two rounds until the log is read."""
    log = [record(0, 0)]
    for number, loss in enumerate(losses, start=1):
        log.append(record(number, 0, metrics={"loss": loss}, best=all(loss < other for other in losses[: number - 1])))
    world = seen().aggregator(committed=len(losses) if last is None else last)
    while job.status.volume.round is None:
        step = decided(job, world)
        assert of_type(step, CreatePod) == [], "clients get no pods yet"
        action = only(step, ReadRounds)
        page = RoundLog(rounds=log[action.since : action.since + 2], more=action.since + 2 < len(log))
        job = job.model_copy(update={"status": decided(job, world.with_observed(round_log={action.key: page})).status})
    return job.status


def test_the_best_model_and_the_patience_are_those_of_the_earlier_job():
    status = replayed(continuing(stop={"patienceRounds": 3}), [3.0, 1.0, 2.0, 2.0, 2.0])
    assert (status.reason, status.best.round, status.model.round) == (Reason.NO_IMPROVEMENT, 2, 5)


def test_a_round_that_was_not_evaluated_becomes_the_current_one():
    status = replayed(continuing(), [3.0, 2.0], last=3)
    assert (status.rounds.committed, status.current_round.number) == (2, 3)


def test_a_recovery_from_a_divergence_keeps_its_learning_rate():
    recovery = replayed(continuing(), [1.0, 20.0, 30.0, 40.0, 0.5]).divergence.recovery
    assert (recovery.round, recovery.base.round) == (5, 1)


def test_a_recovery_that_the_log_does_not_show_comes_from_the_claim():
    recovery = Recovery(round=2, base=CommittedModel(round=1, digest=chain_digest(1)))
    assert (
        replayed(continuing(VOLUME.model_copy(update={"recovery": recovery})), [2.0, 1.0]).divergence.recovery
        == recovery
    )


@pytest.mark.parametrize(("last", "reason"), [(-1, Reason.CHECKPOINT_LOST), (10, Reason.CANNOT_CONTINUE)])
def test_an_empty_volume_or_one_with_too_many_rounds_starts_nothing(last, reason):
    step = decided(continuing(), seen().aggregator(committed=last))
    assert (step.status.reason, of_type(step, CreatePod)) == (reason, [])
