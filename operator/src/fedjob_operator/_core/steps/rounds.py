"""Drive the current round: open it, start its tasks, evaluate it, adopt the committed model, or try again.

Two rules fix the order. The intent is in the status before any call that follows from it. And the status follows what
the aggregator has committed, never the other way round.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Final

from fedjob_operator._api.resolve import (
    built_in_parameter,
    client_privacy,
    clients_per_round,
    has_on_demand_pods,
    is_secure,
    learning_rate,
    min_clients,
    min_reports,
    num_clients,
    strategy_settings,
    traits,
    update_weighting,
    weight_limit,
)
from fedjob_operator._api.status import CurrentRound, FederatedJobStatus
from fedjob_operator._api.types import ConditionType, IntentState, LateJoiners, OnQuorumLoss
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.model_signatures import (
    compare_evaluations,
    reported_disagreement,
    with_class_warning,
)
from fedjob_operator._core.diagnostics.transfers import given_up
from fedjob_operator._core.scheduling.leadership import await_standbys
from fedjob_operator._core.scheduling.on_demand_pods import last_progress
from fedjob_operator._core.scheduling.replacements import with_overdue
from fedjob_operator._core.scheduling.selection import draw, init_seed, training_seed
from fedjob_operator._core.scheduling.startup import await_model_url, initial_model, model_origin
from fedjob_operator._core.state.actions import OpenRound, ReportFailure, SendSeeds, StartTask, WatchRound, task_key
from fedjob_operator._core.state.clients import (
    client_indices,
    client_name,
    client_title,
    is_due,
    member_name,
    pod_clients,
    pod_index,
    pod_title,
)
from fedjob_operator._core.state.conditions import departed_members, failed, missing_clients, num_available, progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import UNREACHABLE_AFTER, permanent_reason
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodRole, PodView, after
from fedjob_operator._core.state.workload import status_rules_of
from fedjob_operator._core.steps import budget
from fedjob_operator._core.steps.adoption import adopted, missing_objective
from fedjob_operator._core.steps.convergence import concluded
from fedjob_operator._core.steps.csv_columns import intended_columns, with_columns
from fedjob_operator._core.steps.divergence import describe_divergence, recovered
from fedjob_operator._core.steps.evaluation import evaluate
from fedjob_operator._core.steps.hosts import announced, api_of, by_pod, countings, countings_ahead, has_hosts, is_host
from fedjob_operator._core.steps.secure_sums import Dropped, Refused, Revealed, exchange, sealed_clients
from fedjob_operator._core.steps.secure_totals import described
from fedjob_operator._core.steps.survey import conduct, intended_survey, pooled
from fedjob_protocol._codes.errors import ErrorCode, backoff_seconds, shortened
from fedjob_protocol._codes.reasons import NAMES_CAUSE, RAISED, Reason
from fedjob_protocol._codes.routes import (
    FAILURE_PATH,
    INITIAL,
    MASKED_PATH,
    PARTY_READY_PATH,
    QUERIES_PATH,
    SUM_PATH,
    UPDATE_PATH,
    model_path,
)
from fedjob_protocol._messages.client_api import (
    Destination,
    ModelOrigin,
)
from fedjob_protocol._messages.query_api import QueryPlan
from fedjob_protocol._privacy.credentials import range_name
from fedjob_protocol._privacy.secure_api import Purpose, Seeds, SumName
from fedjob_protocol._records.round_states import WITH_ROSTER, RoundState
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._steps.api import EACH_CLIENT, StepTask
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    FailureReport,
    ModelReference,
    Participant,
    RoundSpec,
    RoundView,
    Weighting,
)
from fedjob_protocol.training import TrainingConfig, TrainingSettings

MAX_NAMED: Final = 3
"""Maximum number of missing clients that a message names."""
FIRST_RETRY_SECONDS: Final = 5.0
"""Pause before a round that used up its attempts is tried again under ``onQuorumLoss: Wait``."""
MAX_RETRY_SECONDS: Final = 300.0
_FINAL_REFUSALS: Final = frozenset(
    code for code in ErrorCode if not code.retryable and code not in (ErrorCode.STALE_TERM, ErrorCode.STALE_ATTEMPT)
)
"""Refusals of a task that a retry would not change."""
_ROUND_REFUSALS: Final[Mapping[str, Reason]] = {
    ErrorCode.WRONG_JOB: Reason.FOREIGN_VOLUME,
    ErrorCode.WRONG_BASE: Reason.CHECKPOINT_LOST,
    ErrorCode.WRONG_ROUND: Reason.CHECKPOINT_LOST,
    # For example a strategy that the aggregator's image does not have.
    ErrorCode.BAD_REQUEST: Reason.INVALID_SPEC,
}
"""Answers to `OpenRound` that fail the job, with the reason."""
_OF_ABSENCE: Final = frozenset({Reason.DEADLINE_EXCEEDED, Reason.TRANSFER_FAILED})
"""Failures of participants that a lost pod can cause."""


# The intent


def intend(context: Context, status: FederatedJobStatus) -> Step:
    """Write the intent of the next round into the status, if enough clients are available."""
    number = status.rounds.committed + 1
    if num_available(context) < _needed_clients(context, number):
        message = _too_few_clients(context)
        return Step(status=progressing(context, status, Reason.WAITING_FOR_CLIENTS, message, holds=False))
    return Step(status=_draw_attempt(context, status, number=number))


def recover(context: Context, status: FederatedJobStatus) -> Step:
    """Begin the next round from the best model, as the training diverged; fail the job the second time."""
    recovering = recovered(status, number=status.rounds.committed + 1)
    if recovering is None:
        return failed(context, status, Reason.DIVERGED, describe_divergence(context.spec, status))
    return intend(context, recovering)


def _needed_clients(context: Context, number: int) -> int:
    """Return the number of clients that must be available for a round; one creates the initial model."""
    return 1 if number == 0 else min_clients(context.spec)


def _needed_reports(context: Context, number: int) -> int:
    direction, current = context.seen.direction, context.status.current_round
    if sealed := sealed_clients(context.status, Purpose.UPDATE, number):
        return len(sealed)
    if direction and current:
        return min(direction.min_reports or min_reports(context.spec), len(current.selected))
    return 1 if number == 0 else min_reports(context.spec)


def _too_few_clients(context: Context) -> str:
    state = "left" if has_on_demand_pods(context.spec) else "ready"
    counted = f"{num_available(context)} of {min_clients(context.spec)} needed clients are {state}"
    return f"{counted}; {missing_clients(context)}"


def _draw_attempt(
    context: Context, status: FederatedJobStatus, *, number: int, attempt: int = 1, resample: int = 0
) -> FederatedJobStatus:
    """Return the status with the intent of a new attempt with newly selected participants."""
    selected = draw(context, round_number=number, resample=resample)
    return _with_attempt(
        context, status, CurrentRound(number=number, attempt=attempt, resample=resample, selected=selected)
    )


def _repeat_attempt(
    context: Context, status: FederatedJobStatus, current: CurrentRound, *, attempt: int = 1
) -> FederatedJobStatus:
    """Return the status with the intent of a new attempt with the same participants."""
    update = {
        "attempt": max(attempt, current.attempt + 1),
        "state": IntentState.PROVISIONING,
        "deadline": None,
        "reported": 0,
    }
    return _with_attempt(context, status, current.model_copy(update=update))


def _with_attempt(context: Context, status: FederatedJobStatus, current: CurrentRound) -> FederatedJobStatus:
    boot_id = context.state.boot_id if context.state else None
    current = current.model_copy(update={"boot_id": boot_id, "started_at": context.now})
    if (sealed := sealed_clients(status, Purpose.UPDATE, current.number)) and status.current_round:
        current = current.model_copy(update={"selected": sealed, "max_weight": status.current_round.max_weight})
    if context.pods.ready.issuperset(current.selected) and not countings(context, current.selected):
        current = _with_open_intent(context, current)
    if status.start_time is None:
        status = _started(context, status)
    status = status.model_copy(update={"current_round": current})
    reason = Reason.ROUND_IN_PROGRESS if current.state is IntentState.OPEN else Reason.PROVISIONING
    return progressing(context, status, reason, _title(current, status))


def _started(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status of a job that starts now. Clients that are not ready are late joiners."""
    update: dict[str, object] = {"start_time": context.now, "startup": None, "survey": intended_survey(context)}
    update["columns"] = intended_columns(context)
    if context.spec.late_joiners is LateJoiners.REFUSE:
        late = tuple(index for index in client_indices(status.layout) if index not in context.pods.ready)
        update["clients"] = status.clients.model_copy(update={"late_indices": late})
    return status.model_copy(update=update)


