"""The pods and members of a job by role and index, and the reasons why they are not ready.

Each pass of the decision calls `take_inventory`. It gives the state of each slot, such as client 3, with its newest
pod. The ordinal numbers the successive pods of a slot. A member, which its site starts and whose group is ``external``,
is shown as a pod too.

A pod on an unreachable node may keep running. A second client with the same index is harmless: the aggregator refuses
outdated uploads, and both compute the same bytes. Two writers on one volume are not. So the successor of a client
starts at once, and that of a pod with a volume of its own waits until the cluster confirms that the old pod is gone.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import lru_cache
from itertools import chain
from typing import Final

from fedjob_operator._api.giving_way import TrialRole
from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.spec import ClientGroup
from fedjob_operator._api.stateless import has_state_claims
from fedjob_operator._api.status_pods import HalfPlaced
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import Call, ConfigureClient, CreatePod, FetchInfo
from fedjob_operator._core.state.clients import PodSlot, has_external, needs_evaluator, pod_index, wanted_pods
from fedjob_operator._core.state.failure_counts import NO_TALLY, Tally, has_failed, is_excused, read_tallies
from fedjob_operator._core.state.observed import (
    CallFailure,
    Cause,
    Observed,
    PodPhase,
    PodRole,
    PodView,
    incarnation_of,
)
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import ACTIONABLE, NO_ROOM, PERMANENT, Reason
from fedjob_protocol._codes.routes import MEMBER_PATH
from fedjob_protocol._messages.registration import LOST_SECONDS
from fedjob_protocol.aggregator_api import FailedClient, Member


def permanent_reason(failures: Sequence[FailedClient], *, participants: int, needed: int) -> Reason | None:
    """Return the most common permanent reason, if such failures alone make the needed reports impossible."""
    reasons = Counter(Reason(failure.reason) for failure in failures if failure.reason in PERMANENT)
    could_report = participants - reasons.total()
    if not reasons or could_report >= needed:
        return None
    [(reason, _)] = reasons.most_common(1)
    return reason


EVALUATOR: PodSlot = (PodRole.EVALUATOR, 0)
EVALUATOR_BACKOFF_LIMIT = 3
"""Replacements of the evaluator before evaluation counts as failed."""
SILENCE: Final = timedelta(seconds=30)
"""Time from the end of its grace period after which a pod that is not ready counts as unreachable."""
UNREACHABLE_AFTER: Final = timedelta(seconds=5)
"""Time without an answer after which the status reports a program as unreachable."""
STARTING: Final = "starting"
NOT_CREATED: Final = "not created yet"
NOT_REGISTERED: Final = "has not registered"
NOT_LISTED: Final = "unknown until the aggregator answers"
JUST_REGISTERED: Final = "was just registered"
BEING_STOPPED: Final = "being stopped"
TO_BE_REPLACED: Final = "to be replaced"
ORDINARY: Final = frozenset({STARTING, NOT_CREATED, NOT_REGISTERED, NOT_LISTED, JUST_REGISTERED, BEING_STOPPED})
"""Messages about healthy pods."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NotReady:
    """Reason why a pod is not ready."""

    reason: Reason | None
    """``None`` if nothing is known to be wrong."""
    message: str
    """Includes the reason."""

    @property
    def is_actionable(self) -> bool:
        """True if the reason names something to fix."""
        return self.reason in ACTIONABLE


def unreachable_at(pod: PodView) -> datetime | None:
    """Return when a pod counts as unreachable if it has not ended by then; ``None`` if its node responds."""
    return pod.silent_since + SILENCE if pod.phase is PodPhase.STOPPING and pod.silent_since else None


def is_unreachable(pod: PodView, now: datetime) -> bool:
    """Return whether the node of a stopping pod will not confirm its end."""
    at = unreachable_at(pod)
    return at is not None and at <= now


def creation_reason(failure: CallFailure) -> Reason:
    """Return the reason why a pod could not be created."""
    return Reason(failure.code) if failure.code in frozenset(Reason) else Reason.POD_REFUSED


