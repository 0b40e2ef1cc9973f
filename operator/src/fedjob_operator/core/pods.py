"""Decide which pods to create, replace and delete, and count their GPUs.

A queue that preempts a group ends all its pods, and considers the group finished once the last one has ended. It never
admits pods that join the group later. So the first pod after that starts a new group, named after its creation time,
and a pod that is replaced while others run joins their group.

With on-demand pods, ``clientPods: PerRound``, a client has a pod, and its GPUs, only while it is selected. A
participant is needed until its update is verified or it has failed for good. Then its pod is deleted, and a participant
that waits for resources gets them: a round larger than the cluster runs in waves. The participants of the next round
follow from seed and round, so their pods and the evaluator's are created ahead of time: only as many as the round has
released, and none while a participant waits for resources. So a job never requests more than one round needs.

A client whose pod still runs is replaced on request, `DELETE /v1/clients/{client}`, or if it does not end its task. The
status first records the lowest ordinal that counts for the index. Pods below it are deleted for good, so repeated
requests are idempotent.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from fedjob_operator.api.resolve import clients_per_round, has_on_demand_pods, min_clients, over_select
from fedjob_operator.api.status import Condition, CurrentRound, FederatedJobStatus, Gpus, ReplacedClient
from fedjob_operator.api.types import ConditionType, IntentState, LateJoiners, as_object, entries
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.actions import (
    Action,
    ConfigureClient,
    DeletePod,
    Dismiss,
    FetchInfo,
    ListReplaced,
    OpenRound,
    ReadState,
    WatchRound,
)
from fedjob_operator.core.context import (
    EVALUATOR,
    Context,
    Inventory,
    PodPlan,
    PodSlot,
    SlotState,
    Step,
    client_indices,
    external_groups,
    has_external,
    is_due,
    is_unreachable,
    leading_index,
    needs_evaluator,
    take_inventory,
    uninformed,
    unreachable_at,
    wanted_clients,
)
from fedjob_operator.core.observed import END_OF_TIME, Observed, PodPhase, PodRole, PodView, after, earliest
from fedjob_operator.core.selection import select
from fedjob_protocol.aggregator_api import AggregatorState, FailedClient, RoundView
from fedjob_protocol.client_api import Dismissal
from fedjob_protocol.errors import backoff_seconds, shortened
from fedjob_protocol.reasons import NO_QUORUM, RAISED, Reason
from fedjob_protocol.round import DURABLE, RoundState

MAX_BACKOFF_SECONDS: Final = 30.0
"""Longest pause before a pod that keeps failing is replaced."""
QUEUE_LABEL: Final = "kueue.x-k8s.io/queue-name"
"""Label with the queue of a job and its pods."""


def replacement_delay(ordinal: int) -> timedelta:
    """Return the pause before a failed pod is replaced: 0 s, 1 s, 2 s, 4 s … at most `MAX_BACKOFF_SECONDS`."""
    return timedelta(seconds=backoff_seconds(ordinal, 1.0, MAX_BACKOFF_SECONDS) if ordinal else 0.0)


def plan_pods(context: Context) -> PodPlan:
    """Plan the pods of a job that is not finished."""
    job, seen, now = context.job, context.seen, context.now
    inventory = take_inventory(job, seen)
    plan = (_plan_on_demand if has_on_demand_pods(job.spec) else _plan_permanent)(context, inventory)
    lost = frozenset(slot for slot, state in inventory.items() if state.is_lost)
    states, remaining = [state for slot, state in inventory.items() if slot in plan.slots], plan.slots | lost
    pods = {slot: state.pod for slot, state in inventory.items() if state.pod and slot in remaining}
    actions, due = _pod_actions(context, states, pods)
    # The job does not wait for clients whose pods are created ahead of time.
    unready = [state for state in states if not state.is_ready]
    awaited = [state for state in unready if state.role is not PodRole.CLIENT or state.index in plan.needed]
    leaders = {index: pod for (role, index), pod in pods.items() if role is PodRole.AGGREGATOR}
    members = [state for state in unready if state.is_external and seen.members is not None]
    disconnected = _clients(state.slot for state in members if state.pod is None or state.pod.phase is PodPhase.EXITED)
    return replace(
        plan,
        actions=(*actions, *_late_dismissals(context)),
        wake_at=earliest(due, plan.wake_at),
        not_ready={state.slot: state.problem(seen, now) for state in awaited},
        aggregator=_leader(job, leaders),
        aggregators=leaders,
        evaluator=inventory.get(EVALUATOR) if EVALUATOR in remaining else None,
        wanted=tuple(index for role, index in inventory if role is PodRole.CLIENT),
        clients={index: pod for (role, index), pod in pods.items() if role is PodRole.CLIENT},
        ready=_clients(state.slot for state in states if state.is_ready),
        lost=_clients(lost),
        disconnected=disconnected,
        joining=_clients(state.slot for state in members) - disconnected,
    )


def _clients(slots: Iterable[PodSlot]) -> frozenset[int]:
    return frozenset(index for role, index in slots if role is PodRole.CLIENT)


def _plan_permanent(context: Context, inventory: Inventory) -> PodPlan:
    """Return which slots have pods now: all, unless the job has been waiting too long."""
    is_released, changes_at = _release(context, inventory)
    if not is_released:
        return PodPlan(slots=frozenset(inventory), needed=_clients(inventory), wake_at=changes_at)
    slots = frozenset(
        slot
        for slot, state in inventory.items()
        if state.is_lost or state.is_external or state.role is PodRole.AGGREGATOR
    )
    return PodPlan(slots=slots, needed=_clients(slots), wake_at=changes_at, released_until=changes_at)


def _release(context: Context, inventory: Inventory) -> tuple[bool, datetime | None]:
    """Return whether the clients of a waiting job have no pods now, and when that changes.

    While a job waits, its clients have pods for ``startupDeadlineSeconds``, then none for as long, and so on. If the
    job can only continue once a lost client is replaced, they have none from then on.
    """
    status, spec = context.status, context.spec
    progress = _quorum_loss(status)
    if progress is None:
        return False, None
    states = [state for slot, state in inventory.items() if slot[0] is not PodRole.AGGREGATOR]
    num_ready = len(_clients(state.slot for state in states if state.is_ready))
    has_pods = context.platform.has_containers and not all(state.is_lost or state.is_external for state in states)
    if status.start_time is None or not has_pods or num_ready >= min_clients(spec):
        return False, None
    since = max(progress.last_transition_time, status.released_at or progress.last_transition_time)
    length = spec.startup_deadline_seconds
    periods = max(int((context.now - since).total_seconds()), 0) // length
    num_lost = len(_clients(state.slot for state in states if state.is_lost))
    if periods > 0 and len(_clients(inventory)) - num_lost < min_clients(spec):
        return True, END_OF_TIME
    return periods % 2 == 1, after(since, (periods + 1) * length)


def _quorum_loss(status: FederatedJobStatus) -> Condition | None:
    """Return the condition Progressing if the job waits because it has too few clients."""
    progress = status.condition(ConditionType.PROGRESSING)
    if progress is None or progress.reason not in NO_QUORUM or status.holds(ConditionType.PROGRESSING):
        return None
    return progress


def _pod_actions(
    context: Context, states: Iterable[SlotState], pods: Mapping[PodSlot, PodView]
) -> tuple[list[Action], datetime | None]:
    """Return the actions that delete, create and introduce pods, and when the next replacement is due.

    `states` are the slots that need a pod now. All pods are deleted except `pods` and those kept for their logs.
    """
    seen, now = context.seen, context.now
    blocked = {state.slot for state in states if state.is_blocked}
    kept = {pod.incarnation for slot, pod in pods.items() if slot not in blocked} | kept_pods(context)
    group, creations, introductions, due = _pod_group(context, pods.values()), [], [], []
    for state in states:
        if state.is_blocked:
            continue
        if state.pod and state.pod.phase is PodPhase.READY:
            introductions += _introduction(seen, state.pod)
        at = _creation_time(context, state)
        if at is not None and at > now:
            due.append(at)
        elif at is not None:
            is_grouped = state.role is not PodRole.AGGREGATOR
            creations.append(replace(state.successor, pod_group=group if is_grouped else None))
    deletions = _deletions(pod for pod in seen.pods if pod.incarnation not in kept)
    return [*deletions, *creations, *introductions], min(due, default=None)


def _creation_time(context: Context, state: SlotState) -> datetime | None:
    """Return when the next pod of a slot is created; ``None`` while the current one may run, or if there is none."""
    pod = state.pod
    if state.is_external:
        return None
    if pod is None or pod.is_kept:
        return context.now
    if pod.phase is not PodPhase.EXITED:
        at = unreachable_at(pod)
        # A slot with a volume only wakes the decision, which reports the unreachable node.
        return None if at is not None and at <= context.now and state.has_volume else at
    if state.is_lost:
        return None
    replacements = pod.ordinal - state.first_ordinal
    has_raised = pod.exit is not None and pod.exit.reason in RAISED
    pause = context.platform.retry_pause(replacements) if has_raised else replacement_delay(replacements)
    return after(pod.since, pause)


def _introduction(seen: Observed, pod: PodView) -> list[Action]:
    """Return the call that queries the state of a new program, or sends the job to a new member."""
    if pod.url is None or pod.incarnation in seen.infos or pod.incarnation in seen.replicas:
        return []
    if pod.relay is not None:
        return [ConfigureClient(pod=pod)]
    return [ReadState(pod=pod) if pod.role is PodRole.AGGREGATOR else FetchInfo(pod=pod)]


def _late_dismissals(context: Context) -> list[Action]:
    """Notify members that came too late, or for which the job has no index."""
    job, seen = context.job, context.seen
    if job.status.start_time is None or not has_external(job):
        return []
    refuses = job.spec.late_joiners is LateJoiners.REFUSE
    late, slot_count = frozenset(job.status.clients.late_indices), len(client_indices(job.status.layout))
    unwanted = [index for index in seen.members or () if index >= slot_count or (refuses and index in late)]
    if not unwanted:
        return []
    why = "refuses late joiners" if refuses else f"has no free slot: all {slot_count} are taken"
    message = f"{job.metadata.name} started without this client and {why}"
    notice = Dismissal(job_uid=job.metadata.uid, reason=Reason.LATE_JOINER, message=message)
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


def kept_pods(context: Context) -> frozenset[str]:
    """Return the incarnations of failed pods that are kept for their logs: the newest of clients and evaluator."""
    failed = [pod for pod in context.seen.pods if pod.phase is PodPhase.EXITED and pod.role is not PodRole.AGGREGATOR]
    newest = sorted(failed, key=lambda pod: (pod.since, pod.incarnation), reverse=True)
    return frozenset(pod.incarnation for pod in newest[: context.platform.kept_pods])


def remaining_pods(context: Context) -> list[PodView]:
    """Return the pods that have to end before a job counts as having none."""
    kept = kept_pods(context)
    return [pod for pod in context.seen.pods if pod.incarnation not in kept and not is_unreachable(pod, context.now)]


def release_pods(
    context: Context, *, keep_aggregators: bool = False, dismissed: Collection[str] = ()
) -> tuple[Action, ...]:
    """Return the actions that delete all pods but those kept for their logs, some incarnations, and the aggregators."""
    aggregators, kept = PodRole.AGGREGATOR if keep_aggregators else None, kept_pods(context).union(dismissed)
    return _deletions(pod for pod in context.seen.pods if pod.role is not aggregators and pod.incarnation not in kept)


def replace_uncallable(job: FederatedJob, seen: Observed) -> tuple[Action, ...]:
    """Return the actions that delete running pods whose credentials were derived from an old key of the operator."""
    return _deletions(pod for pod in seen.pods if pod.key_id != job.status.key_id and pod.phase is not PodPhase.EXITED)


def _deletions(pods: Iterable[PodView]) -> tuple[Action, ...]:
    return tuple(DeletePod(pod=pod) for pod in pods if pod.phase is not PodPhase.STOPPING)


def serve_model(context: Context, leader: SlotState) -> tuple[tuple[Action, ...], datetime | None]:
    """Return the actions that keep only the aggregator that led last, and when its replacement is due."""
    aggregators = (pod for pod in context.seen.pods if pod.role is PodRole.AGGREGATOR)
    deletions, at = _deletions(pod for pod in aggregators if pod is not leader.pod), _creation_time(context, leader)
    if at is None or at > context.now:
        return deletions, at
    return (*deletions, leader.successor), None


def _leader(job: FederatedJob, aggregators: Mapping[int, PodView]) -> PodView | None:
    """Return the aggregator's pod; with standbys, the very program that was elected, if it still exists."""
    if job.spec.aggregator.replicas == 1:
        return aggregators.get(0)
    known, pod = job.status.aggregator, aggregators.get(leading_index(job))
    is_elected = known is not None and known.boot_id is not None and pod is not None and pod.incarnation == known.uid
    return pod if is_elected else None


