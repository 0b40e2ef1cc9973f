"""Warn of leaks that a job's privacy settings leave open, and name the settings that close them.

``fedjob validate`` and `Job.validate` show these warnings. Secure aggregation reveals only the sum of the updates of a
round's parties; but sums can still reveal one party if the parties change, or weights or steps differ.
"""

from collections.abc import Iterator

from fedjob_operator._api.resolve import (
    clients_per_round,
    group_capacity,
    group_size,
    is_secure,
    layout,
    min_clients,
    num_clients,
    traits,
    unequal_amounts,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._core.steps.budget import RESTART_WARNING, settings_of
from fedjob_protocol._policy.sum_rules import UNEQUAL_TRAINING
from fedjob_protocol.aggregator_api import Weighting


def privacy_warnings(spec: FederatedJobSpec) -> Iterator[str]:
    """Yield the leaks of secure aggregation, and those that the budget of differential privacy does not cover."""
    if is_secure(spec) and (causes := list(_fields_that_vary_parties(spec))):
        yield (
            "the parties of secure aggregation can change, and the difference of two rounds can then show one party's "
            f"update; to avoid it, remove {', '.join(causes)}"
        )
    is_weighted = spec.strategy.weighting is not Weighting.UNIFORM
    if is_secure(spec) and is_weighted and traits(spec).trains:
        yield (
            "secure aggregation is weighted by examples, and unequal weights can show one party's update if its values "
            "are small; to avoid it, set spec.strategy.weighting to Uniform"
        )
    if is_secure(spec) and unequal_amounts(spec, layout(spec)):
        yield (
            "the groups train differently, so sites that require secure aggregation refuse the job unless they allow "
            f"{UNEQUAL_TRAINING}; to avoid it, give all groups the same training"
        )
    differential_privacy = settings_of(spec)
    if differential_privacy and spec.model.init_from:  # the budget does not cover the training of that initial model
        yield RESTART_WARNING


def _fields_that_vary_parties(spec: FederatedJobSpec) -> Iterator[str]:
    """Yield the fields that let a round commit without some client."""
    everyone = num_clients(spec)
    policy = spec.round_policy
    if clients_per_round(spec) < everyone:
        yield "spec.roundPolicy.clientsPerRound"
    if policy.min_reports and policy.min_reports < everyone:
        yield "spec.roundPolicy.minReports"
    if spec.min_clients and min_clients(spec) < everyone:
        yield "spec.minClients"
    for index, group in enumerate(spec.client_groups):
        if group_capacity(group) > group_size(group):
            yield f"spec.clientGroups[{index}].maxReplicas"
