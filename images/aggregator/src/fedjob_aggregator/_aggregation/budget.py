"""The budget of differential privacy for clients. The round log is its ledger: committed rounds are never repeated.

A client is charged in full for each committed round with its update. Selecting a few clients amplifies nothing, since
anyone can compute the selection. In the functions, ``rounds`` has the number of committed rounds of each client.
"""

import math
import threading
from collections import Counter
from collections.abc import Iterable, Mapping

from fedjob_aggregator._storage.checkpoints import CheckpointStore
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._privacy.accountant import spent
from fedjob_protocol._privacy.settings import Differential, PrivacyUnit, Spending, differential
from fedjob_protocol.aggregator_api import RoundRecord, RoundSpec


def spending_of(settings: Differential, rounds: Mapping[int, int], contributors: Iterable[int] = ()) -> Spending:
    """Return the most that a client has spent, given each one's earlier rounds and the contributors of another."""
    with_new_round = [rounds.get(client, 0) + 1 for client in contributors]
    most_rounds = max([*rounds.values(), *with_new_round], default=0)
    epsilon = _epsilon(settings, most_rounds)
    next_epsilon = _epsilon(settings, most_rounds + 1)
    return Spending(epsilon=epsilon, is_exhausted=next_epsilon > settings.max_epsilon)


def overspending(settings: Differential, rounds: Mapping[int, int], participants: Iterable[int]) -> str | None:
    """Return a message if another round would take a participant beyond the budget."""
    client = max(participants, key=lambda participant: rounds.get(participant, 0))
    count = rounds.get(client, 0)
    if (epsilon := _epsilon(settings, count + 1)) <= settings.max_epsilon:
        return None
    return (
        f"client {client} is in {count} committed rounds, and another would spend epsilon {epsilon:.4g}, "
        f"but maxEpsilon is {settings.max_epsilon:g}"
    )


def other_settings(settings: Differential, rounds: Mapping[int, int], last: RoundRecord | None) -> str | None:
    """Return a message if the earlier rounds had other noise or none, so that counting them tells nothing."""
    if last is None or last.round == 0:
        return None
    expected = spending_of(settings, rounds).epsilon
    if last.spending is not None and math.isclose(last.spending.epsilon, expected, rel_tol=1e-9):
        return None
    recorded = "no epsilon" if last.spending is None else f"epsilon {last.spending.epsilon:.4g}"
    return f"round {last.round} has {recorded}, but these settings give {expected:.4g}; continue with the earlier ones"


def _epsilon(settings: Differential, rounds: int) -> float:
    sampling_rate = 1.0
    return spent(sampling_rate, settings.noise_multiplier, rounds, settings.delta)


class ClientBudget:
    """Counts the committed rounds of each client. Any thread may call it; each record is normally read only once."""

    def __init__(self, store: CheckpointStore) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._rounds: Counter[int] = Counter()
        self._last: RoundRecord | None = None
        """The last record that `_rounds` includes."""

    def check(self, spec: RoundSpec, round_number: int) -> None:
        """Refuse a round that could exceed the budget.

        Raises:
            Refusal: ``bad-request``; ``unavailable``: the round log cannot be read.
        """
        if round_number > 0 and (problem := self._problem(spec, round_number)):
            raise Refusal(ErrorCode.BAD_REQUEST, f"privacy budget: {problem}")

    def spending(self, spec: RoundSpec, round_number: int, contributors: Iterable[int]) -> Spending | None:
        """Return the spending for the record of a round that is being committed. This charges nothing.

        Raises:
            OSError: The round log cannot be read.
        """
        settings = differential(spec.privacy, PrivacyUnit.CLIENT)
        if settings is None or round_number == 0:
            return None
        with self._lock:
            self._count_before(round_number)
            return spending_of(settings, self._rounds, contributors)

    def _problem(self, spec: RoundSpec, round_number: int) -> str | None:
        settings = spec.privacy.differential if spec.privacy else None
        newest = self._store.manifest.pending  # the record of the last committed round
        if settings is None and newest is not None and newest.spending is not None:
            return f"round {newest.round} has differential privacy, but round {round_number} has none"
        if settings is None or settings.unit is not PrivacyUnit.CLIENT:
            return None
        with self._lock:
            try:
                self._count_before(round_number)
            except OSError as error:
                raise Refusal(ErrorCode.UNAVAILABLE, f"cannot read the round log for the budget: {error}") from error
            clients = (participant.client for participant in spec.participants)
            return other_settings(settings, self._rounds, self._last) or overspending(settings, self._rounds, clients)

    def _count_before(self, round_number: int) -> None:
        """Bring the counts up to date. As a standby, this aggregator may have replaced rounds by another leader's."""
        end = min(round_number, self._store.last_round + 1)
        last = self._last
        if last is not None:
            are_counts_valid = last.round < end and _identity(self._record(last.round)) == _identity(last)
            if not are_counts_valid:
                self._rounds = Counter()
                self._last = None
        first_uncounted = self._last.round + 1 if self._last else 1
        for number in range(first_uncounted, end):
            record = self._record(number)
            self._rounds.update(contribution.client for contribution in record.contributors)
            self._last = record

    def _record(self, number: int) -> RoundRecord:
        pending = self._store.manifest.pending  # it is in the log only once it is evaluated
        record = pending if pending is not None and pending.round == number else self._store.log.record(number)
        if record is None:
            raise OSError(f"round {number} is missing")
        return record


def _identity(record: RoundRecord) -> tuple[object, ...]:
    """Return the fields that tell two commits of a round apart. Others change when the round is evaluated."""
    return record.digest, record.term, record.attempt, record.committed_at
