"""Plan the pods of a job with ``clientPods: PerRound``.

With on-demand pods, ``clientPods: PerRound``, a client has a pod, and its GPUs, only while it is selected. A
participant is needed until its update is verified or it has failed for good. Then its pod is deleted, and a participant
that waits for resources gets them: a round larger than the cluster runs in waves. The participants of the next round
follow from seed and round, so their pods and the evaluator's are created ahead of time: only as many as the round has
released, and none while a participant waits for resources. So a job never requests more than one round needs.

The survey and an evaluation by clients ask every client. These get their pods in the same way and within the same
limit, until they have answered. The evaluator comes after them, since it may need their GPUs.

A slot is a role and an index, such as client 3, and the inventory has the state of each. A turn is the time for which a
client has a pod in order to answer. A host is a pod with several clients.
"""

from collections.abc import Collection, Iterable
from datetime import datetime

from fedjob_operator._api.resolve import clients_per_round, evaluation_modes, min_clients, over_select
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import EvaluationMode, IntentState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.scheduling.selection import job_seed, select
from fedjob_operator._core.state.clients import PodSlot, is_due, pod_index
from fedjob_operator._core.state.conditions import quorum_loss
from fedjob_operator._core.state.context import Context, PodPlan
from fedjob_operator._core.state.inventory import EVALUATOR, Inventory, clients_in
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._records.round_states import DURABLE, RoundState
from fedjob_protocol.aggregator_api import AggregatorState, RoundView


def plan_on_demand(context: Context, inventory: Inventory, asked: frozenset[int] | None = None) -> PodPlan:
    """Return which slots have pods now, and which clients the job waits for.

    ``asked`` are the clients that the survey or an evaluation waits for; ``None`` if that is not known.
    """
    needed, demanded = _demand(context, inventory, asked)
    slots = frozenset(slot for slot, state in inventory.items() if slot in demanded or state.role is PodRole.AGGREGATOR)
    queued = clients_in(inventory[slot] for slot in slots if inventory[slot].is_queued(context.seen, context.now))
    return PodPlan(slots=slots, needed=needed, queued=needed & queued)


def skipped_clients(context: Context) -> frozenset[int]:
    """Return the clients that have missed their turn at the survey or the evaluation."""
    current = context.status.current_round
    return frozenset(current.turns.skipped if current and current.turns else ())


def last_progress(context: Context, *others: datetime | None) -> datetime:
    """Return the time from which the limit of a turn counts: the end of the last turn, or the latest of ``others``.

    No turn can begin without the operator, the aggregator and a federation's sites. So it is not before their return,
    nor before that of a job that has given way.
    """
    current = context.status.current_round
    since = current.turns.since if current and current.turns else None
    continued = context.status.federation.continued_at if context.status.federation else None
    returned = context.status.giving_way.continued_at if context.status.giving_way else None
    of_operator = (context.seen.began_at, context.seen.continued_at)
    return max(filter(None, (since, continued, returned, *of_operator, context.leader.since, *others)))


def _demand(
    context: Context, inventory: Inventory, asked: frozenset[int] | None
) -> tuple[frozenset[int], frozenset[PodSlot]]:
    """Return the clients that the job waits for, and all slots that need a pod now, except the aggregators'."""
    job = context.job
    current = context.status.current_round
    candidates = tuple(index for state in inventory.values() if not state.is_lost for index in state.clients)
    if quorum_loss(context.status) and len(candidates) < min_clients(job.spec):
        return frozenset(), frozenset()  # others may use the GPUs until a lost client is replaced
    if current is None:
        # Before the start, one client is needed to create the initial model.
        needed = frozenset(candidates[:1] if context.status.start_time is None else ())
        return needed, frozenset(_client_slots(job, needed))
    state, view = context.last_answers()
    if view is not None and not _is_about(view, current):
        view = None
    # The pod of a skipped client may hang, so it is not kept for the next round.
    next_participants = sorted(set(_next_participants(job, current, candidates)) - skipped_clients(context))
    if asked:
        slots = _turns(job, inventory, asked, next_participants)
        needed = clients_in(inventory[slot] for slot in slots) & asked
        return needed, slots | _ahead(context, inventory, slots, next_participants)
    is_asking = asked is None and current.turns is not None and current.turns.pending > 0
    is_between_attempts = view is not None and view.state is RoundState.ABANDONED
    if state is None or is_asking or is_between_attempts:
        # Keep the pods as they are until the round's state, the asked clients or the next attempt are known.
        running = frozenset(slot for slot, state in inventory.items() if state.is_running)
        return clients_in(inventory[slot] for slot in running).intersection(current.selected), running
    needed = _unreported(current, state, view) & frozenset(candidates)
    slots = frozenset(_client_slots(job, needed))
    needs_evaluation = _needs_evaluation(job, current, view)
    is_committed = _is_committed(current, state, view)
    if needs_evaluation and not is_committed and EvaluationMode.CLIENTS in evaluation_modes(job.spec):
        return needed, slots | _ahead(context, inventory, slots, current.selected)  # they evaluate first
    if needs_evaluation and is_committed and EVALUATOR in inventory:
        slots |= {EVALUATOR}
    return needed, slots | _ahead(context, inventory, slots, next_participants, needs_evaluation=needs_evaluation)