# On-demand pods


def _plan_on_demand(context: Context, inventory: Inventory) -> PodPlan:
    """Return which slots have pods now, and which clients the job waits for."""
    needed, slots = _demand(context, inventory)
    slots = frozenset(slot for slot in inventory if slot in slots or slot[0] is PodRole.AGGREGATOR)
    queued = _clients(slot for slot in slots if inventory[slot].is_queued(context.seen, context.now))
    return PodPlan(slots=slots, needed=needed, queued=needed & queued)


def _demand(context: Context, inventory: Inventory) -> tuple[frozenset[int], frozenset[PodSlot]]:
    """Return the clients that the job waits for, and all slots that need a pod now, except the aggregators'."""
    job, current = context.job, context.status.current_round
    lost = {slot for slot, state in inventory.items() if state.is_lost}
    candidates = tuple(index for role, index in inventory if role is PodRole.CLIENT and (role, index) not in lost)
    if _quorum_loss(context.status) and len(candidates) < min_clients(job.spec):
        return frozenset(), frozenset()  # others may use the GPUs until a lost client is replaced
    if current is None:
        needed = frozenset(candidates[:1] if context.status.start_time is None else ())
        return needed, _client_slots(needed)
    state, view = context.last_answers()
    if view is not None and not _is_about(view, current):
        view = None
    if state is None or (view is not None and view.state is RoundState.ABANDONED):
        # No pod is created or deleted between two attempts, or before the aggregator has reported the round's state.
        running = frozenset(slot for slot, state in inventory.items() if state.is_running)
        return _clients(running).intersection(current.selected), running
    needed = _unsettled(current, state, view) & frozenset(candidates)
    slots = _client_slots(needed)
    if _is_committed(current, state, view) and _needs_evaluation(job, current, view):
        slots |= {EVALUATOR}
    return needed, slots | _ahead(context, inventory, slots, current, view, candidates)


