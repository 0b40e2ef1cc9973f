"""The decision: the status and actions that follow from a job and its observed state.

The reconcile loop of the operator and of ``fedjob run`` calls `decide` whenever something may have changed. It is level
triggered: the result does not depend on earlier events. It accepts any spec and status, since users can edit both.

Each part of the decision gets a `Context` with the job, the observations and the time. It returns a `Step` with the new
status and the actions, or ``None`` if it has no reason to hold the job up. The parts nest in this order:

1. `_decide_job`: a finished job only cleans up, and serves its model, unless `follow_request` reopens it.
2. `_decide_unfinished`: take edits, accept the spec, prepare the code, suspend or resume, and wait for the sites.
3. `_train`: create and replace pods. After the last round, `_deliver` takes its place until the results are written.
4. `_advance`: check the aggregator, and drive the current round.
5. `_between_rounds`: complete the job, or write the intent of the next round: its number and its participants.

``step.acting`` adds actions to a step, and ``step.waking`` a time at which to decide again. A member is a client that a
site starts itself. The term is a number that increases with each takeover, so that old requests can be refused.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from fedjob_operator._api.code import has_bundle
from fedjob_operator._api.resolve import has_on_demand_pods, min_clients
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.copied_data import compare_rows
from fedjob_operator._core.diagnostics.model_signatures import compare_announced
from fedjob_operator._core.diagnostics.sizing import with_needed_memory
from fedjob_operator._core.federation.admission import await_admission, with_admitted_members
from fedjob_operator._core.federation.announcements import announcements, publish
from fedjob_operator._core.federation.presence import await_sites, without_sites
from fedjob_operator._core.lifecycle.acceptance import (
    accept,
    accepted,
    as_accepted,
    check_pods,
    contradiction,
    spec_drift,
    status_error,
)
from fedjob_operator._core.lifecycle.bundle import carry_bundle
from fedjob_operator._core.lifecycle.continuation import replay
from fedjob_operator._core.lifecycle.corrections import replace_pods
from fedjob_operator._core.lifecycle.delivery import (
    as_complete,
    check_destination,
    follow_destination,
    hold_completion,
    without_writer,
    write_results,
)
from fedjob_operator._core.lifecycle.edits import (
    awaits_edit,
    has_correction,
    may_take_edit,
    needs_aggregator,
    take_edit,
    take_edit_in_round,
)
from fedjob_operator._core.lifecycle.failures import (
    active_limit,
    active_until,
    cause_of_loss,
    too_few_left,
    unrecoverable,
    unusable_volume,
    waits_in_vain,
)
from fedjob_operator._core.lifecycle.finished import delete_updates, look_after, notify_members, wind_up
from fedjob_operator._core.lifecycle.preparation import prepare_code
from fedjob_operator._core.lifecycle.reopening import follow_request, with_resume_hint
from fedjob_operator._core.lifecycle.spec_record import with_schedule_warning, with_spec_record
from fedjob_operator._core.lifecycle.upgrade import follow_upgrade
from fedjob_operator._core.scheduling.disruptions import awaiting_verdicts, with_tallies
from fedjob_operator._core.scheduling.ended_pods import record_ended, with_recorded
from fedjob_operator._core.scheduling.giving_way import await_gpus, contending, with_trial
from fedjob_operator._core.scheduling.gpu_use import device_rechecks, fail_without_gpus, with_gpu_failures
from fedjob_operator._core.scheduling.half_placed import next_release, with_releases
from fedjob_operator._core.scheduling.leadership import appointments, lead
from fedjob_operator._core.scheduling.pods import (
    for_aggregators,
    listening,
    plan_pods,
    replace_uncallable,
    with_survivors_deleted,
)
from fedjob_operator._core.scheduling.readiness import observe, observe_aggregators
from fedjob_operator._core.scheduling.replacements import with_replacements
from fedjob_operator._core.scheduling.silence import follow_pulses
from fedjob_operator._core.scheduling.startup import await_origin, resume, suspend, wait_to_retry, watch_startup
from fedjob_operator._core.state.actions import Call
from fedjob_operator._core.state.clients import has_external
from fedjob_operator._core.state.conditions import describe, failed, is_finished, is_suspended, judged, refusing_members
from fedjob_operator._core.state.context import LOCAL, Context, Platform, Step
from fedjob_operator._core.state.observed import Observed, PodPhase, PodView, after
from fedjob_operator._core.state.sites import num_gone, with_awaited
from fedjob_operator._core.steps.absence import heed_absence
from fedjob_operator._core.steps.budget import with_committed_epsilon
from fedjob_operator._core.steps.convergence import completed
from fedjob_operator._core.steps.csv_columns import compare_columns
from fedjob_operator._core.steps.divergence import diverges
from fedjob_operator._core.steps.held_up import with_wait_reason
from fedjob_operator._core.steps.intents import intend, recover
from fedjob_operator._core.steps.progress import without_stale_progress
from fedjob_operator._core.steps.rounds import drive
from fedjob_operator._core.steps.secure_sums import finishing_until
from fedjob_operator._core.steps.stopping import completion
from fedjob_operator._core.steps.turns import take_turns
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.registration import RETURN_SECONDS

HEAR_SECONDS: Final = 2.0
"""Time that an operator that takes over a job waits for the first answers of its pods."""
NOTICE_SECONDS: Final = 3.0
"""Time until a registration is noticed."""
JOIN_SECONDS: Final = 30.0
"""Longest time that the start of a job waits for a registered client to load the job."""
RIVAL_SECONDS: Final = 25.0
"""Time before pods of another operator are replaced: if it is active, it returns after 15 s."""
RIVAL_GONE_SECONDS: Final = 900.0
"""Time before another operator's pods are replaced if it has taken the job back: it then pauses up to 10 minutes."""