def _with_open_intent(context: Context, current: CurrentRound) -> CurrentRound:
    """Return the intent with the deadline and the largest weight; repeated attempts keep the latter."""
    deadline = after(context.now, context.spec.round_policy.deadline_seconds)
    is_sealed = sealed_clients(context.status, Purpose.UPDATE, current.number) is not None
    limit = current.max_weight if is_sealed else current.max_weight or max_weight(context, current)
    return current.model_copy(update={"state": IntentState.OPEN, "deadline": deadline, "max_weight": limit})


def _title(current: CurrentRound, status: FederatedJobStatus) -> str:
    """Return a description of the attempt, such as ``round 3, attempt 2 with 5 clients``."""
    if current.number == 0:
        return "creating the initial model"
    attempt = f", attempt {current.attempt}" if current.attempt > 1 else ""
    recovery, origin = status.divergence.recovery if status.divergence else None, ""
    if recovery is not None and recovery.round == current.number:
        factor = recovery.learning_rate_factor
        origin = f", from the model of round {recovery.base.round} with {factor:g} times the learning rate"
    return f"round {current.number}{attempt} with {len(current.selected)} clients{origin}"


# The round in progress


def drive(context: Context, current: CurrentRound, state: AggregatorState) -> Step:
    """Advance the current round according to its state on the aggregator."""
    status, view = context.status, context.view(current.number)
    if view is not None and view.replication is not None:
        return await_standbys(context, view)
    if context.committed()[0] == current.number:
        return _committed(context, current, view)
    if current.boot_id != state.boot_id:
        # The aggregator was restarted and lost its sums. No client trains again: each still has its update.
        return Step(status=_repeat_attempt(context, status, current))
    if current.number == 0 and (surveying := _survey(context, current)):
        return surveying
    if view is not None and view.attempt > current.attempt:
        return Step(status=_repeat_attempt(context, status, current, attempt=view.attempt + 1))
    if view is not None and view.attempt == current.attempt:
        if view.state is RoundState.ABANDONED:
            return _abandoned(context, current, view)
        if view.term == status.term:
            return (_unmask if view.state in WITH_ROSTER else _collect)(context, current, view)
    return _open(context, current, view)


