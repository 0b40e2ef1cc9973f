"""The round in progress: intended, provisioned, opened, collected, adopted."""

import pytest

from fedjob_operator._api.resolve import weight_limit
from fedjob_operator._api.spec import Strategy
from fedjob_operator._api.types import ConditionType, IntentState, Phase, dump
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.actions import OpenRound, ReadState, ReportFailure, StartTask, WatchRound
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import Judgement, StorageProblem, Weighting
from tests.support.builders import (
    BOOT,
    a_job,
    at,
    chain_digest,
    decided,
    failure,
    of_type,
    only,
    pod,
    record,
    seen,
    settled,
)

ALL_READY = seen().aggregator(committed=0).ready(0, 1, 2)


# Intent


def test_the_intent_contains_everything_a_successor_needs():
    job, _ = settled(a_job().clients(5).policy(clientsPerRound=2).committed(0), ALL_READY.ready(3, 4), now=at(9))
    current = job.status.current_round
    assert (current.number, current.attempt, current.resample, current.boot_id) == (1, 1, 0, BOOT)
    assert current.selected == select(seed=7, round_number=1, resample=0, candidates=range(5), count=2)
    assert (current.state, current.started_at, current.deadline) == (IntentState.OPEN, at(9), at(3609))


def test_one_write_records_a_round_and_the_intent_for_the_next():
    job = a_job().in_round(1, 0, 1, 2).with_status(failed_attempts=2)
    decision = decided(job, ALL_READY.round(1, RoundState.EVALUATED, reported=[0, 1, 2]))
    assert decision.status.rounds.committed == 1
    assert (decision.status.current_round.number, decision.status.failed_attempts) == (2, 0)
    assert of_type(decision, OpenRound) == []


def test_extra_clients_are_selected_if_configured():
    job, decision = settled(
        a_job().clients(10).policy(clientsPerRound=4, overSelect="50%").committed(0),
        seen().aggregator(committed=0).ready(*range(10)),
    )
    assert len(job.status.current_round.selected) == 6
    spec = only(decision, OpenRound).spec
    assert (len(spec.participants), spec.clients_per_round, spec.min_reports) == (6, 4, 4)


def test_selection_excludes_lost_clients_but_includes_temporarily_absent_ones():
    """Otherwise the model would depend on timing."""
    job = a_job().clients(5).policy(clientsPerRound=2).committed(0)
    left, _ = settled(job, seen().aggregator(committed=0).ready(0, 2, 3, 4).lost(1))
    expected = select(seed=7, round_number=1, resample=0, candidates=[0, 2, 3, 4], count=2)
    assert left.status.current_round.selected == expected
    baseline = select(seed=7, round_number=1, resample=0, candidates=range(5), count=2)
    others = [index for index in range(5) if index != baseline[0]]
    current = settled(job, seen().aggregator(committed=0).ready(*others).starting(baseline[0]))[0].status.current_round
    assert (current.selected, current.state) == (baseline, IntentState.PROVISIONING)


# Provisioning


def test_participants_are_provisioned_before_the_deadline_starts_and_resampled_on_timeout():
    job = a_job().in_round(1, 0, 1, 2, state=IntentState.PROVISIONING, deadline=None)
    waiting = seen().aggregator(committed=0).ready(0, 1).starting(2)
    written, decision = settled(job, waiting, now=at(100))
    assert written.status.current_round.state is IntentState.PROVISIONING
    assert (of_type(decision, OpenRound), decision.wake_at) == ([], at(900))
    written, decision = settled(job, ALL_READY, now=at(100))
    assert (written.status.current_round.state, written.status.current_round.deadline) == (IntentState.OPEN, at(3700))
    assert only(decision, OpenRound)
    written, decision = settled(job, waiting, now=at(900))
    current = written.status.current_round
    assert (current.attempt, current.resample, current.started_at) == (2, 1, at(900))
    assert (written.status.failed_attempts, decision.wake_at) == (1, at(1800))


