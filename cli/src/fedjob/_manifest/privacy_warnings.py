"""Warn of leaks that a job's privacy settings leave open, and name the settings that close them.

``fedjob validate`` and `Job.validate` show these warnings. Secure aggregation reveals only the sum of the updates of a
round's clients, its *parties*; but sums can still reveal one party if the parties change, or their weights differ.
"""

from collections.abc import Iterator

from fedjob_operator._api.resolve import (
    clients_per_round,
    group_capacity,
    group_size,
    is_secure,
    min_clients,
    num_clients,
    traits,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._core.steps.budget import RESTART_WARNING, settings_of
from fedjob_protocol.aggregator_api import Weighting


def privacy_warnings(spec: FederatedJobSpec) -> Iterator[str]:
    """Yield the leaks of secure aggregation, and those that the budget of differential privacy does not cover."""
    if is_secure(spec) and (causes := list(_roster_changes(spec))):
        yield (
            "the parties of secure aggregation can change, and the difference of two rounds can then show one party's "
            f"update; to avoid it, remove {', '.join(causes)}"
        )
    if is_secure(spec) and spec.strategy.weighting is not Weighting.UNIFORM and traits(spec).trains:
        yield (
            "secure aggregation is weighted by examples, and unequal weights can show one party's update if its values "
            "are small; to avoid it, set spec.strategy.weighting to Uniform"
        )
    if settings_of(spec) and spec.model.init_from:
        yield RESTART_WARNING


def _roster_changes(spec: FederatedJobSpec) -> Iterator[str]:
    """Yield the fields that let a round commit without some client."""
    everyone = num_clients(spec)
    policy = spec.round_policy
    if clients_per_round(spec) < everyone:
        yield "spec.roundPolicy.clientsPerRound"
    if (policy.min_reports or everyone) < everyone:
        yield "spec.roundPolicy.minReports"
    if spec.min_clients and min_clients(spec) < everyone:
        yield "spec.minClients"
    for index, group in enumerate(spec.client_groups):
        if group_capacity(group) > group_size(group):
            yield f"spec.clientGroups[{index}].maxReplicas"
