"""Best-model tracking and stopping criteria."""

from dataclasses import replace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status_models import BestModel, Metric
from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._core.state.context import LOCAL
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_operator._core.steps.choice import improves
from fedjob_operator._core.steps.participation import Tally
from fedjob_operator._core.steps.stopping import completion
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, at, chain_digest, pod, record, seen, settled


def job_at(committed, *, best=None, value=None, mode="Max", rounds=10, stop=None):
    job = a_job().rounds(rounds).evaluated().objective("accuracy", mode).committed(committed)
    job = job.having(stop=stop) if stop else job
    if best is not None:
        model = BestModel(round=best[0], value=best[1], digest=chain_digest(best[0]))
        job = job.with_status(best=model, last_improvement=model)
    if value is not None:
        job = job.with_status(metrics=(Metric(name="accuracy", value=value),))
    return job.build()


@pytest.mark.parametrize(
    ("mode", "best", "value", "min_delta", "better"),
    [
        pytest.param("Max", None, 0.1, 0, True, id="the first is the best"),
        pytest.param("Max", 0.5, 0.6, 0, True, id="more"),
        pytest.param("Max", 0.5, 0.5, 0, False, id="the same"),
        pytest.param("Max", 0.5, 0.4, 0, False, id="less"),
        pytest.param("Min", 0.5, 0.4, 0, True, id="less, where less is better"),
        pytest.param("Min", 0.5, 0.6, 0, False, id="more, where less is better"),
        pytest.param("Max", 0.5, 0.55, 0.1, False, id="not enough more"),
        pytest.param("Max", 0.5, 0.65, 0.1, True, id="enough more"),
        pytest.param("Min", 0.5, 0.45, 0.1, False, id="not enough less"),
    ],
)
def test_a_model_is_better_by_more_than_min_delta(mode, best, value, min_delta, better):
    job = job_at(3, best=best and (2, best), mode=mode)
    assert improves(mode, value, job.status.best, min_delta) == better


@pytest.mark.parametrize(("value", "best", "improved"), [(0.5, 2, 2), (0.51, 6, 2), (0.61, 6, 6)])
def test_patience_resets_at_min_delta_but_any_improvement_updates_the_best_model(value, best, improved):
    job = a_job().rounds(9).evaluated().objective().having(stop={"minDelta": 0.1, "patienceRounds": 5})
    model = BestModel(round=2, value=0.5, digest=chain_digest(2))
    job = job.in_round(6, 0, 1, 2).with_status(best=model, last_improvement=model)
    done = record(6, 0, 1, 2, expects_evaluation=True, metrics={"accuracy": value}, best=value > 0.5)
    what = seen().aggregator(committed=5).ready(0, 1, 2).evaluator().round(6, RoundState.EVALUATED, record=done)
    status = settled(job, what)[0].status
    assert (status.best.round, status.last_improvement.round) == (best, improved)


@pytest.mark.parametrize(
    ("job", "reason"),
    [
        pytest.param(job_at(9), None, id="rounds are left"),
        pytest.param(job_at(10), Reason.ROUNDS_COMPLETED, id="all rounds"),
        pytest.param(job_at(4, best=(4, 0.97), value=0.97, stop={"target": 0.97}), Reason.TARGET_REACHED, id="target"),
        pytest.param(job_at(4, best=(4, 0.96), value=0.96, stop={"target": 0.97}), None, id="below the target"),
        pytest.param(
            job_at(4, best=(4, 0.1), value=0.1, mode="Min", stop={"target": 0.2}), Reason.TARGET_REACHED, id="less"
        ),
        pytest.param(job_at(4, best=(2, 0.5), stop={"patienceRounds": 3}), None, id="patient"),
        pytest.param(job_at(5, best=(2, 0.5), stop={"patienceRounds": 3}), Reason.NO_IMPROVEMENT, id="out of patience"),
        pytest.param(job_at(5, stop={"patienceRounds": 3}), None, id="nothing evaluated yet"),
        pytest.param(job_at(10, best=(10, 0.99), value=0.99, stop={"target": 0.9}), Reason.TARGET_REACHED, id="both"),
    ],
)
def test_a_job_is_done_after_its_last_round_or_on_early_stopping(job, reason):
    done = completion(job.spec, job.status)
    assert (done[0] if done else None) == reason


def test_the_last_round_completes_the_job():
    what = seen().aggregator(committed=1).ready(0, 1, 2).round(2, RoundState.EVALUATED, reported=[0, 1, 2])
    job, _ = settled(a_job().in_round(2, 0, 1, 2), what, now=at(50))
    status = job.status
    assert (status.phase, status.reason, status.message) == (
        Phase.COMPLETE,
        Reason.ROUNDS_COMPLETED,
        "all 2 rounds are committed",
    )
    assert (status.completion_time, status.current_round) == (at(50), None)
    assert status.holds(ConditionType.COMPLETE)
    assert not status.holds(ConditionType.PROGRESSING)
    assert status.summary.rounds == "2/2"