def _survey(context: Context, current: CurrentRound) -> Step | None:
    """Return the next step of the survey. Another result needs another attempt: the first may have been sent."""
    step, before = conduct(context, current), context.status.survey
    if step is None or step.status.current_round is None or before is None or step.status.survey is None:
        return step
    is_new = before.digest not in (None, step.status.survey.digest)
    return Step(status=_repeat_attempt(context, step.status, current)) if is_new else step


def _abandoned(context: Context, current: CurrentRound, view: RoundView) -> Step:
    if view.restarted is not None and not view.failed:
        return Step(status=_repeat_attempt(context, context.status, current))
    if disagreeing := reported_disagreement(context, view.failed):
        return disagreeing
    if cause := status_rules_of(context.spec).attempt_failure(context.job, view.failed):
        return failed(context, context.status, *cause)
    named = [failure for failure in view.failed if failure.reason != Reason.TRANSFER_FAILED]
    lost = next((failure for failure in named if failure.reason == Reason.STRATEGY_FAILED), None)
    if lost and is_secure(context.spec):  # its sum has been read
        return failed(context, context.status, Reason.SEAL_BROKEN, f"round {current.number}: {lost.message}")
    if has_hosts(context.spec):  # the client that held up a host comes before the many that waited behind it
        times = Counter(failure.message for failure in named)
        firsts = {failure.message: failure for failure in reversed(named)}
        named = sorted(firsts.values(), key=lambda failure: (times[failure.message], failure.client))
    failures = (
        f"{client_title(context.job, failure.client)}: {failure.reason}: {failure.message}" for failure in named[:3]
    )
    why = "; ".join(filter(None, [given_up(context.job, view.failed), *failures]))
    step = _after_failure(context, current, why, view=view)
    following = step.status.current_round
    if following is None or following.attempt == current.attempt:
        return step
    return replace(step, status=with_overdue(context, step.status, current, view.failed))


def _open(context: Context, current: CurrentRound, view: RoundView | None) -> Step:
    """Open the round once its participants are ready, or the time for that is over."""
    status = context.status
    # With on-demand pods, participants of an open round may have finished and have no pod any more.
    is_open = view is not None and (view.state, view.attempt) == (RoundState.OPEN, current.attempt)
    may_be_gone = is_open and has_on_demand_pods(context.spec) and current.selected != ()
    if not may_be_gone and (waiting := _await_participants(context, current)):
        return waiting
    if counting := _await_counts(context, current):
        return counting
    if current.state is not IntentState.OPEN:
        current = _with_open_intent(context, current)
        status = status.model_copy(update={"current_round": current})
        return Step(status=progressing(context, status, Reason.ROUND_IN_PROGRESS, _title(current, status)))
    if current.number == 0 and (search := await_model_url(context, current.attempt, Step(status=status))):
        return search
    action = _open_action(context, current)
    failure = context.seen.failures.get(action.key)
    if failure is None or failure.code is None:
        return Step(status=status, actions=(action,))
    if failure.code in (ErrorCode.ROUND_CONFLICT, ErrorCode.STALE_ATTEMPT):
        return Step(status=_repeat_attempt(context, status, current))
    if failure.code in _ROUND_REFUSALS:
        return failed(context, status, _ROUND_REFUSALS[failure.code], failure.message)
    if context.now - failure.since >= UNREACHABLE_AFTER:
        is_volume = failure.code == Reason.VOLUME_UNAVAILABLE
        reason = Reason.VOLUME_UNAVAILABLE if is_volume else Reason.AGGREGATOR_FAILING
        message = f"round {current.number} cannot be opened: {failure.message}; trying again"
        status = progressing(context, status, reason, message, holds=False)
    return Step(status=status, actions=(action,))


