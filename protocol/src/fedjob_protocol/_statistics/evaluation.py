"""The evaluation of a committed model: sites measure it on their held-out examples, and the operator pools the metrics.

Pooled metrics are means, weighted by examples. A mean of the sites' AUCs is not the AUC of all examples, so built-in
trainers also send the sums behind their metrics; if all sites do, metrics from these sums replace the means. Under
secure aggregation the answers are masked, and the operator sees only totals. Each party then first announces the names
of its custom metrics. The roster lists these announcements.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from math import fsum, sqrt
from statistics import median
from typing import Any, Final, TypeAlias

from pydantic import Field
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.metric_names import foremost
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluationView, non_finite_metrics
from fedjob_protocol._numerics.scores import NAMES, pooled_metrics
from fedjob_protocol._numerics.sums import added
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.interface import EXAMPLES, Inquiry, Statistic, StatisticSite
from fedjob_protocol._statistics.metric_sums import metric_figures, metric_layout, metric_totals, own_names
from fedjob_protocol.aggregator_api import MAX_CLIENT_EVALUATIONS, MAX_EXAMPLES, ClientEvaluation, Spread
from fedjob_protocol.algorithms import Channel, Each, Sum, Totals, Traits
from fedjob_protocol.wire import MAX_MESSAGE, MAX_METRICS, Message

MAX_PROBLEMS: Final = 3
"""Maximum number of clients whose problem is in a message."""
MAX_NOTABLE: Final = 100
"""Places in a record for clients that cause a warning, if there are more clients than places."""
LARGEST_METRIC: Final = 1e100
"""Largest value of a client's metric. A larger one would make the combined metric infinite."""
UNCOUNTED: Final = "fedjob/uncounted"
"""A marker that a party announces beside its metrics' names if some of its clients do not count their examples.

Each of those clients claims 1 example. The marker has no value, so it never appears as a metric.
"""


class EvaluationSettings(Message):
    """The question of an evaluation."""

    batch_size: int = Field(default=32, ge=1, le=10_000_000)
    parameters: dict[str, Any] = Field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class PooledMetrics:
    """The result of an evaluation."""

    metrics: Mapping[str, float] | None = None
    """``None`` if there are none, or none yet."""
    examples: int | None = None
    problem: str | None = None
    """Reason for missing metrics."""
    clients: tuple[ClientEvaluation, ...] = ()
    spread: Mapping[str, Spread] = field(default_factory=dict)
    sums: dict[str, int] | None = None


_HELD_OUT: Final = "fedjob/held-out"
"""The sum of held-out examples, which parties announce if each hides its own number, as in a project."""

EvaluationInquiry: TypeAlias = Inquiry[EvaluationSettings, PooledMetrics]


