"""The decision: the status and actions that follow from a job and its observed state.

The reconcile loop of the operator and of ``fedjob run`` calls `decide` whenever something may have changed. It is level
triggered: the result does not depend on earlier events. It accepts any spec and status, since users can edit both.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods, min_clients, traits
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ConditionType, OnQuorumLoss
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.model_signatures import compare_announced
from fedjob_operator._core.federation.admission import await_admission, with_admitted_members
from fedjob_operator._core.federation.announcements import announcements, publish
from fedjob_operator._core.federation.presence import await_sites, without_sites
from fedjob_operator._core.lifecycle.acceptance import (
    accept,
    accepted,
    as_accepted,
    check_pods,
    contradiction,
    judged,
    spec_drift,
    status_error,
)
from fedjob_operator._core.lifecycle.continuation import begin_continuation, replay
from fedjob_operator._core.lifecycle.finished import look_after, notify_members, wind_up, with_resume_hint
from fedjob_operator._core.lifecycle.spec_record import with_spec_record
from fedjob_operator._core.scheduling.disruptions import awaiting_verdicts, with_tallies
from fedjob_operator._core.scheduling.ended_pods import record_ended, with_recorded
from fedjob_operator._core.scheduling.gpu_use import device_rechecks
from fedjob_operator._core.scheduling.leadership import appointments, lead
from fedjob_operator._core.scheduling.pods import listening, plan_pods, replace_uncallable
from fedjob_operator._core.scheduling.readiness import observe
from fedjob_operator._core.scheduling.replacements import with_replacements
from fedjob_operator._core.scheduling.startup import (
    await_origin,
    resume,
    suspend,
    wait_to_retry,
    watch_startup,
)
from fedjob_operator._core.state.actions import Call
from fedjob_operator._core.state.clients import client_group, has_external
from fedjob_operator._core.state.conditions import (
    describe,
    failed,
    finish,
    is_finished,
    is_suspended,
    missing_clients,
    refusing_members,
)
from fedjob_operator._core.state.context import LOCAL, Context, Platform, Step
from fedjob_operator._core.state.observed import Observed, PodPhase, after
from fedjob_operator._core.state.sites import num_gone
from fedjob_operator._core.state.workload import status_rules_of
from fedjob_operator._core.steps.budget import too_small, with_committed_epsilon
from fedjob_operator._core.steps.csv_columns import compare_columns
from fedjob_operator._core.steps.divergence import diverges
from fedjob_operator._core.steps.rounds import drive, intend, recover
from fedjob_operator._core.steps.secure_sums import finishing_until
from fedjob_operator._core.steps.stopping import completion
from fedjob_operator._core.steps.turns import take_turns
from fedjob_protocol._codes.reasons import ACTIONABLE, NO_MODEL, NO_QUORUM, PERMANENT, RAISED, Reason
from fedjob_protocol._messages.client_api import EvaluationState
from fedjob_protocol._messages.registration import RETURN_SECONDS
from fedjob_protocol._records.round_states import RoundState

HEAR_SECONDS: Final = 2.0
"""Time that an operator that takes over a job waits for the first answers of its pods."""
NOTICE_SECONDS: Final = 3.0
"""Time until a registration is noticed."""
JOIN_SECONDS: Final = 30.0
"""Longest time that the start of a job waits for a registered client to load the job."""
RIVAL_SECONDS: Final = 25.0
"""Time before pods of another operator are replaced: if it is active, it returns after 15 s."""
RIVAL_GONE_SECONDS: Final = 900.0
"""The same time if the other operator has taken the job back before, since it then pauses for up to 10 minutes."""


def decide(job: FederatedJob, seen: Observed, now: datetime, *, platform: Platform = LOCAL) -> Step:
    """Return the status that follows from the observed state, and the actions that advance the job.

    Actions depend only on intents that are already in ``job.status``.
    """
    seen, verdicts_due = awaiting_verdicts(seen, now)
    context = Context(job=job, seen=with_recorded(job.status, seen), now=now, platform=platform)
    if job.metadata.deletion_timestamp is not None:
        return Step(status=job.status)
    if job.status.key_id != platform.key_id:
        return Step(status=job.status.model_copy(update={"key_id": platform.key_id}))
    if uncallable := replace_uncallable(job, seen):
        patience = RIVAL_GONE_SECONDS if seen.has_rival else RIVAL_SECONDS
        # If pods with this operator's key run too, the other one cannot run the job either: do not wait for it.
        running_keys = {pod.key_id for pod in seen.pods if pod.phase in (PodPhase.STARTING, PodPhase.READY)}
        due = after(seen.began_at, patience) if seen.began_at and platform.key_id not in running_keys else now
        return Step(status=job.status, actions=uncallable) if now >= due else Step(status=job.status, wake_at=due)
    step = _own_job(context)
    step = replace(step, status=with_spec_record(context, step.status))
    return record_ended(context, seen.pods, step).waking(verdicts_due)


def _own_job(context: Context) -> Step:
    """Decide about a job whose pods this operator can call."""
    job, platform = context.job, context.platform
    if is_finished(job.status):
        step = look_after(context) if platform.looks_after_finished else wind_up(context)
        return publish(context, step) if job.status.federation else step.acting(*notify_members(context))
    step = _unfinished(context).acting(*announcements(context))
    status = _with_spec(job, step.status)
    if is_finished(status):
        status = with_resume_hint(context, status)
    status = describe(job, status)
    return step if status is step.status else replace(step, status=status)


def _with_spec(job: FederatedJob, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the values copied from the spec; the total is at least the current round."""
    if not status.layout and not status.federation and status.condition(ConditionType.ACCEPTED) is None:
        return status
    current = status.current_round
    total, generation = max(job.spec.rounds, current.number if current else 0), job.metadata.generation
    if (status.rounds.total, status.observed_generation) == (total, generation):
        return status
    rounds = status.rounds.model_copy(update={"total": total})
    return status.model_copy(update={"observed_generation": generation, "rounds": rounds})


