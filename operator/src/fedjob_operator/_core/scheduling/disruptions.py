"""Tell disruptions from failures, and write both into the status.

A disruption is the loss of a pod through its node or the cluster. It counts neither towards ``backoffLimit`` nor
against a round. The pod is evidence that may vanish at any time, so it is replaced only once the status has its end.

The decision ends each pass with `with_tallies`. A slot is a role and an index, such as client 3, and its tally counts
the failures and disruptions of its successive pods. An ordinal numbers these pods, and a slot has four: ``pod.ordinal``
of its newest pod, ``tally.ordinal`` of the first that the tally does not cover, ``first_ordinal`` of the first since a
fresh start, and ``successor.ordinal`` of the next to create. An earlier pod that is not covered is taken as failed::

    event                                   pod  tally  first  successor  failures
    pod 0 crashes                           0    0      0      1          1
    pod 1 exits, since its node shuts down  1    2      0      2          1
    pod 2 runs                              2    2      0      3          1
    the client is replaced on request       -    3      3      3          0

A pod is *excused* if it has exited through a disruption, like pod 1. It is *kept* if nothing runs in it, but a
finalizer holds up its deletion. It *lingers* if it counts as exited, but one of its containers still runs. A slot is
*unused* if nodes have refused all its pods, so that its program has never run. It is *blocked* while a pod that no
longer counts still uses its volume, and *lost* if it gets no further pod.
"""

from collections.abc import Collection
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import MAX_STOPPED_PODS, StoppedPod
from fedjob_operator._core.state.actions import Action, CreatePod, DeletePod
from fedjob_operator._core.state.clients import PodSlot, pod_name
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.failure_counts import (
    NO_TALLY,
    Tally,
    has_failed,
    is_excused,
    read_tallies,
    tally_entries,
)
from fedjob_operator._core.state.inventory import SlotState, is_unreachable
from fedjob_operator._core.state.observed import Cause, Observed, PodPhase, PodRole, PodView, after
from fedjob_protocol._codes.reasons import Reason

VERDICT_PATIENCE: Final = timedelta(seconds=10)
"""Time for which a pod that a signal has ended waits for the kubelet's reason, which comes with a later update."""
STABLE_AFTER: Final = timedelta(minutes=10)
"""Time after which a pod that does its work clears the failures before it; a kubelet resets its back-off then, too."""
MAX_STOP_MESSAGE: Final = 400
MAX_DISRUPTIONS: Final = 1000
_OWN_LIMITS: Final = frozenset({Reason.EVICTED, Reason.OOM_KILLED, Reason.TERMINATED})
"""Reasons for which a kubelet stops a pod through the pod's own fault."""


def awaiting_verdicts(seen: Observed, now: datetime) -> tuple[Observed, datetime | None]:
    """Show pods as stopping, not exited, while the kubelet may still give its reason. Also return when a wait ends."""
    limits = {pod.incarnation: after(pod.since, VERDICT_PATIENCE) for pod in seen.pods if pod.awaits_verdict}
    limits = {incarnation: limit for incarnation, limit in limits.items() if now < limit}
    if not limits:
        return seen, None
    pods = tuple(
        replace(pod, phase=PodPhase.STOPPING, exit=None, lingers=False) if pod.incarnation in limits else pod
        for pod in seen.pods
    )
    return replace(seen, pods=pods), min(limits.values())


def with_tallies(context: Context, step: Step) -> Step:
    """Return the step that also counts the pods that have ended, and leaves their slots alone until that is stored."""
    has_fewer_clients = _has_fewer_clients(context)
    tallies = dict[PodSlot, Tally]()
    stops = list[StoppedPod]()
    failures = list[StoppedPod]()
    held_slots = set[PodSlot]()
    for slot, state in context.pods.inventory.items():
        if state.is_external:
            continue
        tally, cause = _counted(context, state)
        is_counted = tally != state.tally
        if not is_counted:
            tally = _updated(context, state, has_fewer_clients=has_fewer_clients)
        tallies[slot] = tally
        # If the new tally gives the next pod another name, acting before it is stored could create two pods.
        changes_successor = tally != state.tally and replace(state, tally=tally).successor != state.successor
        if is_counted or changes_successor:
            held_slots.add(slot)
        if cause and state.pod and context.platform.has_containers:
            stops.append(_stopped_pod(state.pod, cause))
        elif state.pod and state.pod.exit and has_failed(state.pod) and state.pod.ordinal >= tally.ordinal:
            failures.append(_stopped_pod(state.pod, state.pod.exit))
        elif tally.disrupted_at and not state.tally.disrupted_at and _was_deleted_in_round(context, state):
            stops.append(_deleted_pod(context, state))
    tallies = {slot: tally for slot, tally in tallies.items() if tally != NO_TALLY}
    stopped_pods = _latest_stops(step.status, stops, failures)
    if tallies == read_tallies(context.status) and stopped_pods == step.status.stopped_pods:
        return step
    update = {"pod_tallies": tally_entries(tallies), "stopped_pods": stopped_pods}
    actions = tuple(action for action in step.actions if not _replaces(action, held_slots))
    return replace(step, status=step.status.model_copy(update=update), actions=actions)