def decide(job: FederatedJob, seen: Observed, now: datetime, *, platform: Platform = LOCAL) -> Step:
    """Return the status that follows from the observed state, and the actions that advance the job.

    Actions depend only on intents that are already in ``job.status``.
    """
    # Kubernetes may still say why it has stopped a pod (its verdict). Until that is due, the pod has not failed.
    seen, verdicts_due = awaiting_verdicts(seen, now)
    seen = with_needed_memory(job, seen)
    with_deleted_pods = with_recorded(job.status, seen)  # failed pods that only the status still has
    context = Context(job=job, seen=with_deleted_pods, now=now, platform=platform)
    if job.metadata.deletion_timestamp is not None:
        return Step(status=job.status)
    if upgrading := follow_upgrade(context):
        return upgrading
    if job.status.key_id != platform.key_id:
        return Step(status=job.status.model_copy(update={"key_id": platform.key_id}))
    # Pods whose credentials come from another operator's key cannot be called, and are replaced.
    if deletions := replace_uncallable(job, seen):
        due = _rival_expected_until(seen, platform)
        if due is not None and now < due:
            return Step(status=job.status, wake_at=due)
        return Step(status=job.status, actions=deletions)
    step = follow_request(context)
    if step is None:
        step = _decide_job(context)
        step = replace(step, status=with_spec_record(context, step.status))
    step = record_ended(context, seen.pods, step)
    return with_survivors_deleted(seen, step).waking(verdicts_due)


def _rival_expected_until(seen: Observed, platform: Platform) -> datetime | None:
    """Return until when pods with another operator's credentials are kept, since that may still be running the job."""
    # If pods with this operator's key run too, the other one cannot run the job either: do not wait for it.
    running_keys = {pod.key_id for pod in seen.pods if pod.phase in (PodPhase.STARTING, PodPhase.READY)}
    if seen.began_at is None or platform.key_id in running_keys:
        return None
    return after(seen.began_at, RIVAL_GONE_SECONDS if seen.has_rival else RIVAL_SECONDS)


