"""The round machine while an attempt has queries."""

import pytest

from fedjob_aggregator._http.access import may
from fedjob_aggregator._rounds.admission import Sender, admit_answer
from fedjob_aggregator._rounds.events import (
    AddAnswer,
    Join,
    NextQuery,
    OfferAnswer,
    Open,
    QueriesFailed,
    QueryPosed,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.views import current_view
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._messages.query_api import Joining
from fedjob_protocol._records.round_states import RoundState
from tests.unit.aggregator.builders import NOON, a_ready, a_spec, committed, reference

PARTIES = (range(1), range(1, 3), range(3, 4))
MASKED = {"privacy": {"secureAggregation": {}}}


def sender(clients, session="first", **changes):
    return Sender(round=1, reference=reference(**changes), clients=clients, session=session)


def opened(**changes):
    driver = committed(0)
    driver.apply(Open(round=1, spec=a_spec(clients=4, min_reports=4, **changes), now=0, at=NOON, has_queries=True))
    return driver


def join(driver, clients, session="first", **fields):
    ready = a_ready(clients[0], dict.fromkeys(clients, 1)) if driver.current.parties else None
    joining = Joining(**{"clients": tuple(clients), "ready": ready} | fields)
    return driver.apply(Join(sender=sender(clients, session), joining=joining))


def answer(driver, clients, number=1, **changes):
    return driver.apply(OfferAnswer(sender=sender(clients, **changes), number=number))


def pose(driver, values=5, attempt=1):
    driver.apply(QueryPosed(round=1, attempt=attempt, values=values))


def asking(**changes):
    driver = opened(**changes)
    for clients in PARTIES:
        join(driver, clients)
    pose(driver)
    return driver


def failed(driver):
    assert driver.current.state is RoundState.ABANDONED
    return {client: (each.reason, each.message) for client, each in driver.current.failed.items()}


def test_each_party_counts_once_per_query_and_closing_answers_follow():
    driver, add = opened(), AddAnswer(round=1, attempt=1)
    assert [join(driver, clients) for clients in (*PARTIES[:2], PARTIES[0])] == [[], [], []]
    assert join(driver, PARTIES[2]) == [NextQuery(round=1, attempt=1, number=1)]
    assert join(driver, PARTIES[2]) == []
    pose(driver)
    assert [answer(driver, clients) for clients in (*PARTIES[:2], PARTIES[0])] == [[add], [add], []]
    assert answer(driver, PARTIES[2]) == [add, NextQuery(round=1, attempt=1, number=2)]
    assert answer(driver, PARTIES[2]) == []
    pose(driver, None)
    assert answer(driver, PARTIES[2]) == []
    for client in range(4):
        driver.report(client)
    assert driver.asked(WriteCheckpoint)


def test_no_closing_answer_counts_before_the_end_of_the_queries():
    with pytest.raises(Refusal, match="has queries, which come before"):
        asking().offer(0)
    with pytest.raises(Refusal, match="has queries, which come before"):
        asking(**MASKED).ready(a_ready(0))


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"number": 2}, "round-conflict"),
        ({"session": "other"}, "not-a-participant"),
        ({"boot_id": "earlier"}, "wrong-boot"),
        ({"attempt": 0}, "stale-attempt"),
        ({"job_uid": "other"}, "wrong-job"),
    ],
)
def test_an_answer_of_another_query_process_or_attempt_is_refused(changes, code):
    with pytest.raises(Refusal) as refusal:
        answer(asking(), PARTIES[0], **changes)
    assert refusal.value.code == code


def test_a_party_joins_with_exactly_its_clients():
    driver = opened()
    join(driver, PARTIES[1])
    for clients, fields in ((range(1), {"clients": (0, 3)}), (range(3, 4), {"clients": (0,)}), (range(2, 3), {})):
        with pytest.raises(Refusal, match="all its participants, and no others"):
            driver.apply(Join(sender=sender(clients), joining=Joining(**{"clients": tuple(clients)} | fields)))


def test_a_secure_sum_has_a_roster_and_a_longer_answer():
    driver = opened(**MASKED)
    for ready in (None, a_ready(3)):
        with pytest.raises(Refusal, match="its own signed key"):
            join(driver, PARTIES[0], ready=ready)
    (ask,) = [command for clients in reversed(PARTIES) for command in join(driver, clients)]
    assert [each.party for each in ask.roster] == [0, 1, 3]
    assert [admit_answer(asking(**job).state, sender(PARTIES[0]), 1) for job in ({}, MASKED)] == [40, 48]


def test_a_restart_before_the_first_query_replaces_the_party():
    driver = opened()
    join(driver, PARTIES[0], "killed")
    assert [len(join(driver, clients)) for clients in PARTIES] == [0, 0, 1]


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_later_restart_ends_the_attempt_without_a_failure(has_ended):
    driver = asking()
    if has_ended:
        for clients in PARTIES:
            answer(driver, clients)
        pose(driver, None)
        driver.report(1)
    driver.apply(Join(sender=sender(PARTIES[1], "second"), joining=Joining(clients=(2,))))
    assert failed(driver) == {}
    assert current_view(driver.state, driver.current, 0).restarted == 1


def test_one_failure_ends_the_attempt_and_later_reports_add_no_name():
    driver = asking()
    driver.fail(2)
    driver.fail(0)
    assert failed(driver) == {2: ("TrainerError", "oops")}


def test_the_deadline_names_those_that_are_missing():
    driver = asking()
    answer(driver, PARTIES[0])
    answer(driver, PARTIES[1])
    driver.deadline()
    assert failed(driver) == {3: ("DeadlineExceeded", "no answer to query 1 within the round's 60 s")}
    driver = opened()
    join(driver, PARTIES[1])
    driver.deadline()
    assert [*failed(driver)] == [0, 3]


def test_a_slow_or_failing_algorithm_is_named_and_a_stale_query_is_ignored():
    slow, failing = asking(), asking()
    for clients in PARTIES:
        answer(slow, clients)
    pose(slow, attempt=0)
    slow.deadline()
    failing.apply(QueriesFailed(round=1, attempt=1, message="no"))
    assert "the aggregator has not computed query 2" in failed(slow)[0][1]
    assert failed(failing)[0] == ("StrategyFailed", "no")


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_credential_serves_only_its_own_party(method):
    holders = ("client/1", "client/1-2", "client/1-3", "evaluator/1", "reader")
    assert [each for each in holders if may(each, method, "/v1/rounds/1/queries/1/0")] == ["client/1"]
    assert [each for each in holders if may(each, method, "/v1/rounds/1/queries/1-2/7")] == ["client/1-2"]
