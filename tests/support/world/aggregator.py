"""The aggregator's real round machine over a disk that survives it."""

from collections.abc import Callable
from dataclasses import dataclass, field

from fedjob_aggregator.rounds.machine import (
    Attempt,
    Claim,
    Command,
    CommitFailed,
    Committed,
    DeadlinePassed,
    Evaluate,
    Event,
    Fold,
    Folded,
    KeepRecord,
    Offer,
    Open,
    RecordClosed,
    ReportFailure,
    StartAttempt,
    State,
    Step,
    StopUploads,
    TaskReference,
    UploadRefused,
    WriteCheckpoint,
    admit,
    restored,
)
from fedjob_aggregator.rounds.machine import step as real_step
from fedjob_aggregator.rounds.views import committed_view, current_view, make_record, overview
from fedjob_protocol.aggregator_api import (
    CheckpointInfo,
    Contribution,
    EvaluationReport,
    FailureReport,
    RefusedUpdate,
    RoundRecord,
    RoundSpec,
    RoundView,
)
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.round import RoundState
from tests.support.builders import XXH3, model_digest
from tests.support.world.network import Reply
from tests.support.world.simulation import Faults, Simulation

Machine = Callable[[State, Event], Step]
WATCH_SECONDS = 5.0


@dataclass(slots=True)
class Disk:
    """Persistent state: committed rounds and the number of closed records."""

    job_uid: str | None = None
    term: int = 0
    records: list[RoundRecord] = field(default_factory=list)
    closed: int = 0


