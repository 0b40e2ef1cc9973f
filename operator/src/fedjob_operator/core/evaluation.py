"""Evaluate a committed round, by an evaluator or by the clients."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from math import fsum, sqrt
from statistics import median
from typing import Final

from fedjob_operator.api.resolve import evaluation_modes, is_secure, min_reports, takes_mean, weight_limit
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_operator.api.status import (
    FederatedJobStatus,
)
from fedjob_operator.api.types import EvaluationMode, IntentState
from fedjob_operator.core._doubts import uncounted_clients
from fedjob_operator.core.actions import Action, Evaluate, RecordEvaluation
from fedjob_operator.core.clients import needs_evaluator
from fedjob_operator.core.conditions import departed_members, missing_clients, progressing, quorum_remedy
from fedjob_operator.core.context import Context, Step
from fedjob_operator.core.csv_columns import with_columns
from fedjob_operator.core.hosts import evaluations
from fedjob_operator.core.inventory import EVALUATOR
from fedjob_operator.core.observed import MAX_MESSAGE, Direction, PodView, after
from fedjob_operator.core.secure_sums import FINISH_SECONDS, Refused
from fedjob_operator.core.secure_totals import described, inputs, total
from fedjob_operator.core.stopping import improves, usable_metrics
from fedjob_protocol.aggregator_api import (
    MAX_CLIENT_EVALUATIONS,
    MAX_EXAMPLES,
    ClientEvaluation,
    EvaluationReport,
    ModelReference,
    RoundRecord,
    Spread,
)
from fedjob_protocol.client_api import (
    NON_FINITE_METRICS,
    EvaluateTask,
    EvaluationState,
    EvaluationView,
    non_finite_metrics,
)
from fedjob_protocol.errors import shortened
from fedjob_protocol.metric_names import foremost
from fedjob_protocol.privacy.metric_sums import metric_layout, metric_totals
from fedjob_protocol.privacy.party_api import SecureEvaluateTask
from fedjob_protocol.privacy.secure_api import Purpose
from fedjob_protocol.reasons import Reason
from fedjob_protocol.routes import model_path
from fedjob_protocol.scores import NAMES, pooled_metrics
from fedjob_protocol.sums import added

CLIENTS_PREFIX: Final = "clients/"
"""Prefix of the clients' metrics in a job that also has an evaluator."""
MAX_PROBLEMS: Final = 3
"""Maximum number of clients whose problem is in a message."""
LARGEST_METRIC: Final = 1e100
"""Largest value of a client's metric. A larger one would make the combined metric infinite."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """Result of one evaluation mode."""

    metrics: Mapping[str, float] | None = None
    """``None`` if there are none, or none yet."""
    examples: int | None = None
    problem: str | None = None
    """Reason for missing metrics."""
    actions: tuple[Action, ...] = ()
    """Calls that are still needed."""
    progress: str = ""
    clients: tuple[ClientEvaluation, ...] = ()
    spread: Mapping[str, Spread] = field(default_factory=dict)
    sums: dict[str, int] | None = None


def evaluate(context: Context, record: RoundRecord) -> Step:
    """Collect the metrics of a round and record them; after the time limit without them, unless ``stop`` needs them."""
    task = EvaluateTask(
        job_uid=context.job.training_uid,
        base=ModelReference(round=record.round, digest=record.digest),
        model_url=(context.leader.url or "") + model_path(record.round),
        max_model_bytes=context.spec.model.max_bytes,
        batch_size=context.spec.training.batch_size,
    )
    if direction := context.seen.direction:
        return _directed(context, direction, record, task)
    limit = _time_limit(context, record)
    by_clients = EvaluationMode.CLIENTS in evaluation_modes(context.spec)
    results = [_by_evaluator(context, task, limit)] if needs_evaluator(context.job) or not by_clients else []
    if by_clients and is_secure(context.spec):
        secure = _by_parties(context, record, task, limit)
        if isinstance(secure, Step):
            return secure.acting(*(action for result in results for action in result.actions))
        results.append(secure)
    elif by_clients:
        results.append(_by_clients(context, record, task, limit))
    problem = next((result.problem for result in results if result.metrics is None and result.problem), None)
    is_pending = any(result.metrics is None and result.problem is None for result in results)
    if not is_pending and (problem is None or context.spec.stop is None):
        return _recorded(context, record, results)
    if is_pending:
        status = _evaluating(context, record.round, [result.progress for result in results if result.progress])
    else:
        message = f"round {record.round}: {problem}; `stop` needs its metrics"
        status = progressing(context, context.status, Reason.EVALUATION_FAILED, message, holds=False)
    actions = tuple(action for result in results for action in result.actions)
    moments = (limit, after(limit, FINISH_SECONDS)) if is_secure(context.spec) else (limit,)
    return Step(status=status, actions=actions, wake_at=next((at for at in moments if context.now < at), None))


def _directed(context: Context, direction: Direction, record: RoundRecord, task: EvaluateTask) -> Step:
    """Ask the clients that the direction names, and record the metrics that it makes of their answers."""
    views = context.seen.client_evaluations.items()
    done = {
        index: view for index, view in views if view.base == task.base and view.state is not EvaluationState.RUNNING
    }
    if direction.reported != record.round:
        asked = direction.evaluators if direction.round == record.round else ()
        actions = evaluations(context, (index for index in asked if index not in done), task)
        return Step(status=_evaluating(context, record.round, []), actions=actions)
    result = combined([_answer(context.spec, index, view) for index, view in done.items()])
    finite = {name: value for name, value in direction.metrics.items() if abs(value) <= LARGEST_METRIC}
    others = sorted(direction.metrics.keys() - finite.keys())
    problem = NON_FINITE_METRICS + ", ".join(others) if others else result.problem
    return _recorded(context, record, [replace(result, metrics=finite, problem=problem)])


def _time_limit(context: Context, record: RoundRecord) -> datetime:
    """Return the end of the evaluation. Time in which no program could evaluate does not count."""
    pods = context.pods
    if needs_evaluator(context.job):
        ready = [pods.evaluator.pod.since] if pods.evaluator and pods.evaluator.pod else []
    else:
        ready = [pods.clients[index].since for index in pods.ready]
    began = max(record.committed_at, min(ready, default=record.committed_at))
    return after(began, context.spec.evaluation.deadline_seconds)


def _by_evaluator(context: Context, task: EvaluateTask, limit: datetime) -> Result:
    answer, evaluator = context.seen.evaluation, context.pods.evaluator
    if answer and answer.base == task.base and answer.state is EvaluationState.DONE:
        return Result(metrics=answer.metrics, examples=answer.examples, problem=answer.message, sums=answer.sums)
    if answer and answer.base == task.base and answer.state is EvaluationState.FAILED:
        # It is not repeated until another evaluator takes over.
        return Result(problem=f"evaluation failed: {answer.reason}: {answer.message}")
    problem, pod = None, evaluator.pod if evaluator else None
    if evaluator and evaluator.is_lost and pod and pod.exit:
        problem = f"the evaluator is lost: {pod.exit.reason}: {pod.exit.message}"
    elif context.now >= limit:
        problem = f"no evaluation within {context.spec.evaluation.deadline_seconds} s"
        if (found := context.pods.not_ready.get(EVALUATOR)) and found.reason:
            problem = f"{problem}; the evaluator: {found.message}"
    is_ready = evaluator is not None and evaluator.is_ready
    actions = (Evaluate(pod=pod, task=with_columns(context, pod, task)),) if pod and is_ready else ()
    return Result(problem=problem, actions=actions)


def _by_clients(context: Context, record: RoundRecord, task: EvaluateTask, limit: datetime) -> Result:
    pods = context.pods
    views = {index: view for index, view in context.seen.client_evaluations.items() if view.base == task.base}
    answers = [
        _answer(context.spec, index, view) for index, view in views.items() if view.state is not EvaluationState.RUNNING
    ]
    # Clients without a pod are awaited only if their update is in the model: one may never start.
    expected = (pods.ready | {item.client for item in record.contributors}).intersection(pods.wanted)
    answered = {item.client for item in answers}
    departed = (expected & departed_members(context)) - answered
    remaining = len((expected - pods.lost - departed) | answered)
    skipped = departed if remaining >= min_reports(context.spec) else frozenset()
    pending = sorted(expected - pods.lost - skipped - answered)
    actions = evaluations(context, pending, task)
    if pending and context.now < limit:
        progress = f"{len(answers)} of {len(answers) + len(pending)} clients have evaluated it"
        if departed - skipped:
            parts = [progress, missing_clients(context), quorum_remedy(context.job, remaining)]
            progress = "; ".join(filter(None, parts))
        return Result(actions=actions, progress=progress)
    result = combined(
        _limited(context.spec, answers), sorted({*pending, *skipped}), takes_mean=takes_mean(context.spec.strategy)
    )
    if result.metrics or non_finite_metrics(result.problem):
        return _pooled(context.spec, result, [view for view in views.values() if view.state is EvaluationState.DONE])
    return Result(
        problem=f"no client evaluated it: {result.problem or 'no client has held-out examples'}", actions=actions
    )


def _by_parties(context: Context, record: RoundRecord, task: EvaluateTask, limit: datetime) -> Result | Step:
    """Return the clients' result from a secure sum, or the step that writes its next intent."""

    def asked(pod: PodView, clients: tuple[int, ...], attempt: int) -> SecureEvaluateTask:
        return with_columns(context, pod, SecureEvaluateTask(**dict(task), clients=clients, attempt=attempt))

    pods = context.pods
    expected = (pods.ready | {item.client for item in record.contributors}).intersection(pods.wanted) - pods.lost
    found = inputs(context, Purpose.EVALUATION, record.round, expected, asked)
    if isinstance(found, Step):
        return found
    if found.pending and context.now < limit:
        return Result(actions=found.calls, progress=f"{len(found.pending)} clients have not evaluated it yet")
    outcome = total(context, found, metric_layout(found.roster))
    if isinstance(outcome, Refused):
        return Result(problem=f"no secure sum of the metrics: {described(context, outcome)}", actions=found.calls)
    if isinstance(outcome, Step):
        problem = "the secure sum of the metrics has not ended" if context.now >= after(limit, FINISH_SECONDS) else None
        return Result(problem=problem, actions=outcome.actions) if outcome.status is context.status else outcome
    metrics, sums, lost = metric_totals(outcome)
    problem = NON_FINITE_METRICS + ", ".join(lost) if lost else None
    problem = problem or shortened([described(context, each) for each in found.refusals], MAX_PROBLEMS, "; ") or None
    examples = sum(count for ready in found.roster for count in ready.examples.values())
    clients = uncounted_clients(context.job, found.roster)
    return Result(metrics=metrics, examples=examples, problem=problem, clients=clients, sums=sums)