def _client_slots(indices: Iterable[int]) -> frozenset[PodSlot]:
    return frozenset((PodRole.CLIENT, index) for index in indices)


def _ahead(
    context: Context,
    inventory: Inventory,
    slots: frozenset[PodSlot],
    current: CurrentRound,
    view: RoundView | None,
    candidates: Collection[int],
) -> frozenset[PodSlot]:
    """Return the slots that are filled ahead of time: the evaluator first, then participants of the next round."""
    job, clients = context.job, slots - {EVALUATOR}
    if any(inventory[slot].is_queued(context.seen, context.now) for slot in slots & inventory.keys()):
        return frozenset()
    running = frozenset(slot for slot, state in inventory.items() if state.is_running)
    may_create = all(slot in inventory and inventory[slot].is_ready for slot in clients)
    number, size = current.number + 1, clients_per_round(job.spec) + over_select(job.spec)
    selected = select(seed=job.spec.seed, round_number=number, resample=0, candidates=candidates, count=size)
    following = [(PodRole.CLIENT, index) for index in selected] if number <= job.spec.rounds else []
    ahead = [slot for slot in following if slot not in slots and (may_create or slot in running)]
    ahead.sort(key=lambda slot: slot not in running)
    room = size - len(clients)
    cost = 1 if job.spec.evaluation.gpus else 0
    if EVALUATOR in slots:
        room -= cost
    elif _needs_evaluation(job, current, view) and (may_create or EVALUATOR in running) and room >= cost:
        return frozenset([EVALUATOR, *ahead[: room - cost]])
    return frozenset(ahead[: max(room, 0)])