def _unfinished(context: Context) -> Step:
    """Dispatch on the stage of the job: acceptance, suspension, startup or training."""
    job, status = context.job, context.status
    if problem := status_error(status):
        return failed(context, status, Reason.INVALID_SPEC, problem)
    if not status.layout:
        return accept(context)
    finishing = finishing_until(context) if job.spec.suspend else None
    if job.spec.suspend and finishing is None:
        return suspend(without_sites(context))
    if problem := spec_drift(context):
        return _await_correction(context, problem)
    if is_suspended(status):
        return check_pods(context) or resume(context, accepted(context))
    if (judgement := accepted(context)) is not status:
        job = job.model_copy(update={"status": judgement})
    if (job := as_accepted(job, context.platform)) is not context.job:
        context = replace(context, job=job)
    if status.start_time is None:
        if context.seen.is_stopped:
            return failed(context, status, Reason.STOPPED, "stopped by a request")
        if status.startup and status.startup.retry_at:
            return wait_to_retry(context, status.startup)
        if waiting := await_origin(context):
            return waiting
    return (await_admission(context) or _train(with_admitted_members(context))).waking(finishing)


def _await_correction(context: Context, problem: str) -> Step:
    """Hold an accepted job whose spec is invalid, until it is corrected or reaches its active deadline."""
    status = judged(context, Reason.INVALID_SPEC, problem)
    if context.platform.fails_at_once:  # the spec of a local run cannot be edited while it runs
        return failed(context, status, Reason.INVALID_SPEC, problem)
    deadline = None if is_suspended(status) else _active_until(context, status)
    if deadline is not None and context.now >= deadline:
        message = f"the job ran longer than {_active_limit(context)} s; {problem}"
        return failed(context, status, Reason.ACTIVE_DEADLINE_EXCEEDED, message)
    return Step(status=status, wake_at=deadline)


def _train(context: Context) -> Step:
    """Plan the pods, and advance the rounds."""
    status = with_replacements(context)
    if status is not context.status:
        return Step(status=status)
    context = replace(context, pods=plan_pods(context))
    if until := _takeover_until(context):
        return listening(
            context, with_tallies(context, Step(status=status, actions=context.pods.actions, wake_at=until))
        )
    planned = take_turns(context)
    if isinstance(planned, Step):
        return planned
    context = planned
    step = compare_columns(context) or compare_announced(context) or _advance(context)
    if step.status.start_time is None and not is_finished(step.status):
        step = watch_startup(context, step)
    status = observe(context, with_committed_epsilon(context, step.status))
    if is_finished(status):
        return with_tallies(context, Step(status=status))
    if status.startup and status.startup.retry_at:
        return Step(status=status, wake_at=step.wake_at)
    step = replace(step, status=status, actions=(*context.pods.actions, *step.actions, *device_rechecks(context)))
    step = with_tallies(context, step)
    return listening(context, step).waking(context.pods.wake_at).waking(_active_until(context, status))


def _takeover_until(context: Context) -> datetime | None:
    """Return until when an operator that took over a job waits for the first answers; ``None`` once it has them.

    Otherwise the status would briefly report pods as not ready that have not answered yet.
    """
    began, started = context.seen.began_at, context.status.start_time
    if began is None or started is None or began <= started:
        return None
    seconds = RETURN_SECONDS if has_external(context.job) else HEAR_SECONDS
    until, failures = after(began, seconds), context.seen.failures
    is_asking = any(isinstance(action, Call) and action.key not in failures for action in context.pods.actions)
    is_asking |= has_external(context.job) and context.seen.members is None
    return until if context.now < until and is_asking else None