def _await_participants(context: Context, current: CurrentRound) -> Step | None:
    """Return the step that waits for the participants; ``None`` once the round can be opened.

    Once one participant is ready, the round does not wait for those that wait for resources: they get a pod when others
    have finished.
    """
    pods = context.pods
    wanted = frozenset(pods.wanted) - pods.lost - departed_members(context)
    not_ready = [index for index in current.selected if index in wanted and index not in pods.ready]
    starting = [index for index in not_ready if index not in pods.queued]
    num_ready = len(pods.ready.intersection(current.selected))
    limit = _latest_opening(context, current)
    if starting and context.now < limit:
        return Step(status=_provisioning(context, current, starting), wake_at=limit)
    if not_ready and not num_ready and not starting:
        return Step(status=_provisioning(context, current, not_ready))
    num_queued = len(not_ready) - len(starting)
    if not num_ready or num_ready + num_queued < _needed_reports(context, current.number):
        return _after_failure(context, current, missing_clients(context), view=None)
    return None


def _await_counts(context: Context, current: CurrentRound) -> Step | None:
    """Return the step that asks hosts to count the participants' examples; ``None`` once they have, or are late."""
    actions = tuple(countings(context, current.selected))
    moments = [current.started_at, context.seen.began_at, *(action.pod.since for action in actions)]
    limit = after(max(filter(None, moments), default=context.now), context.spec.round_policy.deadline_seconds)
    return Step(status=context.status, actions=actions, wake_at=limit) if actions and context.now < limit else None


def _latest_opening(context: Context, current: CurrentRound) -> datetime:
    """Return when the round opens without the participants that are not ready.

    If the others suffice, it waits no longer than the start of the job did. Otherwise a client that never starts would
    delay every round that it is selected for.
    """
    seconds = context.spec.startup_deadline_seconds
    needed = max(_needed_clients(context, current.number), _needed_reports(context, current.number))
    if current.turns is not None:  # the survey has used the time, and may have left the pods of others
        return after(last_progress(context, current.started_at), seconds)
    if len(context.pods.ready) >= needed:
        seconds = min(seconds, context.spec.join_wait_seconds)
    return after(current.started_at or context.now, seconds)


def _provisioning(context: Context, current: CurrentRound, not_ready: Sequence[int]) -> FederatedJobStatus:
    """Return the status with the problem that blocks the participants, if the user can fix it."""
    status, title = context.status, _title(current, context.status)
    if num_available(context) < _needed_clients(context, current.number):
        message = f"{title} waits: {_too_few_clients(context)}"
        return progressing(context, status, Reason.WAITING_FOR_CLIENTS, message, holds=False)
    for index in not_ready:
        found = context.pods.not_ready.get((PodRole.CLIENT, pod_index(context.job, index)))
        if found and found.reason and found.is_actionable:
            message = f"{title} waits for {pod_title(context.job, index)}: {found.message}"
            return progressing(context, status, found.reason, message)
    return progressing(context, status, Reason.PROVISIONING, title)


def _collect(context: Context, current: CurrentRound, view: RoundView) -> Step:
    """Send tasks to participants without one, report lost ones as failed, and watch the round."""
    if disagreeing := reported_disagreement(context, view.failed):
        return disagreeing
    status = context.status
    if len(view.reported) != current.reported:
        current = current.model_copy(update={"reported": len(view.reported)})
        status = status.model_copy(update={"current_round": current})
    settled = {*view.reported, *(failure.client for failure in view.failed)}
    pending = [index for index in current.selected if index not in settled]
    is_open = view.state is RoundState.OPEN
    if view.storage is not None:
        message = f"round {current.number} cannot be committed: {view.storage.message}; trying again"
        status = progressing(context, status, Reason.CHECKPOINT_FAILED, message, holds=False)
    else:
        message = _title(current, status)
        if is_open and 0 < len(pending) < len(current.selected):
            message += (
                f"; {len(view.reported)} reported, waiting for {_listed(context.job, pending, current.started_at)}"
            )
        transfers = given_up(context.job, view.failed)
        reason = Reason.TRANSFER_FAILED if transfers else Reason.ROUND_IN_PROGRESS
        status = progressing(context, status, reason, f"{message}; {transfers}" if transfers else message)
    step = Step(status=status)
    if is_open:
        pods = context.pods
        wanted = pods.ready if pods.ready.issuperset(pending) else frozenset(pods.wanted)
        causes = {index: cause for index in pending if (cause := _cause(context, index, wanted))}
        step = step.acting(*(_report(context, current, index, *cause) for index, cause in causes.items()))
        for _, clients in by_pod(context, (index for index in pending if index not in causes)):
            step = _assign(context, step, current, clients, view)
        step = step.acting(*countings_ahead(context, current.number))
    count = len(view.reported) + len(view.failed) if has_on_demand_pods(context.spec) else None
    return step.acting(WatchRound(pod=context.leader, round=current.number, attempt=current.attempt, settled=count))


