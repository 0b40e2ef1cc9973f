"""Let a job that has ended go on, with its unique id, its volumes and its numbering of rounds.

To *reopen* a job is to treat the time since its end as a suspension. Aggregator and clients then restart from what they
have stored, so the model is that of a job that never stopped.

On a cluster, the decision calls `follow_request` in each pass. A local run calls `reopened` before its first.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from fedjob_operator._api.accepted_spec import Stage, is_correction, spec_in_effect, spec_record, without_pending
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import project_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.stages import stage_of
from fedjob_operator._api.status import FederatedJobStatus, has_ended, training_end
from fedjob_operator._api.status_pods import AggregatorStatus
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import GROUP, FederatedJob
from fedjob_operator._core.lifecycle.upgrade import why_refused
from fedjob_operator._core.scheduling.pods import release_pods, remaining_pods
from fedjob_operator._core.scheduling.startup import resume, without_attempt
from fedjob_operator._core.state.conditions import TERMINAL, describe, is_finished, set_condition, without_pods
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import MAX_MESSAGE
from fedjob_operator._core.state.sites import with_federation
from fedjob_operator._core.steps.choice import after_edit
from fedjob_operator._core.steps.divergence import final_divergence, may_recover
from fedjob_operator._core.steps.stopping import completion
from fedjob_operator._validation.changes import immutable_changes
from fedjob_protocol._codes.reasons import NO_MODEL, RAISED, Reason

RESUME: Final = f"{GROUP}/resume"
"""Annotation with the ``status.completionTime`` of the failure after which a job is to go on."""
_AFTER_THE_END: Final = {"suspend", "serve", "ttl_seconds_after_finished", "common_metadata"}
"""Fields whose edit does not ask for any training."""
_EARLY_STOPS: Final = frozenset({Reason.TARGET_REACHED, Reason.NO_IMPROVEMENT})
_LIMITS: Final = _EARLY_STOPS | {Reason.ROUNDS_COMPLETED, Reason.NOT_CONVERGED}
"""Ends that follow from ``spec.rounds`` or ``spec.stop``."""
_INTERRUPTIONS: Final = RAISED | NO_MODEL | {Reason.QUORUM_LOST, Reason.ACTIVE_DEADLINE_EXCEEDED, Reason.STOPPED}
"""Failures that can occur between two rounds, and do not judge a committed one."""
_FINAL: Final = frozenset({Reason.SEAL_BROKEN, Reason.REJECTED_BY_SITE, Reason.SITE_REMOVED})
"""Failures that repeating a round cannot undo."""


def obstacle(status: FederatedJobStatus, spec: FederatedJobSpec) -> str | None:
    """Return why a job that has ended cannot go on with a spec; ``None`` if it can."""
    end = training_end(status)
    has_failed = status.holds(ConditionType.FAILED)
    reason = end.reason if end and not has_failed else status.reason
    if project_of(spec):
        return "an analysis of a project runs only once"
    if spec.aggregator.storage.read_only:
        return "it only reads its volume"
    if status.privacy and status.privacy.is_exhausted and not (end and has_failed):
        return "its privacy budget does not cover another round"
    if reason in _LIMITS or _has_ended_too_soon(status, spec):
        return _limit(status, spec)
    # A failure that has judged a committed round would not be found again, so the job could end as Complete.
    was_interrupted = status.failed_round is not None or status.start_time is None or reason in _INTERRUPTIONS
    was_interrupted |= reason == Reason.EVALUATION_FAILED and status.rounds.committed > 0
    if has_failed and was_interrupted and reason not in _FINAL:
        return None
    return f"it has ended with {reason}, which is final; start a new job"


def _has_ended_too_soon(status: FederatedJobStatus, spec: FederatedJobSpec) -> bool:
    """Return whether a job has failed only for its last loss. Its new end is judged in the same way."""
    is_judged = status.reason == Reason.DIVERGED and status.failed_round is None
    return is_judged and final_divergence(spec, status) is not None and may_recover(status)


def edit_obstacle(job: FederatedJob, spec: FederatedJobSpec) -> str | None:
    """Return the `obstacle` of a job that gets another spec. One that starts over leaves its end behind."""
    if starts_over(job, spec) and not project_of(job.spec):
        return None
    has_stopped_early = (training_end(job.status) or job.status).reason in _EARLY_STOPS
    return obstacle(after_edit(job, job.status, spec) if has_stopped_early else job.status, spec)


def starts_over(job: FederatedJob, spec: FederatedJobSpec) -> bool:
    """Return whether a job with another spec would start over."""
    stage = replace(stage_of(job.status, job.spec), is_finished=False)
    if not is_correction(job.spec, spec, stage):
        return False
    return spec_in_effect(spec_record(job.spec), spec, stage).spec != spec


def with_immediate_edits(job: FederatedJob, spec: FederatedJobSpec) -> FederatedJobSpec:
    """Return the spec with which a job goes on until it takes the other edits in an allowed ``spec``."""
    if is_correction(job.spec, spec, stage_of(job.status, job.spec)):
        return spec_in_effect(spec_record(job.spec), spec, Stage(may_correct=True)).spec
    return without_pending(job.spec, spec)


def cluster_obstacle(job: FederatedJob, spec: FederatedJobSpec) -> str | None:
    """Return the `edit_obstacle`, or the refusal of a spec that an earlier release has accepted."""
    return edit_obstacle(job, spec) or why_refused(job.model_copy(update={"spec": spec}))


def _limit(status: FederatedJobStatus, spec: FederatedJobSpec) -> str | None:
    """Return the limit that leaves no further round, with its remedy."""
    ending = completion(spec, status)
    if ending is None:
        return None
    reason, message = ending
    return f"{message}; {'change or remove spec.stop' if reason in _EARLY_STOPS else 'raise spec.rounds'}"


def edit_problems(job: FederatedJob, spec: FederatedJobSpec) -> list[Problem]:
    """Return why a command refuses to give a job another spec: fixed fields, or an edit that cannot lead on."""
    status = job.status
    before = job.spec.model_copy(update={"suspend": True}) if is_finished(status) else job.spec  # it has no clients
    problems = []
    if not is_correction(job.spec, spec, stage_of(status, job.spec)):
        problems = immutable_changes(before, spec, committed=status.rounds.committed, layout=status.layout)
    expects_training = spec.rounds > job.spec.rounds
    if status.holds(ConditionType.FAILED):
        expects_training = asks_for_training(job.spec, spec)
    if has_ended(status) and expects_training and (cause := edit_obstacle(job, spec)):
        problems.append(Problem("spec", f"the job cannot go on: {cause}"))
    return problems


def asks_for_training(before: FederatedJobSpec, after: FederatedJobSpec) -> bool:
    """Return whether an edit concerns the training, rather than the care of a finished job."""
    return before.model_dump(exclude=_AFTER_THE_END) != after.model_dump(exclude=_AFTER_THE_END)


def goes_on(job: FederatedJob) -> bool:
    """Return whether a job on a cluster has ended, but is about to be reopened."""
    status = job.status
    if not has_ended(status) or status.accepted_spec is None:
        return False
    accepted = FederatedJobSpec.model_validate_json(status.accepted_spec)
    # A job that has failed with a pending edit might do so again and again.
    is_new_edit = status.observed_generation != job.metadata.generation
    is_asked = _is_resumed(job) or (is_new_edit and asks_for_training(accepted, job.next_spec))
    return is_asked and cluster_obstacle(job, job.next_spec) is None


def _is_resumed(job: FederatedJob) -> bool:
    """Return whether the annotation names the job's last failure."""
    try:
        return datetime.fromisoformat(job.metadata.annotations.get(RESUME, "")) == job.status.completion_time
    except ValueError:
        return False


