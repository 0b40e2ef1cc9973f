"""A held round takes updates while the round before is evaluated, and closes only once it is released."""

import pytest

from fedjob_aggregator._rounds.events import KeepRecord, WriteCheckpoint
from fedjob_aggregator._rounds.views import current_view
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._records.round_states import RoundState
from tests.unit.aggregator.builders import committed


def held(**changes):
    driver = committed(1, closed=False, expects_evaluation=True)
    driver.open(2, is_held=True, clients=2, **changes)
    return driver


def test_the_round_before_gets_its_metrics_and_the_release_commits():
    driver = held()
    driver.report(0)
    assert driver.report(1) == []
    assert current_view(driver.state, driver.current, 101.0).held_for == (0, 1)

    driver.evaluate(1)
    assert driver.asked(KeepRecord)[0].record.metrics == {"accuracy": 0.5}
    assert driver.keep() == []

    driver.open(2, clients=2)
    assert driver.asked(WriteCheckpoint)
    assert not current_view(driver.state, driver.current, 101.0).is_held


def test_a_deadline_that_has_passed_takes_effect_with_the_release():
    driver = held(min_reports=1)
    driver.report(0)
    driver.deadline()
    assert (driver.current.state, driver.current.accepts) == (RoundState.OPEN, False)
    driver.open(2, clients=2, min_reports=1)
    assert (driver.current.state, list(driver.current.failed)) == (RoundState.COMMITTING, [1])


def test_a_late_copy_of_the_first_request_does_not_hold_the_round_again():
    driver = held()
    driver.open(2, clients=2)
    driver.open(2, is_held=True, clients=2)
    driver.report(0)
    driver.report(1)
    assert driver.asked(WriteCheckpoint)


def test_an_intent_with_other_participants_releases_nothing():
    driver = held()
    with pytest.raises(Refusal, match="other settings"):
        driver.open(2, clients=3)
    assert driver.current.spec.is_held
