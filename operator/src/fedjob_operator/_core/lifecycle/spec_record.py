"""Keep the accepted spec in the status of a job on a cluster, follow edits of its pods, and warn of surprising ones.

A local run needs no such record: the spec in its folder is one, which ``--resume`` compares with the manifest.

A *correction* is an edit of the code, ``image``, ``gpus``, ``device`` or ``template`` before round 1, after which the
pods start anew. The status counts corrections, and each pod has the count at its creation as a label. So a pod whose
creation was still under way during the edit is replaced too. As after a suspension, earlier failures no longer count.
"""

from typing import Final

from fedjob_operator._api.accepted_spec import pod_fields, spec_record
from fedjob_operator._api.resolve import CosineSchedule, schedule_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, has_opened_round_1
from fedjob_operator._api.status_pods import Correction
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.acceptance import check_pods, spec_drift
from fedjob_operator._core.lifecycle.reopening import cluster_obstacle
from fedjob_operator._core.scheduling.pods import release_pods, remaining_pods
from fedjob_operator._core.scheduling.startup import begin_startup, without_attempt
from fedjob_operator._core.state.actions import DeletePod
from fedjob_operator._core.state.conditions import is_finished, is_suspended, progressing, with_warning, without_pods
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodPhase
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason

EDIT_IGNORED: Final = "EditIgnored"
SCHEDULE_CHANGED: Final = "ScheduleChanged"
_MAX_FIELDS: Final = 5
"""Maximum number of fields that the warning names."""
_CORRECTED: Final = "the pods are replaced, since their code, image, GPUs, device or template were changed"


def with_spec_record(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the next status with the spec that is in effect. The write that accepts the job is the first with it."""
    is_on_cluster = context.platform.has_containers
    has_new_record = status.accepted_spec != context.status.accepted_spec  # a continued volume supplies one
    if not is_on_cluster or has_new_record or not _is_spec_fixed(context, status):
        return status
    record = spec_record(context.spec)
    if record != status.accepted_spec:
        status = with_correction(context, status).model_copy(update={"accepted_spec": record})
    return _with_edit_warning(context.job, status)


def _is_spec_fixed(context: Context, status: FederatedJobStatus) -> bool:
    """Return whether the spec may be recorded. ``status`` is the next one, and ``context.status`` the stored one."""
    if status.accepted_spec or is_finished(status):
        return True
    was_accepted_without_record = bool(context.status.layout)
    if was_accepted_without_record:
        # An older operator has accepted the job. If an edit has broken it since, undoing that must still work.
        return spec_drift(context) is None
    return bool(status.layout)


def with_correction(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the next status, which counts an edit of the pods that its record of the spec does not have yet."""
    has_pods = bool(status.layout) and not (context.spec.suspend or is_suspended(context.status) or is_finished(status))
    if status.accepted_spec is None or not has_pods:
        return status
    if pod_fields(FederatedJobSpec.model_validate_json(status.accepted_spec)) == pod_fields(context.spec):
        return status
    number = status.correction.number + 1 if status.correction else 1
    return status.model_copy(update={"correction": Correction(number=number, is_pending=True)})


def follow_correction(context: Context) -> Step | None:
    """Return the step that replaces the pods of an earlier spec; ``None`` if there are none."""
    correction = context.status.correction
    if correction is None:
        return None
    if not correction.is_pending:
        running = (pod for pod in context.seen.pods if pod.phase in (PodPhase.STARTING, PodPhase.READY))
        deletions = tuple(DeletePod(pod=pod) for pod in running if pod.correction != correction.number)
        return Step(status=context.status, actions=deletions) if deletions else None
    status = without_attempt(without_pods(context, context.status, Reason.STARTING, _CORRECTED))
    status = progressing(context, status, Reason.STARTING, _CORRECTED, holds=False)
    checking = check_pods(context.with_status(status))
    if checking or remaining_pods(context):
        return (checking or Step(status=status)).acting(*release_pods(context))
    done = correction.model_copy(update={"is_pending": False})
    status = status.model_copy(update={"correction": done, "released_at": context.now})
    return begin_startup(context, status) if status.start_time is None else Step(status=status)


def _with_edit_warning(job: FederatedJob, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with a warning about the job's ignored edits, or without one if there are none."""
    message = _edit_message(job) if job.ignored_edits else None
    return status if message == warning_of(status, EDIT_IGNORED) else with_warning(status, EDIT_IGNORED, message)


def _edit_message(job: FederatedJob) -> str:
    fields = shortened(job.ignored_edits, _MAX_FIELDS)[: MAX_MESSAGE // 2]
    if job.next_spec != job.spec and (cause := cluster_obstacle(job, job.next_spec)):
        return f"the edit of {fields} has no effect, since the job cannot go on: {cause}"
    return (
        f"the edit of {fields} has no effect: the job and its results follow status.acceptedSpec; "
        "undo the edit, or create a new job with it"
    )


def with_schedule_warning(job: FederatedJob, status: FederatedJobStatus, total: int) -> FederatedJobStatus:
    """Return the status with a warning if a new total of rounds changes a schedule that has begun."""
    depends_on_total = isinstance(schedule_of(job.spec.training.learning_rate_schedule), CosineSchedule)
    if not depends_on_total or not has_opened_round_1(status) or status.rounds.total == total:
        return status
    message = (
        f"spec.rounds was changed from {status.rounds.total} to {total} after round {status.rounds.committed}; "
        f"the remaining rounds follow the Cosine schedule of {total} rounds, which the earlier ones did not"
    )
    return with_warning(status, SCHEDULE_CHANGED, message)


def warning_of(status: FederatedJobStatus, reason: str) -> str | None:
    """Return the message of a warning, if the status has it."""
    return next((warning.message for warning in status.warnings or () if warning.reason == reason), None)
