"""Replace ended pods that still occupy their node by records in the status.

A failed pod is kept as evidence, and counts towards ``backoffLimit``. If one of its containers still runs, it also
keeps its GPUs. So its end and its log are written to the status, and then it is deleted. All other decisions see the
record as the failed pod; when they delete that pod, the record goes.

Such a pod is said to linger. The decision begins each pass with `with_recorded`, and ends it with `record_ended`. The
records are in the status, since that exists also without an aggregator. The ``uid`` of a record is the pod's
incarnation: the identity of one run of its program.
"""

from dataclasses import replace
from datetime import timedelta
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import MAX_ENDED_PODS, MAX_LOG, EndedPod
from fedjob_operator._core.scheduling.pods import kept_pods
from fedjob_operator._core.state.actions import Action, DeletePod, ReadLog
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import MAX_MESSAGE, Cause, Observed, PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason

LOG_PATIENCE: Final = timedelta(seconds=10)
"""Time after which a pod is deleted although its log cannot be read."""
SHORT_MESSAGE: Final = 160
"""Length of the message in all but the newest records, so that the status stays small."""
_REASONS: Final = {reason.value: reason for reason in Reason}


def with_recorded(status: FederatedJobStatus, seen: Observed) -> Observed:
    """Return the observations with a failed pod for each record."""
    if not status.ended_pods:
        return seen
    pods = {pod.incarnation: pod for pod in seen.pods}
    pods |= {record.uid: _view(record, pods.get(record.uid)) for record in status.ended_pods}
    return replace(seen, pods=tuple(pods.values()))


def _view(record: EndedPod, pod: PodView | None) -> PodView:
    reason = _REASONS.get(record.reason, Reason.CRASHED)
    return PodView(
        role=PodRole(record.role),
        index=record.index,
        ordinal=record.ordinal,
        incarnation=record.uid,
        phase=PodPhase.EXITED,
        since=record.ended_at,
        exit=Cause(reason=reason, message=record.message, is_disruption=bool(record.is_disruption)),
        node=record.node or 0,
        lingers=pod is not None and not pod.is_kept,  # nothing runs in a pod that only a finalizer keeps
        gpus_held=pod.gpus_held if pod else 0,
    )


def record_ended(context: Context, existing: tuple[PodView, ...], step: Step) -> Step:
    """Return the step that also records lingering pods, and deletes those of the `existing` ones that are recorded."""
    stored = {record.uid: record for record in context.status.ended_pods or ()}
    never_kept = (PodRole.RESULTS, PodRole.CODE)
    lingering = (pod for pod in existing if pod.lingers and pod.role not in never_kept)
    unrecorded = [pod for pod in lingering if pod.incarnation not in stored]
    if not stored and not unrecorded:
        return step
    with_logs = kept_pods(context)  # the latest failed pods
    to_delete = {action.pod.incarnation for action in step.actions if isinstance(action, DeletePod)}
    # The decision takes a record for a pod. If it deletes one whose real pod is gone, the record is dropped instead.
    dropped = to_delete - {pod.incarnation for pod in existing}
    records = [record for uid, record in stored.items() if uid not in dropped]
    actions: list[Action] = [
        action for action in step.actions if not (isinstance(action, DeletePod) and action.pod.incarnation in stored)
    ]
    recorded_pods = [pod for pod in existing if pod.incarnation in stored]
    actions += [DeletePod(pod=pod) for pod in recorded_pods if pod.phase is not PodPhase.STOPPING]
    for pod in unrecorded:
        if pod.incarnation in to_delete:
            continue
        log = _log(context, pod) if pod.incarnation in with_logs else ""
        if len(records) >= MAX_ENDED_PODS:
            actions.append(DeletePod(pod=pod))  # its GPUs matter more than its count
        elif log is None:
            actions.append(ReadLog(pod=pod))
        else:
            records.append(_record(pod, log))
    ended = tuple(record if record.uid in with_logs else _shortened(record) for record in records)
    return replace(step, status=step.status.model_copy(update={"ended_pods": ended or None}), actions=tuple(actions))


def _log(context: Context, pod: PodView) -> str | None:
    """Return the log of a pod, or why there is none; ``None`` while it may still be read."""
    failure = context.seen.failures.get(ReadLog(pod=pod).key)
    if failure and context.now - failure.since >= LOG_PATIENCE:
        return f"the operator could not read this log: {failure.message}"
    return context.seen.logs.get(pod.incarnation)


def _record(pod: PodView, log: str) -> EndedPod:
    end = pod.exit or Cause(reason=Reason.CRASHED, message="the pod ended")
    return EndedPod(
        role="evaluator" if pod.role is PodRole.EVALUATOR else "client",
        index=pod.index,
        ordinal=pod.ordinal,
        uid=pod.incarnation,
        ended_at=pod.since,
        reason=end.reason.value,
        message=end.message[:MAX_MESSAGE],
        node=pod.node or None,
        is_disruption=end.is_disruption or None,
        container=pod.failed_sidecar,
        log=log[-MAX_LOG:] or None,
    )


def _shortened(record: EndedPod) -> EndedPod:
    return record.model_copy(update={"log": None, "message": record.message[:SHORT_MESSAGE]})