def _advance(context: Context) -> Step:
    """Advance the rounds."""
    status = context.status
    if failure := _unrecoverable(context):
        return failed(context, status, *failure)
    if status.volume and status.volume.round is None:
        return replay(context, status.volume)
    if context.has_standbys and (electing := lead(context)):
        return electing
    state = context.state
    if state is None:
        return Step(status=status)
    if state.term > status.term or status.term < 1:
        # Another operator claimed a later term, or the status is older than the aggregator's volume.
        return Step(status=status.model_copy(update={"term": max(state.term, 0) + 1}))
    if failure := contradiction(context, state):
        return failed(context, status, *failure)
    if status.volume and status.start_time is None:
        return begin_continuation(context, *may_start(context))
    waiting = await_sites(context)
    step = waiting or Step(status=status)
    if status.current_round is not None and not waiting:
        step = drive(context, status.current_round, state)
        if _waits_in_vain(context, step.status):
            return failed(context, step.status, *_cause_of_loss(context))
    if context.has_standbys:
        step = step.acting(*appointments(context))
    return _next(context, step) if step.status.current_round is None and not waiting else step


def _next(context: Context, step: Step) -> Step:
    """Complete the job, or write the intent of the next round, in the same status as the committed round."""
    if is_finished(step.status):
        return step
    direction = context.seen.direction
    if done := completion(context.spec, step.status, direction):
        if traits(context.spec).stops_itself:  # spec.rounds was lowered between two steps
            return failed(context, step.status, Reason.NOT_CONVERGED, "spec.rounds ended before the convergence")
        if lost := next((row.not_finite for row in step.status.recent_rounds[-1:]), None):
            return failed(context, step.status, Reason.DIVERGED, f"{lost} is not finite in the last round")
        return Step(status=finish(step.status, failed=False, reason=done[0], message=done[1], now=context.now))
    if failure := _too_few_left(context):
        return failed(context, step.status, *failure)
    if direction and direction.round <= step.status.rounds.committed:
        return step
    if diverges(step.status) and not direction:
        return recover(context, step.status)
    if step.status.start_time is None:
        start, at = may_start(context)
        if not start:
            return step.waking(at)
    return intend(context, step.status)


def may_start(context: Context) -> tuple[bool, datetime | None]:
    """Return whether the first round may open, and if not, when the job stops waiting for further clients.

    A job starts when all its clients are ready, or when ``minClients`` are and ``joinWaitSeconds`` have passed since
    the first one was. Members that registered in this time are still waited for while they load the job. With on-demand
    pods it starts when the client is ready that creates the initial model.
    """
    job, pods, now = context.job, context.pods, context.now
    if has_on_demand_pods(job.spec):
        return bool(pods.ready), None
    if len(pods.ready) < min_clients(job.spec):
        return False, None
    if len(pods.ready) + len(pods.lost) + num_gone(job.status) >= len(pods.wanted):
        return True, None
    began = job.status.startup.began_at if job.status.startup else now
    ready = (pods.clients[index] for index in pods.ready)
    # A member may have been ready before the job began.
    since = min(pod.since if pod.relay is None else max(pod.since, began) for pod in ready)
    over = after(since, job.spec.join_wait_seconds)
    if not has_external(job):
        return over <= now, over
    is_joining = any(pods.clients[index].since <= over for index in pods.joining - refusing_members(context).keys())
    over = after(over, JOIN_SECONDS if is_joining else NOTICE_SECONDS)
    return over <= now, over


def _active_limit(context: Context) -> int | None:
    return context.spec.active_deadline_seconds or context.platform.jobs.active_deadline_seconds


def _active_until(context: Context, status: FederatedJobStatus) -> datetime | None:
    """Return the active deadline of the job, which is extended by the time it was suspended."""
    limit = _active_limit(context)
    if limit is None or status.start_time is None or (status.federation and status.federation.waiting_since):
        return None
    return after(status.start_time, limit + status.suspended_seconds)