def test_lost_participants_are_not_waited_for():
    job = a_job().policy(minReports=2).in_round(1, 0, 1, 2, state=IntentState.PROVISIONING, deadline=None)
    written, decision = settled(job, seen().aggregator(committed=0).ready(0, 1).lost(2), now=at(1))
    assert written.status.current_round.state is IntentState.OPEN
    assert only(decision, OpenRound)


# Opening


def test_a_round_is_opened_according_to_the_spec():
    job = a_job().evaluated().policy(deadlineSeconds=60, minReports=2).having(strategy={"weighting": "Uniform"})
    _, decision = settled(job.in_round(1, 0, 1, 2, attempt=3, resample=1), ALL_READY)
    action = only(decision, OpenRound)
    spec = action.spec
    assert (action.pod.url, action.round) == ("http://aggregator-0-0", 1)
    assert (spec.term, spec.attempt, spec.resample) == (1, 3, 1)
    assert (spec.base.round, spec.base.digest) == (0, chain_digest(0))
    assert (spec.clients_per_round, spec.min_reports, spec.deadline_seconds) == (3, 2, 60)
    assert (spec.weighting, spec.expects_evaluation, spec.strategy.name) == (Weighting.UNIFORM, True, "FedAvg")
    assert [participant.name for participant in spec.participants] == ["clients-0", "clients-1", "clients-2"]


CAPPED = a_job().having(strategy={"maxWeightRatio": 10})


@pytest.mark.parametrize(("silent", "is_refused"), [((0,), False), ((0, 1), True)])
def test_a_ratio_is_refused_if_most_trainers_announce_no_examples(silent, is_refused):
    job, _ = settled(CAPPED.committed(0), ALL_READY.ready(*silent, examples=None))
    assert (job.status.reason == "InvalidSpec") == is_refused
    assert ("self.num_examples" in job.status.message) == is_refused


def test_a_successor_uses_the_recorded_limit_regardless_of_later_announcements():
    job, _ = settled(CAPPED.committed(0), ALL_READY)
    later = ALL_READY.ready(0, 1, 2, examples=7)
    assert only(decided(job, later), OpenRound).spec.max_weight == 1000
    restarted = later.aggregator(committed=0, boot="another")
    job, decision = settled(job, restarted)
    assert (job.status.current_round.attempt, only(decision, OpenRound).spec.max_weight) == (2, 1000)


def test_the_limit_is_based_on_the_clients_present_when_the_round_opens():
    job = CAPPED.policy(minReports=2).in_round(1, 0, 1, 2, state=IntentState.PROVISIONING, deadline=None)
    there = seen().aggregator(committed=0).ready(0, 1, examples=30).starting(2)
    assert only(settled(job, there, now=at(900))[1], OpenRound).spec.max_weight == 300


@pytest.mark.parametrize(
    ("fields", "limit"),
    [
        ({}, None),
        ({"strategy": {"maxExamples": 50}}, 50),
        ({"strategy": {"maxWeightRatio": 2.5, "maxExamples": 500}}, 250),
        ({"strategy": {"weighting": "Uniform", "maxExamples": 50}}, None),
        ({"strategy": {"name": "Median", "maxExamples": 50}}, None),
        ({"clientPods": "PerRound"}, None),
        ({"clientPods": "PerRound", "strategy": {"maxExamples": 50}}, 50),
    ],
)
def test_the_limit_is_derived_from_the_spec_and_the_announced_counts(fields, limit):
    _, decision = settled(a_job().having(**fields).committed(0), ALL_READY)
    assert only(decision, OpenRound).spec.max_weight == limit


@pytest.mark.parametrize(
    ("announced", "limit"),
    [
        ([], None),
        ([5], 50),
        ([5, 1000], 50),
        ([1, 100, 100], 1000),
        ([100, 100, 2**60], 1000),
        ([-5, 0, 1], 10),
        ([None, None, 1], None),
        ([None, 100, 100], 1000),
        ([2**53] * 3, None),
    ],
)
def test_the_lower_median_limits_and_a_minority_neither_raises_nor_lowers_it(announced, limit):
    assert weight_limit(Strategy(max_weight_ratio=10), announced) == limit


