"""Decide which pods to create, replace and delete.

The decision calls `plan_pods` in each pass. Each slot, such as client 3, has one pod at a time. A failed pod gets a
successor after a pause, and the latest failed ones are kept, since their logs and exit codes show the cause.
An incarnation identifies one run of a pod's program. A member is a client that its site starts, in a federation through
the site's agent; it has a slot, but the operator creates no pod for it.

With Kueue, the pods of a job are admitted together, as one pod group.
A queue that preempts a group ends all its pods, and considers the group finished once the last one has ended. It never
admits pods that join the group later. So the first pod after that starts a new group, named after its creation time,
and a pod that is replaced while others run joins their group. With on-demand pods, each client with several nodes is a
group of its own.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import lru_cache
from itertools import chain
from typing import Final

from typing_extensions import override

from fedjob_operator._api.resolve import has_on_demand_pods, min_clients
from fedjob_operator._api.status import training_end
from fedjob_operator._api.types import LateJoiners
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.scheduling.gpu_shortage import withdrawn_slots
from fedjob_operator._core.scheduling.leaving_out import without_silent
from fedjob_operator._core.scheduling.on_demand_pods import plan_on_demand
from fedjob_operator._core.state.actions import (
    Action,
    ConfigureClient,
    CreatePod,
    DeletePod,
    Dismiss,
    FetchInfo,
    ListReplaced,
    OpenRound,
    ReadState,
    WatchRound,
)
from fedjob_operator._core.state.clients import PodSlot, client_indices, external_groups, has_external, node_count
from fedjob_operator._core.state.conditions import quorum_loss
from fedjob_operator._core.state.context import Context, PodPlan, Step
from fedjob_operator._core.state.failure_counts import is_excused
from fedjob_operator._core.state.inventory import (
    EVALUATOR,
    SILENCE,
    Inventory,
    SlotState,
    clients_in,
    is_unreachable,
    leading_index,
    named,
    take_inventory,
    uninformed,
    unreachable_at,
)
from fedjob_operator._core.state.observed import END_OF_TIME, Observed, PodPhase, PodRole, PodView, after, earliest
from fedjob_operator._core.state.sites import num_gone, pod_waits
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._codes.reasons import RAISED, Reason
from fedjob_protocol._federation.obstacles import pod_obstacle
from fedjob_protocol._messages.client_api import Dismissal

MAX_BACKOFF_SECONDS: Final = 30.0
"""Longest pause before a pod that keeps failing is replaced."""
REGISTER_SECONDS: Final = 30.0
"""Time in which an agent usually starts its member."""
QUEUE_LABEL: Final = "kueue.x-k8s.io/queue-name"
"""Label with the queue of a job and its pods."""


def replacement_delay(ordinal: int) -> timedelta:
    """Return the pause before a failed pod is replaced: 0 s, 1 s, 2 s, 4 s … at most `MAX_BACKOFF_SECONDS`."""
    return timedelta(seconds=backoff_seconds(ordinal, 1.0, MAX_BACKOFF_SECONDS) if ordinal else 0.0)


def plan_pods(context: Context, asked: frozenset[int] | None = None) -> PodPlan:
    """Plan the pods of a job that is not finished.

    With ``clientPods: PerRound``, ``asked`` are the clients that the survey or an evaluation waits for, if known.
    """
    job = context.job
    seen = context.seen
    now = context.now
    inventory = take_inventory(job, seen)
    is_on_demand = has_on_demand_pods(job.spec)
    plan = plan_on_demand(context, inventory, asked) if is_on_demand else _plan_permanent(context, inventory)
    if withdrawn := withdrawn_slots(context, inventory):
        plan = replace(plan, slots=plan.slots - withdrawn, queued=frozenset())
    is_reading_kept_volume = job.status.volume is not None and job.status.volume.round is None
    # The earlier job of a kept volume may have left no round to train, so clients have to wait.
    if is_reading_kept_volume or training_end(job.status):
        plan = PodPlan(slots=frozenset(slot for slot, state in inventory.items() if state.role is PodRole.AGGREGATOR))
    lost = frozenset(slot for slot, state in inventory.items() if state.is_lost)
    states = [state for slot, state in inventory.items() if slot in plan.slots]
    remaining = plan.slots | lost
    pods = {slot: state.pod for slot, state in inventory.items() if state.pod and slot in remaining}
    actions, due = _pod_actions(context, states, pods)
    # The job does not wait for clients whose pods are created ahead of time.
    unready = [state for state in states if not state.is_ready]
    awaited = [
        state for state in unready if state.role is not PodRole.CLIENT or not plan.needed.isdisjoint(state.clients)
    ]
    aggregators = {index: pod for (role, index), pod in pods.items() if role is PodRole.AGGREGATOR}
    unready_members = [state for state in unready if state.is_external and seen.members is not None]
    absent_members = [state for state in unready_members if state.pod is None or state.pod.phase is PodPhase.EXITED]
    disconnected = frozenset(state.index for state in absent_members)
    joining = frozenset(state.index for state in unready_members) - disconnected
    not_ready = {state.slot: state.problem(seen, now) for state in awaited}
    for index, wait in pod_waits(context).items():
        if index in joining:  # its member loads the job in the training pod
            not_ready[PodRole.CLIENT, index] = named(Reason.WAITING_AT_SITE, pod_obstacle(wait))
    plan = replace(
        plan,
        actions=(*actions, *_late_dismissals(context)),
        wake_at=earliest(due, plan.wake_at),
        inventory=inventory,
        not_ready=not_ready,
        aggregator=_leader(job, aggregators),
        aggregators=aggregators,
        evaluator=inventory.get(EVALUATOR) if EVALUATOR in remaining else None,
        wanted=_in_order(tuple(state.clients for state in inventory.values())),
        clients=_ByClient([(inventory[slot].clients, pod) for slot, pod in pods.items()]),
        ready=clients_in(state for state in states if state.is_ready),
        lost=clients_in(inventory[slot] for slot in lost),
        displaced=clients_in(state for state in inventory.values() if state.is_displaced),
        disconnected=disconnected,
        joining=joining,
    )
    return without_silent(context, plan)


@lru_cache(maxsize=8)
def _in_order(parts: tuple[Sequence[int], ...]) -> tuple[int, ...]:
    return tuple(chain.from_iterable(parts))


class _ByClient(Mapping[int, PodView]):
    """The pod of each client. One pod may have 10,000 clients, which are too many to list anew in each pass."""

    def __init__(self, pods: Sequence[tuple[Sequence[int], PodView]]) -> None:
        self._pods = [pod for _, pod in pods]
        self._positions = _positions(tuple(clients for clients, _ in pods))

    @override
    def __getitem__(self, index: int) -> PodView:
        return self._pods[self._positions[index]]

    @override
    def __iter__(self) -> Iterator[int]:
        return iter(self._positions)

    @override
    def __len__(self) -> int:
        return len(self._positions)


@lru_cache(maxsize=8)  # holds no pods, since it outlives their job
def _positions(parts: tuple[Sequence[int], ...]) -> Mapping[int, int]:
    """Return the position of each client's pod, given the clients of each pod."""
    return {index: position for position, clients in enumerate(parts) for index in clients}