class SimulatedAggregator:
    """One run of the program.

    Args:
        simulation: The virtual clock.
        faults: Faults to inject.
        disk: State persisted by earlier runs.
        boot_id: Identity of this run.
        committed: Called with every record that becomes durable.
        admitted: Called with the term of every admitted upload.
        machine: The rules; a test may break them.
    """

    def __init__(
        self,
        simulation: Simulation,
        faults: Faults,
        disk: Disk,
        *,
        boot_id: str,
        committed: Callable[[RoundRecord], None],
        admitted: Callable[[int], None],
        machine: Machine = real_step,
    ) -> None:
        self.alive = True
        self._simulation = simulation
        self._faults = faults
        self._disk = disk
        self._report = committed
        self._admitted = admitted
        self._machine = machine
        self._watchers: list[tuple[int, Reply]] = []
        self._state = restored(
            State(boot_id=boot_id, job_uid=disk.job_uid, term=disk.term),
            disk.records[-1] if disk.records else None,
            is_closed=disk.closed == len(disk.records),
            best=best_of(disk.records),
        )

    # Endpoints

    def read_state(self, reply: Reply) -> None:
        """``GET /v1/state``."""
        committed = checkpoint(self._disk.records[-1]) if self._disk.records else None
        reply(overview(self._state, committed=committed, now=self._simulation.seconds))

    def open_round(self, number: int, spec: RoundSpec, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}``."""
        self._try(reply, lambda: self._open(number, spec))

    def _open(self, number: int, spec: RoundSpec) -> RoundView:
        self._claim(spec.job_uid, spec.term)
        event = Open(round=number, spec=spec, now=self._simulation.seconds, at=self._simulation.now)
        commands = self._apply(event)
        if any(isinstance(command, KeepRecord) for command in commands):
            self._check_closed()
            self._apply(event)
        return self._view(number)

    def _check_leads(self) -> None:
        """Do nothing: a single aggregator is always the leader."""

    def _check_closed(self) -> None:
        if self._disk.closed < len(self._disk.records):
            raise Refusal(ErrorCode.STORAGE_FULL, "the record cannot be written; try again")

    def watch_round(self, number: int, reply: Reply) -> None:
        """``GET /v1/rounds/{r}?wait=…``."""
        if not self._is_watched(number):
            self._try(reply, lambda: self._view(number))
            return
        waiting = (number, reply)
        self._watchers.append(waiting)
        self._simulation.later(WATCH_SECONDS, lambda: self._stop_watching(waiting))

    def report_failure(self, number: int, client: int, report: FailureReport, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}/failures/{client}``."""

        def perform() -> RoundView:
            self._check_leads()
            self._apply(ReportFailure(round=number, client=client, report=report))
            return self._view(number)

        self._try(reply, perform)

    def record_evaluation(self, number: int, evaluation: EvaluationReport, reply: Reply) -> None:
        """``PUT /v1/rounds/{r}/evaluation``."""

        def perform() -> RoundView:
            self._check_leads()
            self._claim(evaluation.job_uid, evaluation.term)
            self._apply(Evaluate(round=number, evaluation=evaluation))
            self._check_closed()
            return self._view(number)

        self._try(reply, perform)

    def serve_model(self, number: int, reply: Reply) -> None:
        """``GET /v1/models/{r}``."""
        if number >= len(self._disk.records):
            reply(Refusal(ErrorCode.NOT_FOUND, f"there is no model {number}"))
        else:
            reply(self._disk.records[number].digest)

    def upload(
        self, number: int, client: int, reference: TaskReference, code: ErrorCode | None, examples: int, reply: Reply
    ) -> None:
        """``PUT /v1/rounds/{r}/updates/{client}``; ``code`` is the update's defect."""
        try:
            self._check_leads()
            admitted = admit(self._state, number, client, reference, XXH3)
        except Refusal as refusal:
            reply(refusal)
            return
        if isinstance(admitted, Contribution):
            reply(None)
            return
        self._admitted(reference.term)
        update = Contribution(
            client=client,
            name=admitted.participants[client].name,
            examples=examples,
            bytes=100,
            digest=XXH3,
            received_seconds=0.0,
            transfer_seconds=0.1,
        )
        self._later(0.1, lambda: self._received(number, reference.attempt, update, code, reply))

    def _received(self, number: int, attempt: int, update: Contribution, code: ErrorCode | None, reply: Reply) -> None:
        if code is None:
            self._try(reply, lambda: self._apply(Offer(round=number, attempt=attempt, update=update)))
            return
        refused = RefusedUpdate(client=update.client, code=code, detail="it is bad", bytes=100, attempt=attempt)
        self._apply(UploadRefused(round=number, refused=refused))
        reply(Refusal(code, "it is bad"))

    def kill(self) -> None:
        """Simulate SIGKILL: memory is lost and pending requests get no response."""
        self.alive = False
        for _, reply in self._watchers:
            reply(None)

    # Internals

    def _claim(self, job_uid: str, term: int) -> None:
        self._apply(Claim(job_uid=job_uid, term=term))
        self._disk.job_uid, self._disk.term = job_uid, term

    def _try(self, reply: Reply, perform: Callable[[], object]) -> None:
        try:
            reply(perform())
        except Refusal as refusal:
            reply(refusal)

    def _apply(self, event: Event) -> tuple[Command, ...]:
        step = self._machine(self._state, event)
        self._state = step.state
        for command in step.commands:
            self._perform(command)
        self._answer_watchers()
        return step.commands

    def _perform(self, command: Command) -> None:
        match command:
            case StartAttempt():
                self._watch_deadline(command.attempt)
            case Fold():
                event = Folded(
                    round=command.round,
                    attempt=command.attempt,
                    client=command.client,
                    now=self._simulation.seconds,
                )
                self._later(0.01, lambda: self._apply(event))
            case WriteCheckpoint():
                self._later(0.05, lambda: self._commit(command.attempt), after=command.after_seconds)
            case KeepRecord():
                self._keep(command.record)
            case StopUploads():
                pass  # the machine refuses their offers

    def _watch_deadline(self, attempt: Attempt) -> None:
        event = DeadlinePassed(round=attempt.round, attempt=attempt.spec.attempt)
        self._later(0.0, lambda: self._apply(event), after=attempt.spec.deadline_seconds)

    def _later(self, most: float, effect: Callable[[], object], *, after: float = 0.0) -> None:
        self._simulation.later(after + self._simulation.rng.random() * most, lambda: effect() if self.alive else None)

    def _commit(self, attempt: Attempt) -> None:
        if self._state.current is None or self._state.current.spec.attempt != attempt.spec.attempt:
            return
        if self._faults.strikes("storage full"):
            self._apply(CommitFailed(round=attempt.round, attempt=attempt.spec.attempt, message="No space left"))
            return
        parent = self._disk.records[-1].digest if self._disk.records else None
        digest = model_digest(parent, attempt.folded if attempt.round else ())
        info = CheckpointInfo(round=attempt.round, digest=digest, parent=parent, bytes=1000)
        record = make_record(attempt, info, committed_at=self._simulation.now, commit_seconds=0.0, fingerprint={})
        self._disk.records.append(record)
        self._made_durable(record)

    def _made_durable(self, record: RoundRecord) -> None:
        self._report(record)
        self._apply(Committed(record=record))

    def _keep(self, record: RoundRecord) -> None:
        if self._faults.strikes("storage full"):
            return  # closed at the latest when the next round opens
        self._disk.records[-1] = record
        self._disk.closed = len(self._disk.records)
        self._apply(RecordClosed(record=record))

    def _view(self, number: int) -> RoundView:
        state = self._state
        if number <= state.committed:
            assert state.last is not None
            is_last = number == state.last.record.round
            return committed_view(
                state.boot_id,
                self._disk.records[number],
                state.last.state if is_last else RoundState.EVALUATED,
            )
        if state.current is None or state.current.round != number:
            raise Refusal(ErrorCode.NOT_FOUND, f"round {number} is neither open nor committed")
        return current_view(state, state.current, self._simulation.seconds)

    def _answer_watchers(self) -> None:
        for waiting in list(self._watchers):
            if not self._is_watched(waiting[0]):
                self._stop_watching(waiting)

    def _is_watched(self, number: int) -> bool:
        """Return whether a round is open or being committed."""
        current = self._state.current
        return current is not None and current.round == number and current.state in _WATCHED

    def _stop_watching(self, waiting: tuple[int, Reply]) -> None:
        if self.alive and waiting in self._watchers:
            self._watchers.remove(waiting)
            number, reply = waiting
            self._try(reply, lambda: self._view(number))


_WATCHED = frozenset({RoundState.OPEN, RoundState.COMMITTING})


def best_of(records: list[RoundRecord]) -> CheckpointInfo | None:
    """Return the checkpoint most recently marked as the best."""
    return next((checkpoint(record) for record in reversed(records) if record.best), None)


def checkpoint(record: RoundRecord) -> CheckpointInfo:
    """Return the model of a record."""
    return CheckpointInfo(round=record.round, digest=record.digest, parent=record.parent, bytes=record.model_bytes)
