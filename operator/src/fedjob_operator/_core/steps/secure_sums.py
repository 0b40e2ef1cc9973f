"""Lead the parties of a secure sum from its roster to their seeds.

The seal is in the status before any party is asked for its seed. From then on the sum may have been read, so every
further attempt needs the same parties with the same inputs.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus, SecureSum
from fedjob_operator._core.state.actions import AskParty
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
"""Time after the seal for which a suspension waits, since new pods might not reproduce the inputs."""
_RESTARTED: Final = frozenset({ErrorCode.NOT_FOUND, ErrorCode.WRONG_JOB})
_FINAL: Final = frozenset(code for code in ErrorCode if not code.retryable)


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
    """By party."""

    @property
    def seeds(self) -> dict[int, str]:
        """The seeds by party."""
        return {party: view.seed or "" for party, view in self.views.items()}


def sum_of(status: FederatedJobStatus, purpose: Purpose, number: int) -> SecureSum | None:
    """Return the secure sum in the status, if it is this one."""
    found = status.secure_sum
    return found if found and (found.purpose, found.round) == (purpose, number) else None


def sealed_clients(status: FederatedJobStatus, purpose: Purpose, number: int) -> tuple[int, ...] | None:
    """Return the clients that a sum must have; ``None`` if it is not sealed."""
    found = sum_of(status, purpose, number)
    return found.clients if found and found.seal else None


def finishing_until(context: Context) -> datetime | None:
    """Return until when a suspension waits for the commit of a sealed round; ``None`` if it does not."""
    status, current = context.status, context.status.current_round
    found = sum_of(status, Purpose.UPDATE, current.number) if current else None
    if found is None or found.sealed_at is None or is_suspended(status):
        return None
    until = after(found.sealed_at, FINISH_SECONDS)
    return until if context.now < until else None


def clients_of(roster: Iterable[Ready]) -> tuple[int, ...]:
    """Return the clients whose data are in a sum."""
    return tuple(sorted({client for ready in roster for client in ready.examples}))


def view_of(context: Context, pod: PodView, name: SumName) -> PartyView:
    """Return all that a party has answered in an attempt."""
    reply = context.seen.replies.get(Exchange(purpose=name.purpose, round=name.round), {}).get((pod.role, pod.index))
    view = reply.party if reply and reply.incarnation == pod.incarnation else None
    return view if view and view.sum == name else PartyView(sum=name)


def refusal(view: PartyView | ClientAnswer, clients: Iterable[int]) -> Refused:
    """Return a party's refusal, with a reason that it may give."""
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
        context: The job.
        name: The attempt.
        roster: Its parties.
        destination: For updates: returns where a party uploads.
        is_added: False while the aggregator waits for masked inputs.
    """
    status, uid, seal = context.status, context.job.training_uid, seal_of(roster)
    known = sum_of(status, name.purpose, name.round) or SecureSum(purpose=name.purpose, round=name.round)
    if known.seal not in (None, seal):
        return _broken(known, roster)
    calls, views = list[AskParty](), dict[int, PartyView]()
    for ready in roster:
        pod = _pod(context, ready)
        if not isinstance(pod, PodView):
            return pod
        view = views[ready.party] = view_of(context, pod, name)
        if view.reason is not None:
            return refusal(view, ready.examples)
        task: RosterTask | RevealTask = RevealTask(job_uid=uid, sum=name, seal=seal)
        if not view.is_masked:
            target = destination(ready.party) if destination else None
            task = RosterTask(job_uid=uid, sum=name, roster=roster, destination=target)
        call = AskParty(pod=pod, sum=name, task=task)
        if (failure := context.seen.failures.get(call.key)) and failure.code in _FINAL:
            is_restarted = failure.code in _RESTARTED
            return (
                Dropped() if is_restarted else Refused(tuple(ready.examples), Reason.PROTOCOL_MISMATCH, failure.message)
            )
        calls += [call] if view.seed is None else []
    masking = tuple(call for call in calls if isinstance(call.task, RosterTask))
    if masking or not is_added:
        return Step(status=status, actions=masking)
    if known.seal is None:
        fingerprints = " ".join(map(_fingerprint, roster))
        update = {"clients": clients_of(roster), "seal": seal, "fingerprints": fingerprints, "sealed_at": context.now}
        sealed = known.model_copy(update=update)
        return Step(status=status.model_copy(update={"secure_sum": sealed}))
    return Step(status=status, actions=tuple(calls)) if calls else Revealed(views)


def _fingerprint(ready: Ready) -> str:
    """Return a party's share of the seal, short enough for the status. It only serves messages."""
    return seal_of([ready])[-8:]


def _broken(known: SecureSum, roster: Roster) -> Refused:
    """Return the refusal of a roster that differs from the sealed one, with the clients that cause it if known."""
    sealed = (known.fingerprints or "").split()
    changed = clients_of(ready for ready in roster if _fingerprint(ready) not in sealed) if sealed else ()
    missing = tuple(sorted(set(known.clients) - set(clients_of(roster))))
    if missing and not changed:
        return Refused(
            missing, Reason.SEAL_BROKEN, "it was in the sum when that was sealed, but is not in this attempt"
        )
    cause = "it has lost its state folder and trained again with other bits, for example on another type of CPU"
    if known.purpose is not Purpose.UPDATE:
        cause = "its data have changed, it has computed on another type of CPU, or it has lost its state folder"
    found = (
        f"{'this party' if changed else 'one of these parties'} has another input or key than when the sum was sealed"
    )
    return Refused(changed or known.clients, Reason.SEAL_BROKEN, f"{found}; probably {cause}")


def _pod(context: Context, ready: Ready) -> PodView | Dropped | Refused:
    """Return the pod of a party. Its key must be the one that it has told, so an aggregator cannot add parties."""
    pods = context.pods
    if not pods.ready.issuperset(ready.examples):
        return Dropped()
    pod = pods.clients[min(ready.examples)]
    is_own = all(pods.clients[client].index == ready.party for client in ready.examples)
    if not is_own or context.seen.infos[pod.incarnation].identity != ready.identity:
        message = f"the roster has party {ready.party} with a key or with clients that are not its own"
        return Refused(tuple(ready.examples), Reason.CLIENT_LOST, message)
    return pod
