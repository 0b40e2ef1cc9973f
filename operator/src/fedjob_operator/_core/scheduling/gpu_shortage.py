"""Tell whether a job cannot train for lack of GPUs, and whether it may give up those that it holds.

A job with pending pods can still train if the others make up ``minClients`` and ``minReports``. With on-demand pods,
one pod is enough, since the clients take turns. A pod is *placed* once a node has taken it. A slot is a role and an
index, such as client 3.
"""

from typing import Final

from fedjob_operator._api.giving_way import Trial, TrialRole
from fedjob_operator._api.resolve import has_on_demand_pods, is_secure, min_clients, min_reports
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import IntentState
from fedjob_operator._core.state.clients import PodSlot
from fedjob_operator._core.state.contention import Shortage
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.gpus import gpu_requests
from fedjob_operator._core.state.inventory import EVALUATOR, Inventory, SlotState, clients_in
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import NO_ROOM, Reason
from fedjob_protocol._records.round_states import RoundState

_GATED: Final = "scheduling gates"
"""In the scheduler's message about a pod that a queue holds back."""


def giving(status: FederatedJobStatus) -> Trial | None:
    """Return the trial in which the job gives way now."""
    trial = status.giving_way.trial if status.giving_way else None
    return trial if trial and trial.role is TrialRole.GIVING else None


def withdrawn_slots(context: Context, inventory: Inventory) -> frozenset[PodSlot]:
    """Return the slots that have no pod because the job gives way."""
    trial = giving(context.status)
    if trial is None:
        return frozenset()
    states = _with_gpus(context, inventory)
    return frozenset(state.slot for state in states if trial.gpus or not _is_placed(state))


def shortage_of(context: Context) -> Shortage | None:
    """Return the GPUs that a job lacks and holds; ``None`` if it can train, or waits for something else."""
    pods = context.pods
    no_room = {slot: problem for slot, problem in pods.not_ready.items() if problem.reason in NO_ROOM}
    if not (no_room or pods.lost) or any(_GATED in problem.message for problem in no_room.values()):
        return None
    states = _with_gpus(context, pods.inventory)
    placed = [state for state in states if _is_placed(state)]
    waiting = [state for state in states if state.slot in no_room and not _is_placed(state)]
    if not placed and not waiting:
        return None
    missing = _missing_pods(context, waiting)
    if missing == 0:
        return None
    held = sum(state.pod.gpus_held for state in placed if state.pod)
    is_quota = bool(waiting) and all(no_room[state.slot].reason is Reason.QUOTA_EXCEEDED for state in waiting)
    spare = 0 if _sealed_clients(context.status) else held  # on another type of GPU, the inputs would differ
    return Shortage(missing=missing, held=held, spare=spare, is_quota=is_quota)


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
    return state.pod is not None and state.pod.gpus_held > 0 and state.is_running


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