def test_the_aggregator_gets_label_counts_unless_there_are_too_many(monkeypatch):
    known = ALL_READY.observed.infos.items()
    infos = {key: each.model_copy(update={"labels": (each.index, 0, 6)}) for key, each in known}
    what = ALL_READY.with_observed(infos=infos)
    for most, expected in ((9, [(0, 0, 6), (1, 0, 6), (2, 0, 6)]), (8, [None] * 3)):
        monkeypatch.setattr("fedjob_operator._core.steps.opening.MAX_LABEL_COUNTS", most)
        _, decision = settled(a_job().in_round(1, 0, 1, 2), what)
        assert [each.labels for each in only(decision, OpenRound).spec.participants] == expected


@pytest.mark.parametrize("code", [ErrorCode.ROUND_CONFLICT, ErrorCode.STALE_ATTEMPT])
def test_a_conflicting_attempt_is_retried_with_a_higher_number(code):
    job = a_job().in_round(1, 0, 1, 2)
    refused = only(settled(job, ALL_READY)[1], OpenRound)
    written, decision = settled(job, ALL_READY.failing(refused, code))
    current = written.status.current_round
    assert (current.attempt, current.resample, current.selected) == (2, 0, (0, 1, 2))
    assert only(decision, OpenRound).spec.attempt == 2


@pytest.mark.parametrize("code", [None, ErrorCode.INTERNAL, ErrorCode.UNAVAILABLE, ErrorCode.STALE_TERM])
def test_an_aggregator_that_does_not_answer_is_asked_again(code):
    job = a_job().in_round(1, 0, 1, 2)
    refused = only(settled(job, ALL_READY)[1], OpenRound)
    written, decision = settled(job, ALL_READY.failing(refused, code))
    assert written.status.current_round.attempt == 1
    assert only(decision, OpenRound) == refused


# Collecting


def test_a_task_specifies_the_work_seed_and_destination():
    training = {"epochs": 2, "batchSize": 8, "learningRate": 0.5, "optimizer": {"parameters": {"momentum": 0.9}}}
    job = a_job().having(training=training).in_round(1, 0, 1, 2, attempt=2, deadline=at(60))
    _, decision = settled(job, ALL_READY.round(1, attempt=2, seconds_left=50), now=at(10))
    action = only(decision, StartTask, lambda action: action.pod.index == 2)
    task, goal = action.task, action.task.destination
    assert action.pod.url == "http://client-2-0"
    assert (task.config.epochs, task.config.batch_size, task.config.learning_rate) == (2, 8, 0.5)
    assert task.config.optimizer.parameters == {"momentum": 0.9}
    assert task.config.seed == training_seed(seed=7, round_number=1, index=2)
    assert (task.base.round, task.base.digest) == (0, chain_digest(0))
    assert task.origin.model_url == "http://aggregator-0-0/v1/models/0"
    assert (goal.term, goal.attempt, goal.boot_id, goal.deadline_seconds) == (1, 2, BOOT, 50)  # from the aggregator
    assert goal.upload_url == "http://aggregator-0-0/v1/rounds/1/updates/2"
    assert goal.failure_url == "http://aggregator-0-0/v1/rounds/1/failures/2"


def test_the_initial_model_is_made_from_the_seed_of_the_job():
    _, decision = settled(a_job().in_round(0, 0), seen().aggregator().ready(0, 1, 2).round(0))
    assert only(decision, StartTask).task.seed == init_seed(seed=7)


def test_a_task_with_rounding_has_only_the_rule_that_a_site_expects():
    noise = {"unit": "Client", "noiseMultiplier": 2, "clipNorm": 3, "maxEpsilon": 1000, "delta": 1e-5}
    job = a_job().having(training={"updateType": "Int4"}, privacy={"differential": noise}, evaluation={"modes": []})
    _, initial = settled(job.in_round(0, 0), seen().aggregator().ready(0, 1, 2).round(0))
    assert only(initial, StartTask).task.sum_rule is None
    _, training = settled(job.in_round(1, 0, 1, 2), ALL_READY.round(1))
    assert [action.task.sum_rule.clip_norm for action in of_type(training, StartTask)] == [3, 3, 3]