def _pooled(spec: FederatedJobSpec, result: Result, views: Sequence[EvaluationView]) -> Result:
    """Replace means over the clients by metrics over all their examples, if every client has sent its sums."""
    vectors = [view.sums for view in views if view.sums and view.sums.keys() <= NAMES]
    if not vectors or len(vectors) < len(views) or not takes_mean(spec.strategy):
        return result
    sums = added(vectors)
    if any(total.bit_length() > 255 for total in sums.values()):
        return result
    return replace(result, metrics={**(result.metrics or {}), **pooled_metrics(sums)}, sums=sums)


def _answer(spec: FederatedJobSpec, index: int, view: EvaluationView) -> ClientEvaluation:
    """Return a client's answer without the names and numbers that a record cannot hold."""
    failed = view.state is EvaluationState.FAILED
    problem = f"{view.reason}: {view.message}" if failed else view.message
    finite = {name: value for name, value in view.metrics.items() if abs(value) <= LARGEST_METRIC}  # also not NaN
    return ClientEvaluation(
        client=index,
        examples=view.examples if view.examples is not None and 0 <= view.examples <= MAX_EXAMPLES else None,
        metrics={} if failed else usable_metrics(spec, finite),
        problem=problem[:MAX_MESSAGE] if problem else None,
    )


