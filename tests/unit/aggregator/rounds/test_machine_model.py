"""Random histories of the machine with a writer, a disk and crashes: every round once, in order, no fold lost.

A seed determines the history, so failures are reproducible: ``History(seed).run()``.
"""

import random
from collections import Counter
from dataclasses import replace

import pytest

from fedjob_aggregator._rounds.events import (
    AddMasked,
    CommitFailed,
    Committed,
    Fold,
    Folded,
    KeepRecord,
    MaskedAdded,
    OfferMasked,
    RecordClosed,
    StartAttempt,
    SumsLost,
    Unmask,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.state import State, restored
from fedjob_protocol._codes.errors import INVALID_CONTENT, Refusal
from fedjob_protocol._privacy.secure_api import Seeds
from fedjob_protocol._records.round_states import TRANSITIONS, WITH_ROSTER, RoundState
from fedjob_protocol.aggregator_api import ModelReference
from tests.unit.aggregator.builders import JOB, Driver, a_ready, a_record, xxh

STEPS = 150
HISTORIES = 120
CLIENTS = 5


class History:
    """One history with a faulty operator, clients that send duplicates, and a slow, unreliable writer."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.driver = Driver(State(boot_id="boot-0"))
        self.boots = 0
        self.queue = []  # the writer's pending work
        self.sums = None  # round, attempt and clients of the writer's sums
        self.disk = []  # committed records
        self.log = []  # closed records
        self.term = 1
        self.attempt = 1
        self.seen = Counter()

    def actions(self):
        return {
            self.open: 6,
            self.offer: 14,
            self.write: 18,
            self.refuse: 1,
            self.fail: 1,
            self.deadline: 2,
            self.evaluate: 2,
            self.crash: 1,
        }

    def settings(self, number):
        clients = 1 if number <= 0 else CLIENTS
        per_round = self.random.randint(1, min(3, clients))
        return {"clients": clients, "clients_per_round": per_round}

    def run(self, steps=STEPS):
        actions = self.actions()
        for _ in range(steps):
            (action,) = self.random.choices(list(actions), list(actions.values()))
            action()
            self.check()

    def rarely(self):
        return self.random.random() < 0.15

    def apply(self, action, *arguments, **keywords):
        before = self.driver.state
        try:
            commands = action(*arguments, **keywords)
        except Refusal as refusal:
            # Nothing changes except the term, which is claimed before the request is validated.
            after = self.driver.state
            assert (after.last, after.current) == (before.last, before.current)
            self.seen[refusal.code.value] += 1
            return
        kept = (StartAttempt, Fold, AddMasked, WriteCheckpoint, KeepRecord)
        self.queue += [command for command in commands if isinstance(command, kept)]

    # Requests

    def open(self):
        self.term += self.rarely()
        number = len(self.disk) + (self.rarely() and self.random.choice([-1, 1]))
        current = self.driver.current
        if current is None or (current.state is not RoundState.OPEN and self.random.random() < 0.8) or self.rarely():
            self.attempt += 1
        settings = self.settings(number)
        if current is not None and self.attempt == current.spec.attempt and not self.rarely():
            self.apply(self.driver.open, max(number, 0), spec=current.spec.model_copy(update={"term": self.term}))
            return
        base = (
            ModelReference(round=number - 1, digest=self.disk[number - 1].digest)
            if 0 < number <= len(self.disk)
            else None
        )
        self.apply(
            self.driver.open,
            max(number, 0),
            term=max(1, self.term - self.rarely()),
            attempt=max(1, self.attempt - self.rarely()),
            **settings,
            min_reports=self.random.randint(1, settings["clients_per_round"]),
            expects_evaluation=self.random.random() < 0.5,
            base=None if self.rarely() else base,
        )

    def offer(self):
        current = self.driver.current
        if current is not None:
            client = self.random.choice(list(current.participants))
            self.apply(
                self.driver.offer,
                client,
                round_number=current.round - self.rarely(),
                attempt=current.spec.attempt - self.rarely(),
                examples=self.random.randint(0, 3),
                digest=xxh(client + 100 * self.rarely()),
            )

    def refuse(self):
        if self.driver.current is not None:
            code = self.random.choice(sorted(INVALID_CONTENT))
            attempt = self.driver.current.spec.attempt
            self.apply(self.driver.refuse, self.random.randrange(CLIENTS + 1), code, attempt=attempt)

    def fail(self):
        if self.driver.current is not None:
            spec, boot_id = self.driver.current.spec, self.driver.state.boot_id
            client, attempt = self.random.randrange(CLIENTS + 1), max(1, spec.attempt - self.rarely())
            self.apply(self.driver.fail, client, term=spec.term, attempt=attempt, boot_id=boot_id)

    def deadline(self):
        if self.driver.current is not None:
            self.apply(self.driver.deadline, attempt=self.driver.current.spec.attempt - self.rarely())

    def evaluate(self):
        if self.disk:
            last = self.disk[-1]
            metrics = {"value": float(self.rarely())}
            self.apply(self.driver.evaluate, last.round, metrics=metrics, digest=last.digest, term=self.term)

    # The writer

    def write(self):
        if not self.queue:
            return
        command = self.queue.pop(0)
        fails = self.random.random() < 0.05
        match command:
            case StartAttempt():
                self.sums = (command.attempt.round, command.attempt.spec.attempt, set())
            case Fold() | AddMasked():
                self.fold(command, fails=fails)
            case WriteCheckpoint():
                self.commit(command.attempt, fails=fails)
            case KeepRecord() if not fails:
                if len(self.log) == command.record.round:
                    self.log.append(command.record)
                self.apply(self.driver.apply, RecordClosed(record=self.log[command.record.round]))

    def fold(self, command, *, fails):
        key = {"round": command.round, "attempt": command.attempt}
        if fails:
            self.apply(self.driver.apply, SumsLost(**key, message="broken"))
            return
        assert (command.round, command.attempt) == self.sums[:2], "folded into the sums of another attempt"
        assert command.client not in self.sums[2], "folded twice"
        self.sums[2].add(command.client)
        self.apply(self.driver.apply, Folded(**key, clients=(command.client,), now=1.0))

    def commit(self, attempt, *, fails):
        if fails:
            failed = CommitFailed(round=attempt.round, attempt=attempt.spec.attempt, message="disk full")
            self.apply(self.driver.apply, failed)
            return
        record = a_record(attempt)
        assert record.round == len(self.disk), "the compare-and-set of the store"
        assert (record.round, record.attempt) == self.sums[:2]
        assert {contribution.client for contribution in record.contributors} == self.sums[2], "lost or foreign fold"
        assert attempt.spec.min_reports <= len(record.contributors) <= attempt.spec.clients_per_round
        if self.disk and len(self.log) < len(self.disk):
            assert not self.disk[-1].expects_evaluation, "the record was not closed before the next round"
            self.log.append(self.disk[-1])  # as the store does before it releases the record
        self.disk.append(record)
        self.seen["commits"] += 1
        self.apply(self.driver.apply, Committed(record=record))

    def crash(self):
        self.boots += 1
        self.queue, self.sums = [], None
        record = self.disk[-1] if self.disk else None
        if record is not None and len(self.log) < len(self.disk) and not record.expects_evaluation:
            self.log.append(record)
        closed = len(self.log) == len(self.disk)
        self.seen["crashes"] += 1
        last = self.log[-1] if closed and record is not None else record
        self.driver.state = restored(replace(self.driver.state, boot_id=f"boot-{self.boots}"), last, is_closed=closed)

    # Invariants

    def check(self):
        assert [record.round for record in self.disk] == list(range(len(self.disk)))
        assert [record.round for record in self.log] == list(range(len(self.log)))
        assert len(self.disk) - len(self.log) in {0, 1}
        state, current = self.driver.state, self.driver.current
        assert state.committed == len(self.disk) - 1
        for parent, record in zip([None, *self.disk], self.disk, strict=False):
            assert record.parent == (None if parent is None else parent.digest)
        if current is not None:
            assert current.round == len(self.disk)
            assert state.last is None or state.last.state is RoundState.EVALUATED, "opened before the record was closed"
            if current.state is RoundState.COMMITTING:
                assert not current.folding, "committing while something is being folded"
                assert sum(isinstance(command, WriteCheckpoint) for command in self.queue) == 1


class SecureHistory(History):
    """A history of secure sums. Party 3 is a host of two clients."""

    def actions(self):
        return super().actions() | {self.open: 3, self.offer: 4, self.ready: 30, self.mask: 30, self.unmask: 6}

    def settings(self, number):
        if number <= 0:
            return super().settings(number)
        return {"clients": CLIENTS, "clients_per_round": CLIENTS, "privacy": {"secureAggregation": {}}}

    def apply(self, action, *arguments, **keywords):
        before = self.driver.current
        super().apply(action, *arguments, **keywords)
        if before is None or (after := self.driver.current) is None:
            return
        self.seen[before.state, after.state] += 1
        if before.state in WITH_ROSTER and after.spec.attempt == before.spec.attempt:
            assert after.parties.roster == before.parties.roster, "the roster has changed"

    def ready(self):
        if (current := self.driver.current) is not None:
            party = self.random.randrange(4)
            examples = {client: int(not self.rarely()) for client in ((3, 4) if party == 3 else (party,))}
            self.apply(self.driver.ready, a_ready(party, examples, max(1, current.spec.attempt - self.rarely())))

    def mask(self):
        if (current := self.driver.current) is not None:
            key = {"round": current.round, "attempt": current.spec.attempt - self.rarely()}
            self.apply(self.driver.apply, OfferMasked(**key, party=self.random.randrange(5), digest=xxh(0), bytes=8))

    def unmask(self):
        if (current := self.driver.current) is not None and current.parties is not None:
            attempt = max(1, current.spec.attempt - self.rarely())
            seeds = {party: f"{attempt:064x}" for party in current.parties.ready if not self.rarely()}
            key = {"job_uid": JOB, "term": current.spec.term, "attempt": attempt, "boot_id": self.driver.state.boot_id}
            self.apply(self.driver.apply, Unmask(round=current.round, seeds=Seeds(**key, seeds=seeds)))

    def fold(self, command, *, fails):
        assert isinstance(command, AddMasked) == (command.round > 0), "a plain update in secure aggregation"
        if fails or command.round == 0:
            super().fold(command, fails=fails)
            return
        assert (command.round, command.attempt) == self.sums[:2], "added to the sums of another attempt"
        assert command.party not in self.sums[2], "added twice"
        self.sums[2].update((3, 4) if command.party == 3 else (command.party,))
        self.apply(self.driver.apply, MaskedAdded(round=command.round, attempt=command.attempt, party=command.party))

    def commit(self, attempt, *, fails):
        if attempt.round > 0:
            assert sum(ready.has_examples for ready in attempt.parties.roster) >= 3
            assert attempt.parties.seeds == (f"{attempt.spec.attempt:064x}",) * len(attempt.parties.roster)
        super().commit(attempt, fails=fails)


@pytest.mark.costly
def test_a_secure_sum_is_committed_only_with_every_input_and_seed_of_its_roster():
    seen = Counter()
    for seed in range(HISTORIES // 4):
        history = SecureHistory(seed)
        history.run(8 * STEPS)
        seen += history.seen
    secure = {(state, after) for (state, _), after in TRANSITIONS.items() if {state, after} & WITH_ROSTER}
    assert secure <= seen.keys()
    assert seen["forbidden"]


@pytest.mark.costly
@pytest.mark.parametrize("block", range(4))
def test_every_round_is_committed_once_and_in_order_with_what_was_folded(block):
    seen = Counter()
    for seed in range(block * HISTORIES // 4, (block + 1) * HISTORIES // 4):
        history = History(seed)
        history.run()
        seen += history.seen
    # Check the coverage of the histories: rounds finish, and every possible rejection occurs.
    assert seen["commits"] > HISTORIES / 4
    assert seen["crashes"] > HISTORIES / 4
    for code in ("stale-term", "stale-attempt", "wrong-base", "round-conflict", "round-closed", "already-reported"):
        assert seen[code], code