def named(reason: Reason, message: str, aside: str = "") -> NotReady:
    """Return a problem whose message begins with its reason."""
    return NotReady(reason=reason, message=f"{reason}: {message}" + (f" ({aside})" if aside else ""))


def _unreachable(pod: PodView, *, has_volume: bool) -> str:
    message = f"its node does not confirm that pod {pod.ordinal} has ended"
    if pod.has_ended:
        return f"its node does not remove pod {pod.ordinal}, which has ended; the pod is replaced"
    if not has_volume:
        return f"{message}; the pod is replaced"
    content = "the model" if pod.role is PodRole.AGGREGATOR else "its data"
    return (
        f"{message}, and the volume with {content} must not have two writers; the job continues when the node "
        "is back, or once it is deleted or marked out-of-service"
    )


def unanswered(call: Call, seen: Observed, now: datetime) -> NotReady | None:
    """Return why a call to a ready program has been failing for a while; ``None`` if it has not."""
    failure = seen.failures.get(call.key)
    if failure and failure.code == ErrorCode.UNSUPPORTED_PROTOCOL:
        return named(Reason.PROTOCOL_MISMATCH, failure.message)
    if failure is None or now - failure.since < UNREACHABLE_AFTER:
        return None
    return NotReady(reason=None, message=failure.message if failure.code else f"does not answer: {failure.message}")


def newest_aggregator(job: FederatedJob, pods: Iterable[PodView]) -> PodView | None:
    """Return the newest pod of the aggregator that leads, or led last."""
    slot = (PodRole.AGGREGATOR, leading_index(job))
    return max((pod for pod in pods if (pod.role, pod.index) == slot), key=lambda pod: pod.ordinal, default=None)


