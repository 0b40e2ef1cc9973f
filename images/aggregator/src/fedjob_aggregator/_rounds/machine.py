"""The rules of rounds as a pure function from an event to the next state and the commands that follow.

`step` is the whole machine, `admit` decides whether an upload may start, and `_records.round_states` has the table of
states. `service` owns the only `State` and performs the commands in order. Times are in the events, since the machine
has no clock: ``now`` is monotonic, in seconds, ``at`` is wall-clock time.

Exactly once: a round is opened only on top of the last committed one, an update gets into the sums only through `Offer`
or `OfferSum` of the open attempt, once per client, and `Committed` advances by one round. Everything else is refused.
A secure sum takes `OfferMasked` instead, once from each party of its roster, and commits only with all of them.
If the algorithm has queries, none of these counts before every participant has answered each query once.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final, assert_never

from fedjob_aggregator._rounds.admission import (
    TaskReference,
    admit,
    admit_answer,
    admit_masked,
    admit_sum,
    check_job,
    check_participant,
    check_plain,
    check_queried,
    check_reference,
    closed_refusal,
    masking_parties,
    open_queries,
    reported_update,
)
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
    Fact,
    Fold,
    Folded,
    Join,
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
    QueriesFailed,
    QueryPosed,
    RecordClosed,
    ReportFailure,
    StartAttempt,
    StartPhase,
    StopUploads,
    SumAdded,
    SumsLost,
    Unmask,
    UploadRefused,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.parties import Parties, announced
from fedjob_aggregator._rounds.queries import Queries, Respondent
from fedjob_aggregator._rounds.state import Attempt, CloseReason, LastRound, State, restored, weight
from fedjob_protocol._codes.errors import INVALID_CONTENT, ErrorCode, Refusal, backoff_seconds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import ReadyWithReports
from fedjob_protocol._privacy.settings import MAX_PARTIES, secure_aggregation
from fedjob_protocol._records.round_states import WITH_ROSTER, RoundEvent, RoundState, advance
from fedjob_protocol.aggregator_api import (
    FailedClient,
    ModelReference,
    RefusedUpdate,
    RoundSpec,
    StorageProblem,
)
from fedjob_protocol.wire import MAX_MESSAGE

__all__ = [
    "FIRST_RETRY_SECONDS",
    "KEPT_REFUSALS",
    "LAST_RETRY_SECONDS",
    "AddMasked",
    "AddSum",
    "Attempt",
    "Claim",
    "CloseReason",
    "Command",
    "CommitFailed",
    "Committed",
    "DeadlinePassed",
    "Evaluate",
    "Event",
    "Fact",
    "Fold",
    "Folded",
    "KeepRecord",
    "LastRound",
    "MaskedAdded",
    "Offer",
    "OfferMasked",
    "OfferReady",
    "OfferSum",
    "Offered",
    "Open",
    "RecordClosed",
    "ReportFailure",
    "StartAttempt",
    "StartPhase",
    "State",
    "Step",
    "StopUploads",
    "SumAdded",
    "SumsLost",
    "TaskReference",
    "Unmask",
    "UploadRefused",
    "WriteCheckpoint",
    "admit",
    "admit_masked",
    "admit_sum",
    "check_base",
    "restored",
    "step",
    "weight",
]

KEPT_REFUSALS: Final = 100
"""Refused uploads that an attempt remembers."""
FIRST_RETRY_SECONDS: Final = 0.25
LAST_RETRY_SECONDS: Final = 10.0
"""Delay before a failed checkpoint is written again: doubled from the first to the last."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Result of an event."""

    state: State
    commands: tuple[Command, ...] = ()


def step(state: State, event: Event) -> Step:  # noqa: C901, PLR0912 - one case per event
    """Return the state after an event and the commands that follow.

    Raises:
        Refusal: A request is refused; the state does not change.
    """
    match event:
        case Claim():
            return _claim(state, event)
        case Open():
            return _open(state, event)
        case Evaluate():
            return _evaluate(state, event)
        case ReportFailure():
            return _report_failure(state, event)
        case Offer():
            return _offer(state, event)
        case OfferSum():
            return _offer_sum(state, event)
        case OfferReady():
            return _offer_ready(state, event)
        case OfferMasked():
            return _offer_masked(state, event)
        case Unmask():
            return _unmask(state, event)
        case Join():
            return _join(state, event)
        case OfferAnswer():
            return _offer_answer(state, event)
        case QueryPosed() | QueriesFailed():
            return _asked(state, event)
        case Committed():
            return _committed(state, event)
        case RecordClosed():
            return _record_closed(state, event)
        case Folded() | SumAdded() | MaskedAdded() | SumsLost() | UploadRefused() | DeadlinePassed() | CommitFailed():
            return _fact(state, event)
        case _:
            assert_never(event)


