"""Evaluate the model of a committed round, and send the metrics to the aggregator, which completes the round's record.

The decision calls `evaluate` in each pass until the record has its evaluation. A job has one or both of two modes: an
evaluator pod with its own data, and the clients with their held-out data. If a Flower ServerApp runs beside the job,
it *directs* the job: its `Direction` names the clients to ask, and it combines their metrics itself.

A failed evaluation is repeated like a training. If the objective still lacks its figure, the job waits for answers that
may come, or fails and repeats the evaluation when it goes on. Any other job goes on without the metrics.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Final

from fedjob_operator._api.resolve import (
    evaluation_modes,
    has_on_demand_pods,
    is_secure,
    min_clients,
    min_reports,
    num_clients,
    takes_mean,
    weight_limit,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import Reevaluation
from fedjob_operator._api.types import EvaluationMode, IntentState, OnQuorumLoss
from fedjob_operator._core.scheduling.on_demand_pods import last_progress, skipped_clients
from fedjob_operator._core.state.actions import Action, RecordEvaluation
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_operator._core.state.conditions import departed_members, failed, missing_clients, progressing, quorum_remedy
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import EVALUATOR
from fedjob_operator._core.state.observed import MAX_MESSAGE, Direction, PodRole, after
from fedjob_operator._core.steps.adoption import missing_objective
from fedjob_operator._core.steps.choice import (
    CLIENTS_PREFIX,
    clients_decide,
    edit_changes_figures,
    expected_clients,
    figure_name,
    is_best,
    last_answered,
    needs_figure,
)
from fedjob_operator._core.steps.collector import Collected, Collector
from fedjob_operator._core.steps.retries import is_pausing, pause_before_repeat
from fedjob_operator._core.steps.secure_sums import FINISH_SECONDS, Refused, sum_of
from fedjob_operator._core.steps.secure_totals import described, next_attempt
from fedjob_operator._core.steps.stopping import usable_metrics
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import PERMANENT, RAISED, Reason
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluationView, non_finite_metrics
from fedjob_protocol._privacy.secure_api import Purpose, digest_of
from fedjob_protocol._records.basis import Basis
from fedjob_protocol._statistics.evaluation import (
    LARGEST_METRIC,
    MAX_PROBLEMS,
    Evaluation,
    EvaluationInquiry,
    EvaluationSettings,
    PooledMetrics,
)
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol.aggregator_api import EvaluationReport, ModelReference, RoundRecord

_EVALUATOR_FAILED: Final = "evaluation failed"


@dataclass(frozen=True, kw_only=True)
class Result(PooledMetrics):
    """Result of one evaluation mode. It is pending while it has neither metrics nor a problem."""

    actions: tuple[Action, ...] = ()
    """Calls that are still needed."""
    progress: str = ""
    sources: Mapping[int, EvaluationView | None] = field(default_factory=dict)
    """Those who have measured the model, with their answers unless these are masked."""
    is_late: bool = False
    """True if the problem may end by itself."""
    is_final: bool = False
    """True if nothing can ever end the problem."""


def evaluate(context: Context, record: RoundRecord) -> Step:
    """Collect the metrics of a round, and record them."""
    spec = context.spec
    state = _inquiry(context, record)
    if direction := context.seen.direction:
        return _directed(context, direction, record, state)
    limit = _time_limit(context, record)
    by_clients = EvaluationMode.CLIENTS in evaluation_modes(spec)
    results: list[Result] = []
    if needs_evaluator(context.job) or not by_clients:
        outcome = _by_evaluator(context, record, state, limit)
        if isinstance(outcome, Step):
            return outcome
        results.append(outcome)
    if by_clients:
        outcome = _by_clients(context, record, replace(state, is_masked=is_secure(spec)), limit)
        if isinstance(outcome, Step):
            return outcome.acting(*_actions(results))
        results.append(outcome)

    if any(result.metrics is None and result.problem is None for result in results):
        status = _evaluating(context, record.round, [result.progress for result in results if result.progress])
        return Step(status=status, actions=_actions(results), wake_at=_next_deadline(context, limit))
    return _without_figure(context, record, results, limit) or _recorded(context, record, results)


def unmeasured(record: RoundRecord, problem: str | None) -> str:
    """Return the message about a round without the figure that the objective needs."""
    return f"spec.objective needs the metrics of round {record.round}: {problem}"


def _is_needed(context: Context, record: RoundRecord) -> bool:
    """Return whether a round must have a figure. It need not if the choice is about to begin anew."""
    job = context.job
    goes_on = job.has_pending_edit and record.round < job.next_spec.rounds
    return needs_figure(job.spec, record) and not (goes_on and edit_changes_figures(job.spec, job.next_spec))


def _without_figure(context: Context, record: RoundRecord, results: Sequence[Result], limit: datetime) -> Step | None:
    """Return the step that waits for the objective's figure, or fails the job; ``None`` if the record can be closed."""
    spec = context.spec
    result = results[-1 if clients_decide(spec) else 0]
    if not _is_needed(context, record) or result.is_final:
        return None
    problem: str | None = result.problem or "the evaluation has no metrics"
    if non_finite_metrics(problem):  # it was measured, and the watch for divergence takes over
        return None
    if result.metrics:
        problem = missing_objective(spec, _evaluated(context, record, results).metrics or {})
    if problem is None:
        return None
    policy = spec.round_policy
    last_limit = after(limit, (policy.max_attempts - 1) * spec.evaluation.deadline_seconds)
    has_given_up = policy.on_quorum_loss is OnQuorumLoss.FAIL and context.now >= last_limit
    is_first = context.status.rounds.committed == 0
    if result.is_late and not has_given_up and not (is_first and context.job.has_pending_edit):
        message = f"{unmeasured(record, problem)}; waiting for them"
        status = progressing(context, context.status, Reason.EVALUATION_FAILED, message, holds=False)
        return Step(status=status, actions=_actions(results), wake_at=last_limit if context.now < last_limit else None)
    # Without round 1 in its status, a failed job would take edits for corrections, which cannot discard that round.
    return None if is_first else failed(context, context.status, Reason.EVALUATION_FAILED, unmeasured(record, problem))


