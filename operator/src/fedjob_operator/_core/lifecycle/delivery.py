"""Have a job's results written to ``spec.results`` before it is Complete.

A short-lived pod, the *writer*, runs twice, and ``status.results.state`` says where the job is::

    Checking  the writer stores one small file; the job has no other pods
    Pending   the job trains
    Writing   the writer copies from the aggregator; the clients are deleted
    Written   the job is Complete

Only the writer with the ordinal in the status counts. Each new task, edit or failure raises that ordinal, and is stored
before a pod is created or deleted for it. Every writer of one task writes the same files, so a repetition is harmless.
"""

from dataclasses import replace
from datetime import datetime

from fedjob_operator._api.results import destination_of, folder_text, located, receipt
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_models import ResultsStatus, TrainingEnd
from fedjob_operator._api.status_pods import Startup
from fedjob_operator._api.types import ConditionType, ResultsState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.task_pods import TaskPod, next_ordinal
from fedjob_operator._core.scheduling.pods import release_pods
from fedjob_operator._core.scheduling.startup import begin_startup
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.conditions import describe, failed, finish, progressing, without_pods
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import MAX_MESSAGE, Cause, PodRole, after
from fedjob_protocol._codes.reasons import HEALTHY, NO_ROOM, Reason


def follow_destination(context: Context) -> Step | None:
    """Return the step that takes a new, edited or removed destination into the status; ``None`` if that is current."""
    status = context.status
    known = status.results
    end = training_end(status)
    destination = destination_of(context.spec, on_cluster=context.platform.has_containers)
    if destination is None:
        if end:
            status = _complete(status, end, context.now)
        return Step(status=_with_results(status, None)) if known else None
    results = located(context.job, destination)
    if known and known.spec_digest == results.spec_digest:
        return None
    if known:
        results = results.model_copy(update={"ordinal": next_ordinal(known.ordinal)})
    if end:
        results = results.model_copy(update={"state": ResultsState.WRITING, "training_end": end})
    elif status.start_time is not None:  # a test would have to interrupt the training
        results = results.model_copy(update={"state": ResultsState.PENDING})
    return Step(status=_with_results(status, results))


def check_destination(context: Context) -> Step | None:
    """Return the step that tests the destination before the start; ``None`` once it has taken a file."""
    results = context.status.results
    if results is None or results.state is not ResultsState.CHECKING:
        return None
    if _has_succeeded(context, results):
        return begin_startup(context, _with_results(context.status, _advanced(results, ResultsState.PENDING)))
    message = f"checking that results can be written to {folder_text(results)}"
    status = without_pods(context, context.status, Reason.STARTING, "the destination of the results is checked first")
    status = _with_progress(context, status, results, Reason.CHECKING_DESTINATION, message)
    step = _run_writer(context, Step(status=status, actions=release_pods(without_writer(context))), results)
    return _watch_deadline(context, step, _obstacle(context, results))


def _watch_deadline(context: Context, step: Step, obstacle: Cause | None) -> Step:
    """Fail a job whose destination is not corrected in time. Waiting for room in the cluster has no limit."""
    if obstacle is None or obstacle.reason in NO_ROOM:
        return replace(step, status=step.status.model_copy(update={"startup": None}))
    if context.platform.fails_at_once:
        return failed(context, step.status, Reason.CANNOT_WRITE_RESULTS, _explained(obstacle))
    startup = step.status.startup or Startup(began_at=context.now)
    seconds = context.spec.startup_deadline_seconds
    deadline = after(startup.began_at, seconds)
    if context.now >= deadline:
        message = f"not started within {seconds} s: {_explained(obstacle)}"
        return failed(context, step.status, Reason.CANNOT_WRITE_RESULTS, message)
    return replace(step, status=step.status.model_copy(update={"startup": startup})).waking(deadline)


