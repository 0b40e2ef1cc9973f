"""Decide whether a client's request belongs to the open attempt at a round, and may count in it.

The service calls the ``admit`` functions before it reads a body, so that a useless upload is refused at once. The state
machine repeats the checks when the upload has arrived. A request names its attempt, the operator's term and the
aggregator's boot id. All functions are pure, and raise `Refusal`.
"""

from dataclasses import dataclass

from fedjob_aggregator._rounds.parties import Parties
from fedjob_aggregator._rounds.queries import Queries
from fedjob_aggregator._rounds.state import Attempt, State
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._privacy.secure_api import Seeds
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import (
    Contribution,
    FailureReport,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskReference:
    """The task that a client's request belongs to: one attempt in one run of the aggregator."""

    job_uid: str
    term: int
    attempt: int
    boot_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Sender:
    """The party behind a request about queries."""

    round: int
    reference: TaskReference
    clients: range
    """The clients for which its credential is valid."""
    session: str
    """The identifier of its process, which changes when it restarts."""

    @property
    def party(self) -> int:
        """The index of the party, which is that of its first client."""
        return self.clients[0]


def admit(
    state: State, round_number: int, client: int, reference: TaskReference, digest: str
) -> Attempt | Contribution:
    """Decide whether an upload may start.

    Returns:
        The attempt that it belongs to; or, if the same bytes arrived before, what is known of them.

    Raises:
        Refusal: ``wrong-job``, ``wrong-round``, ``stale-term``, ``wrong-boot``, ``stale-attempt``, ``round-conflict``,
            ``not-a-participant``, ``already-reported`` or ``round-closed``.
    """
    check_job(state, reference.job_uid)
    if round_number <= state.committed:
        return _committed_update(state, round_number, client, digest)
    current = check_reference(state, round_number, reference)
    check_participant(current, client)
    check_plain(current)
    update = reported_update(current, client)
    if update is not None:
        if update.digest != digest:
            raise Refusal(
                ErrorCode.ALREADY_REPORTED, f"client {client} reported {update.digest} in this attempt, not {digest}"
            )
        return update
    if client in current.failed:
        raise Refusal(
            ErrorCode.ALREADY_REPORTED,
            f"client {client} counts as failed in this attempt: {current.failed[client].message}",
        )
    if not current.accepts:
        raise closed_refusal(current)
    return current


def admit_sum(state: State, round_number: int, reference: TaskReference) -> Attempt:
    """Return the attempt that a partial sum belongs to, if its upload may start.

    Raises:
        Refusal: As `admit`; ``bad-request``: the attempt takes single updates only.
    """
    current = uncommitted_attempt(state, round_number, reference)
    check_plain(current)
    if current.sum_rule is None:
        raise Refusal(ErrorCode.BAD_REQUEST, f"round {round_number} takes no partial sums; upload single updates")
    if not current.accepts:
        raise closed_refusal(current)
    return current


def admit_masked(state: State, round_number: int, party: int, reference: TaskReference, digest: str) -> Attempt | None:
    """Return the attempt that a masked input belongs to, if its upload may start; ``None`` if it has arrived before.

    Raises:
        Refusal: As `admit`.
    """
    current = uncommitted_attempt(state, round_number, reference)
    if current.parties is not None and current.parties.offered.get(party) == digest:
        return None
    masking_parties(current, party)
    return current


def masking_parties(current: Attempt, party: int) -> Parties:
    """Return the parties of a secure sum, if it waits for the masked input of this party."""
    parties = current.parties
    if parties is None or current.state is not RoundState.MASKING:
        raise closed_refusal(current)
    if party not in parties.ready:
        raise Refusal(ErrorCode.NOT_A_PARTICIPANT, f"party {party} is not in the roster of round {current.round}")
    if party in parties.offered:
        raise Refusal(ErrorCode.ALREADY_REPORTED, f"party {party} has sent another input in this attempt")
    return parties


def open_queries(state: State, sender: Sender) -> tuple[Attempt, Queries]:
    """Return the attempt that a request about queries belongs to. Raises as `admit` does."""
    check_job(state, sender.reference.job_uid)
    current = check_reference(state, sender.round, sender.reference)
    if current.queries is None:
        raise Refusal(ErrorCode.BAD_REQUEST, f"round {sender.round} has no queries")
    if not current.accepts:
        raise closed_refusal(current)
    return current, current.queries


def check_respondent(state: State, sender: Sender) -> tuple[Attempt, Queries]:
    """Return the attempt and its queries, if the sender is the same process that has joined them."""
    current, queries = open_queries(state, sender)
    joined = queries.parties.get(sender.party)
    if joined is None or joined.session != sender.session:
        raise Refusal(ErrorCode.NOT_A_PARTICIPANT, f"this process has not joined the queries as party {sender.party}")
    return current, queries


def admit_answer(state: State, sender: Sender, number: int) -> int | None:
    """Return the length that an answer must have; ``None`` if the party has answered that query."""
    current, queries = check_respondent(state, sender)
    is_earlier_query = number < queries.number
    is_repeated = number == queries.number and sender.party in queries.answered
    if is_earlier_query or is_repeated:
        return None
    if number > queries.number or queries.have_ended:
        raise Refusal(ErrorCode.ROUND_CONFLICT, f"query {number} of round {sender.round} has not been asked")
    is_secure_sum = current.parties is not None
    return queries.answer_bytes(is_masked=is_secure_sum)


def check_queried(current: Attempt) -> None:
    """Refuse the upload that ends a client's round while the round's queries are still going on."""
    if current.queries is not None and not current.queries.have_ended:
        if not current.accepts:
            raise closed_refusal(current)
        problem = f"round {current.round} has queries, which come before this upload"
        raise Refusal(ErrorCode.ROUND_CONFLICT, f"{problem}; use the same version for operator and clients")


def check_plain(current: Attempt) -> None:
    """Refuse an input without masks if the attempt is a secure sum, and any before the end of its queries."""
    check_queried(current)
    if current.parties is not None:
        raise Refusal(ErrorCode.FORBIDDEN, f"round {current.round} takes masked inputs only")


def check_job(state: State, job_uid: str) -> None:
    """Refuse a request for another job."""
    if state.job_uid != job_uid:
        raise Refusal(ErrorCode.WRONG_JOB, f"this aggregator serves job {state.job_uid}, not {quote(job_uid)}")


def uncommitted_attempt(state: State, round_number: int, reference: TaskReference | FailureReport) -> Attempt:
    """Return the current attempt if a client's request belongs to it, and so to this job and no committed round."""
    check_job(state, reference.job_uid)
    if round_number <= state.committed:
        raise Refusal(ErrorCode.ROUND_CLOSED, f"round {round_number} is committed")
    return check_reference(state, round_number, reference)


def find_attempt(state: State, round_number: int, attempt: int) -> Attempt | None:
    """Return the current attempt if it is the one with these numbers."""
    current = state.current
    if current is not None and current.round == round_number and current.spec.attempt == attempt:
        return current
    return None


def require_attempt(state: State, round_number: int, attempt: int) -> Attempt:
    """Return the attempt of an upload that has arrived; refuse the upload if that attempt has been replaced."""
    current = find_attempt(state, round_number, attempt)
    if current is None:
        raise Refusal(ErrorCode.ROUND_CLOSED, f"attempt {attempt} of round {round_number} is over")
    return current


def check_reference(state: State, round_number: int, reference: TaskReference | FailureReport | Seeds) -> Attempt:
    """Return the current attempt if a request belongs to it."""
    if reference.boot_id != state.boot_id:
        raise Refusal(
            ErrorCode.WRONG_BOOT,
            f"the task is for boot {quote(reference.boot_id)} of the aggregator, this is {state.boot_id}; "
            "wait for a new task",
        )
    current = state.current
    if current is None or current.round != round_number:
        detail = f"round {round_number} is not open; round {state.committed} is the last committed one"
        raise Refusal(ErrorCode.WRONG_ROUND, detail)
    spec = current.spec
    if reference.term < state.term:
        raise Refusal(ErrorCode.STALE_TERM, f"term {reference.term} is outdated: the current term is {state.term}")
    if reference.attempt < spec.attempt:
        raise Refusal(ErrorCode.STALE_ATTEMPT, f"attempt {reference.attempt} is over: attempt {spec.attempt} is open")
    if reference.term > spec.term or reference.attempt > spec.attempt:
        raise Refusal(
            ErrorCode.ROUND_CONFLICT,
            f"the task is of term {reference.term} and attempt {reference.attempt}, "
            f"the round is open in term {spec.term} as attempt {spec.attempt}",
        )
    return current


def check_participant(current: Attempt, client: int) -> None:
    """Refuse a client that is not selected."""
    if client not in current.participants:
        raise Refusal(ErrorCode.NOT_A_PARTICIPANT, f"client {client} does not take part in round {current.round}")


def _committed_update(state: State, round_number: int, client: int, digest: str) -> Contribution:
    """Return an update of the last committed round to a client that did not receive the answer."""
    assert state.last is not None
    record = state.last.record
    if round_number == record.round:
        for contribution in record.contributors:
            if (contribution.client, contribution.digest) == (client, digest):
                return contribution
    raise Refusal(ErrorCode.ROUND_CLOSED, f"round {round_number} is committed")


def reported_update(current: Attempt, client: int) -> Contribution | None:
    """Return the update of a client that is in the sums, or on its way there."""
    return current.folding.get(client) or current.folded.get(client)


def closed_refusal(current: Attempt) -> Refusal:
    """Return the answer to an upload that comes too late."""
    return Refusal(
        ErrorCode.ROUND_CLOSED, f"attempt {current.spec.attempt} of round {current.round} accepts no further updates"
    )