def leading_index(job: FederatedJob) -> int:
    """Return the index of the aggregator that leads, or led last; 0 if there is only one, or none has led."""
    leader = job.status.aggregator.leader if job.status.aggregator else None
    if not leader:
        return 0
    for index in range(job.spec.aggregator.replicas):
        if leader.startswith(f"{job.metadata.name}-{PodRole.AGGREGATOR}-{index}-"):
            return index
    return 0


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotState:
    """A slot that the spec declares, and its newest pod."""

    role: PodRole
    index: int
    pod: PodView | None
    first_ordinal: int
    """Pods with a lower ordinal do not count: they were replaced on purpose, or ended before a fresh start."""
    has_volume: bool
    """True if the slot has a volume, which only one pod may write to."""
    is_blocked: bool
    """True if `pod` does not count any more, but still uses the volume."""
    is_lost: bool
    """True if the slot gets no further pod."""
    is_ready: bool
    """True if the pod is ready and reported what it holds."""
    is_external: bool
    """True for a member: its program is started elsewhere."""
    clients: Sequence[int] = ()
    """The wanted clients of a client's slot: its index, or those of a host."""
    tally: Tally = NO_TALLY
    """The count of its failed pods, if the ordinal does not tell it."""
    release: HalfPlaced | None = None
    """The last time that the client gave up its pods since only some were scheduled, unless that is over."""

    @property
    def slot(self) -> PodSlot:
        """Role and index."""
        return self.role, self.index

    @property
    def is_running(self) -> bool:
        """True if the pod is starting or ready."""
        return self.pod is not None and self.pod.phase in (PodPhase.STARTING, PodPhase.READY)

    @property
    def is_released(self) -> bool:
        """True if `pod` has to go, since only some of the client's pods were scheduled."""
        return self.pod is not None and self.release is not None and self.pod.incarnation == self.release.uid

    @property
    def successor(self) -> CreatePod:
        """The action that creates the next pod of the slot."""
        ordinal = self.pod.ordinal + 1 if self.pod else self.first_ordinal
        ordinal = max(ordinal, self.tally.ordinal)
        follows_refusals = ordinal > 0 and self.is_first(ordinal)
        return CreatePod(role=self.role, index=self.index, ordinal=ordinal, follows_refusals=follows_refusals)

    @property
    def is_displaced(self) -> bool:
        """True if the cluster has taken a pod of the slot, and that may affect the current attempt."""
        if self.is_lost:
            return False
        if self.tally.disrupted_at is not None:
            return True
        pod = self.pod
        if pod is None:
            return False
        is_being_evicted = pod.phase is PodPhase.STOPPING and pod.exit is not None
        return is_being_evicted or is_excused(pod)

    def is_first(self, ordinal: int) -> bool:
        """Return whether no program has run before the pod with an ordinal."""
        refused_by_nodes = self.tally.ordinal if self.tally.is_unused else 0
        return ordinal == refused_by_nodes

    def problem(self, seen: Observed, now: datetime) -> NotReady:
        """Return why the pod is not ready."""
        if self.is_external:
            return _member_problem(self.pod, seen, now)
        pod = self.pod
        if obstacle := self._creation_obstacle(seen, now):
            return obstacle
        if pod is None:
            return NotReady(reason=None, message=NOT_CREATED)
        match pod.phase:
            case PodPhase.EXITED if pod.exit:
                return named(pod.exit.reason, pod.exit.message, "given up" if self.is_lost else TO_BE_REPLACED)
            case PodPhase.STARTING if pod.waiting:
                return named(pod.waiting.reason, pod.waiting.message)
            case PodPhase.STARTING if pod.exit:
                return named(pod.exit.reason, pod.exit.message, "restarted")
            case PodPhase.STOPPING if is_unreachable(pod, now):
                return named(Reason.NODE_UNREACHABLE, _unreachable(pod, has_volume=self.has_volume))
            case PodPhase.STOPPING if pod.exit:
                return named(pod.exit.reason, pod.exit.message, BEING_STOPPED)
            case PodPhase.STOPPING:
                return NotReady(reason=None, message=BEING_STOPPED)
            case PodPhase.READY if silence := unanswered(FetchInfo(pod=pod), seen, now):
                return silence
            case _:
                return NotReady(reason=None, message=STARTING)

    def _creation_obstacle(self, seen: Observed, now: datetime) -> NotReady | None:
        """Return why the slot does not get all its pods."""
        if self.release and now < self.release.retry_at:
            is_known = self.release.reason in frozenset(Reason)
            return named(Reason(self.release.reason) if is_known else Reason.UNSCHEDULABLE, self.release.message)
        pod = self.pod
        refused = None
        if pod is None or pod.phase is PodPhase.EXITED:
            refused = seen.failures.get(self.successor.key)
        elif pod.nodes:  # the first pods of a client are deleted again if a later one is refused
            refused = seen.failures.get(replace(self.successor, ordinal=pod.ordinal).key)
        return named(creation_reason(refused), refused.message) if refused else None

    def is_queued(self, seen: Observed, now: datetime) -> bool:
        """Return whether the pod waits for resources that others hold."""
        is_waiting = self.pod is None or self.pod.phase in (PodPhase.STARTING, PodPhase.EXITED)
        return is_waiting and self.problem(seen, now).reason in NO_ROOM


Inventory = Mapping[PodSlot, SlotState]


