"""The status follows the budget of differential privacy, and the job ends before it could be exceeded."""

import pytest

from fedjob_operator._api.status_models import BestModel, Divergence, KeptVolume
from fedjob_operator._api.status_pods import Startup
from fedjob_operator._api.status_rounds import PrivacyStatus
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.actions import OpenRound, ReadRounds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.accountant import spent
from fedjob_protocol._privacy.settings import Spending
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import RoundLog
from tests.support.builders import (
    EPOCH,
    a_job,
    chain_digest,
    contribution,
    decided,
    failure,
    only,
    record,
    seen,
    settled,
)


def private(unit="Client", budget=4.0):
    settings = {"unit": unit, "noiseMultiplier": 3, "maxEpsilon": budget}
    return a_job().rounds(9).having(privacy={"differential": settings}, strategy={"weighting": "Uniform"})


def adopting(job, done, state=RoundState.EVALUATED):
    world = seen().aggregator(committed=done.round).ready(0, 1, 2).round(done.round, state, record=done)
    return settled(job.in_round(done.round, 0, 1, 2), world)[0].status


def charged(number, epsilon, *, is_exhausted=False, **fields):
    return record(number, 0, 1, 2, spending=Spending(epsilon=epsilon, is_exhausted=is_exhausted), **fields)


@pytest.mark.parametrize(("reported", "shown"), [(2.5, 2.5), (1.0, 2.0)])
def test_epsilon_follows_the_rounds_and_never_falls(reported, shown):
    status = adopting(private("Record").with_status(privacy=PrivacyStatus(epsilon=2.0)), charged(3, reported))
    assert (status.privacy, status.current_round.number) == (PrivacyStatus(epsilon=shown), 4)


def test_only_a_job_with_a_budget_shows_one_from_its_initial_model_on():
    assert [adopting(job, record(0, 0)).privacy for job in (private(), a_job())] == [PrivacyStatus(), None]


@pytest.mark.parametrize("rounds", [4, 9, 1000])
def test_the_job_completes_when_another_round_could_exceed_the_budget(rounds):
    status = adopting(private().rounds(rounds), charged(3, 3.9, is_exhausted=True))
    assert (status.phase, status.reason, status.current_round) == (Phase.COMPLETE, Reason.PRIVACY_BUDGET_SPENT, None)
    assert status.message.startswith(f"epsilon is 3.9 after 3 of {rounds} rounds")


def test_a_budget_that_lasts_to_the_last_round_is_not_the_reason():
    assert adopting(private().rounds(3), charged(3, 3.9, is_exhausted=True)).reason == Reason.ROUNDS_COMPLETED


def test_any_client_without_a_budget_ends_the_job():
    poor = contribution(1).model_copy(update={"spending": Spending(epsilon=1, is_exhausted=True)})
    done = charged(3, 2.0).model_copy(update={"contributors": [contribution(0), poor]})
    assert adopting(private("Record"), done).reason == Reason.PRIVACY_BUDGET_SPENT


@pytest.mark.parametrize(("is_exhausted", "following"), [(False, 6), (True, None)])
def test_a_recovery_from_a_divergence_needs_a_budget_and_returns_none(is_exhausted, following):
    job = private().evaluated().objective("loss", "Min")
    job = job.with_status(
        best=BestModel(round=1, value=1.0, digest=chain_digest(1)), divergence=Divergence(lowest_loss=1.0, rounds=2)
    )
    status = adopting(job, charged(5, 3.5, is_exhausted=is_exhausted, expects_evaluation=True, metrics={"loss": 99}))
    recovery = status.divergence.recovery
    assert (recovery and recovery.round, status.privacy.epsilon) == (following, 3.5)


def test_a_model_that_waits_for_its_evaluation_is_charged_and_still_gets_it():
    job = private().evaluated().with_status(privacy=PrivacyStatus(epsilon=2.0))
    status = adopting(job, charged(3, 3.9, is_exhausted=True, expects_evaluation=True), RoundState.COMMITTED)
    assert (status.privacy.epsilon, status.rounds.committed, status.current_round.number) == (3.9, 2, 3)