def _unmask(context: Context, current: CurrentRound, view: RoundView) -> Step:
    """Lead the parties of a secure sum to their seeds, and pass those to the aggregator."""
    status, number = context.status, current.number
    name = SumName(purpose=Purpose.UPDATE, round=number, attempt=current.attempt)
    if not view.roster:
        return failed(context, status, Reason.PROTOCOL_MISMATCH, f"round {number} is {view.state}, but has no roster")

    def destination(party: int) -> Destination:
        return _destination(context, current, view, MASKED_PATH, party, "")

    is_added = view.state is RoundState.UNMASKING
    outcome = exchange(context, name, view.roster, destination=destination, is_added=is_added)
    match outcome:
        case Dropped():
            return Step(status=_repeat_attempt(context, status, current))
        case Refused(reason=Reason.SEAL_BROKEN):
            return failed(context, status, outcome.reason, f"round {number}: {described(context, outcome)}")
        case Refused():
            report = _report(context, current, outcome.clients[0], outcome.reason, outcome.message)
            step = Step(status=status, actions=(report,))
        case Revealed():
            reference = {"term": status.term, "attempt": current.attempt, "boot_id": view.boot_id}
            seeds = Seeds.model_validate({"job_uid": context.job.training_uid, "seeds": outcome.seeds, **reference})
            step = Step(status=status, actions=(SendSeeds(pod=context.leader, round=number, seeds=seeds),))
        case Step():
            step = outcome
    return step.acting(WatchRound(pod=context.leader, round=number, attempt=current.attempt, phase=view.state.value))


def _listed(job: FederatedJob, pending: Sequence[int], since: datetime | None) -> str:
    """Return the first clients, and the start of the attempt: unlike a duration, it leaves the status unchanged."""
    names = [member_name(job, index) or str(index) for index in sorted(pending)]
    prefix = "" if member_name(job, min(pending)) else "client "
    return prefix + shortened(names, MAX_NAMED) + (f" since {since:%Y-%m-%dT%H:%M:%SZ}" if since else "")


def _cause(context: Context, index: int, wanted: Collection[int]) -> tuple[Reason, str] | None:
    """Return reason and message if a participant will not report any more; ``None`` if it may."""
    pods = context.pods
    if index not in wanted:
        return Reason.CLIENT_LOST, "the job was scaled down"
    if index in pods.disconnected or (index in pods.joining and index in departed_members(context)):
        return Reason.CLIENT_LOST, pods.not_ready[PodRole.CLIENT, index].message
    if index not in pods.lost:
        return None
    end = pods.clients[index].exit
    if end is None:
        return Reason.CLIENT_LOST, "its pods failed too often"
    return end.reason if end.reason in NAMES_CAUSE else Reason.CLIENT_LOST, end.message


def _assign(context: Context, step: Step, current: CurrentRound, clients: Sequence[int], view: RoundView) -> Step:
    """Return the step that also sends a ready pod the task of its participants, if it does not have it."""
    pod = context.pods.clients[clients[0]]
    if context.seen.accepted.get(pod.index) == task_key(
        pod, current.number, context.status.term, current.attempt, view.boot_id
    ):
        return step
    if current.number == 0 and (search := await_model_url(context, current.attempt, step)):
        return search
    if current.number and traits(context.spec).has_queries and _identities(context, current) == {}:
        return step
    task = start_task(context, current, client=pod, view=view, participants=clients)
    failure = context.seen.failures.get(task.key)
    # A member may just have been restarted.
    if failure and failure.code in _FINAL_REFUSALS and pod.relay is None:
        reports = (_report(context, current, index, Reason.PROTOCOL_MISMATCH, failure.message) for index in clients)
        return step.acting(*reports)
    return step.acting(task)


def _report(context: Context, current: CurrentRound, index: int, reason: Reason, message: str) -> ReportFailure:
    report = FailureReport(
        job_uid=context.job.training_uid,
        term=context.status.term,
        attempt=current.attempt,
        boot_id=current.boot_id or "-",
        reason=reason,
        message=message[:MAX_MESSAGE],
    )
    return ReportFailure(pod=context.leader, client=index, round=current.number, report=report)


# The committed round


