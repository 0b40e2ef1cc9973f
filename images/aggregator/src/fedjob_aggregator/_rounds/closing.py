"""Decide when an attempt at a round takes no more updates, and what follows. Pure.

The state machine calls `close_if_due` whenever an update is folded into the sums, a client fails, or the deadline
passes. An attempt closes with ``clientsPerRound`` updates, when no participant is outstanding, or at its deadline. With
``minReports`` updates it is committed, and otherwise abandoned. A secure sum closes on the statements that its parties
are ready: these become its roster, and the masked uploads follow. A held attempt closes only once it is released.

While queries go on, the loss of any client ends the attempt.
"""

from dataclasses import replace

from fedjob_aggregator._rounds.events import (
    Command,
    StartPhase,
    StopUploads,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.parties import Parties
from fedjob_aggregator._rounds.queries import Queries
from fedjob_aggregator._rounds.state import Attempt, CloseReason, State, weight
from fedjob_aggregator._rounds.transition import Step, continue_with, with_failed
from fedjob_protocol._codes.errors import ErrorCode, shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundEvent, advance


def close_if_due(state: State, current: Attempt) -> Step:
    """Close the round if it is time; wait for folds in progress, so that every accepted update counts."""
    if current.spec.is_held:
        return continue_with(state, current)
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
            return _close(state, with_failed(current, missing, Reason.DEADLINE_EXCEEDED, message))
    return continue_with(state, current)


def _close(state: State, current: Attempt) -> Step:
    """Commit an attempt that takes no more reports, or fix its roster; abandon it if it has too few."""
    if len(current.folded) < current.spec.min_reports:
        return abandon(state, current)
    has_weight = any(weight(current.spec, update.examples) for update in current.folded.values())
    if current.round > 0 and not has_weight:  # round 0 uploads the initial model, and takes no mean
        message = f"{ErrorCode.BAD_EXAMPLES}: all updates together have 0 examples, so they have no mean"
        return abandon(state, with_failed(current, current.folded, Reason.UPDATE_REFUSED, message))
    if current.parties is not None:  # a secure sum
        return _fix_roster(state, current, current.parties)
    current = replace(current, state=advance(current.state, RoundEvent.CLOSE))
    commands: tuple[Command, ...] = (StopUploads(detail="the round is closed"), WriteCheckpoint(attempt=current))
    return continue_with(state, current, *commands)


def _fix_roster(state: State, current: Attempt, parties: Parties) -> Step:
    """Start the uploads of a secure sum, if enough parties are ready to hide each other."""
    num_with_examples = parties.covering
    min_parties = parties.least
    if num_with_examples < min_parties:
        problem = f"{num_with_examples} parties with examples are ready, but minParties is {min_parties}"
        remedy = "a worker counts once: select more clients, or lower clientsPerPod"
        if empty_clients := parties.empty_clients:
            names = shortened([current.participants[client].name for client in empty_clients], most=3)
            remedy = f"no examples at {names}: check the data there, or select more clients"
        message = f"{problem}; {remedy}"
        return abandon(state, with_failed(current, current.folded, Reason.QUORUM_LOST, message))
    return next_phase(state, replace(current, state=advance(current.state, RoundEvent.FIX_ROSTER)))


def _end_queries_if_due(state: State, current: Attempt, queries: Queries) -> Step:
    """Abandon an attempt whose queries have lost a client, or have run out of time. Every query needs every client."""
    if current.closing is CloseReason.DEADLINE:
        within = f"within the round's {current.spec.deadline_seconds:g} s"
        blameless = queries.waiting_clients  # they have answered, and wait for the others
        if queries.is_computing:
            message = f"the aggregator has not computed query {queries.number + 1} {within}"
            blameless = set()
        elif queries.number > 0:
            message = f"no answer to query {queries.number} {within}"
        else:
            message = f"not ready {within}"
        current = with_failed(current, current.participants.keys() - blameless, Reason.DEADLINE_EXCEEDED, message)
    if current.failed:
        return abandon(state, current)
    return continue_with(state, current)


def next_phase(state: State, current: Attempt) -> Step:
    """Enter the next phase of a secure sum, which gets a deadline of its own."""
    return continue_with(state, current, StartPhase(attempt=current))


def abandon(state: State, current: Attempt, event: RoundEvent = RoundEvent.GIVE_UP) -> Step:
    """End an attempt without a commit. The operator may open another one."""
    ended = replace(current, state=advance(current.state, event))
    return continue_with(state, ended, StopUploads(detail="the attempt is abandoned"))
