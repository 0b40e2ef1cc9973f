"""Tell whether a job cannot train for lack of GPUs, and whether it may give up those that it holds.

A job with pending pods can still train if the others make up ``minClients`` and ``minReports``. With on-demand pods,
one pod is enough, since the clients take turns. A pod is *placed* once a node has taken it. A slot is a role and an
index, such as client 3; the pods of a client with several nodes count as one, which is placed once all of them are.
"""

import re
from collections import defaultdict
from datetime import datetime
from typing import Final

from fedjob_operator._api.giving_way import Trial, TrialRole
from fedjob_operator._api.resolve import has_on_demand_pods, is_secure, min_clients, min_reports
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import IntentState
from fedjob_operator._core.state.clients import PodSlot, client_group
from fedjob_operator._core.state.contention import GroupShortage, Shortage
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.gpus import gpu_requests
from fedjob_operator._core.state.inventory import EVALUATOR, Inventory, SlotState, clients_in
from fedjob_operator._core.state.observed import PodRole, after
from fedjob_operator._core.state.placement import CLAIMED, Placement
from fedjob_protocol._codes.reasons import NO_ROOM, Reason
from fedjob_protocol._kubernetes.pods.gpus import gpu_limits
from fedjob_protocol._records.round_states import RoundState

_GATED: Final = "scheduling gates"
"""In the scheduler's message about a pod that a queue holds back."""
_VERDICT: Final = "nodes are available"
"""In the message of Kubernetes' own scheduler, which then lists why each node refuses the pod."""
_OCCUPIED: Final = re.compile(r"Insufficient |Too many pods|cannot allocate|free ports|anti-affinity|max volume count")
"""Those of its causes that end when other pods leave, unlike a selector, a taint or the zone of a volume."""
_EVALUATION: Final = "spec.evaluation"
"""In place of a group's name, for the evaluator."""
AUTOSCALER_SECONDS: Final = 15.0
"""Time in which an autoscaler answers a new pod. Cluster Autoscaler looks every 10 s, and Karpenter within 10 s."""


def giving(status: FederatedJobStatus) -> Trial | None:
    """Return the trial in which the job gives way now."""
    trial = status.giving_way.trial if status.giving_way else None
    return trial if trial and trial.role is TrialRole.GIVING else None


def withdrawn_slots(context: Context, inventory: Inventory) -> frozenset[PodSlot]:
    """Return the slots that have no pod because the job gives way."""
    trial = giving(context.status)
    if trial is None:
        return frozenset()
    kept_groups = trial.kept_groups or ()
    states = (state for state in _with_gpus(context, inventory) if _group_name(context, state) not in kept_groups)
    return frozenset(state.slot for state in states if trial.gpus or not _is_placed(state))


def shortage_of(context: Context) -> Shortage | None:
    """Return the GPUs that a job lacks and holds; ``None`` if it can train, or waits for something else."""
    if not context.platform.jobs.give_way:
        return None
    pods = context.pods
    no_room = {slot: problem for slot, problem in pods.not_ready.items() if problem.reason in NO_ROOM}
    if not (no_room or pods.lost) or any(_GATED in problem.message for problem in no_room.values()):
        return None
    states = _with_gpus(context, pods.inventory)
    placed = [state for state in states if _is_placed(state)]
    waiting = [state for state in states if state.slot in no_room and not _is_placed(state)]
    if not placed and not waiting:
        return None
    if any(state.pod and state.pod.expects_node for state in waiting):
        return None
    missing = _missing_pods(context, waiting)
    if missing == 0:
        return None
    held = sum(map(_held, (*placed, *waiting)))
    is_quota = bool(waiting) and all(no_room[state.slot].reason is Reason.QUOTA_EXCEEDED for state in waiting)
    by_group: defaultdict[str, list[SlotState]] = defaultdict(list)
    for state in (*placed, *waiting):
        by_group[_group_name(context, state)].append(state)
    groups = tuple(_group_shortage(context, name, members) for name, members in sorted(by_group.items()))
    return Shortage(missing=missing, held=held, groups=groups, is_quota=is_quota)


def _group_name(context: Context, state: SlotState) -> str:
    return client_group(context.job, state.index).name if state.role is PodRole.CLIENT else _EVALUATION


def _group_shortage(context: Context, name: str, states: list[SlotState]) -> GroupShortage:
    """Describe the placed and the waiting pods of one group."""
    pods = [state.pod for state in states if state.pod]
    messages = [context.pods.not_ready[state.slot].message for state in states if not _is_placed(state)]
    held = sum(map(_held, states))
    return GroupShortage(
        name=name,
        placement=next((pod.placement for pod in pods if pod.placement), None) or _planned_placement(context, name),
        waiting=sum(_VERDICT not in message or bool(_OCCUPIED.search(message)) for message in messages),
        spare=0 if _sealed_clients(context.status) else held,  # on another type of GPU, the inputs would differ
    )