# Requests of the operator


def _claim(state: State, event: Claim) -> Step:
    if state.job_uid not in {None, event.job_uid}:
        raise Refusal(ErrorCode.WRONG_JOB, f"this folder belongs to job {state.job_uid}, not to {event.job_uid}")
    if event.term < state.term:
        raise Refusal(ErrorCode.STALE_TERM, f"term {event.term} is outdated: the current term is {state.term}")
    return Step(state=replace(state, job_uid=event.job_uid, term=event.term))


def _open(state: State, event: Open) -> Step:
    if event.round <= state.committed:
        return Step(state=state)  # the answer has the committed record
    if event.round != state.committed + 1:
        raise Refusal(
            ErrorCode.WRONG_ROUND,
            f"round {event.round} cannot be opened: round {state.committed} is the last committed one here",
        )
    if event.round == 0 and len(event.spec.participants) != 1:
        raise Refusal(ErrorCode.BAD_REQUEST, "round 0 is the upload of the initial model by exactly one participant")
    check_base(state, event.spec.base)
    current = state.current
    if current is not None:
        if event.spec.attempt < current.spec.attempt:
            raise Refusal(
                ErrorCode.STALE_ATTEMPT,
                f"attempt {event.spec.attempt} is over: the current one is {current.spec.attempt}",
            )
        if event.spec.attempt == current.spec.attempt:
            return _open_again(state, current, event.spec)
        if current.state is RoundState.COMMITTING:
            raise Refusal(
                ErrorCode.ROUND_CONFLICT,
                f"round {event.round} is being committed as attempt {current.spec.attempt}; wait for it",
            )
        advance(current.state, RoundEvent.REOPEN)
    elif state.last is not None and state.last.state is RoundState.COMMITTED:
        # The request is handled again once the record of the last round is closed.
        return Step(state=state, commands=(_give_up_evaluation(state.last),))
    secure = secure_aggregation(event.spec.privacy) if event.round else None
    attempt = Attempt(
        round=event.round,
        spec=event.spec,
        participants={participant.client: participant for participant in event.spec.participants},
        state=RoundState.OPEN,
        started=event.now,
        started_at=event.at,
        sum_rule=event.sum_rule,
        parties=Parties(least=secure.min_parties) if secure else None,
        queries=Queries() if event.has_queries else None,
    )
    commands = (StopUploads(detail="a new attempt was opened"), StartAttempt(attempt=attempt))
    return Step(state=replace(state, current=attempt), commands=commands)


def check_base(state: State, base: ModelReference | None) -> None:
    """Accept only the last committed model or the best one as the base of a round.

    Raises:
        Refusal: ``wrong-base``.
    """
    last = state.last
    expected = None if last is None else ModelReference(round=last.record.round, digest=last.record.digest)
    if base != expected and (base is None or base != state.best):
        given, wanted = (f"round {each.round} with {each.digest}" if each else "no model" for each in (base, expected))
        raise Refusal(ErrorCode.WRONG_BASE, f"the base is {given}, but the last committed model is {wanted}")


def _open_again(state: State, current: Attempt, spec: RoundSpec) -> Step:
    """Accept the same request again; in a higher term it takes the attempt over with everything folded so far."""
    if spec.model_copy(update={"term": current.spec.term}) != current.spec:
        raise Refusal(
            ErrorCode.ROUND_CONFLICT,
            f"attempt {spec.attempt} of round {current.round} is open with other settings; use a higher attempt",
        )
    return Step(state=replace(state, current=replace(current, spec=spec)))


def _evaluate(state: State, event: Evaluate) -> Step:
    last = state.last
    if last is None or event.round > last.record.round:
        raise Refusal(ErrorCode.WRONG_ROUND, f"round {event.round} is not committed")
    if event.round < last.record.round:
        raise Refusal(ErrorCode.ROUND_CONFLICT, f"the record of round {event.round} is closed")
    evaluation, record = event.evaluation, last.record
    if evaluation.digest != record.digest:
        raise Refusal(
            ErrorCode.WRONG_BASE, f"{evaluation.digest} was evaluated, but round {event.round} has {record.digest}"
        )
    evaluated = record.model_copy(
        update={
            "metrics": dict(evaluation.metrics),
            "evaluation_examples": evaluation.examples,
            "evaluation_problem": evaluation.problem,
            "best": evaluation.best,
            "client_evaluations": list(evaluation.clients),
            "spread": dict(evaluation.spread),
            "sums": evaluation.sums,
        }
    )
    if last.is_complete:
        if evaluated != record:
            raise Refusal(
                ErrorCode.ROUND_CONFLICT, f"the record of round {event.round} is closed with another evaluation"
            )
        return Step(state=state)
    return Step(state=state, commands=(KeepRecord(record=evaluated),))


