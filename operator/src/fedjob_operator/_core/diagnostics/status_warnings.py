"""Find the warnings about a committed round, and a loss that is not finite."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from fedjob_operator._api.objective import reversed_objective
from fedjob_operator._api.resolve import is_secure, takes_mean, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import MAX_WARNINGS, JobWarning
from fedjob_operator._api.types import ObjectiveMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.on_demand_warnings import on_demand_warnings
from fedjob_operator._core.diagnostics.regression import regression_warnings
from fedjob_operator._core.diagnostics.round_warnings import DISCREPANCIES, doubts
from fedjob_operator._core.diagnostics.transfers import given_up, with_remedy
from fedjob_operator._core.state.client_state import state_warnings
from fedjob_operator._core.state.clients import client_title
from fedjob_operator._core.state.sites import site_warnings
from fedjob_operator._core.state.workload import status_rules_of
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.metric_names import is_loss
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import non_finite_metrics
from fedjob_protocol.aggregator_api import Notice, RoundRecord, Verdict
from fedjob_protocol.wire import MAX_MESSAGE, MAX_METRIC_NAME

MAX_NAMED: Final = 3
MESSAGES: Final[Mapping[Notice, str]] = {
    Notice.SECRET_NOISE: "a privacy library is in use at {}; its random numbers come from the operating system, "
    "so the digest is not reproducible",
    Notice.ROUNDED: "rounding loses a part of the update of {}, whose log names the tensors or channels; steps "
    "and means are rounded to multiples of 9.3e-10 and to the model's type: raise the learning rate, or scale these "
    "values to about 1",
    Notice.TENSORS_MISSING: "the model lacks tensors that training changes at {}, whose log names them; to share them, "
    "start a new job from this model with spec.model.initFrom",
}


def with_warnings(job: FederatedJob, known: Sequence[JobWarning], record: RoundRecord) -> tuple[JobWarning, ...]:
    """Add the warnings about a round. Each reason is listed once; warnings about results take the remaining room."""
    workload = status_rules_of(job.spec)
    by_reason = {warning.reason: warning for warning in known if warning.reason != workload.result_warning_reason}
    for reason, message in _warnings(job, record):
        earlier = by_reason.get(reason)
        if earlier is None or reason in DISCREPANCIES:
            first_round = earlier.round if earlier else record.round
            by_reason[reason] = JobWarning(reason=reason, round=first_round, message=message[:MAX_MESSAGE])
    warnings = list(by_reason.values())[:MAX_WARNINGS]
    warnings += workload.result_warnings(job, record, MAX_WARNINGS - len(warnings))
    return tuple(warnings)


def _warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    def named(clients: Sequence[int]) -> str:
        return shortened([client_title(job, client) for client in clients], MAX_NAMED)

    limits = [item.evidence.get("limit", 0) for item in record.judgements if item.verdict == Verdict.LIMITED]
    if any(limits) and (
        text := _limited(job, {item.client: item.examples for item in record.contributors}, max(limits))
    ):
        yield "WeightLimited", text
    elif record.sums is None and takes_mean(job.spec.strategy):
        held_out = {item.client: item.examples or 0 for item in record.client_evaluations}
        limit = max((item.weight or 0 for item in record.client_evaluations), default=0)
        if limit and (text := _limited(job, held_out, limit)):
            yield "MetricWeightLimited", f"in the mean of the metrics, {text}"
    empty = [item.client for item in record.contributors if not item.examples]
    if record.round and empty and not status_rules_of(job.spec).warns_of_empty_clients:
        yield "NoExamples", f"no training examples at {named(empty)}, so the weight is 0; check the data and batchSize"
    if transfers := given_up(job, record.failed):
        yield "UpdateNotDelivered", f"round {record.round} lacks the update of {transfers}"
    if f": {Reason.TRANSFER_FAILED}: " in (problem := record.evaluation_problem or ""):
        yield "EvaluationNotDelivered", with_remedy(f"the evaluation of round {record.round} is incomplete: {problem}")
    if record.round and job.spec.training.update_type and is_secure(job.spec):
        found = (
            "spec.training.updateType rounds the updates, but secure aggregation has 8 bytes for each value of any type"
        )
        yield (
            "UpdatesNotSmaller",
            f"{found}; remove it, unless you compare this job with one without secure aggregation",
        )
    if reversal := reversed_objective(job.spec):
        yield "ObjectiveReversed", reversal
    yield from doubts(job, record)
    yield from status_rules_of(job.spec).round_warnings(job, record)
    yield from site_warnings(job, record)
    yield from state_warnings(job, record)
    yield from on_demand_warnings(job, record)
    yield from regression_warnings(record)
    for notice, message in MESSAGES.items():
        clients = [item.client for item in record.contributors if notice in (item.notices or ())]
        if clients and (notice is not Notice.ROUNDED or takes_mean(job.spec.strategy)):
            yield notice.value, message.format(named(clients))


def _limited(job: FederatedJob, examples: Mapping[int, int], limit: float) -> str | None:
    """Return how a limit changes the share of the largest client, if it does."""
    client = max(examples, key=lambda index: examples[index])
    if all(count in (0, examples[client]) for count in examples.values()):
        return None
    own, counted = examples[client] / sum(examples.values()), limit / sum(min(n, limit) for n in examples.values())
    strategy = job.spec.strategy
    setting = "maxExamples" if limit == strategy.max_examples else f"maxWeightRatio (now {strategy.max_weight_ratio:g})"
    return (
        f"{client_title(job, client)} has {examples[client]} examples, but its weight is limited to {limit:.0f}: its "
        f"share is {counted:.1%} instead of {own:.1%}; if you trust its count, raise spec.strategy.{setting}"
    )


def non_finite_loss(spec: FederatedJobSpec, record: RoundRecord) -> str | None:
    """Return which loss of a round is not finite. That of the training counts only if none was evaluated."""
    if not traits(spec).trains:  # it judges its own fit
        return None
    objective = spec.objective.metric if spec.objective and spec.objective.mode is ObjectiveMode.MIN else None

    def lost(problem: str | None, finite: Mapping[str, float]) -> str | None:
        names = non_finite_metrics(problem)
        others = [] if any(map(is_loss, finite)) else [name for name in names if is_loss(name)]
        return next((name for name in ("loss", objective, *others) if name in names), None)

    if name := lost(record.evaluation_problem, record.metrics or {}):
        return f"the metric {name[:MAX_METRIC_NAME]}"
    for item in record.client_evaluations if takes_mean(spec.strategy) else ():
        if item.examples and (name := lost(item.problem, item.metrics)):
            return f"the metric {name[:MAX_METRIC_NAME]} of client {item.client}"
    trained = [Notice.NON_FINITE_LOSS in (item.notices or ()) for item in record.contributors if item.examples]
    is_evaluated = any(is_loss(name) or name == objective for name in record.metrics or {})
    return "the training loss of every client" if trained and all(trained) and not is_evaluated else None
