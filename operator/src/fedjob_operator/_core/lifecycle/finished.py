"""Manage a finished job: release its pods, keep its model available, serve it.

Once a job is Complete or Failed, the decision calls `look_after` on a cluster, and `wind_up` in a local run. To release
a pod is to delete it while the job and its volumes stay. A released aggregator is started again when someone asks for
the model.

A dismissal tells a client that the job is over, so that it exits by itself. Members, the clients that sites start, get
one too. In a federation, the sites get the results through their hub, which fetches them from the aggregator.
"""

from datetime import datetime, timedelta
from typing import Final

from fedjob_operator._api.resolve import is_secure
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_models import CommittedModel, Serving
from fedjob_operator._api.status_pods import AggregatorStatus
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import GROUP, FederatedJob
from fedjob_operator._core.federation.announcements import hub_needs_aggregator, is_publishing
from fedjob_operator._core.lifecycle.damage import INTACT
from fedjob_operator._core.scheduling.pods import release_pods, serve_model
from fedjob_operator._core.state.actions import Action, DeleteJob, Dismiss, ServeModel
from fedjob_operator._core.state.clients import pod_index
from fedjob_operator._core.state.conditions import aggregator_status, describe, is_finished, set_condition
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.gpus import count_gpus
from fedjob_operator._core.state.inventory import SlotState, leading_slot, newest_aggregator, uninformed
from fedjob_operator._core.state.observed import END_OF_TIME, MAX_MESSAGE, PodPhase, PodRole, after, earliest
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.reasons import NO_MODEL, RAISED, Reason
from fedjob_protocol._codes.routes import model_path
from fedjob_protocol._messages.client_api import Dismissal, ModelOrigin

CHECK_SERVERS: Final = timedelta(seconds=60)
"""Interval between checks that the model servers still exist."""
SERVE_UNTIL: Final = f"{GROUP}/serve-until"
"""Annotation with the time until which a finished job runs its aggregator, at most `MAX_AHEAD` from now."""
MAX_AHEAD: Final = timedelta(hours=1)
WANTED: Final = timedelta(minutes=10)
"""Time that the aggregator runs after another job requested the model to begin with it."""
EXIT_TIME: Final = timedelta(seconds=30)
"""Time that the clients that caused a job's failure have to exit before their pods are deleted."""
PUBLISH_TIME: Final = timedelta(hours=1)
"""Shortest time to live of a job whose end has not reached the hub of its federation."""


def wind_up(context: Context) -> Step:
    """Stop the clients of a local run, and start its aggregator again if a hub lacks the results."""
    step = Step(status=context.status, actions=release_pods(context, keep_aggregators=True))
    if not hub_needs_aggregator(context):
        return step
    actions, due = serve_model(context, leading_slot(context.job, context.seen))
    return step.acting(*actions).waking(due)


def look_after(context: Context) -> Step:
    """Run the aggregator while its model is requested, and delete the job after its time to live."""
    job = context.job
    seen = context.seen
    now = context.now
    platform = context.platform
    finished_at = _finished_at(context)
    ttl = job.spec.ttl_seconds_after_finished
    if ttl is None:
        ttl = platform.jobs.ttl_seconds_after_finished
    delete_at = None if ttl is None else after(finished_at, ttl)
    if delete_at is not None and is_publishing(context):
        delete_at = max(delete_at, after(finished_at, PUBLISH_TIME))
    if delete_at is not None and job.spec.aggregator.storage.read_only:  # a command may still download from this reader
        delete_at = max(delete_at, _annotated_until(job, now) or delete_at)
    if delete_at is not None and now >= delete_at:
        return Step(status=job.status, actions=(DeleteJob(),))
    served_until = _served_until(context)
    is_served = served_until > now
    leader = leading_slot(job, seen)
    actions: tuple[Action, ...] = ()
    replacement_due: datetime | None = None
    if is_served:
        actions, replacement_due = serve_model(context, leader)
    step = _serve(context, _with_live_fields(context, leader, is_served=is_served))
    dismissals = _dismissals(context)
    dismissed = [action.pod.incarnation for action in dismissals]
    released = release_pods(context, keep_aggregators=is_served, dismissed=dismissed)
    exit_deadline = after(finished_at, EXIT_TIME) if dismissals else None
    pending = (action for action in dismissals if action.pod.incarnation not in seen.dismissed)
    release_at = served_until if now < served_until < END_OF_TIME else None
    wake_at = earliest(exit_deadline, delete_at, replacement_due, release_at)
    return step.acting(*released, *pending, *actions).waking(wake_at)


