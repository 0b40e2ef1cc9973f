"""Lead the parties of a secure sum from its roster to their seeds.

In a secure sum, each party (a pod, or a client that a site runs) adds masks to its input, so that only the total can be
read. The masks between pairs of parties cancel in the total. Each party has one more mask of its own, which its seed
removes. A party begins with a statement, `Ready`, which has its keys and the number of ``examples`` by client.

The decision calls `exchange` in each pass, for the updates of a round and for statistics. It takes one of three steps:

1. Send each party the roster: the statements of all parties, with their keys. The party then masks its input.
2. Write the seal into the status: a digest of the parties and their inputs. Just before, call the roll: ask each
   party once more whether it is there.
3. Ask each party for its seed.

The seal is in the status before any party is asked for its seed. From then on the sum may have been read, so every
further attempt needs the same parties with the same inputs. Otherwise the totals of A + B + C + D and of A + B + C
would give away the input of D.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import SecureSum
from fedjob_operator._core.diagnostics.needs import extra_seconds
from fedjob_operator._core.state.actions import AskParty, CallRoll
from fedjob_operator._core.state.conditions import is_suspended
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import Exchange, PodView, after
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import PERMANENT, RAISED, Reason
from fedjob_protocol._messages.client_api import Destination
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._privacy.secure_api import Purpose, Ready, Roster, SumName, seal_of
from fedjob_protocol._steps.api import ClientAnswer

FINISH_SECONDS: Final = 60
"""Time after the seal for which a suspension waits, since new pods might not reproduce the inputs.

A large model adds to it."""
ROLL_SECONDS: Final = 20
"""Time for which the answer of a party to the roll call counts."""
_RESTART_CODES: Final = frozenset({ErrorCode.NOT_FOUND, ErrorCode.WRONG_JOB})
"""Refusals by which a party shows that it has restarted, and so has forgotten the sum."""
_FINAL_CODES: Final = frozenset(code for code in ErrorCode if not code.retryable)


@dataclass(frozen=True, slots=True)
class Dropped:
    """A party has lost its keys, or cannot be called. The sum needs another attempt."""


@dataclass(frozen=True, slots=True)
class Refused:
    """A party will not go on in this attempt."""

    clients: tuple[int, ...]
    reason: Reason
    message: str


@dataclass(frozen=True, slots=True)
class Revealed:
    """All parties have sent their seeds."""

    views: Mapping[int, PartyView]
    """The answers of each party, by its index."""

    @property
    def seeds(self) -> dict[int, str]:
        """The seeds by party."""
        return {party: view.seed or "" for party, view in self.views.items()}


def sum_of(status: FederatedJobStatus, purpose: Purpose, number: int) -> SecureSum | None:
    """Return the secure sum in the status, if it has this purpose and round."""
    stored = status.secure_sum
    if stored is not None and stored.purpose == purpose and stored.round == number:
        return stored
    return None


def sealed_clients(status: FederatedJobStatus, purpose: Purpose, number: int) -> tuple[int, ...] | None:
    """Return the clients that a sum must have; ``None`` if it is not sealed."""
    stored = sum_of(status, purpose, number)
    if stored is None or not stored.seal:
        return None
    return stored.clients


def finishing_until(context: Context) -> datetime | None:
    """Return until when a suspension waits for the commit of a sealed round; ``None`` if it does not."""
    status = context.status
    if status.current_round is None or is_suspended(status):
        return None
    stored = sum_of(status, Purpose.UPDATE, status.current_round.number)
    if stored is None or stored.sealed_at is None:
        return None
    until = after(stored.sealed_at, FINISH_SECONDS + extra_seconds(context.spec, status.model_size))
    return until if context.now < until else None


def clients_of(roster: Iterable[Ready]) -> tuple[int, ...]:
    """Return the clients whose data are in a sum."""
    return tuple(sorted({client for ready in roster for client in ready.examples}))


def view_of(context: Context, pod: PodView, name: SumName) -> PartyView:
    """Return all that a party has answered in an attempt. The answers of its earlier processes do not count."""
    replies = context.seen.replies.get(Exchange(purpose=name.purpose, round=name.round), {})
    reply = replies.get((pod.role, pod.index))
    if reply is None or reply.incarnation != pod.incarnation:
        return PartyView(sum=name)
    if reply.party is None or reply.party.sum != name:
        return PartyView(sum=name)
    return reply.party


def refusal(view: PartyView | ClientAnswer, clients: Iterable[int]) -> Refused:
    """Return a party's refusal. A reason that clients may not give becomes ``ProtocolMismatch``."""
    is_known = view.reason in {*PERMANENT, *RAISED, Reason.TRANSFER_FAILED}
    reason = Reason(view.reason or "") if is_known else Reason.PROTOCOL_MISMATCH
    return Refused(tuple(clients), reason, view.message or "")


