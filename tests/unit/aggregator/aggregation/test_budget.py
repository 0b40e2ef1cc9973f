"""The budget of differential privacy for clients, counted from a real folder."""

from contextlib import ExitStack, closing

import numpy as np
import pytest

from fedjob_aggregator._aggregation.budget import ClientBudget
from fedjob_aggregator._replication.follower import ReplicaStore
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._privacy.accountant import spent
from fedjob_protocol._privacy.settings import Differential, Privacy, Spending
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, Participant
from tests.support.builders import record
from tests.unit.aggregator.builders import a_spec

TENSORS = TensorSchema.of_arrays({"w": np.zeros(1, np.float32)})


def after(rounds):
    return spent(1, 3, rounds, 1e-5)


def spec(*clients, unit="Client", noise=3):
    """With a budget of exactly three rounds."""
    privacy = unit and Privacy(differential=Differential(unit=unit, noise_multiplier=noise, max_epsilon=after(3)))
    participants = tuple(Participant(client=client, name=f"client-{client}") for client in clients)
    return a_spec(participants=participants, clients_per_round=1, privacy=privacy)


class Aggregator:
    """A folder and its budget."""

    def __init__(self, folder, stack):
        self.store = stack.enter_context(closing(ReplicaStore(folder)))
        self.budget = ClientBudget(self.store)
        if self.store.last_round < 0:
            self.commit(0)

    def commit(self, *contributors, asked=None, is_evaluated=True, term=1):
        number, asked = self.store.last_round + 1, asked or spec(*contributors)
        self.budget.check(asked, number)

        def make(info):
            spending = self.budget.spending(asked, number, contributors)
            fields = {"digest": info.digest, "parent": info.parent, "term": term, "expects_evaluation": True}
            return record(number, *contributors, spending=spending, **fields)

        committed = self.store.commit(number, TENSORS, [bytes(4)], make)
        if is_evaluated:
            self.store.keep(committed.model_copy(update={"metrics": {"loss": 1.0}}))
        return committed.spending

    def refusal(self, asked):
        with pytest.raises(Refusal) as caught:
            self.budget.check(asked, self.store.last_round + 1)
        return caught.value


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:
        yield lambda: Aggregator(tmp_path, stack)


def test_the_budget_is_reached_exactly_and_the_next_round_is_refused(start):
    aggregator = start()
    assert aggregator.store.record.spending is None
    assert [aggregator.commit(0, 1) for _ in range(3)] == [
        Spending(epsilon=after(rounds), is_exhausted=rounds == 3) for rounds in (1, 2, 3)
    ]
    refusal = aggregator.refusal(spec(5, 1))
    assert refusal.code is ErrorCode.BAD_REQUEST
    assert refusal.detail.startswith("privacy budget: client 1 is in 3 committed rounds")


def test_each_client_pays_for_its_own_updates_and_the_largest_is_reported(start):
    aggregator = start()
    spendings = [aggregator.commit(client, asked=spec(0, 1, 2)) for client in (0, 1, 0, 2, 1)]
    assert [each.epsilon for each in spendings] == [after(rounds) for rounds in (1, 1, 2, 2, 2)]


def test_asking_again_or_for_other_contributors_charges_nothing(start):
    aggregator = start()
    aggregator.commit(0)
    found = [aggregator.budget.spending(spec(0, 1), 2, [client]).epsilon for client in (0, 0, 1, 0)]
    assert found == [after(2), after(2), after(1), after(2)]


@pytest.mark.parametrize("is_evaluated", [True, False], ids=["in the log", "only in the manifest"])
def test_a_restart_forgets_no_round(start, is_evaluated):
    for number in (1, 2, 3):
        aggregator = start()
        assert aggregator.commit(0, is_evaluated=is_evaluated).epsilon == after(number)
        aggregator.store.close()
    assert "client 0 is in 3" in start().refusal(spec(0)).detail


def test_a_round_is_not_charged_for_itself_once_it_is_stored(start):
    aggregator = start()
    last = [aggregator.commit(0) for _ in range(3)][-1]
    aggregator.refusal(spec(0))
    aggregator.budget.check(spec(0), 3)
    assert aggregator.budget.spending(spec(0), 3, [0]) == last


@pytest.mark.parametrize("others", [1, 2])
def test_rounds_that_another_leader_replaced_are_counted_anew(start, others):
    aggregator = start()
    store, own = aggregator.store, aggregator.budget
    aggregator.commit(1)
    aggregator.commit(0)
    own.check(spec(0), 3)
    store._replace(log_ends=1, committed=store.manifest.previous, previous=None, pending=store.log.record(1))
    aggregator.budget = ClientBudget(store)
    for _ in range(others):
        aggregator.commit(1, term=2)
    assert own.spending(spec(0, 1), 2 + others, []).epsilon == after(1 + others)


@pytest.mark.parametrize(
    ("first", "then", "message"),
    [
        (spec(0), spec(0, noise=30), "continue with the earlier ones"),
        (spec(0, unit=None), spec(0), "round 1 has no epsilon"),
        (spec(0), spec(0, unit=None), "round 1 has differential privacy, but round 2 has none"),
    ],
    ids=["more noise", "added", "dropped"],
)
def test_a_folder_is_not_continued_with_other_settings(start, first, then, message):
    aggregator = start()
    aggregator.commit(0, asked=first)
    assert message in aggregator.refusal(then).detail


def test_a_first_round_beyond_the_budget_is_refused(start):
    assert "client 0 is in 0 committed rounds" in start().refusal(spec(0, noise=0.5)).detail


def test_no_round_opens_while_the_log_cannot_be_read(start, tmp_path):
    aggregator = start()
    aggregator.commit(0)
    aggregator.commit(0)
    aggregator.budget = ClientBudget(aggregator.store)
    (tmp_path / ROUND_LOG_NAME).unlink()
    assert aggregator.refusal(spec(0)).code is ErrorCode.UNAVAILABLE


@pytest.mark.parametrize("unit", [None, "Record"])
def test_other_jobs_have_no_such_budget(start, unit):
    aggregator = start()
    assert [aggregator.commit(0, asked=spec(0, unit=unit)) for _ in range(4)] == [None] * 4
