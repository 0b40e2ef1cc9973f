"""The rules of rounds as a pure function from an event to the next state and the commands that follow.

The aggregator's service owns the only `State`. It calls `step` for each request and each finished piece of work, and
performs the commands in order. Times are in the events, since the machine has no clock: ``now`` is monotonic, in
seconds, and ``at`` is wall-clock time.

Exactly once: a round is opened only on top of the last committed one, an update gets into the sums only through `Offer`
or `OfferSum` of the open attempt, once per client, and `Committed` advances by one round. Everything else is refused.
A new attempt empties the sums, unless it inherits all their updates. A secure sum takes `OfferMasked` instead, once
from each of its parties, and commits only with all of them. If the algorithm has queries, none of these counts before
every participant has answered each query once.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final, assert_never

from fedjob_aggregator._rounds.admission import (
    check_participant,
    check_plain,
    closed_refusal,
    find_attempt,
    reported_update,
    require_attempt,
    uncommitted_attempt,
)
from fedjob_aggregator._rounds.closing import abandon, close_if_due
from fedjob_aggregator._rounds.events import (
    AddSum,
    Claim,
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
    Offer,
    OfferAnswer,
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
    SumsLost,
    Unmask,
    UploadRefused,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.inheriting import inheriting
from fedjob_aggregator._rounds.parties import Parties
from fedjob_aggregator._rounds.queries import Queries
from fedjob_aggregator._rounds.query_rules import join, offer_answer, query_computed
from fedjob_aggregator._rounds.secure_rules import drop_out, offer_masked, offer_ready, secure_fact, unmask
from fedjob_aggregator._rounds.state import Attempt, CloseReason, LastRound, State, weight
from fedjob_aggregator._rounds.transition import Step, continue_with, with_failed
from fedjob_protocol._codes.errors import INVALID_CONTENT, ErrorCode, Refusal, backoff_seconds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._records.round_states import WITH_ROSTER, RoundEvent, RoundState, advance
from fedjob_protocol.aggregator_api import (
    ModelReference,
    RefusedUpdate,
    RoundSpec,
    StorageProblem,
)
from fedjob_protocol.wire import MAX_MESSAGE

KEPT_REFUSALS: Final = 100
"""Refused uploads that an attempt remembers."""
FIRST_RETRY_SECONDS: Final = 0.25
LAST_RETRY_SECONDS: Final = 10.0
"""Delay before a failed checkpoint is written again: doubled from the first to the last."""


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
            return offer_ready(state, event)
        case OfferMasked():
            return offer_masked(state, event)
        case Unmask():
            return unmask(state, event)
        case Join():
            return join(state, event)
        case OfferAnswer():
            return offer_answer(state, event)
        case QueryPosed() | QueriesFailed():
            return query_computed(state, event)
        case Committed():
            return _committed(state, event)
        case RecordClosed():
            return _record_closed(state, event)
        case Folded() | MaskedAdded() | SumsLost() | UploadRefused() | DeadlinePassed() | CommitFailed():
            return _fact(state, event)
        case _:
            assert_never(event)


# Requests of the operator


def _claim(state: State, event: Claim) -> Step:
    """Bind the aggregator to a job and an operator's term; refuse other jobs and older terms."""
    if state.job_uid not in {None, event.job_uid}:
        raise Refusal(ErrorCode.WRONG_JOB, f"this folder belongs to job {state.job_uid}, not to {event.job_uid}")
    if event.term < state.term:
        raise Refusal(ErrorCode.STALE_TERM, f"term {event.term} is outdated: the current term is {state.term}")
    return Step(state=replace(state, job_uid=event.job_uid, term=event.term))