def hold_completion(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the next status, in which a job that would be Complete first writes its results."""
    results = status.results
    complete = status.condition(ConditionType.COMPLETE)
    if results is None or results.state is ResultsState.WRITTEN:
        return status
    if complete is None or not status.holds(ConditionType.COMPLETE):
        return status
    end = TrainingEnd(reason=complete.reason, message=complete.message, ended_at=context.now)
    results = _advanced(results, ResultsState.WRITING, end)
    conditions = tuple(condition for condition in status.conditions if condition is not complete)
    status = status.model_copy(update={"conditions": conditions, "completion_time": None, "results": results})
    return progressing(context, status, Reason.WRITING_RESULTS, _writing_message(results))


def write_results(context: Context, step: Step, aggregator_url: str | None) -> Step:
    """Add the writer to the step that runs the aggregators, or complete the job. The URL is that of a ready leader."""
    results = context.status.results
    assert results is not None
    assert results.training_end is not None
    # A complete job serves its model from its last leader, so an election has to end first.
    if aggregator_url and _has_succeeded(context, results):
        status = _with_results(step.status, _advanced(results, ResultsState.WRITTEN))
        return Step(status=_complete(status, results.training_end, context.now))
    status = _with_progress(context, step.status, results, Reason.WRITING_RESULTS, _writing_message(results))
    step = replace(step, status=status)
    return _run_writer(context, step, results, aggregator_url) if aggregator_url else step


def as_complete(job: FederatedJob) -> FederatedJob:
    """Return a job whose training has ended as it will be once it is Complete, and any other as it is."""
    end = training_end(job.status)
    if end is None:
        return job
    return job.model_copy(update={"status": describe(job, _complete(job.status, end, end.ended_at))})


def without_writer(context: Context) -> Context:
    """Hide the current writer from the parts of the decision that delete every pod without a slot."""
    results = context.status.results
    return _writer(context, results).hidden() if results else context


def _run_writer(context: Context, step: Step, results: ResultsStatus, aggregator_url: str | None = None) -> Step:
    """Return the step that also creates the writer, or gives up one that has ended without its receipt."""
    writer = _writer(context, results, aggregator_url)
    pod = writer.ended
    if pod is None:
        return writer.running(step, results.retry_at)
    retry_at = after(context.now, context.platform.retry_pause(results.failures))
    update: dict[str, object] = {"ordinal": next_ordinal(results.ordinal), "retry_at": retry_at}
    if pod.exit and not pod.exit.is_disruption:
        update |= {"failures": results.failures + 1, "problem": _described(pod.exit)[:MAX_MESSAGE]}
    return replace(step, status=_with_results(step.status, results.model_copy(update=update)))


def _writer(context: Context, results: ResultsStatus, aggregator_url: str | None = None) -> TaskPod:
    return TaskPod(
        context, CreatePod(role=PodRole.RESULTS, index=0, ordinal=results.ordinal, aggregator_url=aggregator_url)
    )


def _has_succeeded(context: Context, results: ResultsStatus) -> bool:
    pod = _writer(context, results).pod
    return pod is not None and pod.exit == Cause(reason=Reason.WRITTEN, message=receipt(results))


def _obstacle(context: Context, results: ResultsStatus) -> Cause | None:
    """Return why the writer cannot be created or does not start, or else why the last one has failed."""
    last_failure = Cause(reason=Reason.CANNOT_WRITE_RESULTS, message=results.problem) if results.problem else None
    return _writer(context, results).obstacle or last_failure


def _with_progress(
    context: Context, status: FederatedJobStatus, results: ResultsStatus, reason: Reason, message: str
) -> FederatedJobStatus:
    """Return the status that names the writer's obstacle, or without one has this reason and message."""
    if obstacle := _obstacle(context, results):
        return progressing(context, status, Reason.CANNOT_WRITE_RESULTS, _explained(obstacle), holds=False)
    return progressing(context, status, reason, message)


def _described(cause: Cause) -> str:
    is_from_program = cause.reason is Reason.CANNOT_WRITE_RESULTS
    return cause.message if is_from_program else f"their pod: {cause.reason}: {cause.message}"


def _explained(obstacle: Cause) -> str:
    return f"cannot write the results: {_described(obstacle)}"


def _writing_message(results: ResultsStatus) -> str:
    return f"writing the results to {folder_text(results)}"


def _advanced(results: ResultsStatus, state: ResultsState, end: TrainingEnd | None = None) -> ResultsStatus:
    """Return the status at the start of a stage."""
    ordinal = next_ordinal(results.ordinal) if state is ResultsState.WRITING else results.ordinal
    cleared = {"failures": 0, "problem": None, "retry_at": None}
    return results.model_copy(update={"state": state, "ordinal": ordinal, "training_end": end, **cleared})


def _with_results(status: FederatedJobStatus, results: ResultsStatus | None) -> FederatedJobStatus:
    return status.model_copy(update={"results": results})


def _complete(status: FederatedJobStatus, end: TrainingEnd, now: datetime) -> FederatedJobStatus:
    reason = Reason(end.reason) if end.reason in HEALTHY else Reason.ROUNDS_COMPLETED  # a status can be edited
    return finish(status, failed=False, reason=reason, message=end.message, now=now)
