"""Warn where ``clientPods: PerRound`` gives another model than permanent pods would.

With that setting, most clients have no pod when the job or a round starts. So the operator does not know their columns.
"""

from collections.abc import Iterator

from fedjob_operator._api.resolve import (
    built_in_data,
    group_size,
    has_on_demand_pods,
)
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol.aggregator_api import RoundRecord


def on_demand_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning about a round."""
    if record.round and has_on_demand_pods(job.spec) and (message := _unmatched_columns(job)):
        yield "ColumnsNotMatched", message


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