def take_inventory(job: FederatedJob, seen: Observed) -> Inventory:
    """Return the state of every slot that the spec declares."""
    first_ordinals = _first_ordinals(job, seen)
    pods = _by_slot(seen.pods)
    members = _by_slot(member_pods(job, seen)) if has_external(job) else {}
    inventory = {}
    tallies = read_tallies(job.status)
    releases = _releases(job)
    claimed_groups = {group.name for group in job.spec.client_groups if has_state_claims(job.spec, group)}
    for slot, (group, clients) in _declared_slots(job).items():
        is_external = group is not None and group.external is not None
        first = first_ordinals.get(slot, 0)
        existing = (members if is_external else pods).get(slot, [])
        if group is None:
            has_volume = slot != EVALUATOR  # the other slots without a group are aggregators
        else:
            has_volume = bool(group.volume_claim_templates) or (group.name in claimed_groups and not is_external)
        counted = [pod for pod in existing if pod.ordinal >= first]
        running = [pod for pod in existing if _may_still_write(pod)]
        is_blocked = has_volume and not counted and len(running) > 0
        candidates = running if is_blocked else counted
        pod = candidates[-1] if candidates else None
        tally = tallies.get(slot, NO_TALLY)
        role, index = slot
        inventory[slot] = SlotState(
            role=role,
            index=index,
            pod=pod,
            first_ordinal=first,
            has_volume=has_volume,
            is_blocked=is_blocked,
            is_lost=not is_external and _is_lost(pod, group, first, tally),
            is_ready=pod is not None and not is_blocked and _is_ready(pod, seen),
            is_external=is_external,
            clients=clients,
            tally=tally,
            release=releases.get(slot),
        )
    return inventory


def leading_slot(job: FederatedJob, seen: Observed) -> SlotState:
    """Return the state of the aggregator that leads, or led last."""
    return take_inventory(job, seen)[PodRole.AGGREGATOR, leading_index(job)]


def is_receiving(job: FederatedJob) -> bool:
    """Return whether other jobs are giving way to this one."""
    trial = job.status.giving_way.trial if job.status.giving_way else None
    return trial is not None and trial.role is TrialRole.RECEIVING


def _releases(job: FederatedJob) -> dict[PodSlot, HalfPlaced]:
    """Return the releases in force. A job needs all its pods to take the GPUs that others leave to it."""
    entries = () if is_receiving(job) else job.status.half_placed or ()
    return {(PodRole.CLIENT, entry.index): entry for entry in entries}


def _may_still_write(pod: PodView) -> bool:
    """Return whether a container of a pod may be running. In a pod that lingers, one has outlived another."""
    if pod.has_ended:
        return False
    return pod.phase is not PodPhase.EXITED or pod.lingers


def _by_slot(pods: Iterable[PodView]) -> dict[PodSlot, list[PodView]]:
    """Return the pods of each slot, oldest first."""
    slots: dict[PodSlot, list[PodView]] = {}
    for pod in sorted(pods, key=lambda pod: pod.ordinal):
        slots.setdefault((pod.role, pod.index), []).append(pod)
    return slots


def _first_ordinals(job: FederatedJob, seen: Observed) -> dict[PodSlot, int]:
    """Return the first ordinal that counts, for slots where it is not 0.

    A slot starts afresh when its client is replaced, and when the job has released all its pods. If clients get pods
    only for their rounds, those that are not lost also start afresh in each attempt.
    """
    replaced = sorted(job.status.clients.replaced, key=lambda entry: entry.first_ordinal)
    firsts = {(PodRole.CLIENT, pod_index(job, entry.index)): entry.first_ordinal for entry in replaced}
    released = job.status.released_at
    lost = frozenset(job.status.clients.lost_indices)
    selected_at = None
    if job.status.current_round and has_on_demand_pods(job.spec):
        selected_at = job.status.current_round.started_at
    for pod in seen.pods:
        if pod.phase is not PodPhase.EXITED or pod.role is PodRole.AGGREGATOR:
            continue
        predates_release = released is not None and pod.since <= released
        predates_attempt = selected_at is not None and pod.since < selected_at
        is_selectable = pod.role is PodRole.CLIENT and pod.index not in lost
        if predates_release or (predates_attempt and is_selectable):
            slot = (pod.role, pod.index)
            firsts[slot] = max(firsts.get(slot, 0), pod.ordinal + 1)
    return firsts


def _is_lost(pod: PodView | None, group: ClientGroup | None, first: int, tally: Tally) -> bool:
    """Return whether a slot used up its backoff limit."""
    limit = group.backoff_limit if group else EVALUATOR_BACKOFF_LIMIT
    if pod is None or pod.role is PodRole.AGGREGATOR or not has_failed(pod):
        return False
    return tally.failures_with(pod, first) > limit


