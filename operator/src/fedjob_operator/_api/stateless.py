"""Resolve whether the clients of a group have state: they then get claims, and no other worker may train them.

A client's *state* is what it keeps between rounds, such as its optimizer, personal layers or Scaffold's arrays. With
secure aggregation it also keeps its update, which must not change once the sum is sealed. A worker is a pod with
several clients. A *binding* is a setting that ties each client to its own pod.
"""

from collections.abc import Callable
from typing import Final, Generic, NamedTuple, TypeVar

from fedjob_operator._api.resolve import has_on_demand_pods, is_secure, runs_own_code, script_of, traits
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import as_object
from fedjob_protocol._privacy.settings import PrivacyUnit, differential

Part = TypeVar("Part")
STATE_VOLUME: Final = "fedjob-state"
STATE_FOLDER: Final = "/home/fedjob/state"
"""The state of a client. It is deleted with the pod, unless a claim is mounted there."""


class Binding(NamedTuple, Generic[Part]):
    """A field of a group or of the spec that may tie clients to their pods."""

    field: str
    reason: str
    applies: Callable[[Part], object]

    @property
    def refusal(self) -> str:
        """The message about this field if a group is declared stateless."""
        return f"does not fit a stateless group, since {self.reason}; remove stateless: true"


GROUP_BINDINGS: Final[tuple[Binding[ClientGroup], ...]] = (
    Binding("external", "each member has its data at its own site", lambda group: group.external),
    Binding("trainer", "a script has one client in each process", script_of),
    Binding("volumeClaimTemplates", "each pod has files of its own", lambda group: group.volume_claim_templates),
)
JOB_BINDINGS: Final[tuple[Binding[FederatedJobSpec], ...]] = (
    Binding("model.exclude", "each client keeps layers of its own", lambda spec: spec.model.exclude),
    Binding(
        "training.localBaseline", "each client keeps a model of its own", lambda spec: spec.training.local_baseline
    ),
    Binding("clientPods", "only the workers of selected clients exist with PerRound", has_on_demand_pods),
    Binding("privacy.secureAggregation", "each pod is a party with fixed clients", is_secure),
    Binding(
        "privacy.differential.unit",
        "each client keeps a ledger of its budget with Record",
        lambda spec: differential(spec.privacy, PrivacyUnit.RECORD),
    ),
)
ALGORITHM_BINDINGS: Final[tuple[Binding[FederatedJobSpec], ...]] = (
    Binding("strategy.name", "its clients keep arrays between rounds", lambda spec: traits(spec).keeps_memory),
    Binding(
        "strategy.name",
        "its clients keep their rows in memory between questions",
        lambda spec: traits(spec).has_queries or not traits(spec).trains,
    ),
)


def is_stateless(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether the workers of a group may share its clients. Only built-in code declares that by itself."""
    is_declared = group.stateless
    if is_declared is None:
        is_declared = not (runs_own_code(spec, group) or _may_have_own_files(group))
    return is_declared and binding(spec, group) is None


def binding(spec: FederatedJobSpec, group: ClientGroup) -> str | None:
    """Return the first reason why the clients of a group are tied to their pods; ``None`` if the manifest has none."""
    reasons = [item.reason for item in GROUP_BINDINGS if item.applies(group)]
    reasons += [item.reason for item in (*JOB_BINDINGS, *ALGORITHM_BINDINGS) if item.applies(spec)]
    return reasons[0] if reasons else None


def known_state(spec: FederatedJobSpec) -> str | None:
    """Return what the manifest shows each client to keep; ``None`` if it shows nothing."""
    kept = {
        "personal layers": spec.model.exclude,
        "a model of its own": spec.training.local_baseline,
        "the strategy's arrays": traits(spec).keeps_memory,
        "its input to a secure sum": is_secure(spec),
    }
    return next((name for name, is_kept in kept.items() if is_kept), None)


def has_state_claims(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether a group's pods get claims. The user's own trainer may keep anything, unless it is stateless."""
    if differential(spec.privacy, PrivacyUnit.RECORD):  # a client has to remember its spent budget
        return True
    if spec.client_state is not None:
        return spec.client_state.persistent
    return known_state(spec) is not None or bool(group.trainer and not group.stateless)


def _may_have_own_files(group: ClientGroup) -> bool:
    """Return whether a group's template may give its pods different data, as a hostPath or a download does."""
    pod = as_object(as_object(group.template).get("spec"))
    return bool(pod.get("volumes") or pod.get("initContainers"))