def _open(state: State, event: Open) -> Step:
    """Open an attempt at the next round, in place of an earlier attempt. Repeating the request is harmless."""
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
        advance(current.state, RoundEvent.REOPEN)  # raises if the table of states has no such transition
    elif state.last is not None and state.last.state is RoundState.COMMITTED and not event.spec.is_held:
        # The request is handled again once the record of the last round is closed.
        return Step(state=state, commands=(_give_up_evaluation(state.last),))
    secure = secure_aggregation(event.spec.privacy) if event.round > 0 else None  # the initial model has no masks
    attempt = Attempt(
        round=event.round,
        spec=event.spec,
        participants={participant.client: participant for participant in event.spec.participants},
        state=RoundState.OPEN,
        started=event.now,
        started_at=event.at,
        download_seconds=event.download_seconds if current is None else current.download_seconds,
        sum_rule=event.sum_rule,
        parties=Parties(least=secure.min_parties) if secure else None,
        queries=Queries() if event.has_queries else None,
    )
    stop = StopUploads(detail="a new attempt was opened")
    if current is not None and (heir := inheriting(attempt, current)):
        closed = close_if_due(state, heir)
        return replace(closed, commands=(stop, StartPhase(attempt=heir), *closed.commands))
    return continue_with(state, attempt, stop, StartAttempt(attempt=attempt))


def check_base(state: State, base: ModelReference | None) -> None:
    """Accept only the last committed model or the best one as the base of a round.

    Raises:
        Refusal: ``wrong-base``.
    """
    last = state.last
    expected = None if last is None else ModelReference(round=last.record.round, digest=last.record.digest)
    is_best = base is not None and base == state.best
    if base != expected and not is_best:
        detail = f"the base is {_model_in_words(base)}, but the last committed model is {_model_in_words(expected)}"
        raise Refusal(ErrorCode.WRONG_BASE, detail)


def _model_in_words(model: ModelReference | None) -> str:
    return f"round {model.round} with {model.digest}" if model else "no model"


def _open_again(state: State, current: Attempt, spec: RoundSpec) -> Step:
    """Accept the same request again, which may release the attempt. A higher term takes it over with all updates."""
    was_held = current.spec.is_held
    # A new operator knows no labels of a client that is away, and the name of the work serves only the next attempt.
    kept = {"participants": current.spec.participants, "work": current.spec.work}
    has_same_clients = [participant.client for participant in spec.participants] == list(current.participants)
    comparable = spec.model_copy(update={**kept, "term": current.spec.term, "is_held": was_held})
    if not has_same_clients or comparable != current.spec:
        raise Refusal(
            ErrorCode.ROUND_CONFLICT,
            f"attempt {spec.attempt} of round {current.round} is open with other settings; use a higher attempt",
        )
    is_held = was_held and spec.is_held  # a late copy of the first request must not undo the release
    current = replace(current, spec=spec.model_copy(update={**kept, "is_held": is_held}))
    if was_held and current.state is RoundState.OPEN:
        return close_if_due(state, current)
    return continue_with(state, current)


def _evaluate(state: State, event: Evaluate) -> Step:
    """Complete the record of the last round with its metrics."""
    last = state.last
    if last is None or event.round > last.record.round:
        raise Refusal(ErrorCode.WRONG_ROUND, f"round {event.round} is not committed")
    if event.round < last.record.round:
        raise Refusal(ErrorCode.ROUND_CONFLICT, f"the record of round {event.round} is closed")
    evaluation = event.evaluation
    record = last.record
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
            "basis": evaluation.basis,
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
    """Return the command that closes the last round's record without waiting for its metrics."""
    record = last.record
    if record.expects_evaluation:
        record = record.model_copy(update={"evaluation_problem": "no evaluation arrived before the next round opened"})
    return KeepRecord(record=record)


# Requests of the clients


def _offer(state: State, event: Offer) -> Step:
    """Accept a verified update, and have it folded."""
    current = require_attempt(state, event.round, event.attempt)
    client = event.update.client
    check_plain(current)
    if not current.accepts or client in current.failed:
        raise closed_refusal(current)
    if reported_update(current, client) is not None:
        raise Refusal(ErrorCode.ALREADY_REPORTED, f"client {client} reported in this attempt already")
    offered = replace(current, folding={**current.folding, client: event.update})
    update_weight = weight(offered.spec, event.update.examples)
    fold = Fold(round=event.round, attempt=event.attempt, client=client, weight=update_weight)
    return continue_with(state, offered, fold)


