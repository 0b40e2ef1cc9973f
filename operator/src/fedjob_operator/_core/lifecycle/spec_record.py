"""Keep the accepted spec in the status of a job on a cluster, and warn of surprising edits.

A local run has such a record only while an edit is pending. Otherwise the spec in its folder is one, which ``--resume``
compares with the manifest.
"""

from typing import Final

from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.resolve import CosineSchedule, schedule_of
from fedjob_operator._api.status import FederatedJobStatus, has_opened_round_1
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.acceptance import spec_drift
from fedjob_operator._core.lifecycle.reopening import cluster_obstacle
from fedjob_operator._core.state.conditions import is_finished, with_warning
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import MAX_MESSAGE
from fedjob_protocol._codes.errors import shortened

EDIT_IGNORED: Final = "EditIgnored"
SCHEDULE_CHANGED: Final = "ScheduleChanged"
_MAX_FIELDS: Final = 5
"""Maximum number of fields that the warning names."""


def with_spec_record(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the next status with the spec that is in effect. The write that accepts the job is the first with it."""
    is_on_cluster = context.platform.has_containers
    has_new_record = status.accepted_spec != context.status.accepted_spec  # from a kept volume, or a taken edit
    if not is_on_cluster or has_new_record or not _is_spec_fixed(context, status):
        return status
    record = spec_record(context.spec)
    if record != status.accepted_spec:
        status = status.model_copy(update={"accepted_spec": record})
    message = _edit_message(context.job) if context.job.ignored_edits else None
    return status if message == warning_of(status, EDIT_IGNORED) else with_warning(status, EDIT_IGNORED, message)


def _is_spec_fixed(context: Context, status: FederatedJobStatus) -> bool:
    """Return whether the spec may be recorded. ``status`` is the next one, and ``context.status`` the stored one."""
    if status.accepted_spec or is_finished(status):
        return True
    was_accepted_without_record = bool(context.status.layout)
    if was_accepted_without_record:
        # An older operator has accepted the job. If an edit has broken it since, undoing that must still work.
        return spec_drift(context) is None
    return bool(status.layout)


def _edit_message(job: FederatedJob) -> str:
    fields = shortened(job.ignored_edits, _MAX_FIELDS)[: MAX_MESSAGE // 2]
    if job.next_spec != job.spec and (cause := cluster_obstacle(job, job.next_spec)):
        return f"the edit of {fields} has no effect, since the job cannot go on: {cause}"
    if job.next_spec == job.edited_spec:
        return f"the edit of {fields} takes effect once the job is resumed"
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
