"""Evaluate a committed round, by an evaluator or by the clients, adopt it, and judge its metrics.

A loss that is not finite, or is over ten times the lowest one in three evaluated rounds in a row, is a divergence. The
next round then has the best model as its base, and the learning rate is halved from there on. After a second divergence
the job fails.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from math import fsum, sqrt
from statistics import median
from typing import Final

from fedjob_operator.api.resolve import evaluation_modes, is_newton, min_reports, takes_mean, weight_limit
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_operator.api.status import (
    MAX_CONTRIBUTORS,
    MAX_JUDGEMENTS,
    MAX_RECENT_ROUNDS,
    BestModel,
    CommittedModel,
    Divergence,
    FederatedJobStatus,
    JudgedClient,
    Metric,
    RecentRound,
    Recovery,
)
from fedjob_operator.api.types import EvaluationMode, IntentState, ObjectiveMode
from fedjob_operator.core.actions import Evaluate, RecordEvaluation
from fedjob_operator.core.caveats import non_finite_loss, with_warnings
from fedjob_operator.core.conditions import departed_members, missing_clients, progressing, quorum_remedy
from fedjob_operator.core.context import EVALUATOR, Context, Step, is_due, needs_evaluator
from fedjob_operator.core.csv_columns import with_columns
from fedjob_operator.core.observed import MAX_MESSAGE, Direction, after
from fedjob_protocol.aggregator_api import (
    MAX_CLIENT_EVALUATIONS,
    MAX_EXAMPLES,
    ClientEvaluation,
    EvaluationReport,
    Judgement,
    ModelReference,
    RoundRecord,
    Spread,
    checkpoint_name,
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
from fedjob_protocol.reasons import Reason
from fedjob_protocol.routes import model_path
from fedjob_protocol.scores import NAMES, pooled_metrics
from fedjob_protocol.sums import added
from fedjob_protocol.wire import MAX_METRIC_NAME, MAX_SAFE_INTEGER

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
    actions: tuple[Evaluate, ...] = ()
    """Calls that are still needed."""
    progress: str = ""
    clients: tuple[ClientEvaluation, ...] = ()
    spread: Mapping[str, Spread] = field(default_factory=dict)
    sums: dict[str, int] | None = None


def evaluate(context: Context, record: RoundRecord) -> Step:
    """Collect the metrics of a round and record them; after the time limit without them, unless ``stop`` needs them."""
    task = EvaluateTask(
        job_uid=context.job.metadata.uid,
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
    results += [_by_clients(context, record, task, limit)] if by_clients else []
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
    return Step(status=status, actions=actions, wake_at=limit if context.now < limit else None)


def _directed(context: Context, direction: Direction, record: RoundRecord, task: EvaluateTask) -> Step:
    """Ask the clients that the direction names, and record the metrics that it makes of their answers."""
    views = context.seen.client_evaluations.items()
    done = {
        index: view for index, view in views if view.base == task.base and view.state is not EvaluationState.RUNNING
    }
    if direction.reported != record.round:
        asked = direction.evaluators if direction.round == record.round else ()
        pending = [context.pods.clients[index] for index in asked if index not in done and index in context.pods.ready]
        actions = tuple(Evaluate(pod=pod, task=task) for pod in pending)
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
    ready = (pods.clients[index] for index in pending if index in pods.ready)
    actions = tuple(Evaluate(pod=pod, task=with_columns(context, pod, task)) for pod in ready)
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
    if found and found.reason and found.is_actionable:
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
        job_uid=context.job.metadata.uid,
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


# The adopted round

MAX_NAMES: Final = 10
"""Maximum number of metrics in a message."""
MAX_NUMBERS: Final = 4
"""Maximum number of values of a judgement in the status."""


def adopted(context: Context, record: RoundRecord) -> FederatedJobStatus:
    """Return the status with a committed and evaluated round, and without a current one."""
    status, spec = context.status, context.spec
    metrics = usable_metrics(spec, record.metrics or {})
    problem = record.evaluation_problem or missing_objective(spec, record)
    row = _row(record, metrics).model_copy(
        update={"evaluation_problem": problem, "not_finite": non_finite_loss(spec, record)}
    )
    update: dict[str, object] = {
        "rounds": status.rounds.model_copy(update={"committed": record.round}),
        "model": CommittedModel(round=record.round, digest=record.digest, path=checkpoint_name(record.round)),
        "recent_rounds": (*status.recent_rounds, row)[-MAX_RECENT_ROUNDS:],
        "current_round": None,
        "failed_attempts": 0,
        "warnings": with_warnings(context.job, status.warnings or (), record) or None,
    }
    if is_due(spec, record.round):
        update["divergence"] = watched(spec, status.divergence, metrics, record.evaluation_problem)
    if metrics:
        update["metrics"] = row.metrics
        if spec.objective and spec.objective.metric in metrics:
            model = BestModel(round=record.round, value=metrics[spec.objective.metric], digest=record.digest)
            if improves(spec, metrics, status.best):
                update["best"] = model
            if spec.stop and improves(spec, metrics, status.last_improvement, min_delta=spec.stop.min_delta):
                update["last_improvement"] = model
    return status.model_copy(update=update)


def _row(record: RoundRecord, metrics: Mapping[str, float]) -> RecentRound:
    return RecentRound(
        number=record.round,
        digest=record.digest,
        attempt=record.attempt,
        resample=record.resample,
        reported=len(record.contributors),
        contributors=tuple(sorted(item.client for item in record.contributors))[:MAX_CONTRIBUTORS],
        refused=len(record.refused),
        failed=len(record.failed),
        judged=len({judgement.client for judgement in record.judgements}),
        judgements=tuple(map(_judged, record.judgements[:MAX_JUDGEMENTS])),
        examples=min(record.examples, MAX_SAFE_INTEGER),
        committed_at=record.committed_at,
        duration_seconds=record.duration_seconds,
        metrics=tuple(Metric(name=name, value=value) for name, value in sorted(metrics.items())),
    )


def _judged(judgement: Judgement) -> JudgedClient:
    numbers = [f"{name[:40]} {value:.4g}" for name, value in judgement.evidence.items()]
    evidence = ", ".join(numbers[:MAX_NUMBERS])
    return JudgedClient(client=judgement.client, verdict=judgement.verdict[:40], evidence=evidence)


def missing_objective(spec: FederatedJobSpec, record: RoundRecord) -> str | None:
    """Return a message if a complete evaluation lacks the objective's metric."""
    wanted = spec.objective.metric if spec.objective else None
    if record.evaluation_problem or not record.metrics or wanted is None or wanted in record.metrics:
        return None
    names = sorted(record.metrics)
    return f"spec.objective.metric is {wanted!r}, but the metrics are {shortened(names, MAX_NAMES)}"