def _may_pass(reason: str | None) -> bool:
    """Return whether another attempt may succeed after a failure."""
    return reason in RAISED or reason not in PERMANENT


def _repeat(context: Context, record: RoundRecord, problem: str, *, is_masked: bool = False) -> Step | None:
    """Return the step that pauses, and then stores another attempt; ``None`` if none is left."""
    current = context.status.current_round
    assert current is not None
    repeats = current.reevaluation.repeats if current.reevaluation else 0
    if repeats + 1 >= context.spec.round_policy.max_attempts:
        return None
    waiting = pause_before_repeat(context, repeats, Reason.EVALUATION_FAILED, f"round {record.round}: {problem}")
    if is_pausing(waiting):
        return waiting
    current = current.model_copy(update={"reevaluation": Reevaluation(repeats=repeats + 1, started_at=context.now)})
    context = context.with_status(context.status.model_copy(update={"current_round": current}))
    if is_masked and (intent := sum_of(context.status, Purpose.EVALUATION, record.round)):
        context = context.with_status(next_attempt(context, intent).status)
    return Step(status=_evaluating(context, record.round, progress=[]))


def lacks_quorum(context: Context, record: RoundRecord, collected: Collected, absent: Collection[int]) -> bool:
    """Return whether the objective lacks more clients than a round may, or a party of a sealed sum."""
    spec = context.spec
    if not _is_needed(context, record) or not clients_decide(spec) or collected.has_roster:
        return False
    missing = max(expected_clients(spec, context.status, record) - len(collected.measured), len(absent))
    spare = 0 if collected.is_sealed else num_clients(spec) - min_reports(spec)
    return missing > spare or (bool(absent) and not collected.measured)


def _actions(results: Sequence[Result]) -> tuple[Action, ...]:
    return tuple(action for result in results for action in result.actions)


def _next_deadline(context: Context, limit: datetime) -> datetime | None:
    """Return the time limit, or after it the end of the extra time in which a secure sum may finish."""
    if context.now < limit:
        return limit
    extended = after(limit, FINISH_SECONDS)
    if is_secure(context.spec) and context.now < extended:
        return extended
    return None


def client_answers(context: Context, record: RoundRecord) -> Collected:
    """Return the progress of the clients in an evaluation without masks."""
    return Collector(context, Evaluation(), _inquiry(context, record)).collect(_expected(context, record))