def _serve(context: Context, status: FederatedJobStatus) -> Step:
    """Return the status with the requested model servers, the action that creates them, and the next check."""
    written = context.status.serving
    seen = context.seen.model_servers
    replicas = context.spec.serve.replicas if status.holds(ConditionType.COMPLETE) else 0
    # The entry stays in the status, with 0 replicas, until the Deployment has been scaled down.
    is_scaled_down = seen is not None and seen.replicas == 0
    is_gone = status.serving is None or (status.serving.replicas == 0 and is_scaled_down)
    best = resulting_model(context.job)
    serving = None
    if best is not None and (replicas > 0 or not is_gone):
        model = CommittedModel(round=best.round, digest=best.digest)
        serving = Serving(replicas=replicas, service=context.job.server_name, model=model)
    status = status.model_copy(update={"serving": serving})
    if written is None or written != serving:  # the status is written before anything is created
        return Step(status=status)
    due = after(seen.at, CHECK_SERVERS) if seen and seen.replicas == written.replicas else context.now
    if due <= context.now:
        return Step(status=status, actions=(ServeModel(replicas=written.replicas),))
    return Step(status=status, wake_at=due)


def _served_until(context: Context) -> datetime:
    """Return when a finished job releases its aggregator; a time that has passed if it does not need one."""
    job = context.job
    seen = context.seen
    now = context.now
    if not _has_results(job.status):
        return now
    has_model_servers = job.spec.serve.replicas > 0 and job.status.holds(ConditionType.COMPLETE)
    if hub_needs_aggregator(context) or has_model_servers:
        return END_OF_TIME
    is_due = job.spec.suspend or seen.others_lack_room or _was_released(job)
    is_due |= _has_damage(job.status)  # only a new start notices a restored file
    kept_until = now if is_due else after(_finished_at(context), context.platform.jobs.release_after_seconds)
    if not (job.spec.suspend or job.status.federation) and notify_members(context):
        kept_until = max(kept_until, _final_deadline(context))
    wanted_until = after(seen.model_wanted_at, WANTED) if seen.model_wanted_at else now
    return max(kept_until, wanted_until, _annotated_until(job, now) or now)


def _was_released(job: FederatedJob) -> bool:
    """Return whether the aggregator was released for the current spec; it stays so when others no longer need room."""
    ready = job.status.condition(ConditionType.AGGREGATOR_READY)
    is_released = ready is not None and ready.reason == Reason.AGGREGATOR_RELEASED
    return is_released and job.status.observed_generation == job.metadata.generation


def _annotated_until(job: FederatedJob, now: datetime) -> datetime | None:
    """Return the time in the annotation; ``None`` if it is invalid or too far ahead."""
    try:
        until = datetime.fromisoformat(job.metadata.annotations.get(SERVE_UNTIL, ""))
        return until if until - now <= MAX_AHEAD else None
    except (ValueError, TypeError):  # the latter without a time zone
        return None


def _finished_at(context: Context) -> datetime:
    """Return when the job finished; without a completion time, when its condition changed."""
    status = context.status
    kind = ConditionType.COMPLETE if status.holds(ConditionType.COMPLETE) else ConditionType.FAILED
    condition = status.condition(kind)
    return status.completion_time or (condition.last_transition_time if condition else context.now)


def _has_results(status: FederatedJobStatus) -> bool:
    """Return whether the aggregator has models or a log of failures."""
    failure = status.condition(ConditionType.FAILED)
    is_lost = failure is not None and status.holds(ConditionType.FAILED) and failure.reason in NO_MODEL
    return (status.start_time is not None and not is_lost) or _has_damage(status)


def _has_damage(status: FederatedJobStatus) -> bool:
    """Return whether a job has failed for its newest checkpoint, and has named an intact one."""
    failure = status.condition(ConditionType.FAILED)
    return failure is not None and status.holds(ConditionType.FAILED) and INTACT in failure.message