def _replaces(action: Action, slots: Collection[PodSlot]) -> bool:
    """Return whether an action deletes or creates a pod of these slots."""
    if isinstance(action, DeletePod):
        return (action.pod.role, action.pod.index) in slots
    return isinstance(action, CreatePod) and (action.role, action.index) in slots


def _counted(context: Context, state: SlotState) -> tuple[Tally, Cause | None]:
    """Return the tally with the end of a slot's newest pod, and its cause if that is news."""
    pod = state.pod
    tally = state.tally
    if pod is None or state.is_blocked or pod.ordinal < tally.ordinal:
        return tally, None
    including_pod = replace(
        tally,
        ordinal=pod.ordinal + 1,
        failures=tally.failures_with(pod, state.first_ordinal),
        is_unused=state.is_first(pod.ordinal) and pod.was_refused,
    )
    if has_failed(pod):
        # A plain failure needs no tally, since the ordinals count it. A kubelet's stop gets one, to be listed once.
        is_stopped = pod.exit is not None and pod.exit.reason in _OWN_LIMITS and context.platform.has_containers
        return (including_pod, pod.exit) if is_stopped else (tally, None)
    # A deleted pod leaves its name to its successor. If the pod stays, that needs the next ordinal.
    pod_stays = is_excused(pod) or pod.is_kept or is_unreachable(pod, context.now)
    if pod_stays:
        tally = including_pod
    cause = pod.exit if pod.phase in (PodPhase.EXITED, PodPhase.STOPPING) else None
    if cause is None or tally.disrupted_pod == _short_id(pod):
        return tally, None
    disruptions = min(tally.disruptions + 1, MAX_DISRUPTIONS)
    # The time is ours: a pod that is refused has only that of its creation, and a node's clock may be wrong.
    return replace(tally, disruptions=disruptions, disrupted_at=context.now, disrupted_pod=_short_id(pod)), cause


def _short_id(pod: PodView) -> str:
    uid, _, _restarts = pod.incarnation.partition("/")
    return uid[-12:]


def _updated(context: Context, state: SlotState, *, has_fewer_clients: bool) -> Tally:
    """Return the tally of a slot whose newest pod needs no counting."""
    pod = None if state.is_blocked else state.pod
    tally = state.tally
    if tally.disrupted_at is None:
        has_vanished = has_fewer_clients and _has_vanished(context, state)
        if _is_on_lost_node(pod) or has_vanished:
            tally = replace(tally, disrupted_at=context.now)
    elif _is_back(context, state, tally.disrupted_at):
        tally = Tally(ordinal=tally.ordinal, failures=tally.failures)
    if pod is None:  # after a suspension or a deletion, also with clientPods PerRound, the count begins anew
        tally = replace(tally, failures=0) if tally.disrupted_at else NO_TALLY
    if context.platform.has_containers and state.first_ordinal > tally.ordinal:
        # Store the first ordinal that counts, since the old pods from which it follows may be deleted.
        tally = replace(tally, ordinal=state.first_ordinal, failures=0, is_unused=False)
    if pod is None:
        return tally
    has_earlier_failures = tally.failures_before(pod.ordinal, state.first_ordinal) > 0
    may_be_cleared = pod.phase is PodPhase.READY and has_earlier_failures
    if may_be_cleared and _has_worked(context.status, state, after(pod.since, STABLE_AFTER)):
        return replace(tally, ordinal=pod.ordinal, failures=0)
    return tally


def _is_on_lost_node(pod: PodView | None) -> bool:
    return pod is not None and pod.waiting is not None and pod.waiting.reason is Reason.NODE_UNREACHABLE


def _has_fewer_clients(context: Context) -> bool:
    """Return whether fewer clients of a running job on a cluster have a ready pod than the status says."""
    if not context.platform.has_containers or context.status.start_time is None or has_on_demand_pods(context.spec):
        return False
    ready = (state for state in context.pods.inventory.values() if state.pod and state.pod.phase is PodPhase.READY)
    return sum(len(state.clients) for state in ready) < context.status.clients.ready