def _inquiry(context: Context, record: RoundRecord) -> EvaluationInquiry:
    """Return the question of an evaluation, with the model that it is about."""
    return Inquiry(
        question=EvaluationSettings(batch_size=context.spec.training.batch_size),
        model=ModelReference(round=record.round, digest=record.digest),
    )


def _expected(context: Context, record: RoundRecord) -> frozenset[int]:
    """Return the clients that are to evaluate a round, also lost ones."""
    pods = context.pods
    if direction := context.seen.direction:
        return frozenset(direction.evaluators if direction.round == record.round else ())
    if EvaluationMode.CLIENTS not in evaluation_modes(context.spec):
        return frozenset()
    if has_on_demand_pods(context.spec):
        return frozenset(pods.wanted)
    # Clients without a pod are awaited if their update is in the model, or if they are missed. Others may never start.
    present = (pods.ready | {item.client for item in record.contributors}).intersection(pods.wanted)
    answered = last_answered(context.spec, context.status, record)
    if answered is None:
        starting = {index: pod for index, pod in pods.clients.items() if pod.relay is None and not pod.waiting}
        returning = (index for index, pod in starting.items() if pod.ordinal or pod.exit or context.status.edits)
        present = present.union(returning).intersection(pods.wanted)
    return frozenset(pods.wanted) if len(present) < max(min_clients(context.spec), answered or 0) else present


def _directed(context: Context, direction: Direction, record: RoundRecord, state: EvaluationInquiry) -> Step:
    """Ask the clients that the direction names, and record the metrics that it makes of their answers."""
    collector = Collector(context, Evaluation(recordable=partial(usable_metrics, context.spec)), state)
    collected = collector.collect(_expected(context, record))
    has_combined_metrics = direction.reported == record.round
    if not has_combined_metrics:
        return Step(status=_evaluating(context, record.round, progress=[]), actions=collected.calls)
    outcome = collector.update(collected)
    assert isinstance(outcome, Inquiry)  # only a secure sum needs further steps
    result = Result(**vars(outcome.result), sources=_sources(collected))
    finite = {name: value for name, value in direction.metrics.items() if abs(value) <= LARGEST_METRIC}
    non_finite = sorted(direction.metrics.keys() - finite.keys())
    problem = NON_FINITE_METRICS + ", ".join(non_finite) if non_finite else result.problem
    return _recorded(context, record, [replace(result, metrics=finite, problem=problem)])


def _time_limit(context: Context, record: RoundRecord) -> datetime:
    """Return the end of the evaluation. Time in which no program could ask or evaluate does not count."""
    pods = context.pods
    if needs_evaluator(context.job):
        pod_starts = [pods.evaluator.pod.since] if pods.evaluator and pods.evaluator.pod else []
    else:
        pod_starts = [pods.clients[index].since for index in pods.ready]
    current = context.status.current_round
    repeated_at = current.reevaluation.started_at if current and current.reevaluation else None
    began = last_progress(context, record.committed_at, repeated_at, min(pod_starts, default=None))
    if context.status.federation and context.status.federation.held_up_since:
        began = context.now
    return after(began, context.spec.evaluation.deadline_seconds)


def _by_evaluator(context: Context, record: RoundRecord, state: EvaluationInquiry, limit: datetime) -> Result | Step:
    """Return the evaluator's result, or the step that repeats its evaluation."""
    _, index = EVALUATOR
    collected = Collector(context, Evaluation(), state, role=PodRole.EVALUATOR).collect([index])
    evaluator = context.pods.evaluator
    if answer := collected.values.get(index):
        pooled = {"examples": answer.examples, "problem": answer.message, "sums": answer.sums}
        return Result(metrics=answer.metrics, sources=collected.values, **pooled)
    if failure := collected.failures.get(index):
        problem = f"{_EVALUATOR_FAILED}: {failure.reason}: {failure.message}"
        rows = [row for row in context.status.recent_rounds if row.metrics or row.evaluation_problem]
        is_known = bool(rows) and (rows[-1].evaluation_problem or "").startswith(_EVALUATOR_FAILED)
        is_worth_it = not is_known or (_is_needed(context, record) and not clients_decide(context.spec))
        repeating = _repeat(context, record, problem) if is_worth_it and _may_pass(failure.reason) else None
        return repeating or Result(problem=problem)
    pod = evaluator.pod if evaluator else None
    if evaluator and evaluator.is_lost and pod and pod.exit:
        return Result(problem=f"the evaluator is lost: {pod.exit.reason}: {pod.exit.message}")
    if context.now < limit:
        return Result(actions=collected.calls)
    problem = f"no evaluation within {context.spec.evaluation.deadline_seconds} s"
    if (not_ready := context.pods.not_ready.get(EVALUATOR)) and not_ready.reason:
        problem = f"{problem}; the evaluator: {not_ready.message}"
    return Result(problem=problem, actions=collected.calls, is_late=True)