def _unrecoverable(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if the job can never continue; ``None`` if it may."""
    pods, until = context.pods, _active_until(context, context.status)
    if context.seen.is_stopped:
        return Reason.STOPPED, "stopped by a request"
    if problem := too_small(context.spec):
        return Reason.PRIVACY_BUDGET_TOO_SMALL, problem
    if until is not None and context.now >= until:
        return Reason.ACTIVE_DEADLINE_EXCEEDED, f"the job ran longer than {_active_limit(context)} s"
    for pod in pods.aggregators.values():
        if pod.exit and pod.exit.reason in NO_MODEL and pod.phase is not PodPhase.READY:
            return pod.exit.reason, pod.exit.message
    if raised := _raised(context):
        return raised
    ends = [pods.clients[index].exit for index in sorted(pods.lost)]
    causes = [end for end in ends if end and end.reason in PERMANENT]
    if context.status.start_time is None and has_external(context.job):
        members = {index for index in pods.wanted if client_group(context.job, index).external is not None}
        refusing = refusing_members(context)
        if refusing.keys() == members:  # as long as one does not refuse, the owners of the others can react
            causes += refusing.values()
    left = len(pods.wanted) - len(causes)
    if causes and left < min_clients(context.spec):
        return causes[0].reason, f"{len(causes)} clients cannot take part; {missing_clients(context)}"
    return _all_given_up(context)


def _all_given_up(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if a job on a cluster has lost all its clients before its start."""
    pods = context.pods
    is_starting = context.platform.has_containers and context.status.start_time is None
    if not is_starting or not pods.lost or not pods.lost.issuperset(pods.wanted):
        return None
    return _cause_of_loss(context)


def _has_no_client_left(context: Context) -> bool:
    """Return whether a local run has given up all its clients."""
    pods = context.pods
    if not context.platform.fails_at_once or has_external(context.job):
        return False
    return bool(pods.lost) and pods.lost.issuperset(pods.wanted)


def _waits_in_vain(context: Context, status: FederatedJobStatus) -> bool:
    """Return whether a local run without clients waits for one. A round that has its updates may still end."""
    progress = status.condition(ConditionType.PROGRESSING)
    if progress is None or status.current_round is None or not _has_no_client_left(context):
        return False
    return progress.reason in NO_QUORUM or progress.reason == Reason.EVALUATION_FAILED


def _cause_of_loss(context: Context) -> tuple[Reason, str]:
    """Return reason and message for a job that has given up all its clients."""
    pods = context.pods
    end = pods.clients[min(pods.lost)].exit
    reason = end.reason if end and end.reason in ACTIONABLE else Reason.QUORUM_LOST
    return reason, f"all clients are given up; {missing_clients(context)}"


def _raised(context: Context) -> tuple[Reason, str] | None:
    """Return the first exception of a trainer or data, if it fails the job: before round 1, if all clients are needed.

    Exceptions in evaluations only count if the job has an objective.
    """
    spec, pods = context.spec, context.pods
    needs_all = spec.min_clients is None and spec.round_policy.min_reports is None
    is_final = status_rules_of(spec).has_permanent_errors or (context.platform.fails_at_once and needs_all)
    if not is_final or context.status.rounds.committed > 0:
        return None
    own = {index: pod for index, pod in sorted(pods.clients.items()) if pod.relay is None}
    for index, pod in own.items():
        if pod.exit and pod.exit.reason in RAISED:
            return pod.exit.reason, f"{_client(context, index)}: {pod.exit.message}"
    if status_rules_of(spec).has_permanent_errors:  # `attempt_failure` judges its rounds
        return None
    _, view = context.last_answers()
    if context.seen.direction and not (view and view.state is RoundState.ABANDONED):
        return None  # the round may do without the clients that failed
    for failure in view.failed if view else ():
        if failure.reason in RAISED and failure.client in own:
            return Reason(failure.reason), f"{_client(context, failure.client)}: {failure.message}"
    return _raised_in_evaluation(context) if spec.objective else None


def _client(context: Context, index: int) -> str:
    """Return the name of a client in messages: its index, and its group if there are several."""
    group = f" ({client_group(context.job, index).name})" if len(context.spec.client_groups) > 1 else ""
    return f"client {index}{group}"


def _raised_in_evaluation(context: Context) -> tuple[Reason, str] | None:
    spec, seen = context.spec, context.seen
    answers = {_client(context, index): view for index, view in seen.client_evaluations.items()}
    for name, view in {"the evaluator": seen.evaluation, **answers}.items():
        if view and view.state is EvaluationState.FAILED and view.reason in RAISED:
            is_missing = name == "the evaluator" and spec.data is None and spec.evaluation.data is None
            hint = "; it has no data: set spec.evaluation.data, or spec.evaluation.modes to [Clients]"
            return Reason(view.reason), f"{name}: {view.message}{hint if is_missing else ''}"
    return None


def _too_few_left(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if too many clients are lost for any further round, and the job does not wait."""
    wanted, lost = len(context.pods.wanted), len(context.pods.lost)
    if context.spec.round_policy.on_quorum_loss is not OnQuorumLoss.FAIL and not _has_no_client_left(context):
        return None
    if wanted - lost >= min_clients(context.spec):
        return None
    return Reason.QUORUM_LOST, f"{lost} clients are lost; {missing_clients(context)}"