def _give_up_evaluation(last: LastRound) -> KeepRecord:
    record = last.record
    if record.expects_evaluation:
        record = record.model_copy(update={"evaluation_problem": "no evaluation arrived before the next round opened"})
    return KeepRecord(record=record)


# Requests of the clients


def _offered_to(state: State, event: Offered) -> Attempt:
    current = state.current
    if current is None or (current.round, current.spec.attempt) != (event.round, event.attempt):
        raise Refusal(ErrorCode.ROUND_CLOSED, f"attempt {event.attempt} of round {event.round} is over")
    return current


def _offer(state: State, event: Offer) -> Step:
    current, client = _offered_to(state, event), event.update.client
    check_plain(current)
    if not current.accepts or client in current.failed:
        raise closed_refusal(current)
    if reported_update(current, client) is not None:
        raise Refusal(ErrorCode.ALREADY_REPORTED, f"client {client} reported in this attempt already")
    offered = replace(current, folding={**current.folding, client: event.update})
    added = weight(offered.spec, event.update.examples)
    fold = Fold(round=event.round, attempt=event.attempt, client=client, weight=added)
    return Step(state=replace(state, current=offered), commands=(fold,))


def _offer_sum(state: State, event: OfferSum) -> Step:
    """Take all updates of a partial sum; none if one of its clients is settled, since it cannot be taken out."""
    current, updates = _offered_to(state, event), {update.client: update for update in event.updates}
    check_plain(current)
    if not current.accepts:
        raise closed_refusal(current)
    if len(updates) < len(event.updates):
        raise Refusal(ErrorCode.BAD_REQUEST, "a client is in the partial sum twice")
    for client in updates:
        check_participant(current, client)
    if not current.settled.isdisjoint(updates):
        return Step(state=state)
    total = sum(weight(current.spec, update.examples) for update in event.updates)
    add = AddSum(round=event.round, attempt=event.attempt, clients=tuple(updates), weight=total)
    offered = replace(current, folding={**current.folding, **updates})
    return Step(state=replace(state, current=offered), commands=(add,))


def _report_failure(state: State, event: ReportFailure) -> Step:
    report = event.report
    check_job(state, report.job_uid)
    if event.round <= state.committed:
        raise Refusal(ErrorCode.ROUND_CLOSED, f"round {event.round} is committed")
    current = check_reference(state, event.round, event.client, report)
    if current.state in WITH_ROSTER and event.client in current.folded:
        return _drop_out(state, _with_failed(current, [event.client], report.reason, report.message))
    if not current.accepts or reported_update(current, event.client) is not None or event.client in current.failed:
        return Step(state=state)
    return _close_if_due(state, _with_failed(current, [event.client], report.reason, report.message))


# Queries


def _join(state: State, event: Join) -> Step:
    sender, ready, clients = event.sender, event.joining.ready, frozenset(event.joining.clients)
    current, queries = open_queries(state, sender)
    if (known := queries.parties.get(sender.party)) is not None:
        if known.session == sender.session:
            return Step(state=state)
        if queries.number or queries.is_computing:  # its rows may be others now, and its key is
            return _abandon(state, replace(current, queries=replace(queries, restarted=sender.party)))
    others = {party: each for party, each in queries.parties.items() if party != sender.party}
    is_own = clients == {client for client in sender.clients if client in current.participants}
    if not is_own or any(not clients.isdisjoint(each.clients) for each in others.values()):
        raise Refusal(ErrorCode.BAD_REQUEST, f"party {sender.party} must join with all its participants, and no others")
    is_stated = ready is not None and (ready.party, frozenset(ready.examples)) == (sender.party, clients)
    if not (is_stated if current.parties else ready is None):
        raise Refusal(ErrorCode.BAD_REQUEST, "a party joins with its own signed key if, and only if, the job has masks")
    parties = {**others, sender.party: Respondent(clients=clients, session=sender.session, ready=ready)}
    queries = replace(queries, parties=parties, answered=queries.answered | {sender.party})
    is_complete = sum(len(each.clients) for each in parties.values()) == len(current.participants)
    return _ask_if(state, current, queries, is_complete=is_complete)