def _is_about(view: RoundView, current: CurrentRound) -> bool:
    """Return whether a view shows this attempt; a committed round counts in any attempt."""
    return view.round == current.number and (view.attempt == current.attempt or view.state in DURABLE)


def _is_committed(current: CurrentRound, state: AggregatorState, view: RoundView | None) -> bool:
    if view is not None and view.state in DURABLE:
        return True
    committed = state.committed.round if state.committed else -1
    return committed >= current.number or current.state is IntentState.EVALUATING


def _unsettled(current: CurrentRound, state: AggregatorState, view: RoundView | None) -> frozenset[int]:
    """Return the participants whose report is still missing."""
    if _is_committed(current, state, view):
        return frozenset()
    if view is None:
        return frozenset(current.selected)
    if view.state is not RoundState.OPEN:
        return frozenset()
    return frozenset(current.selected) - {*view.reported, *(failure.client for failure in view.failed)}


def _needs_evaluation(job: FederatedJob, current: CurrentRound, view: RoundView | None) -> bool:
    if view is not None and view.record is not None:
        return view.record.expects_evaluation and view.state is not RoundState.EVALUATED
    return is_due(job.spec, current.number)


# Replaced clients


def with_replacements(context: Context) -> FederatedJobStatus:
    """Return the status with all requested replacements of pods; members are restarted by their owners."""
    done = {entry.index: entry.generation for entry in context.status.clients.replaced}
    wanted = {index for index, group in wanted_clients(context.job).items() if group.external is None}
    requested = {index: count for index, count in context.seen.replaced.items() if index in wanted}
    new = {index: count for index, count in requested.items() if count > done.get(index, 0)}
    return _with_replaced(context, context.status, new) if new else context.status