def test_reaching_the_target_stops_in_the_same_write_as_the_round():
    done = record(1, 0, 1, 2, expects_evaluation=True, metrics={"accuracy": 0.98}, best=True)
    what = seen().aggregator(committed=0).ready(0, 1, 2).evaluator()
    what = what.round(1, RoundState.EVALUATED, record=done)
    job = a_job().evaluated().objective().having(stop={"target": 0.97}).in_round(1, 0, 1, 2)
    written, _ = settled(job, what)
    assert (written.status.phase, written.status.reason) == (Phase.COMPLETE, Reason.TARGET_REACHED)
    assert written.status.message == "accuracy 0.98 reached the target 0.97"
    assert (written.status.rounds.committed, written.status.best.round) == (1, 1)


@pytest.mark.parametrize(("earlier", "phase"), [([1, 0, 0], Phase.RUNNING), ([0, 1, 1], Phase.COMPLETE)])
def test_personal_models_reach_the_target_only_once_every_client_has_one(earlier, phase):
    done = record(2, 0, expects_evaluation=True, metrics={"accuracy": 0.98}, best=True)
    what = seen().aggregator(committed=1).ready(0, 1, 2).round(2, RoundState.EVALUATED, record=done)
    job = a_job().rounds(9).evaluated().objective()
    job = job.having(
        stop={"target": 0.97}, model={"name": "mlp", "exclude": ["w2"]}, roundPolicy={"clientsPerRound": 1}
    )
    written, _ = settled(job.in_round(2, 0).with_status(participation=Tally(earlier, [0] * 3).encoded()), what)
    assert (written.status.phase, written.status.rounds.committed) == (phase, 2)


def test_a_finished_job_stays_as_it_is():
    what = seen().aggregator(committed=1).ready(0, 1, 2).round(2, RoundState.EVALUATED, reported=[0, 1, 2])
    job, _ = settled(a_job().in_round(2, 0, 1, 2), what)
    for other in (seen(), seen().aggregator(committed=-1, boot="boot-b"), what):
        assert settled(job, other, now=at(10**6))[0] == job


@pytest.mark.parametrize(("own", "operators"), [(100, None), (None, 100), (100, 5)])
def test_a_job_that_runs_too_long_fails(own, operators):
    job = a_job().having(activeDeadlineSeconds=own).in_round(1, 0, 1, 2)
    what = seen().aggregator(committed=0).ready(0, 1, 2).round(1)
    platform = replace(LOCAL, jobs=JobSettings(active_deadline_seconds=operators))
    written, decision = settled(job, what, now=at(99), platform=platform)
    assert decision.wake_at == at(100)
    written, decision = settled(job, what, now=at(100), platform=platform)
    assert (written.status.phase, written.status.reason) == (Phase.FAILED, Reason.ACTIVE_DEADLINE_EXCEEDED)
    assert written.status.message == "the job ran longer than 100 s"


def test_the_time_of_a_job_runs_from_its_first_round():
    job = a_job().having(activeDeadlineSeconds=100).accepted()
    written, _ = settled(job, seen(), now=at(10_000))
    assert written.status.phase is Phase.STARTING


def test_a_finished_job_reports_the_last_observed_state_of_its_programs():
    # Found by the fault harness: killed after the last commit, it was Complete with "the aggregator is starting".
    job = a_job().rounds(2).in_round(2, 0, 1, 2)
    resumed, _ = settled(job, seen().pod(pod(PodRole.AGGREGATOR, phase=PodPhase.STARTING)))
    assert not resumed.status.holds(ConditionType.AGGREGATOR_READY)
    what = seen().aggregator(committed=1).ready(0, 1, 2).round(2, RoundState.EVALUATED, reported=(0, 1, 2))
    ended, _ = settled(resumed, what)
    assert ended.status.phase is Phase.COMPLETE
    assert ended.status.holds(ConditionType.AGGREGATOR_READY)
    assert ended.status.clients.ready == 3


@pytest.mark.parametrize(("min_delta", "margin"), [(0, ""), (0.1, " by more than 0.1 (minDelta)")])
def test_the_message_of_an_early_stop_names_min_delta(min_delta, margin):
    job = job_at(5, best=(3, 0.6625), stop={"patienceRounds": 2, "minDelta": min_delta})
    assert completion(job.spec, job.status)[1] == f"accuracy has not improved on 0.6625 of round 3 for 2 rounds{margin}"