def _plan_permanent(context: Context, inventory: Inventory) -> PodPlan:
    """Return which slots have pods now: all, unless the job has been waiting too long."""
    is_released, changes_at = _release(context, inventory)
    if not is_released:
        return PodPlan(slots=frozenset(inventory), needed=clients_in(inventory.values()), wake_at=changes_at)
    slots = frozenset(
        slot
        for slot, state in inventory.items()
        if state.is_lost or state.is_external or state.role is PodRole.AGGREGATOR
    )
    needed = clients_in(inventory[slot] for slot in slots)
    return PodPlan(slots=slots, needed=needed, wake_at=changes_at, released_until=changes_at)


def _release(context: Context, inventory: Inventory) -> tuple[bool, datetime | None]:
    """Return whether the clients of a waiting job have no pods now, and when that changes.

    While a job waits, its clients have pods for ``startupDeadlineSeconds``, then none for as long, and so on. If the
    job can only continue once a lost client is replaced, they have none from then on.
    """
    status = context.status
    spec = context.spec
    waiting = quorum_loss(status)
    if waiting is None:
        return False, None
    states = [state for state in inventory.values() if state.role is not PodRole.AGGREGATOR]
    num_ready = len(clients_in(state for state in states if state.is_ready))
    has_pods = context.platform.has_containers and not all(state.is_lost or state.is_external for state in states)
    if status.start_time is None or not has_pods or num_ready >= min_clients(spec):
        return False, None
    since = max(waiting.last_transition_time, status.released_at or waiting.last_transition_time)
    period_seconds = spec.startup_deadline_seconds
    full_periods = max(int((context.now - since).total_seconds()), 0) // period_seconds
    not_lost = clients_in(state for state in states if not state.is_lost)
    if full_periods > 0 and len(not_lost) < min_clients(spec):
        return True, END_OF_TIME
    is_released = full_periods % 2 == 1
    return is_released, after(since, (full_periods + 1) * period_seconds)


