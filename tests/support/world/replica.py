"""One of several aggregators: the real rules and `Replica`, over a disk and a network in memory."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from fedjob_aggregator.replica import Replica
from fedjob_aggregator.rounds.machine import Claim, Committed, RecordClosed, restored
from fedjob_aggregator.rounds.views import overview
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    Commit,
    EvaluationReport,
    Leadership,
    Progress,
    RoundRecord,
    RoundSpec,
    RoundView,
)
from fedjob_protocol.errors import Refusal
from tests.support.world.aggregator import Disk, SimulatedAggregator, best_of, checkpoint
from tests.support.world.network import Network, Reply

HEARTBEAT_SECONDS = 2.0
PAUSE_SECONDS = 0.5
COPY_SECONDS = 1.0
"""Longest time that a copy takes."""


@dataclass(slots=True)
class ReplicaDisk(Disk):
    """Persistent state of an aggregator replica."""

    stamp: int = 0

    @property
    def newest(self) -> Commit | None:
        """The newest checkpoint."""
        if not self.records:
            return None
        last = self.records[-1]
        return Commit(round=last.round, digest=last.digest, parent=last.parent, term=self.stamp)

    @property
    def record(self) -> RoundRecord | None:
        """The record of the newest checkpoint."""
        return self.records[-1] if self.records else None

    @property
    def log(self) -> Any:
        """The part of the round log that `Replica` reads."""
        return SimpleNamespace(last_round=self.closed - 1)

    @property
    def manifest(self) -> Any:
        """The part of the folder's state that `Replica` reads."""
        committed, previous = (checkpoint(self.records[at]) if len(self.records) >= -at else None for at in (-1, -2))
        return SimpleNamespace(committed=committed, previous=previous, best=best_of(self.records))


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """A snapshot of the leader's state."""

    term: int
    boot_id: str
    records: tuple[RoundRecord, ...]
    closed: int
    stamp: int