def test_a_restarted_client_gets_its_task_again_in_the_same_attempt():
    job, what = a_job().in_round(1, 0, 1, 2), ALL_READY.round(1)
    task = only(settled(job, what)[1], StartTask, lambda action: action.pod.index == 1)
    away = what.acknowledged(task).exited(index=1)
    assert [action.pod.index for action in of_type(settled(job, away)[1], StartTask)] == [0, 2]
    written, decision = settled(job, away.ready(1, ordinal=1))
    assert [action.pod.index for action in of_type(decision, StartTask)] == [0, 1, 2]
    assert written.status.current_round.attempt == 1


def test_a_client_that_reported_or_failed_needs_no_task():
    what = ALL_READY.round(1, reported=[0], failed=[failure(2)])
    written, decision = settled(a_job().in_round(1, 0, 1, 2), what)
    assert [action.pod.index for action in of_type(decision, StartTask)] == [1]
    assert written.status.current_round.reported == 1


@pytest.mark.parametrize(
    ("reason", "reported"),
    [
        pytest.param(Reason.CRASHED, Reason.CLIENT_LOST, id="a crash is reported as a lost client"),
        pytest.param(Reason.DATA_ERROR, Reason.DATA_ERROR, id="a specific reason is kept"),
    ],
)
def test_a_failure_is_reported_on_behalf_of_a_lost_client(reason, reported):
    what = seen().aggregator(committed=0).ready(0, 1).lost(2, reason=reason).round(1)
    job = a_job().having(minClients=2).in_round(1, 0, 1, 2, attempt=2)
    _, decision = settled(job, what.round(1, attempt=2))
    action = only(decision, ReportFailure)
    assert (action.client, action.round) == (2, 1)
    assert (action.report.reason, action.report.attempt, action.report.boot_id) == (reported, 2, BOOT)
    assert action.report.message == "exit code 1"


def test_a_client_that_permanently_rejects_its_task_is_reported():
    job, what = a_job().in_round(1, 0, 1, 2), ALL_READY.round(1)
    task = only(settled(job, what)[1], StartTask, lambda action: action.pod.index == 1)
    _, decision = settled(job, what.failing(task, ErrorCode.UNSUPPORTED_PROTOCOL, "the peer speaks protocol 9"))
    report = only(decision, ReportFailure).report
    assert (report.reason, report.message) == (Reason.PROTOCOL_MISMATCH, "the peer speaks protocol 9")
    assert [action.pod.index for action in of_type(decision, StartTask)] == [0, 2]


@pytest.mark.parametrize("code", [None, ErrorCode.INTERNAL, ErrorCode.STALE_TERM, ErrorCode.STALE_ATTEMPT])
def test_a_temporarily_rejected_task_is_retried(code):
    job, what = a_job().in_round(1, 0, 1, 2), ALL_READY.round(1)
    task = only(settled(job, what)[1], StartTask, lambda action: action.pod.index == 1)
    _, decision = settled(job, what.failing(task, code))
    assert task in decision.actions


def test_a_checkpoint_that_cannot_be_written_is_shown():
    storage = StorageProblem(message="No space left on device", failures=3)
    what = ALL_READY.round(1, RoundState.COMMITTING, reported=[0, 1, 2], storage=storage)
    job, decision = settled(a_job().in_round(1, 0, 1, 2), what)
    progressing = job.status.condition(ConditionType.PROGRESSING)
    assert (progressing.status, progressing.reason) == ("False", Reason.CHECKPOINT_FAILED)
    assert "No space left on device" in job.status.message
    assert only(decision, WatchRound)
    job, _ = settled(job, ALL_READY.round(1, RoundState.COMMITTING, reported=[0, 1, 2]))
    assert job.status.reason == Reason.ROUND_IN_PROGRESS