def _pod_actions(
    context: Context, states: Iterable[SlotState], pods: Mapping[PodSlot, PodView]
) -> tuple[list[Action], datetime | None]:
    """Return the actions that delete, create and introduce pods, and when the next replacement is due.

    `states` are the slots that need a pod now. All pods are deleted except `pods` and those kept for their logs.
    """
    seen = context.seen
    now = context.now
    blocked = {state.slot for state in states if state.is_blocked}  # a replaced pod still uses their volume
    kept = {pod.incarnation for slot, pod in pods.items() if slot not in blocked} | kept_pods(context)
    group = _pod_group(context, pods.values())
    creations = []
    introductions = []
    due = []
    # A creation that is still under way when its group ends leaves two incomplete groups, which are never admitted.
    # So a starting pod of another group is deleted, and its successor joins the newest group.
    starting = (pod for pod in pods.values() if group is not None and pod.phase is PodPhase.STARTING)
    kept -= {pod.incarnation for pod in starting if pod.pod_group not in (None, group)}
    kept -= {state.pod.incarnation for state in states if state.pod and state.is_released}
    for state in states:
        if state.is_blocked:
            continue
        if state.pod and state.pod.phase is PodPhase.READY:
            introductions += _introduction(seen, state.pod)
        at = _creation_time(context, state)
        if at is not None and state.release:
            at = max(at, state.release.retry_at)
        if at is not None and at > now:
            due.append(at)
        elif at is not None:
            creations.append(replace(state.successor, pod_group=_group_of(context, state, group)))
    deletions = _deletions(pod for pod in seen.pods if pod.incarnation not in kept)
    return [*deletions, *creations, *introductions], min(due, default=None)


def _creation_time(context: Context, state: SlotState) -> datetime | None:
    """Return when the next pod of a slot is created; ``None`` while the current one may run, or if it gets none."""
    pod = state.pod
    if state.is_external:
        return None
    if pod is None or pod.is_kept:  # only a finalizer keeps such a pod
        return _after_disruptions(context, state)
    if pod.phase is not PodPhase.EXITED:
        at = unreachable_at(pod)
        # On an unreachable node, the pod may still write to its volume, so it gets no successor. Until then, the time
        # only wakes the decision, which reports that node.
        may_still_write = state.has_volume and not pod.has_ended
        return None if may_still_write and is_unreachable(pod, context.now) else at
    if state.is_lost or (pod.lingers and state.has_volume):  # a container of a lingering pod still runs
        return None
    replacements = max(state.tally.failures_with(pod, state.first_ordinal) - 1, 0)
    has_raised = pod.exit is not None and pod.exit.reason in RAISED
    pause = context.platform.retry_pause(replacements) if has_raised else replacement_delay(replacements)
    if is_excused(pod):
        # The cluster has ended it. If the tally has counted that, this is 0, and `_after_disruptions` gives the pause.
        # A finished job counts nothing, so there the pause grows with the ordinal.
        pause = replacement_delay(max(pod.ordinal - state.tally.ordinal, 0))
    if pod.lingers:  # the successor may need its GPUs or its quota, but does not wait for a silent node
        pause = max(pause, SILENCE)
    return max(after(pod.since, pause), _after_disruptions(context, state))