class SimulatedReplica(SimulatedAggregator):
    """One run of the program of one of several aggregators.

    Args:
        simulation: See `SimulatedAggregator`.
        faults: See `SimulatedAggregator`.
        disk: State persisted by earlier runs.
        name: The replica's name.
        network: Network that connects the replicas.
        options: See `SimulatedAggregator`.
    """

    _disk: ReplicaDisk

    def __init__(self, simulation, faults, disk: ReplicaDisk, *, name: str, network: Network, **options) -> None:
        super().__init__(simulation, faults, disk, **options)
        self._network = network
        clock = lambda: simulation.seconds  # noqa: E731 - as `time.monotonic`
        self._replica = Replica(disk, None, name=name, boot_id=options["boot_id"], clock=clock)
        self._session = 0
        self._waiting_standbys: list[tuple[Progress, Reply]] = []

    # Leadership

    def appoint(self, leadership: Leadership, reply: Reply) -> None:
        """``PUT /v1/leadership``."""
        self._try(reply, lambda: self._appoint(leadership))

    def _appoint(self, leadership: Leadership) -> AggregatorState:
        self._machine(self._state, Claim(job_uid=leadership.job_uid, term=leadership.term))
        if self._replica.is_new(leadership):
            self._session += 1
            self._claim(leadership.job_uid, leadership.term)
            if leadership.leader == self._replica.name:
                self._lead(leadership)
            elif leadership.leader is not None:
                self._replica.has_led = False
                self._restore(self._disk.records)
                self._ask(leadership, self._session)
            self._replica.appoint(leadership)
            self._stir()
        return self._overview()

    def _lead(self, leadership: Leadership) -> None:
        if not self._replica.has_led:
            self._replica.check_base(leadership.committed)
        self._disk.stamp = leadership.term
        if self._replica.has_led:
            return
        self._replica.has_led = True
        self._replica.begin_waiting()
        committed = -1 if leadership.committed is None else leadership.committed.round
        self._restore(self._disk.records[: committed + 1])

    def _restore(self, records: list[RoundRecord]) -> None:
        self._state = restored(
            self._state,
            records[-1] if records else None,
            is_closed=self._disk.closed >= len(records),
            best=best_of(records),
        )

    def _check_leads(self) -> None:
        self._replica.check_leads(self._state)

    # Copying

    def _ask(self, leadership: Leadership, session: int) -> None:
        """Report this replica's progress and copy the leader's state."""
        if not self.alive or session != self._session:
            return
        progress = Progress(
            job_uid=leadership.job_uid,
            term=leadership.term,
            boot_id=leadership.leader_boot_id or "-",
            newest=self._disk.newest,
            closed=self._disk.closed - 1,
        )
        name = self._replica.name
        self._network.call(
            leadership.leader_url or "",
            lambda leader, reply: leader.report_standby(name, progress, reply),
            answered=lambda copy: self._later(COPY_SECONDS, lambda: self._copy(leadership, session, copy)),
            failed=lambda *_: self._simulation.later(PAUSE_SECONDS, lambda: self._ask(leadership, session)),
        )

    def _copy(self, leadership: Leadership, session: int, copy: Copy) -> None:
        if session != self._session:
            return
        if (copy.term, copy.boot_id) == (leadership.term, leadership.leader_boot_id):
            self._disk.records, self._disk.closed = list(copy.records), copy.closed
            self._disk.stamp = copy.stamp
            self._restore(self._disk.records)
        self._ask(leadership, session)

    def report_standby(self, name: str, progress: Progress, reply: Reply) -> None:
        """``PUT /v1/replication/standbys/{name}?wait=``."""
        try:
            self._replica.hear(name, progress, self._state)
        except Refusal as refusal:
            reply(refusal)
            return
        waiting = (progress, reply)
        self._waiting_standbys.append(waiting)
        self._simulation.later(HEARTBEAT_SECONDS, lambda: self._answer(waiting))
        self._stir()

    def _answer(self, waiting: tuple[Progress, Reply]) -> None:
        if self.alive and waiting in self._waiting_standbys:
            self._waiting_standbys.remove(waiting)
            self._try(waiting[1], self._holdings)

    def _holdings(self) -> Copy:
        self._check_leads()
        disk, state = self._disk, self._state
        return Copy(
            term=state.term, boot_id=state.boot_id, records=tuple(disk.records), closed=disk.closed, stamp=disk.stamp
        )

    # Commit tracking

    def _stir(self) -> None:
        """Recompute the committed state after a replica makes progress, and notify waiters."""
        if self._replica.hides(self._state.committed + 1, self._state) and self._replica.counts(self._state):
            record = self._disk.records[-1]
            self._report(record)
            self._apply(Committed(record=record))
            if self._disk.closed == len(self._disk.records):
                self._apply(RecordClosed(record=record))
        for waiting in list(self._waiting_standbys):
            if not self._replica.is_equal(waiting[0]):
                self._answer(waiting)
        self._answer_watchers()

    def _commit(self, attempt) -> None:
        if self._replica.has_led and self._replica.term == self._disk.term:
            super()._commit(attempt)
        elif self._replica.has_led:
            self._later(0.5, lambda: self._commit(attempt))

    def _made_durable(self, record: RoundRecord) -> None:
        self._disk.stamp = self._disk.term
        self._replica.begin_waiting()
        self._stir()

    def _keep(self, record: RoundRecord) -> None:
        super()._keep(record)
        self._stir()

    # Endpoints

    def open_round(self, number: int, spec: RoundSpec, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}``."""

        def perform() -> RoundView:
            self._check_leads()
            self._claim(spec.job_uid, spec.term)
            self._check_leads()
            return self._view(number) if self._replica.hides(number, self._state) else self._open(number, spec)

        self._try(reply, perform)

    def record_evaluation(self, number: int, evaluation: EvaluationReport, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}/evaluation``."""
        self._replica.begin_waiting()
        super().record_evaluation(number, evaluation, reply)

    def read_state(self, reply: Reply) -> None:
        """``GET /v1/state``."""
        reply(self._overview())

    def _overview(self) -> AggregatorState:
        answer = overview(self._state, committed=self._disk.manifest.committed, now=self._simulation.seconds)
        return self._replica.overview(answer, self._state, self._view)

    def _view(self, number: int) -> RoundView:
        hides = self._replica.hides(number, self._state)
        view = self._replica.hidden_view(number, self._state) if hides else super()._view(number)
        return self._replica.extended(view, self._state)

    def _is_watched(self, number: int) -> bool:
        return self._replica.is_unacknowledged(number, self._state) or super()._is_watched(number)