def _limited(spec: FederatedJobSpec, answers: Sequence[ClientEvaluation]) -> list[ClientEvaluation]:
    """Limit the weights by the numbers of held-out examples, like those of updates."""
    limit = weight_limit(spec.strategy, [item.examples for item in answers if item.examples])
    return [
        item.model_copy(update={"weight": limit}) if limit and (item.examples or 0) > limit else item
        for item in answers
    ]


def combined(answers: Sequence[ClientEvaluation], pending: Sequence[int] = (), *, takes_mean: bool = True) -> Result:
    """Combine the clients' answers. The sums are exact, so the order does not matter.

    Args:
        answers: The answers. A client that does not report its number of examples counts as one example.
        pending: Clients that did not answer.
        takes_mean: Return means weighted by examples; otherwise, for strategies that do not trust their clients,
            medians in which every client counts the same.
    """
    answers = sorted(answers, key=lambda item: item.client)
    names = sorted({name for item in answers for name in item.metrics})
    measured = {name: [item for item in answers if name in item.metrics] for name in foremost(names)}
    spread = {name: _spread(items, name) for name, items in measured.items()}
    means = {name: item.mean for name, item in spread.items()}
    medians = {name: median(item.metrics[name] for item in items) for name, items in measured.items()}
    return Result(
        metrics=means if takes_mean else medians,
        examples=sum(item.examples or 0 for item in answers),
        problem=_answers_problem(answers, pending, names),
        clients=tuple(answers[:MAX_CLIENT_EVALUATIONS]),
        spread=spread,
    )