def _offer_answer(state: State, event: OfferAnswer) -> Step:
    if admit_answer(state, event.sender, event.number) is None:
        return Step(state=state)
    current, queries = open_queries(state, event.sender)
    queries = replace(queries, answered=queries.answered | {event.sender.party})
    following = _ask_if(state, current, queries, is_complete=len(queries.answered) == len(queries.parties))
    add = AddAnswer(round=current.round, attempt=current.spec.attempt)
    return replace(following, commands=(add, *following.commands))


def _ask_if(state: State, current: Attempt, queries: Queries, *, is_complete: bool) -> Step:
    state = replace(state, current=replace(current, queries=replace(queries, is_computing=is_complete)))
    if not is_complete:
        return Step(state=state)
    roster = None if queries.number else queries.roster or None
    ask = NextQuery(round=current.round, attempt=current.spec.attempt, number=queries.number + 1, roster=roster)
    return Step(state=state, commands=(ask,))


def _asked(state: State, event: QueryPosed | QueriesFailed) -> Step:
    current = state.current
    if current is None or (current.round, current.spec.attempt) != (event.round, event.attempt):
        return Step(state=state)
    if current.state is not RoundState.OPEN or current.queries is None:
        return Step(state=state)
    if isinstance(event, QueriesFailed):
        message = event.message[:MAX_MESSAGE]
        return _abandon(state, _with_failed(current, current.participants, Reason.STRATEGY_FAILED, message))
    queries = Queries(parties=current.queries.parties, number=current.queries.number + 1, values=event.values)
    return Step(state=replace(state, current=replace(current, queries=queries)))


def _end_queries_if_due(state: State, current: Attempt, queries: Queries) -> Step:
    """Every query needs every client. Those that only wait for another one have not failed."""
    if current.closing is CloseReason.DEADLINE:
        within, waiting = f"within the round's {current.spec.deadline_seconds:g} s", queries.waiting_clients
        if queries.is_computing:
            message, waiting = f"the aggregator has not computed query {queries.number + 1} {within}", set()
        else:
            message = f"no answer to query {queries.number} {within}" if queries.number else f"not ready {within}"
        current = _with_failed(current, current.participants.keys() - waiting, Reason.DEADLINE_EXCEEDED, message)
    return _abandon(state, current) if current.failed else Step(state=replace(state, current=current))


# Secure sums


def _offer_ready(state: State, event: OfferReady) -> Step:
    report, ready = event.report, event.report.ready
    check_job(state, report.job_uid)
    if event.round <= state.committed:
        raise Refusal(ErrorCode.ROUND_CLOSED, f"round {event.round} is committed")
    reference = TaskReference(job_uid=report.job_uid, term=report.term, attempt=ready.attempt, boot_id=report.boot_id)
    current = check_reference(state, event.round, None, reference)
    if (parties := current.parties) is None:
        raise Refusal(ErrorCode.BAD_REQUEST, f"round {event.round} is not masked")
    check_queried(current)
    if parties.ready.get(ready.party) == ready:
        return Step(state=state)
    for client in ready.examples:
        check_participant(current, client)
    if ready.party in parties.ready or not current.settled.isdisjoint(ready.examples):
        raise Refusal(ErrorCode.ALREADY_REPORTED, f"a client of party {ready.party} has reported or failed already")
    if not current.accepts or len(parties.ready) >= MAX_PARTIES:
        raise closed_refusal(current)
    reports = report.reports if isinstance(report, ReadyWithReports) else None
    folded = {**current.folded, **announced(ready, current.participants, event.now - current.started, reports)}
    parties = replace(parties, ready={**parties.ready, ready.party: ready})
    return _close_if_due(state, replace(current, folded=folded, parties=parties))


def _fix_roster(state: State, current: Attempt, parties: Parties) -> Step:
    if parties.covering < parties.least:
        found = f"{parties.covering} parties with examples are ready, but minParties is {parties.least}"
        message = f"{found}; a host counts once: select more clients, or lower clientsPerPod"
        return _abandon(state, _with_failed(current, current.folded, Reason.QUORUM_LOST, message))
    return _next_phase(state, replace(current, state=advance(current.state, RoundEvent.FIX_ROSTER)))