def _after_disruptions(context: Context, state: SlotState) -> datetime:
    """Return the end of the pause that keeps a node from refusing pod after pod; there is none after the first."""
    tally = state.tally
    if tally.disrupted_at is None or tally.disruptions < 2:
        return context.now
    return after(tally.disrupted_at, replacement_delay(tally.disruptions - 1))


def _introduction(seen: Observed, pod: PodView) -> list[Action]:
    """Return the call that queries the state of a new program, or sends the job to a new member."""
    has_answered = pod.incarnation in seen.infos or pod.incarnation in seen.replicas
    if pod.url is None or has_answered:
        return []
    is_member = pod.relay is not None
    if is_member:
        return [ConfigureClient(pod=pod)]
    return [ReadState(pod=pod) if pod.role is PodRole.AGGREGATOR else FetchInfo(pod=pod)]


def _late_dismissals(context: Context) -> list[Action]:
    """Notify members that came too late, or for which the job has no index."""
    job = context.job
    seen = context.seen
    if job.status.start_time is None or not has_external(job):
        return []
    refuses = job.spec.late_joiners is LateJoiners.REFUSE
    late = frozenset(job.status.clients.late_indices)
    slot_count = len(client_indices(job.status.layout))
    unwanted = [index for index in seen.members or () if index >= slot_count or (refuses and index in late)]
    if not unwanted:
        return []
    why = "refuses late joiners" if refuses else f"has no free slot: all {slot_count} are taken"
    message = f"{job.metadata.name} started without this client and {why}"
    notice = Dismissal(job_uid=job.training_uid, reason=Reason.LATE_JOINER, message=message)
    return [Dismiss(pod=pod, notice=notice) for pod in uninformed(job, seen) if pod.index in unwanted]


def is_admitted_together(job: FederatedJob) -> bool:
    """Return whether a queue admits the pods of clients and evaluator as one group."""
    return QUEUE_LABEL in job.metadata.labels and not has_on_demand_pods(job.spec)


def _pod_group(context: Context, pods: Iterable[PodView]) -> int | None:
    """Return the group that a new pod belongs to, in seconds since 1970; ``None`` if there are no groups."""
    if not is_admitted_together(context.job):
        return None
    running = (
        pod for pod in pods if pod.role is not PodRole.AGGREGATOR and pod.phase in (PodPhase.STARTING, PodPhase.READY)
    )
    groups = (pod.pod_group for pod in running if pod.pod_group is not None)
    return max(groups, default=int(context.now.timestamp()))


def _group_of(context: Context, state: SlotState, job_group: int | None) -> int | None:
    """Return the group of a slot's next pod, given that of the job."""
    if state.role is PodRole.AGGREGATOR:
        return None
    is_own_group = job_group is None and QUEUE_LABEL in context.job.metadata.labels
    if is_own_group and node_count(context.job, state.role, state.index) > 1:
        return int(context.now.timestamp())
    return job_group


def kept_pods(context: Context) -> frozenset[str]:
    """Return the incarnations of failed pods that are kept for their logs: the newest of clients and evaluator.

    Pods that the cluster has ended come last, since their logs explain nothing.
    """
    roles = (PodRole.CLIENT, PodRole.EVALUATOR)
    failed = [pod for pod in context.seen.pods if pod.phase is PodPhase.EXITED and pod.role in roles]
    newest = sorted(failed, key=lambda pod: (not is_excused(pod), pod.since, pod.incarnation), reverse=True)
    return frozenset(pod.incarnation for pod in newest[: context.platform.kept_pods])


def remaining_pods(context: Context) -> list[PodView]:
    """Return the pods that have to end before a job counts as having none."""
    kept = kept_pods(context) - {pod.incarnation for pod in context.seen.pods if pod.lingers}
    return [pod for pod in context.seen.pods if pod.incarnation not in kept and not is_unreachable(pod, context.now)]