def with_overdue(
    context: Context, status: FederatedJobStatus, current: CurrentRound, failures: Iterable[FailedClient]
) -> FederatedJobStatus:
    """Return the status after an attempt, with clients replaced that missed the second deadline in a row.

    A client that misses one deadline keeps training, and the next attempt uses its result.
    """
    missed = {item.client for item in failures if item.reason == Reason.DEADLINE_EXCEEDED}
    missed = {index for index in missed if _was_ready(context.pods.clients.get(index), current)}
    before = frozenset(status.clients.overdue)
    generations = {entry.index: entry.generation for entry in status.clients.replaced}
    status = _with_replaced(context, status, {index: generations.get(index, 0) for index in missed & before})
    overdue = sorted((before - frozenset(current.selected)) | (missed - before))
    return status.model_copy(update={"clients": status.clients.model_copy(update={"overdue": tuple(overdue)})})


def _was_ready(pod: PodView | None, current: CurrentRound) -> bool:
    """Return whether a client's pod was ready for the whole attempt."""
    if pod is None or pod.relay is not None or current.started_at is None:
        return False
    return pod.phase is PodPhase.READY and pod.since <= current.started_at


def _with_replaced(context: Context, status: FederatedJobStatus, generations: Mapping[int, int]) -> FederatedJobStatus:
    """Return the status in which the existing pods of some clients no longer count."""
    known = {entry.index: entry for entry in status.clients.replaced}
    for index, generation in generations.items():
        ordinals = [pod.ordinal for pod in context.seen.pods if (pod.role, pod.index) == (PodRole.CLIENT, index)]
        ordinals.append(known[index].first_ordinal if index in known else 0)
        known[index] = ReplacedClient(index=index, generation=generation, first_ordinal=max(ordinals) + 1)
    replaced = tuple(known[index] for index in sorted(known))
    return status.model_copy(update={"clients": status.clients.model_copy(update={"replaced": replaced})})


def listening(context: Context, step: Step) -> Step:
    """Return the step that also lists members and replaced clients, unless it learns of them in another way."""
    aggregator = context.aggregator
    if aggregator is None or context.state is None or aggregator.url is None:
        return step
    # The view of a round includes the requested replacements, but not the members.
    has_view = any(isinstance(action, OpenRound | WatchRound) for action in step.actions)
    is_complete = has_view or context.pods.ready.issuperset(context.pods.wanted)
    if is_complete and not has_external(context.job):
        return step
    groups = external_groups(context.job)
    has_names = groups is not None and any(group.members for group in groups.groups)
    return step.acting(ListReplaced(pod=aggregator, groups=groups if has_names else None))


# GPUs

