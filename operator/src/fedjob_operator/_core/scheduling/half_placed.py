"""Release the pods of a client with several nodes if the scheduler places only some of them.

Such a client is *half placed*: it cannot train, but holds GPUs that another half may lack. The release is written to
``status.halfPlaced`` first. The plan then deletes the pods, and creates new ones after a pause that grows each time.

Patience and pause differ between clients and jobs. So of two halves, one goes first, and the other gets its GPUs; if
both go, one returns first, and finds all of them free.
"""

from datetime import datetime
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import HalfPlaced
from fedjob_operator._core.scheduling.startup import jitter
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.inventory import SlotState, is_receiving
from fedjob_operator._core.state.observed import PodRole, PodView, after, earliest
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._codes.reasons import NO_ROOM, Reason

PATIENCE_SECONDS: Final = 30.0
"""Covers the scheduler's back-off of 10 s, and the time in which an autoscaler answers."""
VOLUME_PATIENCE_SECONDS: Final = 180.0
"""For a pod that does not lack room. Usually its volume is being provisioned."""
NODE_PATIENCE_SECONDS: Final = 900.0
"""While a node is being added or cleared for a pod. Autoscalers give up after this time, too."""
FIRST_PAUSE_SECONDS: Final = 15.0
MAX_PAUSE_SECONDS: Final = 240.0
MAX_CAUSE: Final = 300


def with_releases(context: Context) -> FederatedJobStatus:
    """Return the status with the releases that are due, and without those that are over; the same object if none is."""
    status = context.status
    before = {entry.index: entry for entry in status.half_placed or ()}
    entries = {index: entry for index, entry in before.items() if _still_waits(context, index)}
    for state, pod, due in _half_placed(context):
        if due <= context.now:
            entries[state.index] = _release(context, state, pod)
    if entries == before:
        return status
    return status.model_copy(update={"half_placed": tuple(entries[index] for index in sorted(entries)) or None})


def next_release(context: Context) -> datetime | None:
    """Return when the patience with a half placed client ends next."""
    return earliest(*(due for _, _, due in _half_placed(context)))


def _still_waits(context: Context, index: int) -> bool:
    """Return whether a client needs pods, and has not had all of them placed."""
    slot = PodRole.CLIENT, index
    if slot not in context.pods.slots:
        return False
    state = context.pods.inventory[slot]
    return not (state.is_running and state.pod and state.pod.placed_at and not state.pod.is_half_placed)


def _half_placed(context: Context) -> list[tuple[SlotState, PodView, datetime]]:
    """Return the half placed clients that have not been released, each with the time at which that is due."""
    if is_receiving(context.job):
        return []
    found = []
    for state in context.pods.inventory.values():
        pod = state.pod
        if pod is None or pod.placed_at is None or not pod.is_half_placed:
            continue
        if state.slot in context.pods.slots and not state.is_released:
            found.append((state, pod, after(pod.placed_at, _spread(context, pod, "patience", _patience(pod)))))
    return found


def _patience(pod: PodView) -> float:
    if pod.expects_node:
        return NODE_PATIENCE_SECONDS
    lacks_room = pod.waiting is not None and pod.waiting.reason in NO_ROOM
    return PATIENCE_SECONDS if lacks_room else VOLUME_PATIENCE_SECONDS


def _spread(context: Context, pod: PodView, purpose: str, seconds: float) -> int:
    """Return a time that is longer by up to half, differently for each set of pods."""
    return round(seconds * (1 + jitter(f"{purpose}/{context.job.metadata.uid}/{pod.incarnation}") / 2))


def _release(context: Context, state: SlotState, pod: PodView) -> HalfPlaced:
    count = state.release.count + 1 if state.release else 1
    pause = backoff_seconds(count, FIRST_PAUSE_SECONDS, MAX_PAUSE_SECONDS)
    retry_at = after(context.now, _spread(context, pod, "pause", pause))
    placed = sum(part.placed_at is not None for part in pod.nodes)
    message = f"only {placed} of its {len(pod.nodes)} pods found a node"
    message += f", so all are released until {retry_at:%Y-%m-%dT%H:%M:%SZ}"
    if pod.waiting:
        message += f": {pod.waiting.message[:MAX_CAUSE]}"
    reason = pod.waiting.reason if pod.waiting else Reason.UNSCHEDULABLE
    return HalfPlaced(
        index=state.index, uid=pod.incarnation, count=count, retry_at=retry_at, reason=reason.value, message=message
    )
