"""Warn where ``clientPods: PerRound`` gives another model than permanent pods would.

With that setting, most clients have no pod when the job or a round starts. So the operator knows neither their numbers
of examples, which limit the weights, nor their columns. The warnings go into the status after each committed round.
A script does not tell its number of examples before a round either, so it gets the same warning about weights.
"""

from collections.abc import Iterator

from fedjob_operator._api.resolve import (
    built_in_data,
    group_size,
    has_on_demand_pods,
    traits,
    update_weighting,
    weight_limit,
)
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_title
from fedjob_protocol._registry.references import is_script
from fedjob_protocol.aggregator_api import RoundRecord, Weighting


def on_demand_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning about a round."""
    is_on_demand = has_on_demand_pods(job.spec)
    has_script = any(is_script(group.trainer) for group in job.spec.client_groups)
    if not record.round or not (is_on_demand or has_script):
        return
    if message := _unlimited_weight(job, record, "clientPods PerRound" if is_on_demand else "a script"):
        yield "WeightNotLimited", message
    if is_on_demand and (message := _unmatched_columns(job)):
        yield "ColumnsNotMatched", message


def _unlimited_weight(job: FederatedJob, record: RoundRecord, cause: str) -> str | None:
    """Return a warning if the largest client has a weight that ``maxWeightRatio`` would have limited."""
    strategy = job.spec.strategy
    if update_weighting(job.spec) is Weighting.UNIFORM or traits(job.spec).keeps_memory:
        return None
    limit = weight_limit(strategy, [contributor.examples for contributor in record.contributors])
    largest = max(record.contributors, key=lambda contributor: contributor.examples, default=None)
    if limit is None or largest is None:
        return None
    is_enforced = limit == strategy.max_examples  # unlike the ratio, this limit is known before the round
    if is_enforced or largest.examples <= limit:
        return None
    return (
        f"{client_title(job, largest.client)} has {largest.examples} examples, more than {strategy.max_weight_ratio:g} "
        f"times the median, but maxWeightRatio has no effect with {cause}; set spec.strategy.maxExamples "
        f"to {limit} for that limit, or raise spec.strategy.maxWeightRatio if you trust its count"
    )


def _unmatched_columns(job: FederatedJob) -> str | None:
    groups = [group for group in job.spec.client_groups if built_in_data(job.spec, group) == "csv"]
    has_common_order = job.status.columns is not None
    csv_clients = sum(group_size(group) for group in groups)
    if has_common_order or csv_clients < 2:
        return None
    return (
        "with clientPods PerRound the first client fixes the order of csv columns, but it has told none, so they are "
        f"matched by position; make {groups[0].name} the first group, or list them in data.parameters.features"
    )