@dataclass(frozen=True, kw_only=True)
class Evaluation(Statistic[EvaluationSettings, PooledMetrics]):
    """Pools the metrics of the clients that answer."""

    traits = Traits(stops_itself=True)
    purpose = Purpose.EVALUATION
    title = "evaluation"
    audit_task = "evaluate"
    question_type = EvaluationSettings
    answer_type = EvaluationView
    answer_channel = "evaluation"
    measures_model = True
    max_clients = 250  # an answer with its sums and the most metrics has up to 32 KiB

    takes_mean: bool = True
    """False to take medians in place of means, for strategies that do not trust their clients."""
    weight_limit: Callable[[Sequence[int]], int | None] | None = None
    """Returns the largest weight of a client, given all numbers of held-out examples."""
    recordable: Callable[[Mapping[str, float]], dict[str, float]] = dict
    """Selects the metrics of a client that a record holds."""

    @override
    def ask(self, state: EvaluationInquiry) -> Mapping[str, Channel]:
        if not state.is_masked:
            return {self.answer_channel: Each(about="metrics of the held-out examples")}
        layout = metric_layout(state.roster)
        if any(_HELD_OUT in party.names for party in state.roster):
            layout.append(_HELD_OUT)
        return {EXAMPLES: Each(), **dict.fromkeys(layout, Sum())}

    @override
    def check_disclosure(self, state: EvaluationInquiry, site: StatisticSite) -> None:
        site.check_metrics()

    @override
    def contribute(self, state: EvaluationInquiry, site: StatisticSite) -> Mapping[str, Any]:
        view = site.evaluate()
        if not state.is_masked:
            return {self.answer_channel: view}
        if view.examples is None:
            return {**metric_figures(view), EXAMPLES: 1, UNCOUNTED: None}
        if site.clearance:
            return {**metric_figures(view), EXAMPLES: 1, _HELD_OUT: view.examples}
        return {**metric_figures(view), EXAMPLES: view.examples}

    @override
    def agreed(self, state: EvaluationInquiry) -> tuple[object, ...]:
        return state.model, state.question.batch_size, state.question.parameters

    @override
    def announced(self, names: Iterable[str]) -> tuple[str, ...]:
        names = set(names)
        markers = [marker for marker in (UNCOUNTED, _HELD_OUT) if marker in names]
        return (*own_names(names), *markers)[:MAX_METRICS]

    @override
    def update(self, state: EvaluationInquiry, totals: Totals) -> EvaluationInquiry:
        failures = sorted(state.failures.items())
        failed = [ClientEvaluation(client=client, problem=text[:MAX_MESSAGE]) for client, text in failures]
        if state.is_masked:
            return replace(state, result=_masked_result(state, totals, failed))
        views: Mapping[int, EvaluationView] = totals[self.answer_channel]
        answers = self._limited([self._recorded(index, view) for index, view in views.items()])
        result = combined([*answers, *failed], state.absent, takes_mean=self.takes_mean)
        if self.takes_mean:
            result = _over_all_examples(result, [view for view in views.values() if view.examples != 0])
        return replace(state, result=result)

    def _recorded(self, index: int, view: EvaluationView) -> ClientEvaluation:
        """Return a client's answer without the names and numbers that a record cannot hold."""
        finite = {name: value for name, value in view.metrics.items() if abs(value) <= LARGEST_METRIC}  # also not NaN
        is_valid_count = view.examples is not None and 0 <= view.examples <= MAX_EXAMPLES
        return ClientEvaluation(
            client=index,
            examples=view.examples if is_valid_count else None,
            metrics=self.recordable(finite),
            problem=view.message[:MAX_MESSAGE] if view.message else None,
            baseline=view.baseline.of_client(index) if view.baseline else None,
        )

    def _limited(self, answers: Sequence[ClientEvaluation]) -> list[ClientEvaluation]:
        """Cap the weight of each client that claims more examples than `weight_limit` allows."""
        if self.weight_limit is None:
            return list(answers)
        limit = self.weight_limit([answer.examples for answer in answers if answer.examples])
        return [
            answer.model_copy(update={"weight": limit}) if limit and (answer.examples or 0) > limit else answer
            for answer in answers
        ]


def _masked_result(state: EvaluationInquiry, totals: Totals, failed: Sequence[ClientEvaluation]) -> PooledMetrics:
    """Read the metrics from a secure sum."""
    pooled = metric_totals(totals.values)
    problem = _answers_problem(failed, pending=state.absent, finite_names=())
    if pooled.not_finite:
        problem = NON_FINITE_METRICS + ", ".join(pooled.not_finite)
    parties = [party for party in state.roster if UNCOUNTED in party.names]
    uncounted = [client for party in parties for client, examples in party.examples.items() if examples == 1]
    # These clients are listed without a number of examples, which makes the job warn of an unweighted mean.
    clients = tuple(ClientEvaluation(client=client) for client in sorted(uncounted)[:MAX_CLIENT_EVALUATIONS])
    examples = totals.values.get(_HELD_OUT, sum(totals.weights.values()))
    return PooledMetrics(metrics=pooled.metrics, examples=examples, problem=problem, clients=clients, sums=pooled.sums)


def _over_all_examples(result: PooledMetrics, views: Sequence[EvaluationView]) -> PooledMetrics:
    """Replace means over the clients by metrics over all their examples, if every client has sent its sums."""
    vectors = [view.sums for view in views if view.sums and view.sums.keys() <= NAMES]
    sums = added(vectors)
    is_complete = bool(vectors) and len(vectors) == len(views)
    overflows = any(total.bit_length() > 255 for total in sums.values())  # a record holds signed sums of 256 bits
    if not is_complete or overflows:
        return result
    return replace(result, metrics={**(result.metrics or {}), **pooled_metrics(sums)}, sums=sums)