def _committed(context: Context, current: CurrentRound, view: RoundView | None) -> Step:
    """Evaluate the committed round if that is due, then adopt it."""
    record = view.record if view else None
    if view is None or record is None:  # the operator has not seen the round yet
        watch = WatchRound(pod=context.leader, round=current.number, attempt=current.attempt)
        return Step(status=context.status, actions=(watch,))
    if failure := reported_disagreement(context, record.failed) or compare_evaluations(context, record):
        return failure
    if record.expects_evaluation and view.state is not RoundState.EVALUATED:
        return evaluate(context, record)
    status = with_overdue(context, adopted(context, record), current, record.failed)
    status = with_class_warning(context, status, record)
    if status.best is None and (problem := missing_objective(context.spec, record)):
        return failed(context, status, Reason.INVALID_SPEC, problem)
    return Step(status=concluded(context, status, record))


# The failed attempt


def _after_failure(context: Context, current: CurrentRound, why: str, *, view: RoundView | None) -> Step:
    """Repeat an attempt without quorum, select other participants, wait, or fail the job."""
    status, policy = context.status, context.spec.round_policy
    count, needed = status.failed_attempts + 1, _needed_reports(context, current.number)
    got, failures = (len(view.reported), view.failed) if view else (0, [])
    if spent := budget.after_refusal(context, failures):
        return spent
    message = f"round {current.number}, attempt {current.attempt}: {got} reported, {needed} needed"
    message = f"{message}; {why}" if why else f"{message} at the deadline"
    if displaced := _displaced(context, current, view, needed):
        if context.pods.ready.issuperset(displaced) and view is not None:
            return Step(status=_repeat_attempt(context, status, current))
        return _wait_for_quorum(context, current, status.failed_attempts, message, needed)
    raised = next((Reason(failure.reason) for failure in failures if failure.reason in RAISED), None)
    if raised and current.repeats + 1 < policy.max_attempts:
        return _retry_after_pause(context, current, count, raised, message)
    if count < policy.max_attempts:
        if given_up(context.job, failures):  # the next attempt may take until its deadline, so show the cause first
            waiting = _pause(context, context.platform.retry_pause(0), Reason.TRANSFER_FAILED, message)
            if waiting.wake_at is not None:
                return waiting
        return _retry_with_others(context, status, current, count)
    permanent = permanent_reason(failures, participants=len(current.selected), needed=needed)
    may_recover = context.spec.objective is not None and context.seen.direction is None
    if permanent is Reason.NON_FINITE_UPDATE and may_recover and current.number > 0:
        return _recover_updates(context, current, message)
    if permanent or policy.on_quorum_loss is OnQuorumLoss.FAIL:
        return failed(context, status, permanent or Reason.QUORUM_LOST, message)
    return _wait_for_quorum(context, current, count, message, needed)


def _displaced(context: Context, current: CurrentRound, view: RoundView | None, needed: int) -> frozenset[int]:
    """Return the participants whose pods the cluster has taken, if the attempt might have succeeded with them."""
    pods, reported = context.pods, view.reported if view else ()
    failing = {failure.client for failure in (view.failed if view else ()) if failure.reason not in _OF_ABSENCE}
    possible = frozenset(current.selected) - failing - pods.lost
    return (possible & pods.displaced).difference(reported) if len(possible) >= needed else frozenset()


def _recover_updates(context: Context, current: CurrentRound, why: str) -> Step:
    """Repeat the round from the best model, as the clients' updates were not finite in any attempt."""
    status = recovered(context.status, number=current.number, newest=True)
    if status is None:
        return failed(context, context.status, Reason.DIVERGED, why)
    return _retry_with_others(context, status, current, 0)


def _retry_after_pause(context: Context, current: CurrentRound, count: int, reason: Reason, why: str) -> Step:
    """Repeat the attempt after a pause: the cause of an exception may be temporary."""
    pause = context.platform.retry_pause(current.repeats)
    waiting = _pause(context, pause, reason, f"{why}; trying again after {pause.total_seconds():g} s")
    if waiting.wake_at is not None:
        return waiting
    status = waiting.status.model_copy(update={"failed_attempts": count})
    current = current.model_copy(update={"repeats": current.repeats + 1})
    return Step(status=_repeat_attempt(context, status, current))


def _pause(context: Context, pause: timedelta, reason: Reason, message: str) -> Step:
    """Report why the round waits, and wake up at the end of the pause."""
    status = progressing(context, context.status, reason, message, holds=False)
    condition = status.condition(ConditionType.PROGRESSING)
    due = after(condition.last_transition_time if condition else context.now, pause)
    return Step(status=status, wake_at=due if context.now < due else None)


def _retry_with_others(context: Context, status: FederatedJobStatus, current: CurrentRound, count: int) -> Step:
    """Begin another attempt with a new selection of participants, given the number of failed attempts."""
    status = status.model_copy(update={"failed_attempts": count})
    attempt, resample = current.attempt + 1, current.resample + 1
    return Step(status=_draw_attempt(context, status, number=current.number, attempt=attempt, resample=resample))


