"""The rounds of one job: owns the state of the round machine, performs its commands and tells it the time.

Everything here runs on the event loop. The writer and the *receiver* of uploads use threads for slow work.

A verified upload is *offered* to the machine, which may have it folded. An operator *claims* the aggregator with its
term.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from typing import Any, Final, assert_never

from fedjob_aggregator._aggregation.agreement import DisagreementError
from fedjob_aggregator._aggregation.elements import MaskedUpload, VerifiedSum, VerifiedUpload
from fedjob_aggregator._aggregation.strategy_loader import load_for_round, sum_rule
from fedjob_aggregator._members.registry import Registrations
from fedjob_aggregator._members.transfers import Transfers
from fedjob_aggregator._metrics import MetricsRecorder
from fedjob_aggregator._replication.replica import Replica
from fedjob_aggregator._rounds.admission import admit, admit_masked, admit_sum
from fedjob_aggregator._rounds.events import (
    AddAnswer,
    AddMasked,
    AddSum,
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
    MaskedAdded,
    NextQuery,
    Offer,
    OfferAnswer,
    Offered,
    OfferMasked,
    OfferReady,
    OfferSum,
    Open,
    QueryPosed,
    RecordClosed,
    ReportFailure,
    StartAttempt,
    StartPhase,
    StopUploads,
    SumsLost,
    Unmask,
    UploadRefused,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.inheriting import has_usable_sums
from fedjob_aggregator._rounds.machine import step
from fedjob_aggregator._rounds.state import Attempt, State, restored
from fedjob_aggregator._rounds.views import committed_view, current_view, overview
from fedjob_aggregator._service.queries import QueryDesk
from fedjob_aggregator._storage.checkpoints import CheckpointStore
from fedjob_aggregator._storage.staging import Sink
from fedjob_aggregator._storage.state_history import StateHistory, StateLostError
from fedjob_aggregator._uploads.reception import Incoming, RequestBody, UploadHeaders, UploadReceiver
from fedjob_aggregator._writer import Writer
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.partial_sums import SumReceipt
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._privacy.credentials import reach_of
from fedjob_protocol._privacy.identities import is_signed
from fedjob_protocol._privacy.secure_api import Seeds
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._runtime.concurrency import wait_while
from fedjob_protocol._runtime.process import program_fields
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    CheckpointInfo,
    ClientReplacements,
    Contribution,
    EvaluationReport,
    FailureReport,
    LoggedFailure,
    RefusedUpdate,
    RoundRecord,
    RoundSpec,
    RoundView,
)
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.wire import MAX_MESSAGE

ACKNOWLEDGE_SECONDS: Final = 5.0
"""Time that the answer to an evaluation waits for standbys; a repeated request waits again."""
_CHANGING: Final = frozenset({RoundState.OPEN, RoundState.COMMITTING})

_log = logging.getLogger(__name__)


class RoundService:
    """The rounds of one job: the one that the folder belongs to, or in a new folder the first that opens a round.

    ``replica`` is the role of this aggregator if there are several.
    """

    def __init__(
        self,
        store: CheckpointStore,
        writer: Writer,
        receiver: UploadReceiver,
        *,
        boot_id: str,
        wall_clock: Callable[[], datetime],
        registrations: Registrations,
        metrics: MetricsRecorder,
        replica: Replica | None = None,
    ) -> None:
        self.store = store
        self.registrations = registrations
        self.downloads = writer.downloads
        self.transfers = Transfers(wall_clock, time.monotonic)
        self._writer = writer
        self._receiver = receiver
        self._wall_clock = wall_clock
        self._metrics = metrics
        self._replica = replica
        self._shared_ranges: tuple[str, ...] | None = None
        """Those of the last attempt. They outlast it, so that a late guest is told that the round is closed."""
        self._states = StateHistory()
        """Apart from the writer's, which another thread uses."""
        self._changed = asyncio.Event()
        """Lets all waiting requests check their conditions."""
        self.state = State(boot_id=boot_id, job_uid=store.manifest.job_uid, term=store.manifest.term)
        """State of the machine; changed by this class alone."""
        self.queries = QueryDesk(lambda: self.state, self._apply, writer, receiver, metrics)
        self._resume(store.record)
        metrics.committed_round.set(self.state.committed)
        metrics.watch_disk(store.folder)
        self._stopping = False
        self._operator_lock = asyncio.Lock()
        """Held by one request of the operator at a time."""
        self._offered: VerifiedUpload | VerifiedSum | MaskedUpload | None = None
        """The upload that was offered to the machine last, for the command that adds it."""
        self._step: RoundStep | None = None
        """The algorithm's step in the round that was offered to the machine last, for the command that starts it."""
        self._deadline: asyncio.TimerHandle | None = None
        self._phase_began = 0.0
        self._commit: asyncio.Task[None] | None = None
        if store.tensors is not None:
            receiver.expect(store.tensors)

    # Reading

    def view(self, round_number: int) -> RoundView:
        """Return the view of a round.

        Raises:
            Refusal: ``not-found``.
        """
        view = self._view(round_number)
        if replaced := self.store.manifest.replaced:
            view = view.model_copy(update={"replaced": replaced})
        return view if self._replica is None else self._replica.extended(view, self.state)

    def _view(self, round_number: int) -> RoundView:
        state = self.state
        last = self.state.last
        if state.current is not None and state.current.round == round_number:
            view = current_view(state, state.current, time.monotonic())
            if transfers := self.transfers.report(state.current.awaited):
                view = view.model_copy(update={"transfers": transfers})
            return view if round_number else view.model_copy(update={"model_bytes": self._receiver.initial_bytes})
        if last is not None and last.record.round == round_number:
            view = committed_view(state.boot_id, last.record, last.state)
            if last.record.expects_evaluation and last.state is not RoundState.EVALUATED:
                view = view.model_copy(update={"states": self._states.after(self.store.log, last.record)})
            return view
        if self._replica is not None and self._replica.hides(round_number, state):
            return self._replica.hidden_view(round_number, state)
        record = self.store.log.record(round_number)
        if record is None:
            raise Refusal(ErrorCode.NOT_FOUND, f"round {round_number} is neither open nor committed")
        return committed_view(state.boot_id, record, RoundState.EVALUATED)

    async def wait(
        self, round_number: int, wait_seconds: float, settled: int | None = None, phase: str | None = None
    ) -> RoundView:
        """Return the view of a round once it is neither open nor being committed, or when the time is over.

        Args:
            round_number: The round.
            wait_seconds: Longest wait.
            settled: Return also as soon as the number of participants that reported or failed changes.
            phase: A state of a secure sum that the caller has seen, and waits in as well.

        Raises:
            Refusal: ``not-found``.
        """
        await self._wait_while(lambda: self._is_changing(round_number, settled, phase), wait_seconds)
        return self.view(round_number)

    def records(self, since: int, limit: int) -> tuple[list[bytes], bool]:
        """Return at most ``limit`` complete records as JSON, from round ``since`` on, and whether there are more."""
        lines, more = self.store.log.page(since, limit)
        last = self.state.last
        if more or last is None:
            return lines, more
        follows_the_page = last.record.round == since + len(lines)
        if not follows_the_page or not last.is_complete:
            return lines, more
        # The last record is durable in the manifest, and about to be appended to the log.
        if len(lines) >= limit:
            return lines, True
        return [*lines, last.record.model_dump_json(by_alias=True).encode()], False

    def find(self, which: str) -> CheckpointInfo | None:
        """Return the model called ``latest``, ``best`` or by a round's number, if it is kept and counts."""
        last = self.state.committed
        info = self.store.find(str(last) if which == "latest" else which)
        return None if info is None or info.round > last else info

    def overview(self) -> AggregatorState:
        """Return the answer of ``GET /v1/state``."""
        manifest = self.store.manifest
        answer = overview(self.state, committed=manifest.committed, best=manifest.best, now=time.monotonic())
        answer = answer.model_copy(update={"damage": self.store.damage})
        return answer if self._replica is None else self._replica.overview(answer, self.state, self.view)

    def _is_changing(self, round_number: int, settled: int | None, phase: str | None) -> bool:
        """Return whether `wait` should go on waiting."""
        if self._is_unacknowledged(round_number):
            return True
        current = self.state.current
        if current is None or current.round != round_number or current.state not in {*_CHANGING, phase}:
            return False
        num_settled = len(current.folded) + len(current.failed)
        return settled is None or num_settled == settled

    def _is_unacknowledged(self, round_number: int) -> bool:
        """Return whether a round, or its evaluation, is durable here but not yet on enough other aggregators."""
        return self._replica is not None and self._replica.is_unacknowledged(round_number, self.state)

    async def _wait_while(self, condition: Callable[[], bool], seconds: float) -> None:
        """Wait until a condition on the state is false, the time is over, or the program stops."""
        await wait_while(lambda: condition() and not self._stopping, self._changed, seconds)

    # Requests of the operator, one at a time

    async def open_round(self, round_number: int, spec: RoundSpec) -> RoundView:
        """Open a round, unless it is open or committed already.

        Raises:
            Refusal: By `machine.step`; ``storage-full``: term or record could not be made durable.
        """
        async with self._operator_lock:
            await self._claim_as_leader(spec.job_uid, spec.term)
            if self._replica is not None and self._replica.hides(round_number, self.state):
                return self.view(round_number)
            rule = None
            if round_number == self.state.committed + 1:
                strategy = load_for_round(spec, self._writer.own_class)  # may refuse it
                self._step = self._writer.next_step(spec, strategy)
                rule = sum_rule(spec, strategy, self._step.layout if self._step else None)
                self._writer.budget.check(spec, round_number)
            event = Open(
                round=round_number,
                spec=spec,
                now=time.monotonic(),
                at=self._wall_clock(),
                sum_rule=rule,
                has_queries=bool(self._step and self._step.algorithm.traits.has_queries),
                download_seconds=self.transfers.longest_download(),
            )
            await self._await_steps(self._apply(event))
            program_fields["round"] = round_number  # for the following log lines
            last = self.state.last
            if last is not None and last.record.round == round_number - 1 and self.state.current is None:
                await self._await_steps(self._apply(event))  # the first time only closed the record of the round before
            return self.view(round_number)

    async def evaluate(self, round_number: int, evaluation: EvaluationReport) -> RoundView:
        """Close the record of a round with its evaluation; wait a while for standbys that copy it.

        Raises:
            Refusal: By `machine.step`; ``storage-full``: the record could not be made durable.
        """
        async with self._operator_lock:
            await self._claim_as_leader(evaluation.job_uid, evaluation.term)
            await self._await_steps(self._apply(Evaluate(round=round_number, evaluation=evaluation)))
        self._metrics.model.values = evaluation.metrics
        await self._wait_while(lambda: self._is_unacknowledged(round_number), ACKNOWLEDGE_SECONDS)
        return self.view(round_number)

    async def unmask(self, round_number: int, seeds: Seeds) -> RoundView:
        """Commit a secure sum.

        Raises:
            Refusal: By `machine.step`.
        """
        async with self._operator_lock:
            await self._claim_as_leader(seeds.job_uid, seeds.term)
            self._apply(Unmask(round=round_number, seeds=seeds))
        return self.view(round_number)

    async def replace_client(self, client: int, generation: int) -> ClientReplacements:
        """Store a request to replace one generation of a client, unless there is one; the operator performs it.

        The first program of an index has generation 0. Each request names the generation to replace, so that repeating
        it has no effect.

        Raises:
            Refusal: ``storage-full``: nothing was changed.
        """
        self.check_leads()
        async with self._operator_lock:
            known = next((known for known in self.store.manifest.replaced if known.client == client), None)
            if known is not None and known.generation > generation:
                return known
            request = ClientReplacements(client=client, generation=generation + 1)
            await self._await_steps([self._writer.perform(lambda: self.store.replace_client(request))])
            _log.info("replacement of client %d requested: generation %d", client, request.generation)
            return request

    async def _claim_as_leader(self, job_uid: str, term: int) -> None:
        self.check_leads()
        await self._claim(job_uid, term)
        self.check_leads()

    async def _claim(self, job_uid: str, term: int) -> None:
        """Store an operator's job and term durably, and then tell the machine."""
        claim = Claim(job_uid=job_uid, term=term)
        manifest = self.store.manifest
        step(self.state, claim)  # may refuse it, before anything is written
        if (manifest.job_uid, manifest.term) != (job_uid, term):
            await self._await_steps([self._writer.perform(lambda: self.store.claim(job_uid, term))])
        self._apply(claim)

    # Requests of the clients

    async def upload(self, round_number: int, client: int, headers: UploadHeaders, body: RequestBody) -> Contribution:
        """Receive, verify and fold an update.

        Raises:
            Refusal: By `admit`, `UploadReceiver.receive` or `machine.step`.
        """
        admitted: Attempt | Contribution | None = None
        with self._receiving(f"update of client {client}", round_number) as incoming:
            try:
                admitted = admit(self.state, round_number, client, headers.reference, headers.digest)
                if isinstance(admitted, Contribution):  # the same bytes have arrived before
                    return admitted
                update, upload = await self._receiver.receive(client, headers, admitted, body, incoming)
                await self._fold(Offer(round=round_number, attempt=admitted.spec.attempt, update=update), upload)
            except Refusal as refusal:
                attempt = admitted if isinstance(admitted, Attempt) else self.state.current
                if attempt is not None and refusal.code is not ErrorCode.WRONG_JOB:
                    self._note_refused(attempt, client, refusal, incoming.received_bytes)
                raise
        return update

    async def upload_sum(
        self, round_number: int, clients: range, headers: UploadHeaders, body: RequestBody
    ) -> SumReceipt:
        """Receive, verify and add the partial sum of a host, unless one of its clients is settled.

        Raises:
            Refusal: By `admit_sum`, `UploadReceiver.receive_sum` or `machine.step`.
        """
        with self._receiving(f"sum of clients {clients[0]} to {clients[-1]}", round_number) as incoming:
            attempt = admit_sum(self.state, round_number, headers.reference)
            updates, upload = await self._receiver.receive_sum(clients, headers, attempt, body, incoming)
            offer = OfferSum(round=round_number, attempt=attempt.spec.attempt, updates=updates)
            attempt = await self._fold(offer, upload)
        reach = self.reach(clients)
        return SumReceipt(settled=tuple(sorted(client for client in attempt.settled if client in reach)))

    def reach(self, host: range) -> range:
        """Return the clients for which a host may answer, as the attempt that was opened last says."""
        return reach_of(host, self._shared_ranges)

    def report_ready(self, round_number: int, report: ReadyReport) -> None:
        """Record that a party of a secure sum has its input.

        Raises:
            Refusal: By `machine.step`; ``bad-request``: the other parties would refuse its signature.
        """
        self.check_leads()
        if not is_signed(report.ready):
            raise Refusal(ErrorCode.BAD_REQUEST, f"the signature of party {report.ready.party} is not valid")
        self._apply(OfferReady(round=round_number, report=report, now=time.monotonic()))

    async def check_states(self, round_number: int, report: ReadyReport) -> None:
        """Fail a party that has lost its state before the seal, so that the round can be repeated with that state."""
        try:
            await self._writer.perform(partial(self._writer.check_states, report.reports or {}))
        except StateLostError as error:
            task = report.model_dump(include={"job_uid", "term", "boot_id"})
            failure = FailureReport(**task, attempt=report.ready.attempt, reason=Reason.STATE_LOST, message=str(error))
            self.report_failure(round_number, error.clients[0], failure)

    async def upload_masked(self, round_number: int, party: int, headers: UploadHeaders, body: RequestBody) -> None:
        """Receive and add the masked input of a party.

        Raises:
            Refusal: By `admit_masked`, `UploadReceiver.receive_masked` or `machine.step`.
        """
        with self._receiving(f"masked input of party {party}", round_number) as incoming:
            attempt = admit_masked(self.state, round_number, party, headers.reference, headers.digest)
            if attempt is not None:  # otherwise the same input has arrived before
                upload = await self._receiver.receive_masked(party, headers, attempt, body, incoming)
                size = upload.staged.total_bytes
                number = attempt.spec.attempt
                offer = OfferMasked(
                    round=round_number,
                    attempt=number,
                    party=party,
                    digest=headers.digest,
                    bytes=size,
                    seconds=time.monotonic() - self._phase_began,
                )
                await self._fold(offer, upload)

    @contextmanager
    def _receiving(self, what: str, round_number: int) -> Iterator[Incoming]:
        """Count an upload in the metrics, and log its refusal. Only the leader takes uploads."""
        self.check_leads()
        incoming = Incoming()
        self._metrics.open_uploads.inc()
        try:
            yield incoming
        except Refusal as refusal:
            self._metrics.refused.labels(refusal.code).inc()
            _log.info("refused %s for round %d: %s", what, round_number, refusal)
            raise
        finally:
            self._metrics.open_uploads.dec()
            self._metrics.received_bytes.inc(incoming.received_bytes)

    async def _fold(self, offer: Offered, upload: VerifiedUpload | VerifiedSum | MaskedUpload) -> Attempt:
        """Offer an upload and wait until it is in the sums; return the attempt as it was after the offer."""
        self._offered = upload
        foldings = []
        try:
            foldings = self._apply(offer)
        finally:
            if not foldings:  # refused or ignored, so nobody else will free its bytes
                upload.staged.close()
        attempt = self.state.current
        assert attempt is not None
        for folding in foldings:
            await asyncio.shield(folding)
        return attempt

    def _note_refused(self, attempt: Attempt, client: int, refusal: Refusal, received_bytes: int) -> None:
        """Record a refused upload in the attempt that it was admitted to, otherwise in the current one."""
        refused = RefusedUpdate(
            client=client,
            code=refusal.code,
            detail=refusal.detail[:MAX_MESSAGE],
            bytes=received_bytes,
            attempt=attempt.spec.attempt,
        )
        self._apply(UploadRefused(round=attempt.round, refused=refused))

    def report_failure(self, round_number: int, client: int, report: FailureReport) -> None:
        """Record that a participant will not report in this attempt.

        Raises:
            Refusal: By `machine.step`.
        """
        self.check_leads()
        self._apply(ReportFailure(round=round_number, client=client, report=report))

    def stop(self) -> None:
        """Stop all work; what is not durable is lost."""
        self._stopping = True
        self.queries.stop()
        self.registrations.relay.stop()
        if self._replica is not None:
            self._replica.follower.stop()
        self._receiver.stop_all(Refusal(ErrorCode.UNAVAILABLE, "the aggregator is stopping"))
        self._changed.set()
        self._cancel_timers()
        self._writer.stop()

    def _cancel_timers(self) -> None:
        for timer in (self._deadline, self._commit):
            if timer is not None:
                timer.cancel()

    # Several aggregators

    def check_leads(self) -> None:
        """Refuse a request that only the leader accepts, if there are several aggregators.

        Raises:
            Refusal: By `Replica.check_leads`.
        """
        if self._replica is not None:
            self._replica.check_leads(self.state)

    async def _acknowledged(self) -> None:
        """Wait until enough aggregators hold the newest checkpoint."""
        if replica := self._replica:
            replica.begin_waiting()
            self._changed.set()
            await wait_while(lambda: not replica.counts(self.state), self._changed, None)

    # The machine

    def _resume(self, record: RoundRecord | None) -> None:
        """Continue after the round of a record; an attempt is lost."""
        is_closed = record is not None and record.round <= self.store.log.last_round
        self.state = restored(self.state, record, is_closed=is_closed, best=self.store.manifest.best)
        self._changed.set()
        self.queries.wake()

    def _apply(self, event: Event) -> "list[asyncio.Future[Any]]":
        """Apply an event, perform its commands, and return the futures of the work that they have started."""
        before = self.state
        following = step(before, event)
        self.state = following.state
        self._log_failures(before.current, event)
        started = [self._perform(command) for command in following.commands]
        futures = [future for future in started if future is not None]
        has_changed = before.current is not self.state.current or before.last is not self.state.last
        if has_changed:
            if not isinstance(event, OfferAnswer | QueryPosed):  # no view shows them
                self._changed.set()
            current = self.state.current
            if current is not None and current.state is RoundState.ABANDONED and not has_usable_sums(current):
                self._writer.end_round()
        return futures

    def _log_failures(self, before: Attempt | None, event: Event) -> None:
        """Log new failures of clients, since an attempt that is never committed leaves no record."""
        current = self.state.current
        if current is None or before is None or current.failed is before.failed:
            return
        traceback = event.report.traceback if isinstance(event, ReportFailure) else ""
        where = {"round": current.round, "attempt": current.spec.attempt, "at": self._wall_clock()}
        new = [failed for client, failed in current.failed.items() if client not in before.failed]
        if new:
            self.store.failures.append([LoggedFailure(**dict(failed), **where, traceback=traceback) for failed in new])

    def _perform(self, command: Command) -> "asyncio.Future[Any] | None":
        match command:
            case StartAttempt():
                self._shared_ranges = command.attempt.spec.shared_ranges
                return self._start(command.attempt)
            case Fold():
                assert isinstance(self._offered, VerifiedUpload)
                folding = self._writer.fold(self._offered, command)
                return asyncio.create_task(self._finish_fold(command, self._offered.staged, folding))
            case AddSum():
                assert isinstance(self._offered, VerifiedSum)
                folding = self._writer.add_sum(self._offered, command)
                return asyncio.create_task(self._finish_fold(command, self._offered.staged, folding))
            case AddMasked():
                assert isinstance(self._offered, MaskedUpload)
                folding = self._writer.add_masked(self._offered)
                return asyncio.create_task(self._finish_fold(command, self._offered.staged, folding))
            case AddAnswer():
                self.queries.add()
            case NextQuery():
                self.queries.ask(command)
            case StartPhase():
                self._start_timer(command.attempt)
            case WriteCheckpoint():
                self._commit = asyncio.create_task(self._run_commit(command))
            case KeepRecord():
                return self._keep(command.record)
            case StopUploads():
                self._receiver.stop_all(Refusal(ErrorCode.ROUND_CLOSED, command.detail))
                self.queries.wake()
            case _:
                assert_never(command)
        return None

    def _start_timer(self, attempt: Attempt) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._phase_began = time.monotonic()
        passed = DeadlinePassed(round=attempt.round, attempt=attempt.spec.attempt)
        self._deadline = asyncio.get_running_loop().call_later(attempt.spec.deadline_seconds, self._apply, passed)

    def _start(self, attempt: Attempt) -> "asyncio.Future[None]":
        attempt_id = {"round": attempt.round, "attempt": attempt.spec.attempt}
        self._start_timer(attempt)
        self.transfers.clear()  # an upload that is made again starts at 0
        if self._step is not None:
            base = self._writer.base_of(attempt.spec, self._step)
            self._receiver.expect_answers(self._step.layout, base)
        started = self._writer.start_attempt(attempt.spec, self._step)
        started.add_done_callback(lambda future: self._lost_if_failed(future, **attempt_id))
        return started

    async def _finish_fold(
        self, command: Fold | AddSum | AddMasked, staged: Sink, folding: "asyncio.Future[None]"
    ) -> None:
        """Report the end of a fold, even if the client has disconnected."""
        if not folding.done():  # a small update has been added at once
            await asyncio.wait([folding])
        if not staged.is_held:
            staged.close()
        if self._lost_if_failed(folding, round=command.round, attempt=command.attempt):
            raise Refusal(ErrorCode.UNAVAILABLE, "the update could not be folded")
        folding.result()  # raises `CancelledError` if the program stops
        if isinstance(command, AddMasked):
            self._apply(MaskedAdded(round=command.round, attempt=command.attempt, party=command.party))
        else:
            clients = command.clients if isinstance(command, AddSum) else (command.client,)
            self._apply(Folded(round=command.round, attempt=command.attempt, clients=clients, now=time.monotonic()))
        self._metrics.accepted.inc(len(command.clients) if isinstance(command, AddSum) else 1)

    def _lost_if_failed(self, future: "asyncio.Future[None]", *, round: int, attempt: int) -> bool:  # noqa: A002 - as in the events
        """Return whether work on the sums has failed, and if so, tell the machine that they are lost."""
        error = None if future.cancelled() else future.exception()
        if error is not None:
            _log.error("attempt %d of round %d lost its sums", attempt, round, exc_info=error)
            self._apply(SumsLost(round=round, attempt=attempt, message=f"the sums are lost: {error}"))
        return error is not None

    def _keep(self, record: RoundRecord) -> "asyncio.Future[None]":
        """Have a complete record appended to the round log, and tell the machine when it is there."""
        kept = self._writer.perform(lambda: self.store.keep(record))

        def done(future: "asyncio.Future[None]") -> None:
            if future.cancelled():
                return
            error = future.exception()
            if error is None:
                if self._replica is not None:
                    self._replica.begin_waiting()
                self._apply(RecordClosed(record=record))
            else:  # tried again when the next round opens, and before its commit at the latest
                _log.error("cannot write the record of round %d: %s", record.round, error)

        kept.add_done_callback(done)
        return kept

    async def _run_commit(self, command: WriteCheckpoint) -> None:
        attempt = command.attempt
        await asyncio.sleep(command.after_seconds)
        try:
            term = None if self._replica is None else self._replica.term
            record = await self._writer.commit(attempt, term=term)
        except Exception as error:  # noqa: BLE001 - the sums are kept, and the view shows any error
            _log.exception("cannot commit round %d", attempt.round)
            definitive = isinstance(error, AlgorithmError)
            cause = str(error) or type(error).__name__
            message = cause if definitive else f"cannot write the checkpoint of round {attempt.round}: {cause}"
            self._metrics.commits_failed.inc()
            attempt_id = {"round": attempt.round, "attempt": attempt.spec.attempt}
            reason = error.reason if isinstance(error, DisagreementError | StateLostError) else Reason.STRATEGY_FAILED
            self._apply(CommitFailed(**attempt_id, message=message, is_definitive=definitive, reason=reason))
            return
        await self._acknowledged()
        self._writer.end_round()
        self._receiver.end_round()
        if attempt.round == 0:
            assert self.store.tensors is not None
            self._receiver.expect(self.store.tensors)
        self._committed(record)

    def _committed(self, record: RoundRecord) -> None:
        """Count a round that is durable and acknowledged, and begin to accept the next one."""
        metrics = self._metrics
        metrics.committed_round.set(record.round)
        if record.round > 0:
            metrics.rounds.inc()
            metrics.round_seconds.observe(record.duration_seconds)
            metrics.commit_seconds.observe(record.commit_seconds)
        for judgement in record.judgements:
            metrics.judged.labels(judgement.verdict).inc()
        self.transfers.clear()
        self._apply(Committed(record=record))

    async def _await_steps(self, futures: "list[asyncio.Future[Any]]") -> None:
        """Wait for the work that a request started; refuse the request if it fails for lack of disk space or memory."""
        for future in futures:
            try:
                await asyncio.shield(future)
            except (OSError, MemoryError) as error:
                raise Refusal(ErrorCode.STORAGE_FULL, f"nothing was changed, try again: {error!r}") from error