def _planned_placement(context: Context, name: str) -> Placement:
    """Return the resources of a group without pods. A quota has refused them, so their nodes do not matter yet."""
    spec = context.spec
    template = next((group.template for group in spec.client_groups if group.name == name), spec.evaluation.template)
    supply = context.platform.jobs.gpu
    default = CLAIMED if supply.claim_template else supply.resource_name
    return Placement(resources=frozenset(gpu_limits(template) or {default}))


def autoscaler_heard_at(context: Context) -> datetime | None:
    """Return when an autoscaler has had the time to answer all waiting pods with GPUs."""
    pods = (part for pod in context.seen.pods for part in pod.parts)
    waiting = [pod.since for pod in pods if pod.placement and pod.waiting and not pod.gpus_held]
    return after(max(waiting), AUTOSCALER_SECONDS) if waiting else None


def awaits_nodes(context: Context) -> bool:
    """Return whether the job has too few clients until further pods are placed, and would then have enough."""
    unplaced = [state for state in unplaced_slots(context) if state.role is PodRole.CLIENT]
    if has_on_demand_pods(context.spec):
        return bool(unplaced) and not _holds_gpus(context)
    return bool(_pods_for_quorum(context, unplaced))


def unplaced_slots(context: Context) -> list[SlotState]:
    """Return the slots with GPUs that have no placed pod, whatever the reason."""
    return [state for state in _with_gpus(context, context.pods.inventory) if not _is_placed(state)]


def _with_gpus(context: Context, inventory: Inventory) -> list[SlotState]:
    states = (inventory[slot] for slot in gpu_requests(context) if slot in inventory)
    return [state for state in states if not state.is_lost and not state.is_external]


def _is_placed(state: SlotState) -> bool:
    return state.pod is not None and _held(state) > 0 and not state.pod.is_half_placed


def _held(state: SlotState) -> int:
    """Return the GPUs of a slot's running pods, also if only some of a client's have a node."""
    return state.pod.gpus_held if state.pod and state.is_running else 0


def _holds_gpus(context: Context) -> bool:
    """Return whether any pod holds GPUs, also one that is about to leave them to the next."""
    return any(pod.gpus_held for pod in context.seen.pods)


def _missing_pods(context: Context, waiting: list[SlotState]) -> int | None:
    """Return the fewest of the ``waiting`` pods that the job needs to go on; ``None`` if all are not enough."""
    if has_on_demand_pods(context.spec):
        return 1 if waiting and not _holds_gpus(context) else 0
    clients = [state for state in waiting if state.role is PodRole.CLIENT]
    count = 0 if _is_training_without(context, clients) else _pods_for_quorum(context, clients)
    current = context.status.current_round
    is_evaluating = current is not None and current.state is IntentState.EVALUATING
    if count is not None and is_evaluating and any(state.slot == EVALUATOR for state in waiting):
        return count + 1
    return count


def _pods_for_quorum(context: Context, absent: list[SlotState]) -> int | None:
    """Return the fewest of the ``absent`` pods that a round needs; ``None`` if too many clients are lost."""
    pods = context.pods
    sealed = _sealed_clients(context.status)
    present = len(pods.wanted) - len(pods.lost) - len(clients_in(absent))
    lacking = max(min_clients(context.spec), min_reports(context.spec)) - present
    count = 0
    for state in sorted(absent, key=lambda state: (sealed.isdisjoint(state.clients), -len(state.clients))):
        if lacking > 0 or not sealed.isdisjoint(state.clients):
            lacking -= len(state.clients)
            count += 1
    return count if lacking <= 0 else None


def _is_training_without(context: Context, absent: list[SlotState]) -> bool:
    """Return whether the open round needs nothing more from some pods. A secure sum needs its parties to the end."""
    status = context.status
    current = status.current_round
    is_resting = status.giving_way is not None and status.giving_way.is_resting
    view = context.view(current.number) if current else None
    if current is None or view is None or view.state is not RoundState.OPEN or is_resting or is_secure(context.spec):
        return False
    unreported = frozenset(current.selected).difference(view.reported)
    return unreported.isdisjoint(clients_in(absent) | context.pods.lost)


def _sealed_clients(status: FederatedJobStatus) -> frozenset[int]:
    """Return the clients of a secure sum of the current round that has to be completed with the same inputs."""
    stored = status.secure_sum
    current = status.current_round
    is_sealed = stored is not None and stored.seal and current is not None and stored.round == current.number
    return frozenset(stored.clients if stored and is_sealed else ())