def _by_clients(context: Context, record: RoundRecord, state: EvaluationInquiry, limit: datetime) -> Result | Step:
    """Return the clients' result, or the step that stores another attempt or the next stage of their secure sum."""
    spec = context.spec
    pods = context.pods
    algorithm = Evaluation(
        takes_mean=takes_mean(spec.strategy),
        weight_limit=partial(weight_limit, spec.strategy),
        recordable=partial(usable_metrics, spec),
    )
    collector = Collector(context, algorithm, state)
    if step := collector.intend():
        return step
    expected = _expected(context, record)
    collected = collector.collect(expected - pods.lost)
    answered = collected.answered
    # Do not wait for sites that have left, if enough clients remain and no sealed secure sum has fixed who takes part.
    departed = (expected & departed_members(context)) - answered
    remaining = len((expected - pods.lost - departed) | answered)
    may_skip = remaining >= min_reports(spec) and not collected.is_sealed
    skipped = departed if may_skip else frozenset()
    pending = set(collected.pending) - skipped - skipped_clients(context)
    # Clients that take turns at getting a pod have a time limit for each turn, in place of the common one.
    has_time = has_on_demand_pods(spec) or context.now < limit
    if pending and has_time:
        progress = f"{len(answered)} of {len(answered) + len(pending)} clients have evaluated it"
        if departed - skipped:
            parts = [progress, missing_clients(context), quorum_remedy(context.job, remaining)]
            progress = "; ".join(filter(None, parts))
        return Result(actions=collected.calls, progress=progress)

    absent = ((expected - pods.lost) | skipped) - answered
    if obstacle := _missing_answers(context, record, collected, absent, is_masked=state.is_masked):
        return obstacle
    outcome = collector.update(collected, absent=sorted(absent))
    if isinstance(outcome, Refused):
        problem = f"no masked sum of the metrics: {described(context, outcome)}"
        is_too_small = outcome.reason is Reason.QUORUM_LOST
        has_come_late = absent & pods.ready if collected.has_roster else frozenset()
        may_pass = has_come_late or (_may_pass(outcome.reason) and not is_too_small)
        if may_pass and (repeating := _repeat(context, record, problem, is_masked=True)):
            return repeating
        lacks_layers = is_too_small and bool(spec.model.exclude) and not absent  # too few have trained so far
        is_final = outcome.reason is Reason.SEAL_BROKEN or lacks_layers
        return Result(problem=problem, actions=collected.calls, is_late=bool(absent - has_come_late), is_final=is_final)
    if isinstance(outcome, Step):
        changes_status = outcome.status is not context.status
        if changes_status:
            return outcome
        if context.now >= after(limit, FINISH_SECONDS):
            return Result(problem="the masked sum of the metrics has not ended", actions=outcome.actions, is_late=True)
        return Result(actions=outcome.actions)
    result = Result(**vars(outcome.result), sources=_sources(collected))
    if result.metrics or non_finite_metrics(result.problem):
        return result
    problem = f"no client evaluated it: {result.problem or 'no client has held-out examples'}"
    return Result(problem=problem, actions=collected.calls)