# The objective

DIVERGENCE_FACTOR: Final = 10.0
"""A loss over this many times the lowest one is too high."""
DIVERGENCE_ROUNDS: Final = 3
"""Number of models in a row with too high a loss that make a divergence."""
LEAST_LOSS: Final = 1e-6
"""Floor for the comparison: ten times a negligible loss is not a divergence."""
DEFAULT_LOSS: Final = "loss"


def improves(
    spec: FederatedJobSpec, metrics: Mapping[str, float], best: BestModel | None, *, min_delta: float = 0.0
) -> bool:
    """Return whether metrics are better than those of the best model by more than a value; false if none decides."""
    if spec.objective is None or spec.objective.metric not in metrics:
        return False
    value = metrics[spec.objective.metric]
    if best is None or is_newton(spec):  # only its last model is the estimate
        return True
    gain = value - best.value if spec.objective.mode is ObjectiveMode.MAX else best.value - value
    return gain > min_delta


def usable_metrics(spec: FederatedJobSpec, metrics: Mapping[str, float]) -> dict[str, float]:
    """Return the metrics that fit into a status, by number and length of their names; the objective's comes first."""
    wanted = spec.objective.metric if spec.objective else None
    names = sorted(metrics, key=lambda name: (name != wanted, name))
    usable = [name for name in names if 1 <= len(name) <= MAX_METRIC_NAME]
    return {name: metrics[name] for name in foremost(usable, wanted)}


