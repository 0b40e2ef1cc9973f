"""Keep the accepted spec in the status of a job on a cluster, and warn of edits that have no effect.

A local run needs no such record: the spec in its folder is one, which ``--resume`` compares with the manifest.
"""

from typing import Final

from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._core.lifecycle.acceptance import spec_drift
from fedjob_operator._core.lifecycle.corrections import with_correction
from fedjob_operator._core.state.conditions import is_finished, with_warning
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import MAX_MESSAGE
from fedjob_protocol._codes.errors import shortened

EDIT_IGNORED: Final = "EditIgnored"
_MAX_FIELDS: Final = 5
"""Maximum number of fields that the warning names."""


def with_spec_record(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the next status with the spec that is in effect. The write that accepts the job is the first with it."""
    is_on_cluster = context.platform.has_containers
    if not is_on_cluster or not _is_spec_fixed(context, status):
        return status
    record = spec_record(context.spec)
    if record != status.accepted_spec:
        status = with_correction(context, status).model_copy(update={"accepted_spec": record})
    return _with_edit_warning(status, context.job.ignored_edits)


def _is_spec_fixed(context: Context, status: FederatedJobStatus) -> bool:
    """Return whether the spec may be recorded. ``status`` is the next one, and ``context.status`` the stored one."""
    if status.accepted_spec or is_finished(status):
        return True
    was_accepted_without_record = bool(context.status.layout)
    if was_accepted_without_record:
        # An older operator has accepted the job. If an edit has broken it since, undoing that must still work.
        return spec_drift(context) is None
    is_accepted_now = bool(status.layout)
    return is_accepted_now or status.volume is not None  # taking over an earlier job's volume fixes the spec too


def _with_edit_warning(status: FederatedJobStatus, paths: tuple[str, ...]) -> FederatedJobStatus:
    """Return the status with a warning about these fields, or without one if there are none."""
    message = _edit_message(paths) if paths else None
    return status if message == edit_warning(status) else with_warning(status, EDIT_IGNORED, message)


def _edit_message(paths: tuple[str, ...]) -> str:
    fields = shortened(paths, _MAX_FIELDS)[: MAX_MESSAGE // 2]
    return (
        f"the edit of {fields} has no effect: the job and its results follow status.acceptedSpec; "
        "undo the edit, or create a new job with it"
    )


def edit_warning(status: FederatedJobStatus) -> str | None:
    """Return the message about ignored edits, if the status has one."""
    return next((warning.message for warning in status.warnings or () if warning.reason == EDIT_IGNORED), None)