def is_over(job: FederatedJob) -> bool:
    """Return whether a job is finished, and stays so."""
    return job.status.phase in TERMINAL and not goes_on(job)


def follow_request(context: Context) -> Step | None:
    """Return the next step of a job that is asked to go on, and can; ``None`` for any other."""
    job = context.job
    if not goes_on(job):
        return None
    if remaining_pods(context):  # the aggregator of a finished job has no code, and its clients were dismissed
        return Step(status=job.status, actions=release_pods(context))
    status = reopened(replace(context, job=job.model_copy(update={"spec": job.next_spec})))
    spec = with_immediate_edits(job, job.next_spec)
    if spec.code != job.spec.code:
        status = status.model_copy(update={"code": None})
    has_record = status.layout or status.volume or status.restart
    return Step(status=status.model_copy(update={"accepted_spec": spec_record(spec) if has_record else None}))


def reopened(context: Context) -> FederatedJobStatus:
    """Return the status with which a job that has ended, and has no pods, starts again."""
    before = context.status
    end = training_end(before)
    ended_at = end.ended_at if end else before.completion_time
    untried = {"repeats": 0, "reevaluation": None}
    interrupted = before.failed_round.model_copy(update=untried) if before.failed_round else None
    update: dict[str, object] = {
        "conditions": tuple(condition for condition in before.conditions if condition.type not in TERMINAL),
        "completion_time": None,
        "current_round": interrupted,
        "failed_round": None,
        "failed_attempts": 0,
    }
    has_more_rounds = end is not None and end.reason in _LIMITS and completion(context.spec, before) is None
    if has_more_rounds or _has_ended_too_soon(before, context.spec) or not before.holds(ConditionType.FAILED):
        update |= {"results": None, "extended_after": before.rounds.committed}
    elif end is None:  # otherwise the job only has its results left to write
        update["results"] = None
    status = without_attempt(before.model_copy(update=update))
    status = without_pods(context, status, Reason.STARTING, "no pod has been created yet")
    if before.aggregator:  # until the next election, only the last leader is known to hold the model
        status = status.model_copy(update={"aggregator": AggregatorStatus(leader=before.aggregator.leader)})
    if status.federation:
        waits = {"admitted_at": None, "waiting_since": None, "held_up_since": None}
        status = with_federation(status, **waits, has_report=None, is_published=None, message=None)
    status = set_condition(status, ConditionType.SUSPENDED, Reason.SUSPENDED, now=ended_at or context.now)
    return describe(context.job, resume(context, status).status)


def with_resume_hint(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status of a job that has just ended, with the command that continues it after a failure."""
    job = context.job
    failure = status.condition(ConditionType.FAILED)
    if failure is None or status.model is None or not context.platform.has_containers:
        return status
    if cluster_obstacle(job.model_copy(update={"status": describe(job, status)}), job.spec):
        return status
    command = f"fedjob resume {job.metadata.name} -n {job.metadata.namespace}"
    hint = f"; `{command}` continues after round {status.model.round}"
    message = failure.message[: MAX_MESSAGE - len(hint)] + hint
    return set_condition(status, ConditionType.FAILED, Reason(failure.reason), message, now=context.now)