def _has_vanished(context: Context, state: SlotState) -> bool:
    """Return whether a client's pod was deleted by others, perhaps while no operator was there to see the cause."""
    if state.role is not PodRole.CLIENT or state.slot not in context.pods.slots or state.is_lost:
        return False
    if state.pod is None:
        replaced = (entry for entry in context.status.clients.replaced if entry.index in state.clients)
        is_requested = any(entry.first_ordinal == state.successor.ordinal for entry in replaced)
        return not is_requested  # the operator deletes a pod itself if it was asked to replace it
    if state.pod.phase is PodPhase.STOPPING:
        return not state.is_blocked and not state.pod.awaits_verdict
    current = context.status.current_round
    began = current.started_at if current else None
    return state.pod.phase is PodPhase.EXITED and began is not None and state.pod.since < began


def _was_deleted_in_round(context: Context, state: SlotState) -> bool:
    """Return whether a participant of the open round loses its pod, for which the cluster gives no cause."""
    current = context.status.current_round
    is_deleted = state.pod is None or (state.pod.phase is PodPhase.STOPPING and state.pod.exit is None)
    return is_deleted and current is not None and not frozenset(current.selected).isdisjoint(state.clients)


def _is_back(context: Context, state: SlotState, disrupted_at: datetime) -> bool:
    """Return whether a disruption cannot affect the current attempt any more."""
    pod = state.pod
    current = context.status.current_round
    if pod is None:
        return state.slot not in context.pods.slots and _has_worked(context.status, state, disrupted_at)
    began = (current.started_at if current else None) or context.now
    return pod.phase is PodPhase.READY and max(pod.since, disrupted_at) <= began


def _has_worked(status: FederatedJobStatus, state: SlotState, since: datetime) -> bool:
    """Return whether the last round was committed after a time, and the slot's program took part in it."""
    row = status.recent_rounds[-1] if status.recent_rounds else None
    if row is None or row.committed_at is None or row.committed_at < since:
        return False
    if state.role is PodRole.AGGREGATOR:
        return True
    if state.role is PodRole.EVALUATOR:
        return bool(row.metrics)
    is_list_truncated = row.reported > len(row.contributors)
    if is_list_truncated and not row.failed:  # its clients may be among those that are not listed
        return True
    return not frozenset(row.contributors).isdisjoint(state.clients)


def _stopped_pod(pod: PodView, cause: Cause) -> StoppedPod:
    assert pod.role is not PodRole.RESULTS  # it has no slot
    assert pod.role is not PodRole.CODE
    return StoppedPod(
        role=pod.role.value,
        index=pod.index,
        ordinal=pod.ordinal,
        stopped_at=pod.since,
        reason=cause.reason.value,
        message=cause.message[:MAX_STOP_MESSAGE],
        is_failure=has_failed(pod),
    )


def _deleted_pod(context: Context, state: SlotState) -> StoppedPod:
    pod = state.pod
    message = "the pod was deleted"
    if pod and pod.nodes:
        message = f"pod {pod_name(context.job.metadata.name, pod.role, pod.index, pod.ordinal, pod.node)} was deleted"
    return StoppedPod(
        role="client",
        index=state.index,
        ordinal=(state.pod or state.successor).ordinal,  # a deleted pod leaves its name to its successor
        stopped_at=context.now,
        reason=Reason.EVICTED.value,
        message=message,
        is_failure=False,
    )


def stop_verdict(stop: StoppedPod) -> str:
    """Say whether a stopped pod counts towards ``backoffLimit``."""
    return "counts as a failure" if stop.is_failure else "does not count as a failure"


def stop_message(stop: StoppedPod) -> str:
    """Return the message of the Event about a stopped pod."""
    return f"pod {stop.role}-{stop.index}-{stop.ordinal}: {stop.message} ({stop_verdict(stop)})"


def _latest_stops(
    status: FederatedJobStatus, stops: list[StoppedPod], failures: list[StoppedPod]
) -> tuple[StoppedPod, ...] | None:
    """Return the listed pods with the new ``stops``, and with those ``failures`` that are news.

    No tally covers a plain failure, so it is offered in each pass while its pod exists. The order by time keeps one
    that has left the list from coming back.
    """
    listed = list(status.stopped_pods or ())
    known = {_identity(stop) for stop in listed}
    if unlisted := [failure for failure in failures if _identity(failure) not in known]:
        listed = sorted([*listed, *unlisted], key=_identity)
    explained = {_identity(stop) for stop in stops}  # the kubelet's reason may follow a crash
    listed = [stop for stop in listed if not (stop.is_failure and _identity(stop) in explained)]
    return (*listed, *stops)[-MAX_STOPPED_PODS:] or None


def _identity(stop: StoppedPod) -> tuple[datetime, str, int, int]:
    return stop.stopped_at, stop.role, stop.index, stop.ordinal
