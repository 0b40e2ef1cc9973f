"""Jobs in which ``training.localBaseline`` has no meaning, or would tell too much."""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    algorithm_title,
    clients_per_round,
    evaluation_modes,
    has_formula,
    is_secure,
    lacks_sites,
    num_clients,
    traits,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE
from fedjob_protocol.config import DataOverride

PATH: Final = "spec.training.localBaseline"


def baseline_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against the setting."""
    if spec.training.local_baseline and (reason := _without_meaning(spec) or _without_comparison(spec)):
        yield Problem(PATH, reason)


def _without_meaning(spec: FederatedJobSpec) -> str | None:
    name, declared = spec.strategy.name, traits(spec)
    if has_formula(spec):
        found = "compares predictions on held-out data, but a study with a formula estimates effects from all rows"
        return f"{found}; remove it, and set siteEstimates for each site's own effect"
    if not (declared.trains or (declared.fits_regression and name in STRATEGIES)):
        found = f"needs a model that a site can train alone, but {algorithm_title(spec)} trains none at the sites"
        return f"{found}; remove it"
    if any((group.trainer or "").startswith(FLOWER_PACKAGE) for group in spec.client_groups):
        return "does not work with a Flower app, whose own strategy configures each training; remove it"
    if spec.privacy and spec.privacy.differential:
        found = "trains and measures a model without the noise of differential privacy, which is to hide the data"
        return f"{found}; remove it, or spec.privacy.differential"
    if is_secure(spec) and (own := [group.name for group in spec.client_groups if group.external is None]):
        found = f"with secure aggregation each site's own figures stay at that site, and the group {own[0]} has no site"
        return (
            f"{found} to show them; remove it, do without secure aggregation, or run the clients as members (external)"
        )
    return None


def _without_comparison(spec: FederatedJobSpec) -> str | None:
    if EvaluationMode.CLIENTS not in evaluation_modes(spec):
        return "compares the models on each client's held-out data; add Clients to spec.evaluation.modes"
    if spec.model.init_from and not lacks_sites(spec) and clients_per_round(spec) < num_clients(spec):
        found = "with model.initFrom, only round 1 gives a client the model to start from"
        return f"{found}; remove spec.roundPolicy.clientsPerRound, or this setting"
    if all(group.external is None and _holds_nothing_out(spec, group.data) for group in spec.client_groups):
        return "compares the models on held-out data, but data.parameters.heldOut is 0; raise it, or give a testPath"
    return None


def _holds_nothing_out(spec: FederatedJobSpec, override: DataOverride | None) -> bool:
    """Return whether that is certain. A folder of pictures or a file of texts may have its own held-out part."""
    name = (override.name if override else None) or (spec.data.name if spec.data else None)
    given = united_parameters(spec.data, override or DataOverride())
    return name == TABLE and given.get("heldOut") == 0 and not given.get("testPath")
