"""Start a job's pods anew after its code, ``image``, ``gpus``, ``device`` or ``template`` was corrected before round 1.

The status counts such corrections, and each pod has the count at its creation as a label. So a pod whose creation was
still under way during the edit is replaced too. As after a suspension, earlier failures of pods no longer count.
"""

from dataclasses import replace
from typing import Final

from fedjob_operator._api.accepted_spec import pod_fields
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import Correction
from fedjob_operator._core.lifecycle.acceptance import check_pods
from fedjob_operator._core.scheduling.pods import release_pods, remaining_pods
from fedjob_operator._core.scheduling.startup import begin_startup, without_attempt
from fedjob_operator._core.state.actions import DeletePod
from fedjob_operator._core.state.conditions import is_finished, is_suspended, progressing, without_pods
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import PodPhase
from fedjob_protocol._codes.reasons import Reason

_MESSAGE: Final = "the pods are replaced, since their code, image, GPUs, device or template were changed"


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
    status = without_attempt(without_pods(context, context.status, Reason.STARTING, _MESSAGE))
    status = progressing(context, status, Reason.STARTING, _MESSAGE, holds=False)
    checking = check_pods(replace(context, job=context.job.model_copy(update={"status": status})))
    if checking or remaining_pods(context):
        return (checking or Step(status=status)).acting(*release_pods(context))
    done = correction.model_copy(update={"is_pending": False})
    status = status.model_copy(update={"correction": done, "released_at": context.now})
    return begin_startup(context, status) if status.start_time is None else Step(status=status)