def _missing_answers(
    context: Context, record: RoundRecord, collected: Collected, absent: Collection[int], *, is_masked: bool
) -> Result | Step | None:
    """Repeat what has failed, or refuse too few answers. Both precede a secure sum, which can be read only once."""
    failures = sorted(collected.failures.items())
    problems = [f"client {index}: {answer.reason}: {answer.message}" for index, answer in failures]
    problems += [f"client {index} did not answer in time" for index in sorted(absent)]
    problem = shortened(problems, MAX_PROBLEMS, "; ") or missing_clients(context) or "clients have no held-out examples"
    is_short = lacks_quorum(context, record, collected, absent)
    # A client that never can evaluate must not delay each round.
    answered = last_answered(context.spec, context.status, record)
    is_new = answered is None or len(collected.measured) < answered
    may_pass = not collected.has_roster and any(_may_pass(answer.reason) for _, answer in failures)
    if may_pass and (is_new or is_short) and (repeating := _repeat(context, record, problem, is_masked=is_masked)):
        return repeating
    return Result(problem=problem, actions=collected.calls, is_late=bool(absent)) if is_short else None


def _sources(collected: Collected) -> dict[int, EvaluationView | None]:
    return {client: collected.values.get(client) for client in sorted(collected.measured)}


def _evaluating(context: Context, number: int, progress: Sequence[str]) -> FederatedJobStatus:
    """Return the status of a round that waits for its evaluation, with any problem of the evaluator's pod."""
    status = context.status
    if status.current_round is not None:
        current = status.current_round.model_copy(update={"state": IntentState.EVALUATING})
        status = status.model_copy(update={"current_round": current})
    reason = Reason.EVALUATING
    if context.view(number + 1) is not None:
        progress = [*progress, f"round {number + 1} has begun"]
    message = "; ".join([f"round {number} is committed and being evaluated", *progress])
    not_ready = context.pods.not_ready.get(EVALUATOR)
    if not_ready and not_ready.reason:
        explains_delay = not_ready.is_actionable or not_ready.reason is Reason.WAITING_FOR_CONTAINER
        if explains_delay:
            reason = not_ready.reason
            message = f"round {number} is committed; its evaluator: {not_ready.message}"
    return progressing(context, status, reason, message)


def _evaluated(context: Context, record: RoundRecord, results: Sequence[Result]) -> RoundRecord:
    """Return the record with its metrics. Those of a second mode have a prefix."""
    first, *others = results
    metrics = dict(first.metrics or {})
    for result in others:
        metrics |= {f"{CLIENTS_PREFIX}{name}": value for name, value in (result.metrics or {}).items()}
    metrics = usable_metrics(context.spec, metrics)
    problem = next((result.problem[:MAX_MESSAGE] for result in results if result.problem), None)
    basis = _basis(context.spec, results, figure_name(context.spec, metrics))
    return record.model_copy(update={"metrics": metrics, "evaluation_problem": problem, "basis": basis})


def _basis(spec: FederatedJobSpec, results: Sequence[Result], name: str | None) -> Basis | None:
    """Return what the figure with this name rests on; ``None`` if the model was not measured."""
    result = results[-1 if clients_decide(spec) else 0]
    if result.metrics is None:
        return None
    sources = result.sources
    own_name = (name or "").removeprefix(CLIENTS_PREFIX)
    if own_name in result.spread and result.sums is None:  # a mean lacks the clients at which it is not finite
        sources = {index: view for index, view in sources.items() if view and own_name in view.metrics}
    count = len(sources if result is results[-1] else results[-1].sources)
    return Basis(
        metric=name,
        mode=spec.objective.mode if spec.objective else None,
        clients=count if EvaluationMode.CLIENTS in evaluation_modes(spec) else 0,
        digest=digest_of("basis", [(index, view and view.provenance) for index, view in sources.items()]),
    )


def _recorded(context: Context, record: RoundRecord, results: Sequence[Result]) -> Step:
    """Return the step that sends the metrics to the aggregator."""
    evaluated = _evaluated(context, record, results)
    first = results[0]
    evaluation = EvaluationReport(
        job_uid=context.job.training_uid,
        term=context.status.term,
        digest=record.digest,
        metrics=evaluated.metrics or {},
        examples=first.examples,
        best=is_best(context.spec, context.status, evaluated),
        basis=evaluated.basis,
        problem=evaluated.evaluation_problem,
        clients=tuple(item for result in results for item in result.clients),
        spread=dict(next((result.spread for result in results if result.spread), {})),
        sums=first.sums if context.status.survey else None,
    )
    action = RecordEvaluation(pod=context.leader, round=record.round, evaluation=evaluation)
    return Step(status=context.status, actions=(action,))