GPU_RESOURCE: Final = "nvidia.com/gpu"
"""The extended resource that ``gpus`` is short for."""
_VENDOR: Final = "nvidia.com"
"""All its extended resources are GPUs: ``gpu``, ``gpu.shared``, ``mig-1g.5gb``."""
_NAME: Final = re.compile(r"[\w.-]+/[\w.-]*\w")


def is_gpu(resource: str) -> bool:
    """Return whether an extended resource, such as ``amd.com/gpu``, is a GPU or a part of one."""
    domain, _, name = resource.partition("/")
    return bool(name) and (domain == _VENDOR or "gpu" in re.split(r"[.-]", domain) or "gpu" in re.split(r"[.-]", name))


def names_gpu(message: str) -> bool:
    """Return whether a message of a scheduler or a kubelet names a GPU."""
    return any(is_gpu(found) for found in _NAME.findall(message))


def gpus_of(pod: object) -> int:
    """Return the number of GPUs in the limits of a pod or PodTemplateSpec; malformed parts count as none."""
    return sum(_count(value) for _, value in _gpus(pod, "limits"))


def gpu_limits(pod: object) -> Mapping[str, str]:
    """Return the GPUs among the limits and requests of a pod's containers, by resource name."""
    return dict(_gpus(pod, "limits") + _gpus(pod, "requests"))


def _gpus(pod: object, kind: str) -> list[tuple[str, str]]:
    containers = entries(as_object(as_object(pod).get("spec")).get("containers"))
    resources = (as_object(as_object(container.get("resources")).get(kind)) for container in containers)
    return [(name, str(value)) for values in resources for name, value in values.items() if is_gpu(name)]


def _count(text: str) -> int:
    return int(text) if text.isascii() and text.isdigit() and len(text) < 10 else 0


def count_gpus(context: Context) -> Gpus | None:
    """Return the GPUs of a job; ``None`` if it neither requests nor holds any."""
    requests, pods = _requests(context), context.seen.pods
    held = sum(pod.gpus_held for pod in pods if pod.phase is not PodPhase.EXITED)
    unscheduled = (pod for pod in pods if pod.phase is PodPhase.STARTING and pod.gpus_held == 0)
    waiting = sum(requests.get((pod.role, pod.index), 0) for pod in unscheduled)
    is_partial = has_on_demand_pods(context.spec)
    requested = sum(count for slot, count in requests.items() if not is_partial or slot in context.pods.slots)
    return Gpus(requested=requested, held=held, waiting=waiting) if requested or held else None


def missing_gpus(context: Context) -> str | None:
    """Return a message with the number of GPUs that the cluster lacks for the job; ``None`` if it lacks none."""
    requests = _requests(context)
    blocked = (pod for pod in context.seen.pods if pod.waiting and pod.waiting.reason is Reason.GPU_UNAVAILABLE)
    count = sum(requests.get((pod.role, pod.index), 0) for pod in blocked)
    return f"{count} GPU{'s are' if count > 1 else ' is'} missing" if count else None


def clients_on_cpu(context: Context) -> str | None:
    """Return a message about ready clients that requested GPUs and compute on the CPU; ``None`` if there are none."""
    requests, pods, infos = _requests(context), context.pods, context.seen.infos
    requesting = (index for index in sorted(pods.ready) if requests.get((PodRole.CLIENT, index)))
    slow = [index for index in requesting if infos[pods.clients[index].incarnation].backend == "cpu"]
    if not slow:
        return None
    return f"requested a GPU but computing on the CPU: client {shortened(slow, 3)}"


def _requests(context: Context) -> dict[PodSlot, int]:
    """Return the number of GPUs of each slot that requests any; without containers, none does."""
    job = context.job
    if not context.platform.has_containers:
        return {}
    gpus = {group.name: group.gpus or gpus_of(group.template) for group in job.spec.client_groups}
    clients = wanted_clients(job) if any(gpus.values()) else {}
    requests = {(PodRole.CLIENT, index): gpus[group.name] for index, group in clients.items()}
    if needs_evaluator(job):
        requests[EVALUATOR] = job.spec.evaluation.gpus or gpus_of(job.spec.evaluation.template)
    return {slot: count for slot, count in requests.items() if count}
