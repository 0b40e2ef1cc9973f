"""Refuse ``training.localBaseline`` where it has no meaning, or would disclose too much.

With this setting, each client also trains a model on its own data alone, and compares that with the federated model on
its held-out data. The check runs before a job is accepted.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    algorithm_title,
    clients_per_round,
    data_set_name,
    evaluation_modes,
    has_flower_app,
    is_secure,
    lacks_sites,
    num_clients,
    scripts_of,
    traits,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.workload import strategy_rules_of
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import DataOverride

PATH: Final = "spec.training.localBaseline"


def baseline_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against ``training.localBaseline``, if the spec sets it."""
    if not spec.training.local_baseline:
        return
    if reason := _why_not_trainable(spec) or _why_not_private(spec) or _why_not_comparable(spec):
        yield Problem(PATH, reason)


def _why_not_trainable(spec: FederatedJobSpec) -> str | None:
    if refusal := strategy_rules_of(spec).refused_settings.get("localBaseline"):  # a workload's own reason
        return refusal
    is_built_in_regression = traits(spec).fits_regression and spec.strategy.name in STRATEGIES
    if not traits(spec).trains and not is_built_in_regression:
        cause = f"needs a model that a site can train alone, but {algorithm_title(spec)} trains none at the sites"
        return f"{cause}; remove it"
    if scripts_of(spec):
        return "trains a second model, but a script has only one; remove it, and run the script alone to compare"
    if has_flower_app(spec):
        return "does not work with a Flower app, whose own strategy configures each training; remove it"
    return None


def _why_not_private(spec: FederatedJobSpec) -> str | None:
    if spec.privacy and spec.privacy.differential:
        cause = "trains and measures a model without the noise of differential privacy, which is to hide the data"
        return f"{cause}; remove it, or spec.privacy.differential"
    pod_groups = [group.name for group in spec.client_groups if group.external is None]
    if is_secure(spec) and pod_groups:
        return (
            f"with secure aggregation each site's own figures stay at that site, and the group {pod_groups[0]} has no "
            "site to show them; remove it, do without secure aggregation, or make the group external"
        )
    return None


def _why_not_comparable(spec: FederatedJobSpec) -> str | None:
    if EvaluationMode.CLIENTS not in evaluation_modes(spec):
        return "compares the models on each client's held-out data; add Clients to spec.evaluation.modes"
    knows_clients = not lacks_sites(spec)  # a federation may have yet to list its sites
    if spec.model.init_from and knows_clients and clients_per_round(spec) < num_clients(spec):
        cause = "with model.initFrom, only round 1 gives a client the model to start from"
        return f"{cause}; remove spec.roundPolicy.clientsPerRound, or this setting"
    if all(group.external is None and _holds_nothing_out(spec, group.data) for group in spec.client_groups):
        return "compares the models on held-out data, but data.parameters.heldOut is 0; raise it, or give a testPath"
    return None


def _holds_nothing_out(spec: FederatedJobSpec, override: DataOverride | None) -> bool:
    """Return whether a group certainly has no held-out data. Images and texts may bring their own held-out part."""
    if data_set_name(spec, override) != TABLE:
        return False
    parameters = united_parameters(spec.data, override or DataOverride())
    return parameters.get("heldOut") == 0 and not parameters.get("testPath")