def release_pods(
    context: Context, *, keep_aggregators: bool = False, dismissed: Collection[str] = ()
) -> tuple[Action, ...]:
    """Return the actions that delete all pods, except those kept for their logs and the ``dismissed`` incarnations."""
    kept = kept_pods(context).union(dismissed)
    pods = [pod for pod in context.seen.pods if pod.incarnation not in kept]
    if keep_aggregators:
        pods = [pod for pod in pods if pod.role is not PodRole.AGGREGATOR]
    return _deletions(pods)


def for_aggregators(actions: Iterable[Action]) -> list[Action]:
    """Return those of a plan's actions that start and introduce aggregators, or delete pods."""
    return [
        action
        for action in actions
        if isinstance(action, DeletePod | ReadState)
        or (isinstance(action, CreatePod) and action.role is PodRole.AGGREGATOR)
    ]


def replace_uncallable(job: FederatedJob, seen: Observed) -> tuple[Action, ...]:
    """Return the actions that delete running pods whose credentials were derived from an old key of the operator."""
    return _deletions(pod for pod in seen.pods if pod.key_id != job.status.key_id and pod.phase is not PodPhase.EXITED)


def _deletions(pods: Iterable[PodView]) -> tuple[Action, ...]:
    return tuple(DeletePod(pod=pod) for pod in pods if pod.phase is not PodPhase.STOPPING or pod.has_survivors)


def with_survivors_deleted(seen: Observed, step: Step) -> Step:
    """Return the step that also deletes the other pods of each client that has lost one, whatever the job does."""
    deletions = _deletions(pod for pod in seen.pods if pod.has_survivors)
    return step.acting(*(action for action in deletions if action not in step.actions))


def serve_model(context: Context, leader: SlotState) -> tuple[tuple[Action, ...], datetime | None]:
    """Return the actions that keep only the aggregator that led last, and when its replacement is due."""
    aggregators = (pod for pod in context.seen.pods if pod.role is PodRole.AGGREGATOR)
    deletions = _deletions(pod for pod in aggregators if pod is not leader.pod)
    at = _creation_time(context, leader)
    if at is None or at > context.now:
        return deletions, at
    return (*deletions, leader.successor), None


def _leader(job: FederatedJob, aggregators: Mapping[int, PodView]) -> PodView | None:
    """Return the aggregator's pod; with standbys, the very program that was elected, if it still exists."""
    if job.spec.aggregator.replicas == 1:
        return aggregators.get(0)
    known = job.status.aggregator
    pod = aggregators.get(leading_index(job))
    if known is None or known.boot_id is None:  # no leader is elected
        return None
    return pod if pod is not None and pod.incarnation == known.uid else None


def listening(context: Context, step: Step) -> Step:
    """Return the step that also asks the aggregator for members, pulses and requests to replace clients, if needed."""
    aggregator = context.aggregator
    if aggregator is None or context.state is None or aggregator.url is None:
        return step
    # The view of a round includes the requested replacements, but not the members.
    has_view = any(isinstance(action, OpenRound | WatchRound) for action in step.actions)
    asks_for_replacements = not has_view and not context.pods.ready.issuperset(context.pods.wanted)
    has_pulses = bool(context.seen.directed or context.status.clients.silent)
    if not asks_for_replacements and not has_pulses and not has_external(context.job):
        return step
    groups = external_groups(context.job)
    has_names = groups is not None and any(group.members for group in groups.groups)
    is_urgent = _expects_sites(context, aggregator)
    return step.acting(ListReplaced(pod=aggregator, groups=groups if has_names else None, is_urgent=is_urgent))


def _expects_sites(context: Context, aggregator: PodView) -> bool:
    """Return whether the agents of a federation are starting members that the job lacks."""
    federation = context.status.federation
    pods = context.pods
    if federation is None or federation.admitted_at is None:
        return False
    since = max(federation.admitted_at, federation.waiting_since or federation.admitted_at, aggregator.since)
    # Sites that have rejected the job, or were removed, will never start a member.
    expected = len(pods.disconnected | pods.joining) - num_gone(context.status)
    is_missing = context.seen.members is None or expected > 0
    return is_missing and context.now < after(since, REGISTER_SECONDS)
