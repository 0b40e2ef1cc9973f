"""Drive the current round from its intent to its committed model.

The intent is ``status.currentRound``: the attempt that the operator has decided on. The view is the aggregator's last
answer about that round. The decision calls `drive` in each pass, which compares the two:

- The aggregator does not know the attempt: open it. Before round 0, survey the clients' tables.
- It is open: send the participants their tasks, and report those that are lost, unless the round needs them back.
- It has fixed the roster of a secure sum, the list of its parties: have them mask their updates, and reveal the seeds
  that unmask the total.
- It is abandoned: try again, wait, or fail the job.
- It is committed: evaluate the model, and take the round into the status. The next round may begin meanwhile.

Two rules fix the order. The intent is in the status before any call that follows from it. And the status follows what
the aggregator has committed, never the other way round.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods, traits
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.model_signatures import compare_evaluations, reported_disagreement
from fedjob_operator._core.diagnostics.round_faults import round_fault
from fedjob_operator._core.diagnostics.sizing import announced_size, full_volume_advice
from fedjob_operator._core.diagnostics.transfers import given_up, stalls
from fedjob_operator._core.scheduling.leadership import await_standbys
from fedjob_operator._core.scheduling.leaving_out import SILENT
from fedjob_operator._core.scheduling.replacements import with_overdue
from fedjob_operator._core.scheduling.startup import await_model_url, keep_origin_served
from fedjob_operator._core.state.actions import Action, ReportFailure, SendSeeds, WatchRound, task_key
from fedjob_operator._core.state.clients import guest_workers, indexed_title, own_name, revision
from fedjob_operator._core.state.conditions import departed_members, failed, progressing, with_round
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import PodRole, PodView
from fedjob_operator._core.steps.adoption import adopted, missing_objective
from fedjob_operator._core.steps.choice import needs_figure
from fedjob_operator._core.steps.convergence import concluded
from fedjob_operator._core.steps.evaluation import evaluate, unmeasured
from fedjob_operator._core.steps.head_start import head_start
from fedjob_operator._core.steps.hosts import by_pod, countings_ahead
from fedjob_operator._core.steps.intents import attempt_title, repeat_attempt
from fedjob_operator._core.steps.opening import open_action, open_round
from fedjob_operator._core.steps.outages import Outage, awaited_outage, with_outage
from fedjob_operator._core.steps.progress import follow_progress
from fedjob_operator._core.steps.retries import after_abandonment
from fedjob_operator._core.steps.secure_sums import Dropped, Refused, Revealed, exchange
from fedjob_operator._core.steps.secure_totals import described
from fedjob_operator._core.steps.sharing import recalled
from fedjob_operator._core.steps.survey import conduct
from fedjob_operator._core.steps.tasks import failure_report, party_identities, start_task, upload_destination
from fedjob_protocol._codes.errors import ErrorCode, shortened
from fedjob_protocol._codes.reasons import NAMES_CAUSE, Reason
from fedjob_protocol._codes.routes import MASKED_PATH
from fedjob_protocol._messages.client_api import Destination, non_finite_metrics
from fedjob_protocol._privacy.secure_api import Purpose, Seeds, SumName
from fedjob_protocol._records.round_states import WITH_ROSTER, RoundState
from fedjob_protocol.aggregator_api import AggregatorState, RoundView

MAX_NAMED: Final = 3
"""Maximum number of missing clients that a message names."""
_AWAITING_UPLOADS: Final = frozenset({RoundState.OPEN, RoundState.MASKING})
_FINAL_REFUSALS: Final = frozenset(
    code for code in ErrorCode if not code.retryable and code not in (ErrorCode.STALE_TERM, ErrorCode.STALE_ATTEMPT)
)
"""Refusals of a task that a retry would not change."""


def drive(context: Context, current: CurrentRound, state: AggregatorState) -> Step:
    """Advance the current round according to its state on the aggregator."""
    status = context.status
    view = context.view(current.number)
    if view is not None and view.replication is not None:  # the standby aggregators are still copying the commit
        return await_standbys(context, view)
    if context.committed_round == current.number:
        return _committed(context, current, view)
    if current.boot_id != state.boot_id:
        # The aggregator was restarted and lost its sums. No client trains again: each still has its update.
        return Step(status=repeat_attempt(context, status, current))
    if sized := announced_size(context, view):
        return Step(status=sized)
    if current.number == 0 and (surveying := _survey(context, current)):
        return surveying
    if view is not None and view.attempt > current.attempt:
        return Step(status=repeat_attempt(context, status, current, attempt=view.attempt + 1))
    if view is not None and view.attempt == current.attempt:
        if view.state is RoundState.ABANDONED:
            return after_abandonment(context, current, view)
        knows_this_term = view.term == status.term  # after a takeover, opening the round again passes on the new term
        if knows_this_term and not view.is_held:  # opening a held round again releases it
            if view.state in WITH_ROSTER:
                return _unmask(context, current, view)
            return _collect(context, current, view)
    return open_round(context, current, view)


def _survey(context: Context, current: CurrentRound) -> Step | None:
    """Return the next step of the survey of tables; ``None`` if the round does not have to wait for it."""
    step = conduct(context, current)
    if step is None or step.status.current_round is None:  # the survey is done, or has failed the job
        return step
    old_survey = context.status.survey
    new_survey = step.status.survey
    if old_survey is None or new_survey is None:
        return step
    has_other_result = old_survey.digest is not None and old_survey.digest != new_survey.digest
    if not has_other_result:
        return step
    # The earlier result may have been sent to the aggregator, so another one needs another attempt.
    return Step(status=repeat_attempt(context, step.status, current))


def _collect(context: Context, current: CurrentRound, view: RoundView) -> Step:
    """Show the progress of a round, get its pending participants to work, and watch it."""
    if disagreement := reported_disagreement(context, view.failed):
        return disagreement
    pending = _pending(current, view)
    if status := recalled(context, current, pending):
        return Step(status=status)
    outage = awaited_outage(context, current, view) if view.state is RoundState.OPEN else None
    step = Step(status=_with_progress(context, current, view, pending, outage))
    if view.state is RoundState.OPEN:
        served = [index for index in pending if index not in outage.clients] if outage else pending
        step = _serve_pending(context, step, current, view, served)
    step = follow_progress(context, step, pending, view.transfers or ()).acting(*keep_origin_served(context, current))
    num_settled = None
    if has_on_demand_pods(context.spec):  # each report frees a pod, so the watch has to return at once
        num_settled = len(view.reported) + len(view.failed)
    watch = WatchRound(pod=context.leader, round=current.number, attempt=current.attempt, settled=num_settled)
    return step.acting(watch)


def _pending(current: CurrentRound, view: RoundView) -> list[int]:
    """Return the participants that have neither reported nor failed."""
    settled = set(view.reported) | {failure.client for failure in view.failed}
    return [index for index in current.selected if index not in settled]


def _with_progress(
    context: Context, current: CurrentRound, view: RoundView, pending: Sequence[int], outage: Outage | None
) -> FederatedJobStatus:
    """Return the status with the number of reports, and a message that says what the round waits for."""
    status = context.status
    if advice := full_volume_advice(context.spec, status, view):
        advice = f"; {advice}"
    if len(view.reported) != current.reported:
        status = with_round(status, current, reported=len(view.reported))
    if view.storage is not None:  # the aggregator cannot write to its volume
        message = f"round {current.number} cannot be committed: {view.storage.message}{advice}; trying again"
        return progressing(context, status, Reason.CHECKPOINT_FAILED, message, holds=False)
    if outage:
        return with_outage(context, status, outage, view, is_idle=outage.clients.issuperset(pending))
    message = attempt_title(current, status) + advice
    if view.state in _AWAITING_UPLOADS and 0 < len(pending) < len(current.selected):
        awaited = _awaited_clients(context.job, pending, current.started_at)
        arrived = f"{len(view.reported)} reported"
        if view.state is RoundState.MASKING:
            arrived = f"{len(view.reported) - len(pending)} uploaded"
        message += f"; {arrived}, waiting for {awaited}"
    rows = current.progress.clients if current.progress else ()
    if stalled := stalls(context.job, ((row.client, row.transfer) for row in rows if row.client in pending)):
        message += f"; {stalled}"
    if refusal := _refused_task(context, current, view, pending):
        message += f"; {refusal}"
    if transfers := given_up(context.job, view.failed):
        return progressing(context, status, Reason.TRANSFER_FAILED, f"{message}; {transfers}")
    return progressing(context, status, Reason.ROUND_IN_PROGRESS, message)


def _refused_task(context: Context, current: CurrentRound, view: RoundView, pending: Sequence[int]) -> str | None:
    """Name the first member that forbids its task. It is asked again, so only this tells why the round waits."""
    if not context.seen.failures:
        return None
    for index in pending:
        pod = context.pods.clients.get(index)
        if pod is None or pod.relay is None:
            continue
        failure = context.seen.failures.get(_task_key(context, current, pod, view))
        if failure and failure.code == ErrorCode.FORBIDDEN:
            return f"{indexed_title(context.job, index)} refuses its task: {failure.message}"
    return None


def _task_key(context: Context, current: CurrentRound, pod: PodView, view: RoundView) -> str:
    return task_key(pod, current.number, context.status.term, current.attempt, view.boot_id, revision(current))


def _serve_pending(
    context: Context, step: Step, current: CurrentRound, view: RoundView, pending: Sequence[int]
) -> Step:
    """Add the actions that report absent participants as failed, and send the others their tasks."""
    pods = context.pods
    # `wanted` only has to show which pending clients were scaled away. No ready one was, so usually the existing set
    # of ready clients will do, which saves building a set of thousands.
    wanted = pods.ready if pods.ready.issuperset(pending) else frozenset(pods.wanted)
    reports = []
    present = []
    workers = guest_workers(current)
    for index in pending:
        is_served_as_guest = index in workers and index in wanted
        if not is_served_as_guest and (absence := _why_absent(context, index, wanted)):
            reason, message = absence
            reports.append(failure_report(context, current, index, reason, message))
        else:
            present.append(index)
    step = step.acting(*reports)
    for pod, clients in by_pod(context, present, current):
        step = _assign(context, step, current, pod, clients, view)
    return step.acting(*countings_ahead(context, current.number))


def _unmask(context: Context, current: CurrentRound, view: RoundView) -> Step:
    """Lead the parties of a secure sum to their seeds, and pass those to the aggregator."""
    status = context.status
    number = current.number
    name = SumName(purpose=Purpose.UPDATE, round=number, attempt=current.attempt)
    if not view.roster:
        return failed(context, status, Reason.PROTOCOL_MISMATCH, f"round {number} is {view.state}, but has no roster")

    def destination(party: int) -> Destination:
        return upload_destination(context, current, view, MASKED_PATH, sender=party, failing="")

    watch = WatchRound(pod=context.leader, round=number, attempt=current.attempt, phase=view.state.value)
    pending = view.lacks_inputs_of or ()
    outage = awaited_outage(context, current, view)
    if outage:  # the party keeps its keys, so the masked inputs stay valid
        return Step(status=_with_progress(context, current, view, pending, outage), actions=(watch,))
    has_all_masked_updates = view.state is RoundState.UNMASKING
    outcome = exchange(context, name, view.roster, destination=destination, is_added=has_all_masked_updates)
    match outcome:
        case Dropped():  # a party has lost its keys, or cannot be called
            return Step(status=repeat_attempt(context, status, current))
        case Refused(reason=Reason.SEAL_BROKEN):
            return failed(context, status, outcome.reason, f"round {number}: {described(context, outcome)}")
        case Refused():
            report = failure_report(context, current, outcome.clients[0], outcome.reason, outcome.message)
            step = Step(status=status, actions=(report,))
        case Revealed():
            seeds = Seeds(
                job_uid=context.job.training_uid,
                term=status.term,
                attempt=current.attempt,
                boot_id=view.boot_id,
                seeds=outcome.seeds,
            )
            step = Step(status=status, actions=(SendSeeds(pod=context.leader, round=number, seeds=seeds),))
        case Step():
            step = outcome
    status = _with_progress(context.with_status(step.status), current, view, pending, outage=None)
    step = replace(step, status=status)
    if pending or (current.progress and current.progress.clients):  # the last rows go once all have uploaded
        step = follow_progress(context, step, pending, view.transfers or ())
    return step.acting(watch)


def _awaited_clients(job: FederatedJob, pending: Sequence[int], since: datetime | None) -> str:
    """Name the first pending clients and the start of the wait. A duration would change the status in every pass."""
    start = f" since {since:%Y-%m-%dT%H:%M:%SZ}" if since else ""
    if len(pending) == 1:
        return indexed_title(job, pending[0]) + start  # `fedjob describe` finds the client's logs by this index
    names = [own_name(job, index) or str(index) for index in sorted(pending)]
    prefix = "" if own_name(job, min(pending)) else "client "
    return prefix + shortened(names, MAX_NAMED) + start


def _why_absent(context: Context, index: int, wanted: Collection[int]) -> tuple[Reason, str] | None:
    """Return reason and message if a participant will not report any more; ``None`` if it may."""
    pods = context.pods
    if index not in wanted:
        return Reason.CLIENT_LOST, "the job was scaled down"
    if index in pods.left_out:
        return Reason.CLIENT_SILENT, SILENT.message
    has_departed = index in pods.joining and index in departed_members(context)
    if index in pods.disconnected or has_departed:
        return Reason.CLIENT_LOST, pods.not_ready[PodRole.CLIENT, index].message
    if index not in pods.lost:
        return None
    pod_exit = pods.clients[index].exit
    if pod_exit is None:
        return Reason.CLIENT_LOST, "its pods failed too often"
    reason = pod_exit.reason if pod_exit.reason in NAMES_CAUSE else Reason.CLIENT_LOST
    return reason, pod_exit.message


def _assign(
    context: Context, step: Step, current: CurrentRound, pod: PodView, clients: Sequence[int], view: RoundView
) -> Step:
    """Return the step that also sends a ready pod the task of its participants, if it does not have it."""
    if context.seen.accepted.get(pod.index) == _task_key(context, current, pod, view):
        return step
    if current.number == 0 and (search := await_model_url(context, current.attempt, step)):
        return search
    has_queries = current.number > 0 and traits(context.spec).has_queries
    if has_queries and party_identities(context, current) == {}:  # the task needs the keys of all parties
        return step
    task = start_task(context, current, client=pod, view=view, participants=clients)
    failure = context.seen.failures.get(task.key)
    # A member is a client that a site runs itself. Its refusal is not final: it may just have been restarted.
    is_member = pod.relay is not None
    if failure and failure.code in _FINAL_REFUSALS and not is_member:
        reports = (
            failure_report(context, current, index, Reason.PROTOCOL_MISMATCH, failure.message) for index in clients
        )
        return step.acting(*reports)
    return step.acting(task)


def _committed(context: Context, current: CurrentRound, view: RoundView | None) -> Step:
    """Evaluate the committed round if that is due, then take it into the status."""
    record = view.record if view else None
    if view is None or record is None:  # the operator has not seen the round yet
        watch = WatchRound(pod=context.leader, round=current.number, attempt=current.attempt)
        return Step(status=context.status, actions=(watch,))
    if failure := reported_disagreement(context, record.failed) or compare_evaluations(context, record):
        return failure
    if record.expects_evaluation and view.state is not RoundState.EVALUATED:
        ahead = head_start(context, record)
        return evaluate(context, record).acting(*(_held_calls(ahead) if ahead else ()))
    status = adopted(context, record)
    status = with_overdue(context, status, current, record.failed)  # notes the clients that have missed the deadline
    problem = record.evaluation_problem
    if status.best is None and not problem and (missing := missing_objective(context.spec, record.metrics or {})):
        return failed(context, status, Reason.INVALID_SPEC, missing)
    if fault := round_fault(context.job, record):
        return failed(context, status, *fault)
    is_unmeasured = problem and not (record.metrics or non_finite_metrics(problem))
    # Later rounds fail in `evaluate`. A sum over personal layers may need more rounds to have enough parties.
    if record.round == 1 and is_unmeasured and needs_figure(context.spec, record) and not context.spec.model.exclude:
        return failed(context, status, Reason.EVALUATION_FAILED, unmeasured(record, problem))
    return Step(status=concluded(context, status, record))


def _held_calls(context: Context) -> Sequence[Action]:
    """Return the calls that open a held round and start its tasks. Any trouble waits until its intent is stored."""
    begun = context.status.current_round
    assert begun is not None
    view = context.view(begun.number)
    if view is None or view.term != context.status.term:
        opening = open_action(context, begun, is_held=True)
        failure = context.seen.failures.get(opening.key)
        return () if failure and failure.code else (opening,)
    if view.state is not RoundState.OPEN or view.held_for != begun.selected:
        return ()
    serving = _serve_pending(context, Step(status=context.status), begun, view, _pending(begun, view))
    calls = [action for action in serving.actions if not isinstance(action, ReportFailure)]
    return [*calls, WatchRound(pod=context.leader, round=begun.number, attempt=begun.attempt)]