def _round_size(job: FederatedJob) -> int:
    return clients_per_round(job.spec) + over_select(job.spec)


def _next_participants(job: FederatedJob, current: CurrentRound, candidates: Collection[int]) -> tuple[int, ...]:
    number = current.number + 1
    if number > job.spec.rounds:
        return ()
    return select(seed=job_seed(job), round_number=number, resample=0, candidates=candidates, count=_round_size(job))


def _turns(
    job: FederatedJob, inventory: Inventory, asked: frozenset[int], next_participants: Collection[int]
) -> frozenset[PodSlot]:
    """Return the slots that answer now, as many as a round has participants.

    Those with a running pod come first, then those with a failed one. Participants of the next round come last, so that
    they can keep their pods for it.
    """
    staying = frozenset(_client_slots(job, next_participants))

    def rank(slot: PodSlot) -> tuple[bool, bool, bool]:
        state = inventory[slot]
        has_failed = state.pod is not None and state.pod.phase is PodPhase.EXITED
        return not state.is_running, not has_failed, slot in staying

    slots = (slot for slot, state in inventory.items() if not asked.isdisjoint(state.clients))
    return frozenset(sorted(slots, key=rank)[: _round_size(job)])


def _client_slots(job: FederatedJob, indices: Iterable[int]) -> list[PodSlot]:
    """Return the slots of some clients in their order, and that of a host once."""
    return [*dict.fromkeys((PodRole.CLIENT, pod_index(job, index)) for index in indices)]


def _ahead(
    context: Context,
    inventory: Inventory,
    slots: frozenset[PodSlot],
    selected: Collection[int],
    *,
    needs_evaluation: bool = False,
) -> frozenset[PodSlot]:
    """Return the slots that are filled ahead of time: the evaluator first, then the clients that are needed next."""
    job = context.job
    clients = slots - {EVALUATOR}
    if any(inventory[slot].is_queued(context.seen, context.now) for slot in slots & inventory.keys()):
        return frozenset()
    running = frozenset(slot for slot, state in inventory.items() if state.is_running)
    # New pods must not take the resources of those that are needed now.
    may_create = all(slot in inventory and inventory[slot].is_ready for slot in clients)
    following = _client_slots(job, selected)
    ahead = [slot for slot in following if slot not in slots and (may_create or slot in running)]
    ahead.sort(key=lambda slot: slot not in running)
    sharing_pods = len(selected) - len(following)  # participants that need no pod besides that of their host
    room = _round_size(job) - sharing_pods - len(clients)
    evaluator_cost = 1 if job.spec.evaluation.gpus else 0  # only with GPUs does it take a client's place
    if EVALUATOR in slots:
        room -= evaluator_cost
    elif needs_evaluation and (may_create or EVALUATOR in running) and room >= evaluator_cost:
        return frozenset([EVALUATOR, *ahead[: room - evaluator_cost]])
    return frozenset(ahead[: max(room, 0)])


def _is_about(view: RoundView, current: CurrentRound) -> bool:
    """Return whether a view shows this attempt; a committed round counts in any attempt."""
    return view.round == current.number and (view.attempt == current.attempt or view.state in DURABLE)


def _is_committed(current: CurrentRound, state: AggregatorState, view: RoundView | None) -> bool:
    if view is not None and view.state in DURABLE:
        return True
    committed = state.committed.round if state.committed else -1
    return committed >= current.number or current.state is IntentState.EVALUATING


def _unreported(current: CurrentRound, state: AggregatorState, view: RoundView | None) -> frozenset[int]:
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