def _offer_sum(state: State, event: OfferSum) -> Step:
    """Take all updates of a partial sum; none if one of its clients is settled, since it cannot be taken out."""
    current = require_attempt(state, event.round, event.attempt)
    updates = {update.client: update for update in event.updates}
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
    return continue_with(state, offered, add)


def _report_failure(state: State, event: ReportFailure) -> Step:
    """Count a client as failed, unless its update counts already. A party of a fixed roster ends the attempt."""
    report = event.report
    current = uncommitted_attempt(state, event.round, report)
    check_participant(current, event.client)
    is_in_roster = current.state in WITH_ROSTER and event.client in current.folded
    if is_in_roster:
        return drop_out(state, with_failed(current, [event.client], report.reason, report.message))
    is_settled = reported_update(current, event.client) is not None or event.client in current.failed
    if is_settled or not current.accepts:
        return Step(state=state)
    return close_if_due(state, with_failed(current, [event.client], report.reason, report.message))


# Facts


def _fact(state: State, event: Fact) -> Step:
    """Apply the outcome of a command, or a passed deadline; ignore those of earlier attempts."""
    attempt = event.refused.attempt if isinstance(event, UploadRefused) else event.attempt
    current = find_attempt(state, event.round, attempt)
    if current is None:
        return Step(state=state)
    if isinstance(event, CommitFailed):
        return _commit_failed(state, current, event)
    if current.state in WITH_ROSTER:
        return secure_fact(state, current, event)
    if current.state is not RoundState.OPEN or isinstance(event, MaskedAdded):
        return Step(state=state)
    match event:
        case Folded():
            return close_if_due(state, _with_folded(current, event.clients, event.now))
        case SumsLost():
            problem = StorageProblem(message=event.message, failures=1)
            return abandon(state, replace(current, storage=problem, folding={}))
        case UploadRefused():
            return close_if_due(state, _with_refused(current, event.refused))
        case DeadlinePassed():
            return close_if_due(state, replace(current, closing=CloseReason.DEADLINE))
        case _:
            assert_never(event)


def _with_folded(current: Attempt, clients: Iterable[int], now: float) -> Attempt:
    folding = dict(current.folding)
    received = {"received_seconds": now - current.started}
    folded = {client: folding.pop(client).model_copy(update=received) for client in clients}
    return replace(current, folding=folding, folded={**current.folded, **folded})


def _with_refused(current: Attempt, refused: RefusedUpdate) -> Attempt:
    """Record a refused upload; mark its client as failed if sending the same bytes again would not help."""
    current = replace(current, refused=(*current.refused, refused)[-KEPT_REFUSALS:])
    client = refused.client
    is_awaited = client in current.participants and reported_update(current, client) is None
    if not is_awaited or refused.code not in INVALID_CONTENT:
        return current
    reason = Reason.NON_FINITE_UPDATE if refused.code == ErrorCode.NON_FINITE else Reason.UPDATE_REFUSED
    return with_failed(current, [client], reason, f"{refused.code}: {refused.detail}"[:MAX_MESSAGE])


def _commit_failed(state: State, current: Attempt, event: CommitFailed) -> Step:
    """Retry after a failure of the storage; end the attempt after one of the strategy."""
    if event.is_definitive:  # other participants may do better
        current = with_failed(current, current.folded, event.reason, event.message[:MAX_MESSAGE])
        current = replace(current, state=advance(current.state, RoundEvent.CANNOT_COMMIT))
        return continue_with(state, current)
    failures = 1 if current.storage is None else current.storage.failures + 1
    current = replace(
        current,
        state=advance(current.state, RoundEvent.COMMIT_FAILED),
        storage=StorageProblem(message=event.message, failures=failures),
    )
    wait = backoff_seconds(failures, FIRST_RETRY_SECONDS, LAST_RETRY_SECONDS)
    return continue_with(state, current, WriteCheckpoint(attempt=current, after_seconds=wait))


def _committed(state: State, event: Committed) -> Step:
    record = event.record
    current = state.current
    assert record.round == state.committed + 1  # no round is skipped, or committed twice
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