# Crashes


def test_when_the_aggregator_was_restarted_the_same_participants_try_again():
    job = a_job().clients(5).policy(clientsPerRound=2).in_round(1, 1, 3, reported=1)
    what = seen().aggregator(committed=0, boot="boot-b").ready(*range(5))
    first = decided(job, what, now=at(7))
    current = first.status.current_round
    assert (current.attempt, current.resample, current.selected, current.reported) == (2, 0, (1, 3), 0)
    assert (current.boot_id, current.started_at) == ("boot-b", at(7))
    assert first.actions == ()
    _, decision = settled(job, what)
    assert only(decision, OpenRound).spec.attempt == 2


def test_a_view_from_another_boot_is_ignored():
    what = seen().aggregator(committed=0, boot="boot-b").ready(0, 1, 2).round(1, boot_id=BOOT, reported=[0, 1, 2])
    _, decision = settled(a_job().in_round(1, 0, 1, 2, boot_id="boot-b"), what)
    assert only(decision, OpenRound)
    assert of_type(decision, StartTask) == []


def test_a_higher_attempt_at_the_aggregator_is_superseded():
    written, decision = settled(a_job().in_round(1, 0, 1, 2, attempt=2), ALL_READY.round(1, attempt=5))
    assert written.status.current_round.attempt == 6
    assert only(decision, OpenRound).spec.attempt == 6


def test_without_the_aggregator_nothing_is_decided_about_rounds():
    gone = seen().aggregator(committed=0).round(1).exited(PodRole.AGGREGATOR).ready(0, 1, 2)
    job, decision = settled(a_job().in_round(1, 0, 1, 2), gone)
    assert not of_type(decision, OpenRound | WatchRound | StartTask | ReadState)
    assert (job.status.phase, job.status.reason) == (Phase.RUNNING, Reason.CRASHED)
    assert "exit code 1 (to be replaced)" in job.status.message


@pytest.mark.parametrize(
    ("what", "kind"), [(ALL_READY, OpenRound), (ALL_READY.round(1), WatchRound)], ids=["opening", "watching"]
)
def test_an_aggregator_that_does_not_answer_for_a_while_is_shown(what, kind):
    job = a_job().in_round(1, 0, 1, 2)
    silent = what.failing(only(settled(job, what)[1], kind), message="GET http://aggregator-0-0: TimeoutError")
    written, decision = settled(job, silent, now=at(5))
    assert (written.status.phase, written.status.reason) == (Phase.RUNNING, Reason.AGGREGATOR_UNREACHABLE)
    assert "does not answer: GET http://aggregator-0-0: TimeoutError" in written.status.message
    assert only(decision, kind)
    assert settled(job, silent, now=at(4))[0].status.holds(ConditionType.AGGREGATOR_READY)
    assert settled(written, what, now=at(6))[0].status.holds(ConditionType.AGGREGATOR_READY)


@pytest.mark.parametrize("code", [None, ErrorCode.BAD_TOKEN])
def test_an_aggregator_that_never_answered_is_shown(code):
    unread = seen().pod(pod(PodRole.AGGREGATOR)).ready(0, 1, 2)
    job = a_job().accepted()
    silent = unread.failing(only(settled(job, unread)[1], ReadState), code)
    assert settled(job, unread, now=at(60))[0].status.reason == Reason.AGGREGATOR_STARTING
    assert settled(job, silent, now=at(60))[0].status.reason == Reason.AGGREGATOR_UNREACHABLE


def test_a_refusal_counts_as_a_response():
    job = a_job().in_round(1, 0, 1, 2)
    refused = ALL_READY.failing(only(settled(job, ALL_READY)[1], OpenRound), ErrorCode.STORAGE_FULL)
    assert settled(job, refused, now=at(60))[0].status.holds(ConditionType.AGGREGATOR_READY)


# Adoption