def _spread(items: Sequence[ClientEvaluation], name: str) -> Spread:
    """Return the spread of a metric over the clients; `LARGEST_METRIC` keeps it finite."""
    weights = [item.weight or (1 if item.examples is None else item.examples) for item in items]
    weights = weights if any(weights) else [1] * len(items)
    values, total = [item.metrics[name] for item in items], sum(weights)
    mean = fsum(value * (weight / total) for value, weight in zip(values, weights, strict=True))
    variance = fsum((value - mean) ** 2 * (weight / total) for value, weight in zip(values, weights, strict=True))
    return Spread(clients=len(items), mean=mean, deviation=sqrt(variance), lowest=min(values), highest=max(values))


def _answers_problem(answers: Sequence[ClientEvaluation], pending: Sequence[int], names: Sequence[str]) -> str | None:
    """Return the metrics that are finite at no client, else the clients without metrics."""
    if nowhere := {name for item in answers for name in non_finite_metrics(item.problem)} - set(names):
        return NON_FINITE_METRICS + ", ".join(sorted(nowhere))
    problems = [f"client {item.client}: {item.problem}" for item in answers if item.problem and not item.metrics]
    problems += [f"client {index} did not answer in time" for index in pending]
    return shortened(problems, MAX_PROBLEMS, "; ") or None


def _evaluating(context: Context, number: int, progress: Sequence[str]) -> FederatedJobStatus:
    status = context.status
    if status.current_round is not None:
        current = status.current_round.model_copy(update={"state": IntentState.EVALUATING})
        status = status.model_copy(update={"current_round": current})
    reason, message = Reason.EVALUATING, "; ".join([f"round {number} is committed and being evaluated", *progress])
    found = context.pods.not_ready.get(EVALUATOR)
    if found and found.reason and (found.is_actionable or found.reason is Reason.WAITING_FOR_CONTAINER):
        reason, message = found.reason, f"round {number} is committed; its evaluator: {found.message}"
    return progressing(context, status, reason, message)


def _recorded(context: Context, record: RoundRecord, results: Sequence[Result]) -> Step:
    """Return the step that sends the metrics to the aggregator. Those of a second mode have a prefix."""
    first, *others = results
    metrics = dict(first.metrics or {})
    for result in others:
        metrics |= {f"{CLIENTS_PREFIX}{name}": value for name, value in (result.metrics or {}).items()}
    metrics = usable_metrics(context.spec, metrics)
    problem = next((result.problem for result in results if result.problem), None)
    spread = next((result.spread for result in results if result.spread), {})
    evaluation = EvaluationReport(
        job_uid=context.job.training_uid,
        term=context.status.term,
        digest=record.digest,
        metrics=metrics,
        examples=first.examples,
        best=improves(context.spec, metrics, context.status.best),
        problem=problem[:MAX_MESSAGE] if problem else None,
        clients=tuple(item for result in results for item in result.clients),
        spread=dict(spread),
        sums=first.sums if context.status.survey else None,
    )
    action = RecordEvaluation(pod=context.leader, round=record.round, evaluation=evaluation)
    return Step(status=context.status, actions=(action,))
