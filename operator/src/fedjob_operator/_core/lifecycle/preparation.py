"""Have one pod fetch the job's code and lock its requirements, before any pod asks for a GPU.

So a wrong URL, commit, Secret or package holds no GPU. The job is not accepted meanwhile, so its manifest can still be
corrected. A job that was created suspended prepares its code when it is resumed.

The lock stays for the rest of the job. Until round 1, a change of the pod for which it was made gives a new one.
"""

from typing import Final

from fedjob_operator._api.code import groups_with_code, needs_preparation
from fedjob_operator._api.status import FederatedJobStatus, has_opened_round_1
from fedjob_operator._api.status_pods import CodeStatus
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.task_pods import TaskPod, next_ordinal
from fedjob_operator._core.scheduling.pods import release_pods
from fedjob_operator._core.state.actions import CreatePod, ReadLog
from fedjob_operator._core.state.conditions import judged, with_warning
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import MAX_MESSAGE, Cause, PodPhase, PodRole, PodView, after
from fedjob_protocol._codes.reasons import REPORTED, Reason
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._user_code.packages.lock import lock_in_log
from fedjob_protocol._user_code.preparation import Receipt

CODE_INCOMPLETE: Final = "CodeIncomplete"
LOG_SECONDS: Final = 20
"""Time limit for reading the log with the lock."""
_FETCH_FAILURES: Final = frozenset(
    {Reason.REPOSITORY_UNREACHABLE, Reason.REPOSITORY_ACCESS_DENIED, Reason.COMMIT_NOT_FOUND, Reason.INVALID_CODE}
)
_TURNED_OFF: Final = (
    "spec.code.requirements: this cluster installs no packages; remove the field and use an image that has them, or "
    "ask an administrator to set the chart's value jobs.code.requirements"
)
_NO_LOCK: Final = "the operator cannot read the lock in the log of its pod; it needs the chart's value rbac.podLogs"


def prepare_code(context: Context, accepted: FederatedJob) -> Step | None:
    """Return the next step of the preparation; ``None`` once it is done, or if the job needs none.

    ``accepted`` is the job with the images that it has, or will have, once it is accepted.
    """
    status = context.status
    code = context.spec.code
    known = status.code
    if code is None or not needs_preparation(code):
        return Step(status=_with_code(status, None)) if known else None
    if known and _is_final(context, known):
        return None
    digest = _inputs_digest(accepted)
    if known is None or known.inputs_digest != digest:
        ordinal = next_ordinal(known.ordinal) if known else 0
        return Step(status=_with_code(status, CodeStatus(inputs_digest=digest, ordinal=ordinal)))
    if known.is_prepared:
        return None
    task = TaskPod(context, CreatePod(role=PodRole.CODE, index=0, ordinal=known.ordinal))
    if code.requirements and not context.platform.jobs.code.requirements:
        return Step(status=judged(context, Reason.INVALID_SPEC, _TURNED_OFF), actions=release_pods(context))
    if pod := task.ended:
        return _conclude(context, known, pod)
    state = _state(context, known, task)
    step = Step(status=judged(context, state.reason, state.message), actions=release_pods(task.hidden()))
    return task.running(step, known.retry_at)


def _is_final(context: Context, known: CodeStatus) -> bool:
    """Return whether rounds may depend on the lock, in this job or in the one whose volume it continues."""
    assert context.spec.code is not None
    is_complete = known.is_prepared and (known.lock is not None or context.spec.code.requirements is None)
    return is_complete and (context.status.volume is not None or has_opened_round_1(context.status))


def _inputs_digest(job: FederatedJob) -> str:
    """Return the digest of all that the preparing pod is built from."""
    spec = job.spec
    fields = {"name", "trainer", "image", "device", "gpus", "template"}
    groups = [group.model_dump(include=fields) for group in groups_with_code(spec)]
    parts = [dump(part) if part else None for part in (spec.code, job.status.images)]
    return digest_of("code", parts, groups or spec.aggregator.template)


def _state(context: Context, known: CodeStatus, task: TaskPod) -> Cause:
    """Return what the status says. The last failure stays in it until the next pod is past that step."""
    obstacle = task.obstacle
    has_requirements = context.spec.code and context.spec.code.requirements
    is_locking = has_requirements and task.pod and task.pod.phase is PodPhase.READY  # its init container has fetched
    if obstacle and obstacle.reason in REPORTED:  # a step has failed, and the kubelet has yet to end the pod
        return obstacle
    if obstacle and obstacle.reason is not Reason.WAITING_FOR_CONTAINER:
        return Cause(reason=obstacle.reason, message=f"the pod that prepares the code: {obstacle.message}")
    if known.problem and not (is_locking and known.reason in _FETCH_FAILURES):
        reason = next((reason for reason in Reason if reason == known.reason), Reason.CRASHED)
        return Cause(reason=reason, message=known.problem)
    message = "fetching the code, and locking its requirements" if has_requirements else "fetching the code"
    return Cause(reason=Reason.PREPARING_CODE, message=message)


def _conclude(context: Context, known: CodeStatus, pod: PodView) -> Step:
    """Store the result of a pod that has ended."""
    if pod.exit is None or pod.exit.reason is not Reason.CODE_PREPARED:
        return _retry(context, known, pod.exit)
    receipt = Receipt.of(pod.exit.message)
    if context.spec.code and context.spec.code.requirements is None:
        return _prepared(context, known, receipt, lock=None)
    reading = ReadLog(pod=pod)
    log = context.seen.logs.get(pod.incarnation)
    if log is None:
        failure = context.seen.failures.get(reading.key)
        if failure is None or context.now < after(failure.since, LOG_SECONDS):
            return Step(status=context.status, actions=(reading,))
        message = f"{_NO_LOCK}: {failure.message}"
        return _retry(context, known, Cause(reason=Reason.CANNOT_INSTALL_PACKAGES, message=message))
    lock = lock_in_log(log, receipt.lock_digest or "")
    if lock is None:
        message = "the log of the pod that prepares the code lacks its lock"
        return _retry(context, known, Cause(reason=Reason.CANNOT_INSTALL_PACKAGES, message=message))
    return _prepared(context, known, receipt, lock)


def _prepared(context: Context, known: CodeStatus, receipt: Receipt, lock: str | None) -> Step:
    code = CodeStatus(inputs_digest=known.inputs_digest, ordinal=known.ordinal, is_prepared=True, lock=lock)
    status = _with_code(context.status, code).model_copy(update={"startup": None})  # the start has its full time
    if receipt.left_out:
        message = f"the pods lack {receipt.left_out}; if the trainer needs that, commit its files, or use a claim"
        status = with_warning(status, CODE_INCOMPLETE, message)
    return Step(status=status)


def _retry(context: Context, known: CodeStatus, cause: Cause | None) -> Step:
    """Give a pod up. The next one follows after a pause, since a Secret or a commit may still come."""
    retry_at = after(context.now, context.platform.retry_pause(known.failures))
    update: dict[str, object] = {"ordinal": next_ordinal(known.ordinal), "retry_at": retry_at}
    if cause and not cause.is_disruption:
        update |= {"failures": known.failures + 1, "reason": cause.reason.value, "problem": cause.message[:MAX_MESSAGE]}
    return Step(status=context.status.model_copy(update={"code": known.model_copy(update=update)}))


def _with_code(status: FederatedJobStatus, code: CodeStatus | None) -> FederatedJobStatus:
    return with_warning(status, CODE_INCOMPLETE, None).model_copy(update={"code": code})
