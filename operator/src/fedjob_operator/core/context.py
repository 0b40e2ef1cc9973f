"""The input that the parts of a decision share, and the result that each of them returns.

The input includes the clients of a job, and its pods by role and index.

A pod on an unreachable node may keep running. A second client with the same index is harmless: attempts and terms keep
the two apart, and both upload the same bytes. Two writers on one volume are not. So the successor of a client starts at
once, and that of a pod with a volume of its own waits until the cluster confirms that the old pod is gone.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final, Self

from fedjob_operator.api.resolve import evaluation_modes, group_capacity, group_size, has_on_demand_pods
from fedjob_operator.api.settings import JobSettings
from fedjob_operator.api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator.api.status import FederatedJobStatus, Images, LayoutEntry
from fedjob_operator.api.types import EvaluationMode
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.actions import Action, Call, ConfigureClient, CreatePod, FetchInfo
from fedjob_operator.core.observed import CallFailure, Cause, Observed, PodPhase, PodRole, PodView, incarnation_of
from fedjob_protocol.aggregator_api import AggregatorState, FailedClient, Member, ReplicaRole, RoundView
from fedjob_protocol.config import Device
from fedjob_protocol.errors import ErrorCode
from fedjob_protocol.reasons import ACTIONABLE, NO_ROOM, PERMANENT, Reason
from fedjob_protocol.registration import LOST_SECONDS, ExternalGroup, ExternalGroups
from fedjob_protocol.routes import MEMBER_PATH

PodSlot = tuple[PodRole, int]
"""Role and index of a pod. Successive pods of a slot differ in their ordinal."""


def needs_evaluator(job: FederatedJob) -> bool:
    """Return whether the job has an evaluator."""
    return EvaluationMode.EVALUATOR in evaluation_modes(job.spec)


def pod_name(job_name: str, role: PodRole, index: int, ordinal: int) -> str:
    """Return the name of a pod, such as ``mnist-client-3-0``."""
    return f"{job_name}-{role}-{index}-{ordinal}"


def client_name(job: FederatedJob, index: int) -> str:
    """Return the name of a client: that of a member, or its group and its index in the job."""
    return member_name(job, index) or f"{client_group(job, index).name}-{index}"


def site_name(job: FederatedJob, index: int) -> str:
    """Return the name of a client in a study: that of its group, if it is alone in it."""
    group = client_group(job, index)
    return member_name(job, index) or (group.name if group_capacity(group) == 1 else client_name(job, index))


def client_title(job: FederatedJob, index: int) -> str:
    """Return the title of a client in messages: the name of a member, or its index."""
    return member_name(job, index) or f"client {index}"


def member_name(job: FederatedJob, index: int) -> str | None:
    """Return the name of a member; ``None`` for clients without a name of their own."""
    for entry, group in groups_of(job):
        position = index - entry.first
        if group.external is not None and 0 <= position < len(group.external.members):
            return group.external.members[position]
    return None


def external_groups(job: FederatedJob) -> ExternalGroups | None:
    """Return the external groups of an accepted job with their client indices; ``None`` if there are none."""
    groups = tuple(
        ExternalGroup(group=entry.group, first=entry.first, count=entry.count, members=group.external.members)
        for entry, group in groups_of(job)
        if group.external is not None
    )
    return ExternalGroups(groups=groups) if groups else None


def has_external(job: FederatedJob) -> bool:
    """Return whether clients of a job register themselves."""
    return any(group.external is not None for group in job.spec.client_groups)


def is_due(spec: FederatedJobSpec, round_number: int) -> bool:
    """Return whether a round is evaluated: every ``periodRounds``-th and the last, but never the initial model."""
    if not spec.evaluation.modes or round_number == 0:
        return False
    return round_number % spec.evaluation.period_rounds == 0 or round_number == spec.rounds


def client_indices(layout: tuple[LayoutEntry, ...]) -> range:
    """Return all client indices reserved for a job."""
    return range(sum(entry.count for entry in layout))


def wanted_clients(job: FederatedJob) -> dict[int, ClientGroup]:
    """Return the indices that the spec declares now, in order and with their groups, without refused late joiners."""
    late = frozenset(job.status.clients.late_indices)
    return {
        index: group
        for entry, group in groups_of(job)
        for index in range(entry.first, entry.first + min(entry.count, group_size(group)))
        if index not in late
    }


def groups_of(job: FederatedJob) -> list[tuple[LayoutEntry, ClientGroup]]:
    """Return each entry of the layout with its group, except for groups that are no longer in the spec."""
    groups = {group.name: group for group in job.spec.client_groups}
    return [(entry, groups[entry.group]) for entry in job.status.layout if entry.group in groups]


def client_group(job: FederatedJob, index: int) -> ClientGroup:
    """Return the group that a client index belongs to.

    Raises:
        LookupError: No group of the spec has this index.
    """
    for entry, group in groups_of(job):
        if entry.first <= index < entry.first + entry.count:
            return group
    raise LookupError(f"no client group has index {index}")


def permanent_reason(failures: Sequence[FailedClient], *, participants: int, needed: int) -> Reason | None:
    """Return the most common permanent reason, if such failures alone make the needed reports impossible."""
    reasons = Counter(Reason(failure.reason) for failure in failures if failure.reason in PERMANENT)
    if not reasons or participants - reasons.total() >= needed:
        return None
    return reasons.most_common(1)[0][0]


# Pods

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


NO_GPU: Final = named(Reason.GPU_UNAVAILABLE, "its group requires a GPU, but the client found none")


def _unreachable(pod: PodView, *, has_volume: bool) -> str:
    message = f"its node does not confirm that pod {pod.ordinal} has ended"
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
    for index in range(job.spec.aggregator.replicas if leader else 0):
        if (leader or "").startswith(f"{job.metadata.name}-{PodRole.AGGREGATOR}-{index}-"):
            return index
    return 0


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotState:
    """A slot that the spec declares, and its newest pod."""

    role: PodRole
    index: int
    pod: PodView | None
    first_ordinal: int
    """Pods with a lower ordinal do not count."""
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

    @property
    def slot(self) -> PodSlot:
        """Role and index."""
        return self.role, self.index

    @property
    def is_running(self) -> bool:
        """True if the pod is starting or ready."""
        return self.pod is not None and self.pod.phase in (PodPhase.STARTING, PodPhase.READY)

    @property
    def successor(self) -> CreatePod:
        """The action that creates the next pod of the slot."""
        ordinal = self.pod.ordinal + 1 if self.pod else self.first_ordinal
        return CreatePod(role=self.role, index=self.index, ordinal=ordinal)

    def problem(self, seen: Observed, now: datetime) -> NotReady:
        """Return why the pod is not ready."""
        if self.is_external:
            return _member_problem(self.pod, seen, now)
        pod, refused = self.pod, seen.failures.get(self.successor.key)
        if refused and (pod is None or pod.phase is PodPhase.EXITED):
            return named(creation_reason(refused), refused.message)
        if pod is None:
            return NotReady(reason=None, message=NOT_CREATED)
        match pod.phase:
            case PodPhase.EXITED if pod.exit:
                return named(pod.exit.reason, pod.exit.message, "given up" if self.is_lost else "to be replaced")
            case PodPhase.STARTING if pod.waiting:
                return named(pod.waiting.reason, pod.waiting.message)
            case PodPhase.STARTING if pod.exit:
                return named(pod.exit.reason, pod.exit.message, "restarted")
            case PodPhase.STOPPING if is_unreachable(pod, now):
                return named(Reason.NODE_UNREACHABLE, _unreachable(pod, has_volume=self.has_volume))
            case PodPhase.STOPPING:
                return NotReady(reason=None, message=BEING_STOPPED)
            case PodPhase.READY if found := unanswered(FetchInfo(pod=pod), seen, now):
                return found
            case PodPhase.READY if pod.incarnation in seen.infos:
                return NO_GPU
            case _:
                return NotReady(reason=None, message=STARTING)

    def is_queued(self, seen: Observed, now: datetime) -> bool:
        """Return whether the pod waits for resources that others hold."""
        is_waiting = self.pod is None or self.pod.phase in (PodPhase.STARTING, PodPhase.EXITED)
        return is_waiting and self.problem(seen, now).reason in NO_ROOM


Inventory = Mapping[PodSlot, SlotState]


def take_inventory(job: FederatedJob, seen: Observed) -> Inventory:
    """Return the state of every slot that the spec declares."""
    firsts, pods = _first_ordinals(job, seen), _by_slot(seen.pods)
    members = _by_slot(member_pods(job, seen)) if has_external(job) else {}
    inventory = {}
    for slot, group in _declared_slots(job).items():
        is_external = group is not None and group.external is not None
        first, existing = firsts.get(slot, 0), (members if is_external else pods).get(slot, [])
        has_volume = bool(group.volume_claim_templates) if group else slot != EVALUATOR
        counted = [pod for pod in existing if pod.ordinal >= first]
        running = [pod for pod in existing if pod.phase is not PodPhase.EXITED]
        is_blocked = has_volume and not counted and len(running) > 0
        pod = next(reversed(running if is_blocked else counted), None)
        inventory[slot] = SlotState(
            role=slot[0],
            index=slot[1],
            pod=pod,
            first_ordinal=first,
            has_volume=has_volume,
            is_blocked=is_blocked,
            is_lost=not is_external and _is_lost(pod, group, first),
            is_ready=pod is not None and not is_blocked and _is_ready(pod, group, seen),
            is_external=is_external,
        )
    return inventory


def _by_slot(pods: Iterable[PodView]) -> dict[PodSlot, list[PodView]]:
    """Return the pods of each slot, oldest first."""
    slots: dict[PodSlot, list[PodView]] = {}
    for pod in sorted(pods, key=lambda pod: pod.ordinal):
        slots.setdefault((pod.role, pod.index), []).append(pod)
    return slots


def _first_ordinals(job: FederatedJob, seen: Observed) -> dict[PodSlot, int]:
    """Return the first ordinal that counts, for slots where it is not 0."""
    firsts = {(PodRole.CLIENT, entry.index): entry.first_ordinal for entry in job.status.clients.replaced}
    released, lost, selected_at = job.status.released_at, frozenset(job.status.clients.lost_indices), None
    if job.status.current_round and has_on_demand_pods(job.spec):
        selected_at = job.status.current_round.started_at
    for pod in seen.pods:
        if pod.phase is not PodPhase.EXITED or pod.role is PodRole.AGGREGATOR:
            continue
        is_from_before = selected_at is not None and pod.since < selected_at and pod.index not in lost
        if (released and pod.since <= released) or (pod.role is PodRole.CLIENT and is_from_before):
            slot = (pod.role, pod.index)
            firsts[slot] = max(firsts.get(slot, 0), pod.ordinal + 1)
    return firsts


def _is_lost(pod: PodView | None, group: ClientGroup | None, first: int) -> bool:
    """Return whether a slot used up its backoff limit; a pod that its node had no GPU for does not count."""
    limit = group.backoff_limit if group else EVALUATOR_BACKOFF_LIMIT
    if pod is None or pod.role is PodRole.AGGREGATOR or pod.phase is not PodPhase.EXITED or pod.ordinal - first < limit:
        return False
    return pod.exit is None or pod.exit.reason is not Reason.GPU_UNAVAILABLE


def _is_ready(pod: PodView, group: ClientGroup | None, seen: Observed) -> bool:
    """Return whether a pod is ready and answered ``/v1/info``, and has a GPU if its group needs one."""
    info = seen.infos.get(pod.incarnation)
    if pod.phase is not PodPhase.READY or (info is None and pod.role is not PodRole.AGGREGATOR):
        return False
    return group is None or group.device is not Device.GPU or (info is not None and info.backend == "gpu")


def _declared_slots(job: FederatedJob) -> dict[PodSlot, ClientGroup | None]:
    """Return all slots, those of clients with their group."""
    slots: dict[PodSlot, ClientGroup | None] = {
        (PodRole.AGGREGATOR, index): None for index in range(job.spec.aggregator.replicas)
    }
    slots |= {(PodRole.CLIENT, index): group for index, group in wanted_clients(job).items()}
    return slots | {EVALUATOR: None} if needs_evaluator(job) else slots


# Members: clients that were started elsewhere and registered with the aggregator, which passes requests on to them


def uninformed(job: FederatedJob, seen: Observed) -> list[PodView]:
    """Return the members that are connected, and were not notified that the job is over or continues without them."""
    there = (pod for pod in member_pods(job, seen) if pod.url and pod.phase is PodPhase.READY)
    return [pod for pod in there if pod.incarnation not in seen.dismissed]


def member_pods(job: FederatedJob, seen: Observed) -> list[PodView]:
    """Return all members in order, each as a pod with a URL of the aggregator; a lost one has exited."""
    aggregator = newest_aggregator(job, seen.pods)
    return [_member_pod(member, aggregator) for _, member in sorted((seen.members or {}).items())]


def _member_pod(member: Member, aggregator: PodView | None) -> PodView:
    message = f"it left, or was silent for {LOST_SECONDS:g} s"
    gone = Cause(reason=Reason.CLIENT_LOST, message=message) if member.is_lost else None
    if member.mismatch is not None:
        gone = Cause(reason=Reason.PROTOCOL_MISMATCH, message=member.mismatch)
    url = (
        None
        if aggregator is None or aggregator.url is None
        else aggregator.url + MEMBER_PATH.format(client=member.client)
    )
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
    if pod.incarnation in seen.infos:
        return NO_GPU
    if refusal := refusal_of(pod, seen, now, UNREACHABLE_AFTER):
        return NotReady(reason=refusal.reason, message=refusal.message)
    return unanswered(ConfigureClient(pod=pod), seen, now) or NotReady(reason=None, message=JUST_REGISTERED)


def refusal_of(member: PodView, seen: Observed, now: datetime, patience: timedelta) -> Cause | None:
    """Return why a member has been refusing the job for a while; its message begins with a reason."""
    failure = seen.failures.get(ConfigureClient(pod=member).key)
    if failure is None or failure.code != ErrorCode.BAD_REQUEST or now - failure.since < patience:
        return None
    code = failure.message.partition(": ")[0]
    return Cause(reason=Reason(code), message=failure.message) if code in PERMANENT else None


@dataclass(frozen=True, slots=True, kw_only=True)
class PodPlan:
    """The pods of a job that trains: their state, and the actions that create and delete them."""

    actions: tuple[Action, ...] = ()
    wake_at: datetime | None = None
    """Time of the next replacement."""
    slots: frozenset[PodSlot] = frozenset()
    """Slots that have, or get, a pod now."""
    not_ready: Mapping[PodSlot, NotReady] = field(default_factory=dict)
    """Reasons why pods are not ready that the job waits for."""
    aggregator: PodView | None = None
    """Newest pod of the aggregator; with standbys, of the elected leader."""
    aggregators: Mapping[int, PodView] = field(default_factory=dict)
    """Newest pod of each aggregator."""
    evaluator: SlotState | None = None
    wanted: tuple[int, ...] = ()
    """`wanted_clients` of the job."""
    clients: Mapping[int, PodView] = field(default_factory=dict)
    """Newest pod of each client."""
    ready: frozenset[int] = frozenset()
    """Clients that are ready to train."""
    lost: frozenset[int] = frozenset()
    """Clients whose pods ended more often than ``backoffLimit`` allows."""
    needed: frozenset[int] = frozenset()
    """Clients that the job waits for; with on-demand pods, only those of the round."""
    queued: frozenset[int] = frozenset()
    """With on-demand pods: needed clients whose pods wait for resources that others hold."""
    released_until: datetime | None = None
    """Set while the clients have no pods because the job waited too long for some of them."""
    disconnected: frozenset[int] = frozenset()
    """Members that are known to be disconnected."""
    joining: frozenset[int] = frozenset()
    """Members that registered, but are not ready; they are not selected."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Platform:
    """Settings of the operator that decisions depend on; the same for all its jobs."""

    images: Images | None = None
    """Default images of clients and aggregator; ``None`` if programs do not run in containers."""
    looks_after_finished: bool = False
    """Serve the models of finished jobs, and delete jobs after their time to live."""
    key_id: str | None = None
    """Fingerprint of the key that pods' credentials are derived from; ``None`` if it never changes."""
    progress_seconds: float = 5.0
    """Minimum interval between status writes that only update counts, messages and the like."""
    startup_attempts: int | None = None
    """Attempts at starting a job before it fails; ``None`` is no limit."""
    retry_seconds: tuple[float, ...] = (10.0, 60.0)
    """Pauses before a failed trainer or data set is tried again; the last one repeats."""
    fails_at_once: bool = False
    """Fail a job that needs all clients at the first exception of a trainer or data before round 1 is committed."""
    kept_pods: int = 0
    """Failed pods of a job that are kept for their logs."""
    jobs: JobSettings = field(default_factory=JobSettings)
    """Defaults and limits of all jobs."""

    @property
    def patience(self) -> timedelta:
        """Time after which a failing trainer or data set counts as a permanent failure."""
        return timedelta(seconds=sum(self.retry_seconds))

    @property
    def has_containers(self) -> bool:
        """True if programs run in containers, which have images and GPU limits."""
        return self.images is not None

    def retry_pause(self, retries: int) -> timedelta:
        """Return the pause before a trainer or data set is tried again, given the number of earlier retries."""
        return timedelta(seconds=self.retry_seconds[min(retries, len(self.retry_seconds) - 1)])