def retry_delay(failed_attempts: int, max_attempts: int) -> timedelta:
    """Return the pause before a round that used up its attempts is tried again: 5 s, 10 s … at most 5 minutes."""
    failures = max(failed_attempts - max_attempts, 0) + 1
    return timedelta(seconds=backoff_seconds(failures, FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS))


def _wait_for_quorum(context: Context, current: CurrentRound, count: int, message: str, needed: int) -> Step:
    is_short = num_available(context) < max(needed, _needed_clients(context, current.number))
    if is_short:
        message = message.removesuffix(f"; {missing_clients(context)}") + f"; {_too_few_clients(context)}"
    pause = retry_delay(count, context.spec.round_policy.max_attempts)
    waiting = _pause(context, pause, Reason.QUORUM_LOST, message)
    if is_short or waiting.wake_at is not None:
        return waiting
    return _retry_with_others(context, context.status, current, count)


# The messages


def base_of_round(job: FederatedJob, number: int) -> ModelReference | None:
    """Return the model that a round starts from: the newest, or the best after a divergence; ``None`` for round 0."""
    found = job.status.divergence.recovery if job.status.divergence else None
    model = found.base if found and found.round == number else job.status.model
    return ModelReference(round=model.round, digest=model.digest) if model else None


MAX_LABEL_COUNTS: Final = 20_000
"""Maximum number of label counts, of all participants together, in the request that opens a round."""


def _open_action(context: Context, current: CurrentRound) -> OpenRound:
    """Return the action that opens the round of the intent, or passes the current term to an open one."""
    job, spec = context.job, context.spec
    is_init = current.number == 0
    pods = [context.pods.clients.get(index) for index in current.selected]
    starts_at_member = is_init and any(pod is not None and pod.relay is not None for pod in pods)
    wanted = 1 if is_init else min(clients_per_round(spec), len(current.selected))
    body = RoundSpec(
        job_uid=job.training_uid,
        term=job.status.term,
        attempt=current.attempt,
        resample=current.resample,
        base=base_of_round(job, current.number),
        initial_model=initial_model(context, current.attempt) if starts_at_member else None,
        participants=_participants(context, current.selected),
        clients_per_round=wanted,
        min_reports=min(_needed_reports(context, current.number), wanted),
        deadline_seconds=spec.round_policy.deadline_seconds,
        weighting=update_weighting(spec),
        max_weight=current.max_weight,
        strategy=strategy_settings(spec),
        num_clients=_told_clients(context),
        expects_evaluation=is_due(spec, current.number) or budget.is_evaluated_as_last(context, current),
        max_model_bytes=spec.model.max_bytes,
        survey=pooled(context)[0] if is_init else None,
        has_hosts=has_hosts(spec),
        privacy=client_privacy(spec),
        update_type=spec.training.update_type,
    )
    return OpenRound(pod=context.leader, round=current.number, spec=body)


def _told_clients(context: Context) -> int | None:
    """Return the number of clients if the algorithm may read it. Aggregators before 0.3 refuse the field."""
    spec, leader = context.spec, context.seen.replicas.get(context.leader.incarnation)
    is_older = leader is not None and leader.state.version.startswith(("0.1.", "0.2."))
    may_read = traits(spec).has_site_code or spec.strategy.name not in STRATEGIES
    return num_clients(spec) if may_read and not (is_older or traits(spec).needs_all_sites) else None


def max_weight(context: Context, current: CurrentRound) -> int | None:
    """Return the largest number of examples that an update of the round counts with; ``None`` if there is no limit."""
    if current.number == 0 or update_weighting(context.spec) is Weighting.UNIFORM:
        return None
    if traits(context.spec).keeps_memory:  # a limit that follows the participants would change a client's weight
        return context.spec.strategy.max_examples
    infos = [announced(context, index) for index in current.selected]
    return weight_limit(context.spec.strategy, [info.examples for info in infos if info])


def _participants(context: Context, selected: tuple[int, ...]) -> tuple[Participant, ...]:
    """Return the participants, with their label counts unless the request became too large."""
    participants = tuple(_participant(context, index) for index in selected)
    if sum(len(each.labels or ()) for each in participants) <= MAX_LABEL_COUNTS:
        return participants
    return tuple(each.model_copy(update={"labels": None}) for each in participants)


def _participant(context: Context, index: int) -> Participant:
    info = announced(context, index) if context.status.model else None
    return Participant(client=index, name=client_name(context.job, index), labels=info.labels if info else None)