def _decide_job(context: Context) -> Step:
    """Decide about a job whose pods this operator can call."""
    job = context.job
    platform = context.platform
    if deleting := delete_updates(context):
        return deleting
    if is_finished(job.status):
        # A cluster keeps serving the model and applies the time to live; a local run just ends.
        step = look_after(context) if platform.looks_after_finished else wind_up(context)
        if job.status.federation:
            return publish(context, step)
        return step.acting(*notify_members(context))
    step = carry_bundle(context, _decide_unfinished).acting(*announcements(context))
    status = _with_spec(job, hold_completion(context, step.status))
    if is_finished(status):
        status = with_resume_hint(context, status)
    needs_sites = not (is_finished(status) or is_suspended(status) or training_end(status))
    status = with_awaited(context, status, needs_sites=needs_sites)
    status = without_stale_progress(describe(job, status))
    return replace(step, status=status)


def _with_spec(job: FederatedJob, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the values copied from the spec; the total is at least the current round."""
    was_examined = status.layout or status.federation or status.condition(ConditionType.ACCEPTED) is not None
    if not was_examined:
        return status
    current_number = status.current_round.number if status.current_round else 0
    total = max(job.spec.rounds, current_number)
    status = with_schedule_warning(job, status, total)
    rounds = status.rounds.model_copy(update={"total": total})
    return status.model_copy(update={"observed_generation": job.metadata.generation, "rounds": rounds})


def _decide_unfinished(context: Context) -> Step:
    """Dispatch on the stage of the job: acceptance, suspension, startup or training."""
    job = context.job
    status = context.status
    if problem := status_error(status):
        return failed(context, status, Reason.INVALID_SPEC, problem)
    if editing := replace_pods(context) or _follow_edit(context):
        return editing
    is_accepted = bool(status.layout)
    if not is_accepted:
        return accept(context)
    # A suspension waits a little for a round whose clients are already unmasking their secure sum.
    finishing = finishing_until(context) if job.spec.suspend else None
    if job.spec.suspend and finishing is None:
        return suspend(without_sites(context))
    if problem := spec_drift(context):
        return _await_correction(context, problem)
    if is_suspended(status):
        return check_pods(context) or resume(context, accepted(context))
    if context.platform.has_containers and (preparing := prepare_code(context, job)):
        return preparing
    context = context.with_status(accepted(context))
    context = replace(context, job=as_accepted(context.job, context.platform))
    if edited := follow_destination(context):
        return edited
    if training_end(status):
        return _deliver(context)
    if status.start_time is None and (waiting := _await_start(context)):
        return waiting
    context = with_gpu_failures(context)
    step = fail_without_gpus(context) or await_admission(context) or _train(with_admitted_members(context))
    return step.waking(finishing)


def _follow_edit(context: Context) -> Step | None:
    """Return the step that puts a pending edit into effect, or prepares that; ``None`` if the job goes on as it is."""
    job = context.job
    current = context.status.current_round
    if not may_take_edit(job) or (not has_correction(job) and spec_drift(context)):
        return None
    if current is None or not needs_aggregator(job):
        return take_edit(context)
    context = replace(context, pods=plan_pods(context))
    waiting = _await_leader(context)
    if waiting is None or current.boot_id is not None:
        return take_edit_in_round(context, current) if waiting is None or context.state is None else None
    # The job has had no pods. Only its aggregators start, since the clients may be about to get other settings.
    code = context.status.code
    lacks_bundle = context.platform.has_containers and has_bundle(job.spec) and not (code and code.digest)
    if lacks_bundle or context.seen.is_stopped or unusable_volume(context) or is_finished(waiting.status):
        return None
    step = replace(waiting, status=observe_aggregators(context, waiting.status))
    return step.acting(*for_aggregators(context.pods.actions)).waking(context.pods.wake_at)


def _await_start(context: Context) -> Step | None:
    """Return the step of a job that has not started and may not create its pods yet; ``None`` if it may."""
    status = context.status
    if context.seen.is_stopped:
        return failed(context, status, Reason.STOPPED, "stopped by a request")
    if status.startup and status.startup.retry_at:
        return wait_to_retry(context, status.startup)
    # The origin is another job's checkpoint. It comes first, since the NetworkPolicy of the first pod has to name it.
    return await_origin(context) or check_destination(context)


def _await_correction(context: Context, problem: str) -> Step:
    """Hold an accepted job whose spec is invalid, until it is corrected or reaches its active deadline."""
    status = judged(context, Reason.INVALID_SPEC, problem)  # sets the condition Accepted to false
    if context.platform.fails_at_once:  # the spec of a local run cannot be edited while it runs
        return failed(context, status, Reason.INVALID_SPEC, problem)
    deadline = None if is_suspended(status) else active_until(context, status)
    if deadline is not None and context.now >= deadline:
        message = f"the job ran longer than {active_limit(context)} s; {problem}"
        return failed(context, status, Reason.ACTIVE_DEADLINE_EXCEEDED, message)
    return Step(status=status, wake_at=deadline)


def _train(context: Context) -> Step:
    """Plan the pods, and advance the rounds.

    `with_tallies` adds the counts of failed pods to a step's status, and `listening` the call that asks the aggregator
    for news.
    """
    status = with_replacements(context)
    if status is not context.status:  # a request to replace a client is stored before it is acted on
        return Step(status=status)
    context = replace(context, pods=plan_pods(context))
    if until := _takeover_until(context):
        step = Step(status=status, actions=context.pods.actions, wake_at=until)
        return listening(context, with_tallies(context, step))
    # With clientPods PerRound, clients take turns at the survey or an evaluation. A step means that some are skipped.
    planned = take_turns(context)
    if isinstance(planned, Step):
        return planned
    context = planned
    status = with_trial(context)
    if status is not context.status:  # giving way to another job is stored before any pod is deleted
        return Step(status=status)
    status = with_releases(context)
    if status is not context.status:  # so is the release of half a client
        return Step(status=status)

    # A round may proceed only if the clients have distinct rows, and the same columns, classes and base model.
    step = compare_rows(context) or compare_columns(context) or compare_announced(context) or _advance(context)
    if step.status.start_time is None and not is_finished(step.status):
        step = watch_startup(context, step)
    # `observe` writes the readiness of clients and aggregators into the status.
    status = observe(context, with_committed_epsilon(context, step.status))
    if is_finished(status):
        return with_tallies(context, Step(status=status))
    if status.startup and status.startup.retry_at:
        return Step(status=status, wake_at=step.wake_at)

    actions = (*context.pods.actions, *step.actions, *device_rechecks(context))
    step = replace(step, status=status, actions=actions)
    step = with_tallies(context, step)
    step = contending(context, listening(context, follow_pulses(context, step)))
    return step.waking(context.pods.wake_at).waking(next_release(context)).waking(active_until(context, status))


def _deliver(context: Context) -> Step:
    """Run only the aggregators and the pod that writes the results."""
    status = context.status
    if context.seen.is_stopped:
        return failed(context, status, Reason.STOPPED, "stopped by a request before the results were written")
    context = replace(context, pods=plan_pods(without_writer(context)))
    if failure := unusable_volume(context):
        return failed(context, status, *failure)
    waiting = _await_leader(context)
    step = waiting or Step(status=status, actions=appointments(context) if context.has_standbys else ())
    if is_finished(step.status):
        return step
    step = replace(step, status=observe_aggregators(context, step.status))
    step = step.acting(*context.pods.actions).waking(context.pods.wake_at)
    if status.federation is None:  # members need not wait for the destination
        step = step.acting(*notify_members(replace(context, job=as_complete(context.job))))
    return write_results(context, step, None if waiting else context.leader.url)


def _takeover_until(context: Context) -> datetime | None:
    """Return until when an operator that took over a job waits for the first answers; ``None`` once it has them.

    Otherwise the status would briefly report pods as not ready that have not answered yet.
    """
    taken_over_at = context.seen.began_at
    started_at = context.status.start_time
    if taken_over_at is None or started_at is None or taken_over_at <= started_at:
        return None
    seconds = RETURN_SECONDS if has_external(context.job) else HEAR_SECONDS
    until = after(taken_over_at, seconds)
    if context.now >= until:
        return None
    calls = [action for action in context.pods.actions if isinstance(action, Call)]
    awaits_pods = any(call.key not in context.seen.failures for call in calls)
    awaits_members = has_external(context.job) and context.seen.members is None
    return until if awaits_pods or awaits_members else None


def _advance(context: Context) -> Step:
    """Advance the rounds, once an aggregator leads whose record agrees with the status."""
    status = context.status
    if failure := unrecoverable(context):
        return failed(context, status, *failure)
    if status.volume and status.volume.round is None:
        return replay(context, status.volume)  # read the rounds of the earlier job that this one continues
    if leaderless := _await_leader(context):
        return leaderless
    state = context.state
    assert state is not None
    if status.volume and status.start_time is None:
        can_start, waits_until = may_start(context)
        if not can_start and not has_on_demand_pods(context.spec):
            return Step(status=status, wake_at=waits_until)
        return Step(status=status.model_copy(update={"start_time": context.now, "startup": None}))
    waiting = await_gpus(context) or await_sites(context) or heed_absence(context)
    step = waiting or Step(status=status)
    if status.current_round is not None and not waiting:
        step = with_wait_reason(context, drive(context, status.current_round, state))
        if waits_in_vain(context, step.status):
            return failed(context, step.status, *cause_of_loss(context))
    if context.has_standbys:
        step = step.acting(*appointments(context))
    if waiting or step.status.current_round is not None:
        return step
    return _between_rounds(context, step)


def _await_leader(context: Context) -> Step | None:
    """Return the next step, or ``None`` once an aggregator leads whose record agrees with the status."""
    status = context.status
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
    return None


def _between_rounds(context: Context, step: Step) -> Step:
    """Complete the job, or write the intent of the next round, in the same status as the committed round."""
    status = step.status
    if is_finished(status):
        return step
    if awaits_edit(context, status):
        return step
    direction = context.seen.direction  # set if a Flower ServerApp asks for each round
    if ending := completion(context.spec, status, direction):
        return Step(status=completed(context, status, *ending))
    if failure := too_few_left(context):
        return failed(context, status, *failure)
    if direction and direction.round <= status.rounds.committed:
        return step
    if diverges(status) and not direction:
        return recover(context, status)  # go back to the best model, or fail
    if status.start_time is None:
        can_start, waits_until = may_start(context)
        if not can_start:
            return step.waking(waits_until)
    return intend(context, status)


def may_start(context: Context) -> tuple[bool, datetime | None]:
    """Return whether the first round may open, and if not, when the job stops waiting for further clients.

    A job starts when all its clients are ready, or when ``minClients`` are and ``joinWaitSeconds`` have passed since
    the first one was. Members that registered in this time are still waited for while they load the job. With on-demand
    pods it starts when the client is ready that creates the initial model.
    """
    job = context.job
    pods = context.pods
    now = context.now
    if has_on_demand_pods(job.spec):
        return bool(pods.ready), None
    if len(pods.ready) < min_clients(job.spec):
        return False, None
    never_ready = len(pods.lost) + num_gone(job.status)
    if len(pods.ready) + never_ready >= len(pods.wanted):
        return True, None
    first_ready = min(_ready_since(context, pods.clients[index]) for index in pods.ready)
    deadline = after(first_ready, job.spec.join_wait_seconds)
    if has_external(job):
        loading = pods.joining - refusing_members(context).keys()
        registered_in_time = any(pods.clients[index].since <= deadline for index in loading)
        deadline = after(deadline, JOIN_SECONDS if registered_in_time else NOTICE_SECONDS)
    return deadline <= now, deadline


def _ready_since(context: Context, pod: PodView) -> datetime:
    """Return since when a client is ready for this job. A member may have been ready before the job began."""
    is_member = pod.relay is not None
    if not is_member:
        return pod.since
    startup = context.status.startup
    return max(pod.since, startup.began_at if startup else context.now)