def completion(
    spec: FederatedJobSpec, status: FederatedJobStatus, direction: Direction | None = None
) -> tuple[Reason, str] | None:
    """Return why the job is complete, judging by committed and evaluated rounds; ``None`` if it is not."""
    if early := _stops_early(spec, status):
        return early
    if status.rounds.committed >= spec.rounds:
        return Reason.ROUNDS_COMPLETED, f"all {spec.rounds} rounds are committed"
    if direction and direction.has_ended:
        return Reason.ROUNDS_COMPLETED, f"the strategy ended after {status.rounds.committed} of {spec.rounds} rounds"
    return None


def _stops_early(spec: FederatedJobSpec, status: FederatedJobStatus) -> tuple[Reason, str] | None:
    stop, objective = spec.stop, spec.objective
    if stop is None or objective is None:
        return None
    reached = {metric.name: metric.value for metric in status.metrics}.get(objective.metric)
    if stop.target is not None and reached is not None:
        ahead = reached - stop.target if objective.mode is ObjectiveMode.MAX else stop.target - reached
        if ahead >= 0:
            return Reason.TARGET_REACHED, f"{objective.metric} {reached:.6g} reached the target {stop.target:g}"
    last = status.last_improvement
    waited = status.rounds.committed - last.round if last else 0
    if last and stop.patience_rounds is not None and waited >= stop.patience_rounds:
        return Reason.NO_IMPROVEMENT, (
            f"{objective.metric} has not improved on {last.value:.6g} of round {last.round} for {waited} rounds"
        )
    return None


def _loss_name(spec: FederatedJobSpec) -> str | None:
    """Return the metric that is watched for divergence: the objective's if less is better, else ``loss``."""
    if spec.objective is None or is_newton(spec):
        return None
    return spec.objective.metric if spec.objective.mode is ObjectiveMode.MIN else DEFAULT_LOSS


def watched(
    spec: FederatedJobSpec, before: Divergence | None, metrics: Mapping[str, float], problem: str | None
) -> Divergence | None:
    """Return the state of divergence after a further evaluated model, given its finite metrics and its problem."""
    name, known = _loss_name(spec), before or Divergence()
    if name is None:
        return before
    if name in metrics:
        lowest = known.lowest_loss
        too_high = lowest is not None and metrics[name] > DIVERGENCE_FACTOR * max(lowest, LEAST_LOSS)
        update = {
            "rounds": known.rounds + 1 if too_high else 0,
            "lowest_loss": metrics[name] if lowest is None else min(lowest, metrics[name]),
        }
        return known.model_copy(update=update)
    return known.model_copy(update={"rounds": DIVERGENCE_ROUNDS}) if name in non_finite_metrics(problem) else before


def diverges(status: FederatedJobStatus) -> bool:
    """Return whether the training diverged and has not recovered yet."""
    return status.divergence is not None and status.divergence.rounds >= DIVERGENCE_ROUNDS


def recovered(status: FederatedJobStatus, *, number: int, newest: bool = False) -> FederatedJobStatus | None:
    """Return the status in which a round begins from the best model; ``None`` if the job has recovered once already.

    Args:
        status: The status.
        number: The round.
        newest: Fall back to the newest model if none is the best, as the updates diverged and not a model.
    """
    known, best = status.divergence or Divergence(), status.best
    base = best or (status.model if newest else None)
    if known.recovery is not None or base is None:
        return None
    recovery = Recovery(round=number, base=CommittedModel(round=base.round, digest=base.digest))
    return status.model_copy(update={"divergence": known.model_copy(update={"rounds": 0, "recovery": recovery})})


def describe_divergence(spec: FederatedJobSpec, status: FederatedJobStatus) -> str:
    """Return a message about the divergence."""
    name = _loss_name(spec) or DEFAULT_LOSS
    lowest = status.divergence.lowest_loss if status.divergence else None
    last = {metric.name: metric.value for metric in status.metrics}.get(name)
    best = f"; the best model is that of round {status.best.round}" if status.best else ""
    if last is None or lowest is None:
        return f"{name} is not finite{best}"
    limit = f"{DIVERGENCE_FACTOR:g} times the lowest ({lowest:.6g})"
    return f"{name} was over {limit} for {DIVERGENCE_ROUNDS} rounds, {last:.6g} now{best}"