def combined(
    answers: Sequence[ClientEvaluation], pending: Sequence[int] = (), *, takes_mean: bool = True
) -> PooledMetrics:
    """Combine the clients' answers. The sums are exact, so the order does not matter.

    Args:
        answers: The answers. A client that does not report its number of examples counts as one example.
        pending: Clients that did not answer.
        takes_mean: Return means weighted by examples; otherwise, for strategies that do not trust their clients,
            medians in which every client counts the same.
    """
    answers = sorted(answers, key=lambda answer: answer.client)
    names = sorted({name for answer in answers for name in answer.metrics})
    spread = {}
    metrics = {}
    for name in foremost(names):  # as many as a message can have
        with_metric = [answer for answer in answers if name in answer.metrics]
        spread[name] = _spread(with_metric, name)
        if takes_mean:
            metrics[name] = spread[name].mean
        else:
            metrics[name] = median(answer.metrics[name] for answer in with_metric)
    return PooledMetrics(
        metrics=metrics,
        examples=sum(answer.examples or 0 for answer in answers),
        problem=_answers_problem(answers, pending, names),
        clients=_for_record(answers),
        spread=spread,
    )


def _for_record(answers: Sequence[ClientEvaluation]) -> tuple[ClientEvaluation, ...]:
    """Return the first answers. The last places go to later ones that cause a warning, by turns for each cause."""
    if len(answers) <= MAX_CLIENT_EVALUATIONS:
        return tuple(answers)
    safe = MAX_CLIENT_EVALUATIONS - MAX_NOTABLE
    by_cause: dict[object, list[int]] = {}
    for position, answer in enumerate(answers[safe:], safe):
        is_uncounted = bool(answer.metrics) and answer.examples is None
        cause = (*non_finite_metrics(answer.problem), is_uncounted)
        if any(cause):
            by_cause.setdefault(cause, []).append(position)
    notable = (position for turn in zip_longest(*by_cause.values()) for position in turn if position is not None)
    positions = [*dict.fromkeys([*range(safe), *notable, *range(safe, MAX_CLIENT_EVALUATIONS)])]
    return tuple(answers[position] for position in sorted(positions[:MAX_CLIENT_EVALUATIONS]))


def _spread(answers: Sequence[ClientEvaluation], name: str) -> Spread:
    """Return the spread of a metric over the clients; `LARGEST_METRIC` keeps it finite."""
    weights = [_weight(answer) for answer in answers]
    if not any(weights):
        weights = [1] * len(answers)
    total_weight = sum(weights)
    shares = [weight / total_weight for weight in weights]
    values = [answer.metrics[name] for answer in answers]
    mean = fsum(value * share for value, share in zip(values, shares, strict=True))
    variance = fsum((value - mean) ** 2 * share for value, share in zip(values, shares, strict=True))
    return Spread(clients=len(answers), mean=mean, deviation=sqrt(variance), lowest=min(values), highest=max(values))


def _weight(answer: ClientEvaluation) -> int:
    if answer.weight:  # set only if it was capped
        return answer.weight
    return 1 if answer.examples is None else answer.examples


def _answers_problem(
    answers: Sequence[ClientEvaluation], pending: Sequence[int], finite_names: Sequence[str]
) -> str | None:
    """Return a message about the metrics that are finite at no client, or else about the clients without metrics."""
    not_finite_somewhere = {name for answer in answers for name in non_finite_metrics(answer.problem)}
    finite_nowhere = not_finite_somewhere - set(finite_names)
    if finite_nowhere:
        return NON_FINITE_METRICS + ", ".join(sorted(finite_nowhere))
    failed = [answer for answer in answers if answer.problem and not answer.metrics]
    problems = [f"client {answer.client}: {answer.problem}" for answer in failed]
    problems += [f"client {index} did not answer in time" for index in pending]
    return shortened(problems, MAX_PROBLEMS, "; ") or None