def _is_ready(pod: PodView, seen: Observed) -> bool:
    """Return whether a pod is ready and answered ``/v1/info``."""
    return pod.phase is PodPhase.READY and (pod.role is PodRole.AGGREGATOR or pod.incarnation in seen.infos)


def _declared_slots(job: FederatedJob) -> dict[PodSlot, tuple[ClientGroup | None, Sequence[int]]]:
    """Return all slots, those of clients with their group and their clients."""
    slots: dict[PodSlot, tuple[ClientGroup | None, Sequence[int]]] = {
        (PodRole.AGGREGATOR, index): (None, ()) for index in range(job.spec.aggregator.replicas)
    }
    slots |= {(PodRole.CLIENT, index): wanted for index, wanted in wanted_pods(job).items()}
    if needs_evaluator(job):
        slots[EVALUATOR] = (None, ())
    return slots


def uninformed(job: FederatedJob, seen: Observed) -> list[PodView]:
    """Return the members that are connected, and were not notified that the job is over or continues without them."""
    connected = (pod for pod in member_pods(job, seen) if pod.url and pod.phase is PodPhase.READY)
    return [pod for pod in connected if pod.incarnation not in seen.dismissed]


def member_pods(job: FederatedJob, seen: Observed) -> list[PodView]:
    """Return all members in order, each as a pod with a URL of the aggregator; a lost one has exited."""
    aggregator = newest_aggregator(job, seen.pods)
    return [_member_pod(job, member, aggregator) for _, member in sorted((seen.members or {}).items())]


def _member_pod(job: FederatedJob, member: Member, aggregator: PodView | None) -> PodView:
    message = f"it left, its token was removed or replaced, or it was silent for {LOST_SECONDS:g} s"
    if job.status.federation:
        message = "its client has stopped or lost its connection; if the site has refused the job, the reason follows"
    gone = Cause(reason=Reason.CLIENT_LOST, message=message) if member.is_lost else None
    if member.mismatch is not None:
        gone = Cause(reason=Reason.PROTOCOL_MISMATCH, message=member.mismatch)
    url = None
    if aggregator is not None and aggregator.url is not None:
        url = aggregator.url + MEMBER_PATH.format(client=member.client)
    return PodView(
        role=PodRole.CLIENT,
        index=member.client,
        ordinal=0,
        incarnation=incarnation_of(member),
        phase=PodPhase.EXITED if gone else PodPhase.READY,
        since=member.since,
        url=url,
        exit=gone,
        relay=0 if aggregator is None else aggregator.index,
    )


def _member_problem(pod: PodView | None, seen: Observed, now: datetime) -> NotReady:
    if pod is None:
        return NotReady(reason=None, message=NOT_REGISTERED if seen.members is not None else NOT_LISTED)
    if pod.exit is not None:
        return named(pod.exit.reason, pod.exit.message)
    if refusal := refusal_of(pod, seen, now, UNREACHABLE_AFTER):
        return NotReady(reason=refusal.reason, message=refusal.message)
    return unanswered(ConfigureClient(pod=pod), seen, now) or NotReady(reason=None, message=JUST_REGISTERED)


def refusal_of(member: PodView, seen: Observed, now: datetime, patience: timedelta) -> Cause | None:
    """Return why a member has been refusing the job for a while; its message begins with a reason."""
    failure = seen.failures.get(ConfigureClient(pod=member).key)
    if failure is None or failure.code != ErrorCode.BAD_REQUEST or now - failure.since < patience:
        return None
    code, _, _ = failure.message.partition(": ")
    return Cause(reason=Reason(code), message=failure.message) if code in PERMANENT else None


def clients_in(states: Iterable[SlotState]) -> frozenset[int]:
    """Return the clients of some slots."""
    return _united(tuple(state.clients for state in states))


@lru_cache(maxsize=16)  # each pass asks for the same few sets, which may have 10,000 clients
def _united(parts: tuple[Sequence[int], ...]) -> frozenset[int]:
    return frozenset(chain.from_iterable(parts))
