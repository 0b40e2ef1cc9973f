"""The rules of the round state machine for queries. Pure.

All parties `join`. Then `query_computed` and one `offer_answer` from each party alternate, until the algorithm has no
more queries and the usual uploads begin.

Queries bypass the operator, and nothing is committed between them, since one may take less time than a status write.
If a party restarts, the attempt ends. So an attempt has one set of keys for masks, and one reading of each site's rows.
"""

from dataclasses import replace

from fedjob_aggregator._rounds.admission import (
    admit_answer,
    find_attempt,
    open_queries,
)
from fedjob_aggregator._rounds.closing import abandon
from fedjob_aggregator._rounds.events import (
    AddAnswer,
    Join,
    NextQuery,
    OfferAnswer,
    QueriesFailed,
    QueryPosed,
)
from fedjob_aggregator._rounds.queries import Queries, Respondent
from fedjob_aggregator._rounds.state import Attempt, State
from fedjob_aggregator._rounds.transition import Step, continue_with, with_failed
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.wire import MAX_MESSAGE


def join(state: State, event: Join) -> Step:
    """Admit a party to the queries, and ask for the first query once all participants have joined."""
    sender = event.sender
    current, queries = open_queries(state, sender)
    earlier = queries.parties.get(sender.party)
    if earlier is not None:
        is_same_process = earlier.session == sender.session
        if is_same_process:
            return Step(state=state)
        have_begun = queries.number > 0 or queries.is_computing
        if have_begun:  # it has restarted, with another key and perhaps other rows
            queries = replace(queries, restarted=sender.party)
            return abandon(state, replace(current, queries=queries))

    joining = Respondent(clients=frozenset(event.joining.clients), session=sender.session, ready=event.joining.ready)
    others = {party: respondent for party, respondent in queries.parties.items() if party != sender.party}
    selected_clients = {client for client in sender.clients if client in current.participants}
    overlaps = any(joining.clients & other.clients for other in others.values())
    if joining.clients != selected_clients or overlaps:
        raise Refusal(ErrorCode.BAD_REQUEST, f"party {sender.party} must join with all its participants, and no others")
    if not _has_fitting_key(sender.party, joining, is_masked=current.parties is not None):
        raise Refusal(ErrorCode.BAD_REQUEST, "a party joins with its own signed key if, and only if, the job has masks")

    parties = {**others, sender.party: joining}
    queries = replace(queries, parties=parties, answered=queries.answered | {sender.party})
    num_joined = sum(len(respondent.clients) for respondent in parties.values())
    return _ask_if_complete(state, current, queries, is_complete=num_joined == len(current.participants))


def _has_fitting_key(party: int, joining: Respondent, *, is_masked: bool) -> bool:
    """Return whether a party brings a signed key for exactly its clients under masks, and none otherwise."""
    ready = joining.ready
    if ready is None:
        return not is_masked
    return is_masked and ready.party == party and frozenset(ready.examples) == joining.clients


def offer_answer(state: State, event: OfferAnswer) -> Step:
    """Accept a party's answer to the current query; ignore one that is repeated."""
    if admit_answer(state, event.sender, event.number) is None:
        return Step(state=state)
    current, queries = open_queries(state, event.sender)
    queries = replace(queries, answered=queries.answered | {event.sender.party})
    following = _ask_if_complete(state, current, queries, is_complete=len(queries.answered) == len(queries.parties))
    add = AddAnswer(round=current.round, attempt=current.spec.attempt)
    return replace(following, commands=(add, *following.commands))


def _ask_if_complete(state: State, current: Attempt, queries: Queries, *, is_complete: bool) -> Step:
    """Store the progress, and ask the algorithm for its next query if no party is missing."""
    queries = replace(queries, is_computing=is_complete)
    current = replace(current, queries=queries)
    if not is_complete:
        return continue_with(state, current)
    roster = None
    if queries.number == 0 and queries.roster:  # under masks, the first query carries the keys of all parties
        roster = queries.roster
    ask = NextQuery(round=current.round, attempt=current.spec.attempt, number=queries.number + 1, roster=roster)
    return continue_with(state, current, ask)


def query_computed(state: State, event: QueryPosed | QueriesFailed) -> Step:
    """Publish the algorithm's next query, or abandon the attempt if the algorithm has failed."""
    current = find_attempt(state, event.round, event.attempt)
    if current is None or current.state is not RoundState.OPEN or current.queries is None:
        return Step(state=state)
    if isinstance(event, QueriesFailed):
        message = event.message[:MAX_MESSAGE]
        return abandon(state, with_failed(current, current.participants, Reason.STRATEGY_FAILED, message))
    queries = Queries(parties=current.queries.parties, number=current.queries.number + 1, values=event.values)
    return continue_with(state, replace(current, queries=queries))
