"""Plan the pods of a job with ``clientPods: PerRound``.

With on-demand pods, ``clientPods: PerRound``, a client has a pod, and its GPUs, only while it is selected. A
participant is needed until its update is verified or it has failed for good. Then its pod is deleted, and a participant
that waits for resources gets them: a round larger than the cluster runs in waves. The participants of the next round
follow from seed and round, so their pods and the evaluator's are created ahead of time: only as many as the round has
released, and none while a participant waits for resources. So a job never requests more than one round needs.
"""

from collections.abc import Collection, Iterable

from fedjob_operator.api.resolve import clients_per_round, min_clients, over_select
from fedjob_operator.api.status import CurrentRound
from fedjob_operator.api.types import IntentState
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import (
    PodSlot,
    is_due,
    pod_index,
)
from fedjob_operator.core.context import Context, PodPlan
from fedjob_operator.core.inventory import (
    EVALUATOR,
    Inventory,
    clients_in,
)
from fedjob_operator.core.observed import PodRole
from fedjob_operator.core.quorum import quorum_loss
from fedjob_operator.core.selection import select
from fedjob_protocol.aggregator_api import AggregatorState, RoundView
from fedjob_protocol.round import DURABLE, RoundState


def plan_on_demand(context: Context, inventory: Inventory) -> PodPlan:
    """Return which slots have pods now, and which clients the job waits for."""
    needed, slots = _demand(context, inventory)
    slots = frozenset(slot for slot in inventory if slot in slots or slot[0] is PodRole.AGGREGATOR)
    queued = clients_in(inventory[slot] for slot in slots if inventory[slot].is_queued(context.seen, context.now))
    return PodPlan(slots=slots, needed=needed, queued=needed & queued)


def _demand(context: Context, inventory: Inventory) -> tuple[frozenset[int], frozenset[PodSlot]]:
    """Return the clients that the job waits for, and all slots that need a pod now, except the aggregators'."""
    job, current = context.job, context.status.current_round
    candidates = tuple(index for state in inventory.values() if not state.is_lost for index in state.clients)
    if quorum_loss(context.status) and len(candidates) < min_clients(job.spec):
        return frozenset(), frozenset()  # others may use the GPUs until a lost client is replaced
    if current is None:
        needed = frozenset(candidates[:1] if context.status.start_time is None else ())
        return needed, frozenset(_client_slots(job, needed))
    state, view = context.last_answers()
    if view is not None and not _is_about(view, current):
        view = None
    if state is None or (view is not None and view.state is RoundState.ABANDONED):
        # No pod is created or deleted between two attempts, or before the aggregator has reported the round's state.
        running = frozenset(slot for slot, state in inventory.items() if state.is_running)
        return clients_in(inventory[slot] for slot in running).intersection(current.selected), running
    needed = _unsettled(current, state, view) & frozenset(candidates)
    slots = frozenset(_client_slots(job, needed))
    if _is_committed(current, state, view) and _needs_evaluation(job, current, view):
        slots |= {EVALUATOR}
    return needed, slots | _ahead(context, inventory, slots, current, view, candidates)


def _client_slots(job: FederatedJob, indices: Iterable[int]) -> list[PodSlot]:
    return [*dict.fromkeys((PodRole.CLIENT, pod_index(job, index)) for index in indices)]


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
    needed = _client_slots(job, selected)
    following = needed if number <= job.spec.rounds else []
    ahead = [slot for slot in following if slot not in slots and (may_create or slot in running)]
    ahead.sort(key=lambda slot: slot not in running)
    room = size - (len(selected) - len(needed)) - len(clients)  # participants of one host share its pod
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