LOCAL: Final = Platform(progress_seconds=0.1, startup_attempts=3, retry_seconds=(0.5, 1.0))
"""Processes of this machine, with short pauses: a person waits for the command to end."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """Everything that a decision depends on."""

    job: FederatedJob
    seen: Observed
    now: datetime
    platform: Platform
    pods: PodPlan = field(default_factory=PodPlan)
    """Empty until the pods are planned."""

    @property
    def spec(self) -> FederatedJobSpec:
        """The spec of the job."""
        return self.job.spec

    @property
    def status(self) -> FederatedJobStatus:
        """The status of the job as it was written last."""
        return self.job.status

    @property
    def aggregator(self) -> PodView | None:
        """The pod of the aggregator or leader, if it is ready."""
        pod = self.pods.aggregator
        return pod if pod and pod.phase is PodPhase.READY else None

    @property
    def leader(self) -> PodView:
        """The pod of the aggregator that runs the rounds, which exists where `state` is known."""
        assert self.aggregator is not None
        return self.aggregator

    @property
    def has_standbys(self) -> bool:
        """True if the job has several aggregators."""
        return self.spec.aggregator.replicas > 1

    @property
    def state(self) -> AggregatorState | None:
        """State of the running aggregator; with standbys, of the leader once it leads in the current term."""
        seen = self.seen.replicas.get(self.aggregator.incarnation) if self.aggregator else None
        if seen is None or (self.has_standbys and not _is_leading(seen.state, self.status)):
            return None
        return seen.state

    def last_answers(self) -> tuple[AggregatorState | None, RoundView | None]:
        """Return state and round of the aggregator or leader as last reported in one boot, ready or not."""
        newest, known = newest_aggregator(self.job, self.seen.pods), self.status.aggregator
        incarnation = newest.incarnation if newest else None
        if self.has_standbys:
            incarnation = known.uid if known else None
        seen = self.seen.replicas.get(incarnation or "")
        if seen is None:
            return None, None
        return seen.state, seen.round if seen.round and seen.round.boot_id == seen.state.boot_id else None

    def view(self, round_number: int) -> RoundView | None:
        """Return the newest view of a round from the running aggregator."""
        _, view = self.last_answers()
        return view if self.state and view and view.round == round_number else None

    def committed(self) -> tuple[int, str | None]:
        """Return number and digest of the last round that the aggregator committed; (-1, None) before round 0."""
        found = self.state.committed if self.state else None
        return (found.round, found.digest) if found else (-1, None)


def _is_leading(state: AggregatorState, status: FederatedJobStatus) -> bool:
    """Return whether an aggregator leads in the term of the status, in the boot that was elected."""
    replica, known = state.replica, status.aggregator
    if replica is None or known is None or state.boot_id != known.boot_id:
        return False
    return replica.role is ReplicaRole.LEADER and replica.term == status.term


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Result of a decision, or of a part of it."""

    status: FederatedJobStatus
    """The new status, to be written if it differs from the job's."""
    actions: tuple[Action, ...] = ()
    """Idempotent actions to perform."""
    wake_at: datetime | None = None
    """Time to decide again if nothing happens."""

    def acting(self, *actions: Action) -> Self:
        """Return the step with further actions."""
        return replace(self, actions=(*self.actions, *actions))

    def waking(self, at: datetime | None) -> Self:
        """Return the step with an earlier wake-up, if the given time is earlier."""
        if at is None or (self.wake_at is not None and self.wake_at <= at):
            return self
        return replace(self, wake_at=at)