def exchange(
    context: Context,
    name: SumName,
    roster: Roster,
    *,
    destination: Callable[[int], Destination] | None = None,
    is_added: bool = True,
) -> Step | Dropped | Refused | Revealed:
    """Take the next step: send the roster, write the seal, or ask for the seeds.

    Args:
        context: The job and its observed state.
        name: The purpose, round and attempt of the sum.
        roster: The statements of the parties in this attempt.
        destination: Returns where a party uploads its masked update. The inputs of a statistic come in the reply.
        is_added: False while the aggregator waits for masked updates.
    """
    status = context.status
    job_uid = context.job.training_uid
    seal = seal_of(roster)
    stored = sum_of(status, name.purpose, name.round) or SecureSum(purpose=name.purpose, round=name.round)
    if stored.seal is not None and stored.seal != seal:
        return _broken_seal(stored, roster)

    calls: list[AskParty] = []
    views: dict[int, PartyView] = {}
    for ready in roster:
        pod = _verified_pod(context, ready)
        if isinstance(pod, Dropped | Refused):
            return pod
        view = view_of(context, pod, name)
        has_refused = view.reason is not None
        if has_refused:
            return refusal(view, clients=ready.examples)
        task: RosterTask | RevealTask
        if view.is_masked:
            task = RevealTask(job_uid=job_uid, sum=name, seal=seal)
        else:
            target = destination(ready.party) if destination else None
            task = RosterTask(job_uid=job_uid, sum=name, roster=roster, destination=target)
        call = AskParty(pod=pod, sum=name, task=task)
        if failure := _final_failure(context, call, ready):
            return failure
        views[ready.party] = view
        if view.seed is None:
            calls.append(call)

    roster_calls = tuple(call for call in calls if isinstance(call.task, RosterTask))
    if roster_calls or not is_added:
        return Step(status=status, actions=roster_calls)
    if stored.seal is None:
        return _call_roll(context, name, roster) or _write_seal(context, stored, roster)
    if calls:
        return Step(status=status, actions=tuple(calls))
    return Revealed(views)


def _final_failure(context: Context, call: AskParty, ready: Ready) -> Dropped | Refused | None:
    """Return the outcome of the attempt if a party has refused this call, and would refuse it again."""
    failure = context.seen.failures.get(call.key)
    if failure is None or failure.code not in _FINAL_CODES:
        return None
    if failure.code in _RESTART_CODES:
        return Dropped()
    return Refused(tuple(ready.examples), Reason.PROTOCOL_MISMATCH, failure.message)


def _call_roll(context: Context, name: SumName, roster: Roster) -> Step | None:
    """Return the step that asks the parties whether they are still there; ``None`` once all have just answered.

    One that has frozen or died since its upload can still be left out now, but not after the seal.
    """
    calls = []
    for ready in roster:
        pod = context.pods.clients[min(ready.examples)]
        asked_for, asked_at = context.seen.roll.get(pod.incarnation, (None, context.now))
        if asked_for != name or context.now > after(asked_at, ROLL_SECONDS):
            calls.append(CallRoll(pod=pod, sum=name, at=context.now))
    return Step(status=context.status, actions=tuple(calls)) if calls else None


def _write_seal(context: Context, stored: SecureSum, roster: Roster) -> Step:
    """Return the step that stores the seal. It has no actions: seeds are asked for only in a later pass."""
    sealed = stored.model_copy(
        update={
            "clients": clients_of(roster),
            "seal": seal_of(roster),
            "fingerprints": " ".join(map(_fingerprint, roster)),
            "sealed_at": context.now,
        }
    )
    return Step(status=context.status.model_copy(update={"secure_sum": sealed}))


def _fingerprint(ready: Ready) -> str:
    """Return a short digest of one party's key and input, by which a message can name the party that has changed."""
    return seal_of([ready])[-8:]


def _broken_seal(sealed: SecureSum, roster: Roster) -> Refused:
    """Return the refusal of a roster that differs from the sealed one, with the clients that cause it if known."""
    fingerprints = (sealed.fingerprints or "").split()
    changed: tuple[int, ...] = ()
    if fingerprints:
        changed = clients_of(ready for ready in roster if _fingerprint(ready) not in fingerprints)
    missing = set(sealed.clients) - set(clients_of(roster))
    if missing and not changed:
        message = "it was in the sum when that was sealed, but is not in this attempt"
        return Refused(tuple(sorted(missing)), Reason.SEAL_BROKEN, message)
    if sealed.purpose is Purpose.UPDATE:
        cause = "it has lost its state folder and trained again with other bits, for example on another type of CPU"
    else:
        cause = "its data have changed, it has computed on another type of CPU, or it has lost its state folder"
    party = "this party" if changed else "one of these parties"
    message = f"{party} has another input or key than when the sum was sealed; probably {cause}"
    return Refused(changed or sealed.clients, Reason.SEAL_BROKEN, message)


def _verified_pod(context: Context, ready: Ready) -> PodView | Dropped | Refused:
    """Return the pod of a party. Its key must be the one that the pod reported, so no aggregator can add parties."""
    pods = context.pods
    clients = ready.examples.keys()
    if not pods.ready.issuperset(clients):
        return Dropped()
    pod = pods.clients[min(clients)]
    holds_clients = all(pods.clients[client].index == ready.party for client in clients)
    if not holds_clients or context.seen.infos[pod.incarnation].identity != ready.identity:
        message = f"the roster has party {ready.party} with a key or with clients that are not its own"
        return Refused(tuple(clients), Reason.CLIENT_LOST, message)
    return pod