def test_a_round_committed_during_operator_downtime_is_adopted():
    """The crash between commit and patch: the aggregator's record becomes part of the status."""
    job = a_job().clients(5).policy(clientsPerRound=2).in_round(1, 1, 3, attempt=2)
    done = record(1, 1, 3, attempt=2, examples=30, refused=[], failed=[failure(4)], duration_seconds=2.5)
    what = seen().aggregator(committed=1).ready(*range(5)).round(1, RoundState.EVALUATED, record=done, attempt=2)
    status = decided(job.with_status(term=4), what).status
    assert status.rounds.committed == 1
    assert (status.model.round, status.model.digest) == (1, chain_digest(1))
    assert status.model.path == "checkpoints/round-000001.safetensors"
    row = status.recent_rounds[-1]
    assert (row.number, row.attempt, row.reported, row.failed, row.examples) == (1, 2, 2, 1, 30)
    assert (row.contributors, row.duration_seconds) == ((1, 3), 2.5)


def test_the_status_lists_the_first_ten_flagged_clients_with_evidence():
    judgements = [
        Judgement(client=client, verdict="Rejected", evidence={"score": 3.14159, "limit": 0.5}) for client in range(12)
    ]
    done = record(1, *range(12)).model_copy(update={"judgements": judgements})
    what = seen().aggregator(committed=1).ready(*range(12)).round(1, RoundState.EVALUATED, record=done)
    row = decided(a_job().clients(12).in_round(1, *range(12)), what).status.recent_rounds[-1]
    assert (row.judged, len(row.judgements)) == (12, 10)
    assert dump(row.judgements[1]) == {"client": 1, "verdict": "Rejected", "evidence": "score 3.142, limit 0.5"}


@pytest.mark.parametrize(
    ("strategy", "weighting"),
    [
        ({"name": "FedAdam"}, "Examples"),
        ({"name": "FedAdam", "weighting": "Uniform"}, "Uniform"),
        ({"name": "Median"}, "Uniform"),
        ({"name": "Own"}, "Examples"),
    ],
)
def test_weighting_follows_the_spec_except_for_robust_strategies(strategy, weighting):
    job = a_job().having(strategy=strategy).in_round(1, 0, 1, 2)
    spec = only(settled(job, ALL_READY)[1], OpenRound).spec
    assert (spec.strategy.name, spec.weighting) == (strategy["name"], weighting)


def test_a_round_reported_as_committed_is_fetched():
    what = seen().aggregator(committed=1).ready(0, 1, 2)
    written, decision = settled(a_job().in_round(1, 0, 1, 2), what)
    assert written.status.rounds.committed == 0
    assert only(decision, WatchRound).round == 1


def test_only_the_last_ten_rounds_are_kept_in_the_status():
    job = a_job().rounds(30).committed(0)
    for number in range(1, 15):
        what = seen().aggregator(committed=number).ready(0, 1, 2)
        status = job.in_round(number, 0, 1, 2).status.model_copy(update={"recent_rounds": job.status.recent_rounds})
        job = job.with_status(**dict(status))
        done = decided(job, what.round(number, RoundState.EVALUATED, reported=[0, 1, 2])).status
        job = job.with_status(recent_rounds=done.recent_rounds)
    assert [row.number for row in job.status.recent_rounds] == list(range(5, 15))


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (Reason.VOLUME_UNAVAILABLE, Reason.VOLUME_UNAVAILABLE),
        (ErrorCode.INTERNAL, Reason.AGGREGATOR_FAILING),
    ],
)
def test_the_reason_that_a_round_cannot_open_is_reported(code, reason):
    job, decision = settled(a_job().committed(0), ALL_READY)
    refused = ALL_READY.failing(only(decision, OpenRound), code, "it is broken")
    soon, _ = settled(job, refused, now=at(4))
    assert soon.status.reason == Reason.ROUND_IN_PROGRESS
    later, decision = settled(job, refused, now=at(5))
    assert (later.status.reason, later.status.message) == (
        reason,
        "round 1 cannot be opened: it is broken; trying again",
    )
    assert only(decision, OpenRound).round == 1