def _next_phase(state: State, current: Attempt) -> Step:
    return Step(state=replace(state, current=current), commands=(StartPhase(attempt=current),))


def _offer_masked(state: State, event: OfferMasked) -> Step:
    current = _offered_to(state, event)
    parties = masking_parties(current, event.party)
    clients = parties.ready[event.party].examples
    upload = {"digest": event.digest, "bytes": event.bytes // len(clients)}
    folded = {**current.folded, **{client: current.folded[client].model_copy(update=upload) for client in clients}}
    parties = replace(parties, offered={**parties.offered, event.party: event.digest})
    add = AddMasked(round=event.round, attempt=event.attempt, party=event.party)
    return Step(state=replace(state, current=replace(current, folded=folded, parties=parties)), commands=(add,))


def _unmask(state: State, event: Unmask) -> Step:
    given = event.seeds
    if event.round <= state.committed:
        return Step(state=state)
    reference = TaskReference(job_uid=given.job_uid, term=given.term, attempt=given.attempt, boot_id=given.boot_id)
    current = check_reference(state, event.round, None, reference)
    if (parties := current.parties) is None or current.state in (RoundState.OPEN, RoundState.MASKING):
        raise Refusal(ErrorCode.ROUND_CONFLICT, f"round {event.round} does not wait for seeds")
    if current.state is not RoundState.UNMASKING:
        return Step(state=state)
    if given.seeds.keys() != parties.ready.keys():
        raise Refusal(ErrorCode.BAD_REQUEST, "the seeds are not those of the roster's parties")
    parties = replace(parties, seeds=tuple(given.seeds.values()))
    current = replace(current, parties=parties, state=advance(current.state, RoundEvent.UNMASK))
    return Step(state=replace(state, current=current), commands=(WriteCheckpoint(attempt=current),))


def _secure_fact(state: State, current: Attempt, event: Fact) -> Step:
    parties = current.parties
    assert parties is not None
    match event:
        case MaskedAdded() if current.state is RoundState.MASKING and event.party in parties.offered:
            parties = replace(parties, added=parties.added | {event.party})
            current = replace(current, parties=parties)
            if len(parties.added) < len(parties.ready):
                return Step(state=replace(state, current=current))
            return _next_phase(state, replace(current, state=advance(current.state, RoundEvent.ALL_MASKED)))
        case SumsLost():
            return _drop_out(state, replace(current, storage=StorageProblem(message=event.message, failures=1)))
        case DeadlinePassed():
            message = f"no masked input within {current.spec.deadline_seconds:g} s"
            return _drop_out(state, _with_failed(current, parties.missing_clients, Reason.DEADLINE_EXCEEDED, message))
        case _:
            return Step(state=state)


def _drop_out(state: State, current: Attempt) -> Step:
    return _abandon(state, current, RoundEvent.DROP_OUT)


# Facts


def _fact(state: State, event: Fact) -> Step:
    current = state.current
    attempt = event.refused.attempt if isinstance(event, UploadRefused) else event.attempt
    if current is None or (current.round, current.spec.attempt) != (event.round, attempt):
        return Step(state=state)
    if isinstance(event, CommitFailed):
        return _commit_failed(state, current, event)
    if current.state in WITH_ROSTER:
        return _secure_fact(state, current, event)
    if current.state is not RoundState.OPEN or isinstance(event, MaskedAdded):
        return Step(state=state)
    match event:
        case Folded():
            return _close_if_due(state, _with_folded(current, [event.client], event.now))
        case SumAdded():
            return _close_if_due(state, _with_folded(current, event.clients, event.now))
        case SumsLost():
            problem = StorageProblem(message=event.message, failures=1)
            return _abandon(state, replace(current, storage=problem, folding={}))
        case UploadRefused():
            return _close_if_due(state, _with_refused(current, event.refused))
        case DeadlinePassed():
            return _close_if_due(state, replace(current, closing=CloseReason.DEADLINE))
        case _:
            assert_never(event)


def _with_folded(current: Attempt, clients: Iterable[int], now: float) -> Attempt:
    folding, received = dict(current.folding), {"received_seconds": now - current.started}
    folded = {client: folding.pop(client).model_copy(update=received) for client in clients}
    return replace(current, folding=folding, folded={**current.folded, **folded})


def _with_refused(current: Attempt, refused: RefusedUpdate) -> Attempt:
    """Record a refused upload; mark its client as failed if sending the same bytes again would not help."""
    current = replace(current, refused=(*current.refused, refused)[-KEPT_REFUSALS:])
    client = refused.client
    counts = client in current.participants and reported_update(current, client) is None
    if not counts or refused.code not in INVALID_CONTENT:
        return current
    reason = Reason.NON_FINITE_UPDATE if refused.code == ErrorCode.NON_FINITE else Reason.UPDATE_REFUSED
    return _with_failed(current, [client], reason, f"{refused.code}: {refused.detail}"[:MAX_MESSAGE])


def _with_failed(current: Attempt, clients: Iterable[int], reason: str, message: str) -> Attempt:
    """Mark clients as failed; an earlier reason stays."""
    failed = {client: FailedClient(client=client, reason=reason, message=message) for client in clients}
    return replace(current, failed={**failed, **current.failed})


def _close_if_due(state: State, current: Attempt) -> Step:
    """Close the round if it is time; wait for folds in progress, so that every accepted update counts."""
    if current.queries is not None and not current.queries.have_ended:
        return _end_queries_if_due(state, current, current.queries)
    if not current.folding:
        if len(current.folded) >= current.spec.clients_per_round:
            return _close(state, replace(current, closing=CloseReason.CLIENTS_PER_ROUND))
        if all(client in current.folded or client in current.failed for client in current.participants):
            return _close(state, replace(current, closing=CloseReason.ALL_REPORTED))
        if current.closing is CloseReason.DEADLINE:
            message = f"no verified update within {current.spec.deadline_seconds:g} s"
            missing = [client for client in current.participants if client not in current.folded]
            return _close(state, _with_failed(current, missing, Reason.DEADLINE_EXCEEDED, message))
    return Step(state=replace(state, current=current))


def _close(state: State, current: Attempt) -> Step:
    if len(current.folded) < current.spec.min_reports:
        return _abandon(state, current)
    if current.round > 0 and not any(weight(current.spec, update.examples) for update in current.folded.values()):
        message = f"{ErrorCode.BAD_EXAMPLES}: all updates together have 0 examples, so they have no mean"
        return _abandon(state, _with_failed(current, current.folded, Reason.UPDATE_REFUSED, message))
    if current.parties is not None:
        return _fix_roster(state, current, current.parties)
    current = replace(current, state=advance(current.state, RoundEvent.CLOSE))
    commands: tuple[Command, ...] = (StopUploads(detail="the round is closed"), WriteCheckpoint(attempt=current))
    return Step(state=replace(state, current=current), commands=commands)


def _abandon(state: State, current: Attempt, event: RoundEvent = RoundEvent.GIVE_UP) -> Step:
    ended = replace(current, state=advance(current.state, event))
    return Step(state=replace(state, current=ended), commands=(StopUploads(detail="the attempt is abandoned"),))


def _commit_failed(state: State, current: Attempt, event: CommitFailed) -> Step:
    if event.is_definitive:  # other participants may do better
        current = _with_failed(current, current.folded, event.reason, event.message[:MAX_MESSAGE])
        current = replace(current, state=advance(current.state, RoundEvent.CANNOT_COMMIT))
        return Step(state=replace(state, current=current))
    failures = 1 if current.storage is None else current.storage.failures + 1
    current = replace(
        current,
        state=advance(current.state, RoundEvent.COMMIT_FAILED),
        storage=StorageProblem(message=event.message, failures=failures),
    )
    wait = backoff_seconds(failures, FIRST_RETRY_SECONDS, LAST_RETRY_SECONDS)
    return Step(state=replace(state, current=current), commands=(WriteCheckpoint(attempt=current, after_seconds=wait),))


def _committed(state: State, event: Committed) -> Step:
    record, current = event.record, state.current
    assert record.round == state.committed + 1  # compare-and-set
    assert current is None or current.round == record.round  # None: a round of an earlier leader, which was copied here
    committed = RoundState.COMMITTED if current is None else advance(current.state, RoundEvent.COMMITTED)
    last = LastRound(record=record, state=committed)
    commands = () if record.expects_evaluation else (KeepRecord(record=record),)
    return Step(state=replace(state, last=last, current=None), commands=commands)


def _record_closed(state: State, event: RecordClosed) -> Step:
    if state.last is None or state.last.record.round != event.record.round:
        return Step(state=state)
    record = event.record
    last = LastRound(record=record, state=advance(state.last.state, RoundEvent.EVALUATED))
    best = ModelReference(round=record.round, digest=record.digest) if record.best else state.best
    return Step(state=replace(state, last=last, best=best))