def training_config(job: FederatedJob, *, round_number: int, index: int) -> TrainingConfig:
    """Return the hyperparameters of a client's training in a round.

    Raises:
        pydantic.ValidationError: A parameter of the optimizer, of the schedule or of FedProx is invalid.
    """
    training, strategy = job.spec.training, job.spec.strategy
    mu = built_in_parameter(strategy, "mu", 0.0)  # Li et al., MLSys 2020, equation 2
    rate = learning_rate(job.spec, round_number)
    recovery = job.status.divergence.recovery if job.status.divergence else None
    if recovery and round_number >= recovery.round:
        rate *= recovery.learning_rate_factor
    settings = {name: getattr(training, name) for name in TrainingSettings.model_fields}
    # A manifest keeps its `false`, which older clients would refuse in a task.
    switches = {name: None for name, value in settings.items() if value is False}
    return TrainingConfig(
        **settings | switches | {"learning_rate": rate},
        proximal_mu=mu,
        seed=training_seed(seed=job.spec.seed, round_number=round_number, index=index),
    )


def start_task(
    context: Context, current: CurrentRound, *, client: PodView, view: RoundView, participants: Sequence[int] = ()
) -> StartTask:
    """Return the action that asks a pod to train its participants, or to create the initial model in round 0.

    Send the aggregator's deadline, which closes the round. The deadline in the status is too early if the operator was
    away between intent and opening.
    """
    base = base_of_round(context.job, current.number)
    clients = tuple(participants) if base and participants else (client.index,)
    sender = EACH_CLIENT if clients[1:] else clients[0]
    work = (
        _initial_work(context, current, client)
        if base is None
        else _training_work(context, current, client, clients, base)
    )
    task = StepTask(
        job_uid=context.job.training_uid,
        round=current.number if base else 0,
        clients=clients,
        destination=_destination(context, current, view, UPDATE_PATH, sender, sender),
        sum_rule=view.sum_rule,
        **work,
    )
    return StartTask(
        pod=client, round=current.number, task=with_columns(context, client, task), api=api_of(context, client)
    )


def _initial_work(context: Context, current: CurrentRound, pod: PodView) -> dict[str, Any]:
    spec, origin = context.spec, model_origin(context, current.attempt)
    if pod.relay is not None and spec.model.init_from is not None:  # it only reaches its aggregator
        origin = ModelOrigin(
            model_url=(context.leader.url or "") + model_path(INITIAL), max_model_bytes=spec.model.max_bytes
        )
    return {"origin": origin, "seed": init_seed(seed=spec.seed), "preparation": pooled(context)[1]}


def _training_work(
    context: Context, current: CurrentRound, pod: PodView, clients: Sequence[int], base: ModelReference
) -> dict[str, Any]:
    job, number, root = context.job, current.number, context.leader.url or ""
    sum_path = SUM_PATH.format(round_number=number, clients=range_name(pod_clients(job, pod.index)))
    if is_masked := is_secure(job.spec):
        sum_path = PARTY_READY_PATH.format(round_number=number, client=pod.index)
    return {
        "origin": ModelOrigin(
            **dict(base), model_url=root + model_path(base.round), max_model_bytes=job.spec.model.max_bytes
        ),
        "config": training_config(job, round_number=number, index=pod.index),
        "seeds": {index: training_seed(seed=job.spec.seed, round_number=number, index=index) for index in clients},
        "sum_url": root + sum_path,
        "masked_attempt": current.attempt if is_masked else None,
        "queries": _query_plan(context, current, pod) if traits(job.spec).has_queries else None,
    }


def _query_plan(context: Context, current: CurrentRound, pod: PodView) -> QueryPlan:
    clients = range_name(pod_clients(context.job, pod.index)) if is_host(context, pod) else pod.index
    path = QUERIES_PATH.format(round_number=current.number, clients=clients)
    return QueryPlan(url=(context.leader.url or "") + path, identities=_identities(context, current))


def _identities(context: Context, current: CurrentRound) -> dict[int, str] | None:
    """Return the keys that the parties have told; none while one is not known, and ``None`` without secure sums."""
    if not is_secure(context.spec):
        return None
    identities = {}
    for pod in map(context.pods.clients.get, current.selected):
        info = context.seen.infos.get(pod.incarnation) if pod else None
        if pod is None or info is None or info.identity is None:
            return {}
        identities[pod.index] = info.identity
    return identities


def _destination(
    context: Context, current: CurrentRound, view: RoundView, path: str, sender: int | str, failing: int | str
) -> Destination:
    """Return where a sender uploads and reports failures. With an empty ``failing``, it appends the client."""
    root, number = context.leader.url or "", current.number
    remaining = context.spec.round_policy.deadline_seconds if view.seconds_left is None else view.seconds_left
    return Destination(
        term=context.status.term,
        attempt=current.attempt,
        boot_id=view.boot_id,
        upload_url=root + path.format(round_number=number, client=sender),
        failure_url=root + FAILURE_PATH.format(round_number=number, client=failing),
        deadline_seconds=max(remaining, 1.0),
    )
