"""The rules of the round state machine for a secure sum, in which the aggregator learns only the total. Pure.

An attempt has three phases:

1. Open: parties state that they are ready (`offer_ready`). Those that do so in time are the roster.
2. Masking: each party of the roster uploads its masked input (`offer_masked`).
3. Unmasking: the operator brings the seeds of the masks that do not cancel (`unmask`), and the round is committed.
"""

from dataclasses import replace

from fedjob_aggregator._rounds.admission import (
    TaskReference,
    check_participant,
    check_queried,
    check_reference,
    closed_refusal,
    masking_parties,
    require_attempt,
    uncommitted_attempt,
)
from fedjob_aggregator._rounds.closing import abandon, close_if_due, next_phase
from fedjob_aggregator._rounds.events import (
    AddMasked,
    DeadlinePassed,
    Fact,
    MaskedAdded,
    OfferMasked,
    OfferReady,
    SumsLost,
    Unmask,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.parties import announced
from fedjob_aggregator._rounds.state import Attempt, State
from fedjob_aggregator._rounds.transition import Step, continue_with, with_failed
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.settings import MAX_PARTIES
from fedjob_protocol._records.round_states import RoundEvent, RoundState, advance
from fedjob_protocol.aggregator_api import (
    StorageProblem,
)


def offer_ready(state: State, event: OfferReady) -> Step:
    """Count the clients of a party that is ready as having reported."""
    report = event.report
    ready = event.report.ready
    reference = TaskReference(job_uid=report.job_uid, term=report.term, attempt=ready.attempt, boot_id=report.boot_id)
    current = uncommitted_attempt(state, event.round, reference)
    parties = current.parties
    if parties is None:
        raise Refusal(ErrorCode.BAD_REQUEST, f"round {event.round} is not masked")
    check_queried(current)
    is_repeated = parties.ready.get(ready.party) == ready
    if is_repeated:
        return Step(state=state)
    clients = ready.examples.keys()
    for client in clients:
        check_participant(current, client)
    if ready.party in parties.ready or not current.settled.isdisjoint(clients):
        raise Refusal(ErrorCode.ALREADY_REPORTED, f"a client of party {ready.party} has reported or failed already")
    if not current.accepts or len(parties.ready) >= MAX_PARTIES:
        raise closed_refusal(current)
    contributions = announced(ready, current.participants, event.now - current.started, report.reports)
    folded = {**current.folded, **contributions}  # counted as added already, so that the usual rules close the round
    parties = replace(parties, ready={**parties.ready, ready.party: ready})
    return close_if_due(state, replace(current, folded=folded, parties=parties))


def offer_masked(state: State, event: OfferMasked) -> Step:
    """Accept the masked input of a party in the roster, and have it added."""
    current = require_attempt(state, event.round, event.attempt)
    parties = masking_parties(current, event.party)
    clients = parties.ready[event.party].examples.keys()
    upload = {"digest": event.digest, "bytes": event.bytes // len(clients), "transfer_seconds": event.seconds}
    folded = dict(current.folded)
    for client in clients:
        folded[client] = folded[client].model_copy(update=upload)
    parties = replace(parties, offered={**parties.offered, event.party: event.digest})
    add = AddMasked(round=event.round, attempt=event.attempt, party=event.party)
    return continue_with(state, replace(current, folded=folded, parties=parties), add)


def unmask(state: State, event: Unmask) -> Step:
    """Take the seeds of all parties, and have the checkpoint written."""
    request = event.seeds
    if event.round <= state.committed:
        return Step(state=state)
    current = check_reference(state, event.round, request)
    parties = current.parties
    if parties is None or current.state in (RoundState.OPEN, RoundState.MASKING):
        raise Refusal(ErrorCode.ROUND_CONFLICT, f"round {event.round} does not wait for seeds")
    if current.state is not RoundState.UNMASKING:  # the seeds have arrived before, or the attempt is abandoned
        return Step(state=state)
    if request.seeds.keys() != parties.ready.keys():
        raise Refusal(ErrorCode.BAD_REQUEST, "the seeds are not those of the roster's parties")
    parties = replace(parties, seeds=tuple(request.seeds.values()))
    current = replace(current, parties=parties, state=advance(current.state, RoundEvent.UNMASK))
    return continue_with(state, current, WriteCheckpoint(attempt=current))


def secure_fact(state: State, current: Attempt, event: Fact) -> Step:
    """Apply the outcome of a command, or a passed deadline, to an attempt whose roster is fixed."""
    parties = current.parties
    assert parties is not None
    match event:
        case MaskedAdded() if current.state is RoundState.MASKING and event.party in parties.offered:
            parties = replace(parties, added=parties.added | {event.party})
            current = replace(current, parties=parties)
            if len(parties.added) < len(parties.ready):
                return continue_with(state, current)
            return next_phase(state, replace(current, state=advance(current.state, RoundEvent.ALL_MASKED)))
        case SumsLost():
            return drop_out(state, replace(current, storage=StorageProblem(message=event.message, failures=1)))
        case DeadlinePassed():
            message = f"no masked input within {current.spec.deadline_seconds:g} s"
            return drop_out(state, with_failed(current, parties.missing_clients, Reason.DEADLINE_EXCEEDED, message))
        case _:
            return Step(state=state)


def drop_out(state: State, current: Attempt) -> Step:
    """Abandon a secure sum that lacks an input or a seed, without which its masks cannot cancel."""
    return abandon(state, current, RoundEvent.DROP_OUT)
