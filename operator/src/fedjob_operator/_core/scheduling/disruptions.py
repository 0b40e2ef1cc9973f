"""Tell disruptions from failures, and write both into the status.

A disruption is the loss of a pod through its node or the cluster. It counts neither towards ``backoffLimit`` nor
against a round. The pod is evidence that may vanish at any time, so it is replaced only once the status has its end.

The decision ends each pass with `with_tallies`. A slot is a role and an index, such as client 3, and its tally counts
the failures and disruptions of its successive pods.
"""

from collections.abc import Collection
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.status import MAX_STOPPED_PODS, FederatedJobStatus, ReplacedClient, StoppedPod
from fedjob_operator._core.state.actions import Action, CreatePod, DeletePod
from fedjob_operator._core.state.clients import PodSlot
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
    """Return the observations in which pods still stop until their cause is known, and when that wait ends."""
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
    has_fewer = _has_fewer_clients(context)
    tallies = dict[PodSlot, Tally]()
    stops = list[StoppedPod]()
    held = set[PodSlot]()
    for slot, state in context.pods.inventory.items():
        if state.is_external:
            continue
        tally, cause = _counted(context, state)
        is_counted = tally != state.tally
        if not is_counted:
            tally = _updated(context, state, has_fewer=has_fewer)
        tallies[slot] = tally
        # Two tallies must not each create a successor of their own.
        if is_counted or (tally != state.tally and replace(state, tally=tally).successor != state.successor):
            held.add(slot)
        if cause and state.pod and context.platform.has_containers:
            stops.append(_stop(state.pod, cause))
    tallies = {slot: tally for slot, tally in tallies.items() if tally != NO_TALLY}
    if tallies == read_tallies(context.status):
        return step
    update = {"pod_tallies": tally_entries(tallies), "stopped_pods": _latest(step.status, stops)}
    actions = tuple(action for action in step.actions if not _replaces(action, held))
    return replace(step, status=step.status.model_copy(update=update), actions=actions)


def _replaces(action: Action, slots: Collection[PodSlot]) -> bool:
    target = action.pod if isinstance(action, DeletePod) else action
    return isinstance(target, CreatePod | PodView) and (target.role, target.index) in slots


def _counted(context: Context, state: SlotState) -> tuple[Tally, Cause | None]:
    """Return the tally with the end of a slot's newest pod, and its cause if that is news."""
    pod = state.pod
    tally = state.tally
    if pod is None or state.is_blocked or pod.ordinal < tally.ordinal:
        return tally, None
    passed = replace(tally, ordinal=pod.ordinal + 1, failures=tally.failures_with(pod, state.first_ordinal))
    passed = replace(passed, is_unused=state.is_first(pod.ordinal) and pod.was_refused)
    if has_failed(pod):
        is_stopped = pod.exit is not None and pod.exit.reason in _OWN_LIMITS and context.platform.has_containers
        return (passed, pod.exit) if is_stopped else (tally, None)
    # A pod that is deleted leaves its name to its successor, unless it is still there by then.
    if is_excused(pod) or pod.is_kept or is_unreachable(pod, context.now):
        tally = passed
    cause = pod.exit if pod.phase in (PodPhase.EXITED, PodPhase.STOPPING) else None
    if cause is None or tally.disrupted_pod == _short_id(pod):
        return tally, None
    disruptions = min(tally.disruptions + 1, MAX_DISRUPTIONS)
    # A pod that is refused has only the time of its creation, and a node's clock may be wrong.
    return replace(tally, disruptions=disruptions, disrupted_at=context.now, disrupted_pod=_short_id(pod)), cause


def _short_id(pod: PodView) -> str:
    return pod.incarnation.partition("/")[0][-12:]


def _updated(context: Context, state: SlotState, *, has_fewer: bool) -> Tally:
    """Return the tally of a slot whose newest pod needs no counting."""
    pod = None if state.is_blocked else state.pod
    tally = state.tally
    if tally.disrupted_at is None and (_is_cut_off(pod) or (has_fewer and _has_vanished(context, state))):
        tally = replace(tally, disrupted_at=context.now)
    elif tally.disrupted_at is not None and _is_back(context, state, tally.disrupted_at):
        tally = Tally(ordinal=tally.ordinal, failures=tally.failures)
    if pod is None:  # after a suspension, a turn or a deletion, the count begins anew
        tally = replace(tally, failures=0) if tally.disrupted_at else NO_TALLY
    if context.platform.has_containers and state.first_ordinal > tally.ordinal:  # the pods that tell this may go
        tally = replace(tally, ordinal=state.first_ordinal, failures=0, is_unused=False)
    if pod is None:
        return tally
    is_ready = pod.phase is PodPhase.READY and tally.failures_before(pod.ordinal, state.first_ordinal) > 0
    if is_ready and _has_worked(context.status, state, after(pod.since, STABLE_AFTER)):
        return replace(tally, ordinal=pod.ordinal, failures=0)
    return tally


def _is_cut_off(pod: PodView | None) -> bool:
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
    if state.pod is None:  # unless the operator has asked for another pod
        return all(entry.first_ordinal != state.successor.ordinal for entry in _replaced(context, state))
    if state.pod.phase is PodPhase.STOPPING:
        return not state.is_blocked and not state.pod.awaits_verdict
    current = context.status.current_round
    began = current.started_at if current else None
    return state.pod.phase is PodPhase.EXITED and began is not None and state.pod.since < began


def _replaced(context: Context, state: SlotState) -> list[ReplacedClient]:
    return [entry for entry in context.status.clients.replaced if entry.index in state.clients]


def _is_back(context: Context, state: SlotState, disrupted_at: datetime) -> bool:
    """Return whether a disruption cannot affect the current attempt any more."""
    pod = state.pod
    current = context.status.current_round
    if pod is None:
        return state.slot not in context.pods.slots and _has_worked(context.status, state, disrupted_at)
    began = (current.started_at if current else None) or context.now
    return pod.phase is PodPhase.READY and max(pod.since, disrupted_at) <= began


def _has_worked(status: FederatedJobStatus, state: SlotState, since: datetime) -> bool:
    """Return whether the last round was committed after a time, with the part of a slot."""
    row = status.recent_rounds[-1] if status.recent_rounds else None
    if row is None or row.committed_at is None or row.committed_at < since:
        return False
    if state.role is not PodRole.CLIENT:
        return state.role is PodRole.AGGREGATOR or bool(row.metrics)
    is_cut_short = row.reported > len(row.contributors) and not row.failed
    return is_cut_short or not frozenset(row.contributors).isdisjoint(state.clients)


def _stop(pod: PodView, cause: Cause) -> StoppedPod:
    return StoppedPod(
        role=pod.role.value,
        index=pod.index,
        ordinal=pod.ordinal,
        stopped_at=pod.since,
        reason=cause.reason.value,
        message=cause.message[:MAX_STOP_MESSAGE],
        is_failure=has_failed(pod),
    )


def stop_verdict(stop: StoppedPod) -> str:
    """Say whether a stopped pod counts towards ``backoffLimit``."""
    return "counts as a failure" if stop.is_failure else "does not count as a failure"


def stop_message(stop: StoppedPod) -> str:
    """Return the message of the Event about a stopped pod."""
    return f"pod {stop.role}-{stop.index}-{stop.ordinal}: {stop.message} ({stop_verdict(stop)})"


def _latest(status: FederatedJobStatus, stops: list[StoppedPod]) -> tuple[StoppedPod, ...] | None:
    return (*(status.stopped_pods or ()), *stops)[-MAX_STOPPED_PODS:] or None