def test_a_budget_below_one_round_fails_the_job_before_any_pod():
    job, step = settled(private(budget=1).accepted(), seen())
    assert (job.status.phase, job.status.reason, step.actions) == (Phase.FAILED, Reason.PRIVACY_BUDGET_TOO_SMALL, ())
    assert "noiseMultiplier to at least 4.05" in job.status.message
    assert settled(private(budget=spent(1, 3, 1, 1e-5)).accepted(), seen())[0].status.phase is not Phase.FAILED


@pytest.mark.parametrize("is_exhausted", [True, False])
def test_a_job_that_continues_a_volume_has_spent_what_its_rounds_did(is_exhausted):
    volume = KeptVolume(claims=("old-aggregator-0",), job="old", job_uid="first")
    job, world = private().accepted().with_status(volume=volume, startup=Startup(began_at=EPOCH)), seen()
    world = world.aggregator(committed=2)
    log = RoundLog(rounds=[record(0, 0), charged(1, 1.4), charged(2, 2.0, is_exhausted=is_exhausted)], more=False)
    status = decided(job, world.with_observed(round_log={only(decided(job, world), ReadRounds).key: log})).status
    assert (status.privacy.epsilon, status.reason == Reason.PRIVACY_BUDGET_SPENT) == (2.0, is_exhausted)


def test_another_failure_is_tried_again():
    failures = [failure(0, Reason.CLIENT_LOST)]
    world = seen().aggregator(committed=3).ready(0, 1, 2).round(4, RoundState.ABANDONED, failed=failures)
    assert settled(private("Record").in_round(4, 0, 1, 2), world)[0].status.current_round.attempt == 2


@pytest.mark.parametrize(
    ("number", "phase", "reason"),
    [(1, Phase.FAILED, Reason.PRIVACY_BUDGET_TOO_SMALL), (2, Phase.COMPLETE, Reason.PRIVACY_BUDGET_SPENT)],
)
def test_a_client_that_refuses_for_its_budget_ends_the_job(number, phase, reason):
    failures = [failure(0), failure(2, Reason.PRIVACY_BUDGET_SPENT, "the ledger is at 7.9")]
    world = seen().aggregator(committed=number - 1).ready(0, 1, 2).round(number, RoundState.ABANDONED, failed=failures)
    status = settled(private("Record").in_round(number, 0, 1, 2), world)[0].status
    assert (status.phase, status.reason, status.privacy.is_exhausted) == (phase, reason, True)
    assert status.message.startswith(f"no budget for round {number} at client 2: the ledger is at 7.9")


@pytest.mark.parametrize(("unit", "rate", "steps"), [("Client", 1, 1), ("Record", 0.2, 5)])
@pytest.mark.parametrize("number", [3, 4])
def test_the_round_that_uses_up_the_budget_is_evaluated_out_of_turn(unit, rate, steps, number):
    job = private(unit, spent(rate, 3, 4 * steps, 1e-5)).evaluated(periodRounds=5)
    job = job.having(training={"batchSize": 20, "epochs": 1})
    job = job.with_status(privacy=PrivacyStatus(epsilon=spent(rate, 3, (number - 1) * steps, 1e-5)))
    world = seen().aggregator(committed=number - 1).ready(0, 1, 2, examples=100).evaluator()
    _, step = settled(job.in_round(number, 0, 1, 2), world)
    assert only(step, OpenRound).spec.expects_evaluation == (number == 4)


def test_a_job_that_starts_from_another_model_warns_once_that_its_budget_is_new():
    job = private().having(model={"name": "mlp", "initFrom": {"file": "before.safetensors"}})
    warnings = adopting(job, record(0, 0)).warnings
    assert [warning.reason for warning in warnings] == ["BudgetRestarted"]
    assert adopting(job.with_status(warnings=warnings), charged(1, 1.0)).warnings == warnings
    assert adopting(private(), record(0, 0)).warnings is None
