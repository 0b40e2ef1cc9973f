"""A new attempt keeps the updates of the last one, if they are what its clients would send again."""

import pytest

from fedjob_aggregator._rounds.events import CommitFailed, StartAttempt, StartPhase, SumsLost, WriteCheckpoint
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol.aggregator_api import Participant
from tests.unit.aggregator.builders import a_ready, opened
from tests.unit.aggregator.harness import delta, running

NEEDS_ALL = {"work": "1", "min_reports": 3}


def participants(*clients):
    return tuple(Participant(client=client, name=f"client-{client}") for client in clients)


def with_two_updates():
    driver = opened(**NEEDS_ALL)
    driver.report(0)
    driver.report(1)
    return driver


@pytest.mark.parametrize("changes", [{}, {"term": 2}, {"resample": 1, "participants": participants(0, 1, 5)}])
def test_the_updates_count_in_the_next_attempt_with_a_new_deadline(changes):
    driver = with_two_updates()
    driver.deadline()
    driver.open(attempt=2, **NEEDS_ALL, **changes)
    assert (bool(driver.asked(StartPhase)), driver.asked(StartAttempt), driver.current.failed) == (True, [], {})
    with pytest.raises(Refusal, match="reported"):
        driver.offer(0, attempt=2)
    driver.report(max(driver.current.participants), attempt=2)
    assert len(driver.asked(WriteCheckpoint)[0].attempt.folded) == 3


def test_an_attempt_that_inherits_enough_updates_commits_at_once():
    driver = opened(work="1", clients=2, is_held=True)
    driver.report(0)
    driver.report(1)
    driver.open(attempt=2, work="1", clients=2)
    assert driver.asked(WriteCheckpoint)


@pytest.mark.parametrize(
    "changes",
    [
        {"work": "2"},
        {"work": None},
        {"max_weight": 5},
        {"weighting": "Uniform"},
        {"participants": participants(0, 2, 3)},
        {"participants": participants(0, 1, 2, 3)},
    ],
    ids=str,
)
def test_other_work_weights_or_participants_start_with_empty_sums(changes):
    driver = with_two_updates()
    driver.open(attempt=2, **NEEDS_ALL | changes)
    assert (bool(driver.asked(StartAttempt)), driver.current.folded) == (True, {})


def refused_by_the_strategy(driver):
    driver.report(2)
    driver.apply(CommitFailed(round=1, attempt=1, message="no", is_definitive=True, reason="StrategyFailed"))


@pytest.mark.parametrize(
    "spoil",
    [
        lambda driver: driver.offer(2),
        lambda driver: driver.apply(SumsLost(round=1, attempt=1, message="no memory")),
        refused_by_the_strategy,
    ],
    ids=["being added", "lost", "refused"],
)
def test_sums_in_doubt_are_emptied(spoil):
    driver = with_two_updates()
    spoil(driver)
    driver.open(attempt=2, **NEEDS_ALL)
    assert (bool(driver.asked(StartAttempt)), driver.current.folded) == (True, {})


def test_a_secure_sum_inherits_nothing():
    masked = NEEDS_ALL | {"privacy": {"secureAggregation": {}}}
    driver = opened(**masked)
    driver.ready(a_ready(0))
    driver.open(attempt=2, **masked)
    assert (driver.current.folded, driver.current.parties.ready) == ({}, {})


@pytest.mark.parametrize("strategy", ["FedAvg", "Median"])
async def test_the_model_is_that_of_an_undisturbed_round(strategy, tmp_path):
    updates = [delta(value) for value in (1.0, 2.0, 7.0)]
    settings = {"work": "1", "minReports": 3, "strategy": {"name": strategy}}
    async with running(tmp_path / "undisturbed") as api:
        await api.initialise()
        expected = (await api.commit(1, updates, **settings))["record"]["digest"]
    async with running(tmp_path / "disturbed") as api:
        await api.initialise()
        await api.open(1, **settings)
        for client in (0, 1):
            await api.upload(1, client, encode(updates[client]))
        failure = {"jobUid": "job-uid", "term": 1, "attempt": 1, "bootId": "boot", "reason": "Crashed", "message": ""}
        _, view, _ = await api.call("PUT", "/v1/rounds/1/failures/2", json=failure)
        assert view["state"] == "Abandoned"
        assert (await api.commit(1, updates, order=[2], attempt=2, **settings))["record"]["digest"] == expected