def _with_live_fields(context: Context, leader: SlotState, *, is_served: bool) -> FederatedJobStatus:
    """Return the status with the live fields of a finished job: GPUs, the aggregator, the observed generation."""
    job = context.job
    now = context.now
    pod = leader.pod
    # The name outlives the pod: with standbys, only the last leader is known to hold the model.
    name_only = AggregatorStatus(leader=job.status.aggregator.leader) if job.status.aggregator else None
    update = {
        "gpus": count_gpus(context),
        "aggregator": aggregator_status(job, pod) or name_only,
        "observed_generation": job.metadata.generation,
    }
    is_ready = is_served and pod is not None and pod.phase is PodPhase.READY
    reason = Reason.AGGREGATOR_READY
    message = ""
    if not is_served:
        reason = Reason.AGGREGATOR_RELEASED
        message = _release_message(job, now)
    elif not is_ready:
        problem = leader.problem(context.seen, now)
        reason = problem.reason or Reason.AGGREGATOR_STARTING
        message = f"the aggregator: {problem.message}"
    status = job.status.model_copy(update=update)
    status = set_condition(status, ConditionType.AGGREGATOR_READY, reason, message, holds=is_ready, now=now)
    return describe(job, status)


def _release_message(job: FederatedJob, now: datetime) -> str:
    if not _has_results(job.status):
        return "the job has neither a model nor a log to serve"
    command = "model pull" if job.status.model else "logs"
    message = f"released; `fedjob {command} {job.metadata.name} -n {job.metadata.namespace}` starts it again"
    annotation = job.metadata.annotations.get(SERVE_UNTIL)
    if annotation is None or _annotated_until(job, now) is not None:
        return message
    return f"{message}; the annotation {SERVE_UNTIL} is not a time within the next hour: {annotation[:40]!r}"


def _dismissals(context: Context) -> tuple[Dismiss, ...]:
    """Return the calls that stop the clients whose exceptions failed the job: deleting a pod would delete its log."""
    job = context.job
    _, view = context.last_answers()
    ended = job.status.completion_time
    is_over = ended is None or context.now >= after(ended, EXIT_TIME)
    if view is None or is_over or not job.status.holds(ConditionType.FAILED):
        return ()
    failed_pods = {pod_index(job, failure.client) for failure in view.failed if failure.reason in RAISED}
    clients = (pod for pod in context.seen.pods if pod.role is PodRole.CLIENT and pod.index in failed_pods)
    ready = sorted((pod for pod in clients if pod.phase is PodPhase.READY and pod.url), key=lambda pod: pod.index)
    notice = _final_notice(job)
    return tuple(Dismiss(pod=pod, notice=notice) for pod in ready[: context.platform.kept_pods])


def delete_updates(context: Context) -> Step | None:
    """Have the pods of a masked job delete their unmasked updates at its end, since their claims outlast them."""
    job = context.job
    seen = context.seen
    end = training_end(job.status)
    if not (is_secure(job.spec) and context.platform.has_containers and (end or is_finished(job.status))):
        return None
    deadline = after(end.ended_at if end else _finished_at(context), EXIT_TIME)
    clients = (pod for pod in seen.pods if pod.role is PodRole.CLIENT and pod.phase is PodPhase.READY and pod.url)
    waiting = [pod for pod in clients if pod.incarnation not in seen.dismissed]
    if not waiting or context.now >= deadline:
        return None
    exiting = {action.pod.incarnation for action in _dismissals(context)}
    notice = _final_notice(job)
    notices = ((pod, notice.model_copy(update={"stays": pod.incarnation not in exiting})) for pod in waiting)
    return Step(status=job.status, wake_at=deadline).acting(*(Dismiss(pod=pod, notice=own) for pod, own in notices))


def _final_notice(job: FederatedJob, model_root: str | None = None) -> Dismissal:
    """Return the notice that a job is finished, with its model if the aggregator's URL is given."""
    message = (job.status.message or "")[:MAX_MESSAGE]
    result = resulting_model(job)
    model = None
    if model_root and result is not None:
        model = ModelOrigin(model_url=model_root + model_path(result.round), digest=result.digest, round=result.round)
    return Dismissal(job_uid=job.training_uid, reason=job.status.phase, message=message, model=model)


def notify_members(context: Context) -> tuple[Action, ...]:
    """Notify the members of a finished job: each once, and again while it fetches the final model."""
    seen = context.seen
    aggregator = newest_aggregator(context.job, context.seen.pods)
    notice = _final_notice(context.job, aggregator.url if aggregator else None)
    # A member is in `infos` once it has accepted the job.
    members = (pod for pod in uninformed(context.job, seen) if pod.incarnation in seen.infos)
    may_repeat = context.now < _final_deadline(context)
    actions = (Dismiss(pod=pod, notice=notice, may_repeat=may_repeat) for pod in members)
    return tuple(action for action in actions if action.key not in seen.failures)


def _final_deadline(context: Context) -> datetime:
    """Return until when members may fetch the final model. They get the time of a round, which includes a download."""
    return after(_finished_at(context), context.spec.round_policy.deadline_seconds)
