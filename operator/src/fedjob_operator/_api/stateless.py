"""Resolve ``clientGroups[].stateless``: whether any worker of a group may train any of its clients.

A worker is a pod with several clients. A client that trains at another worker than its own is a *guest* there.
"""

from fedjob_operator._api.resolve import has_on_demand_pods, is_secure, runs_own_code, script_of, traits
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import as_object
from fedjob_protocol._privacy.settings import PrivacyUnit, differential


def is_stateless(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether the workers of a group may share its clients. Only built-in code declares that by itself."""
    if group.stateless is False or binding(spec, group):
        return False
    return group.stateless or not (runs_own_code(spec, group) or _may_have_own_files(group))


def binding(spec: FederatedJobSpec, group: ClientGroup) -> str | None:
    """Return what binds the clients of a group to their pods; ``None`` if the manifest shows nothing."""
    algorithm = traits(spec)
    name = spec.strategy.name
    bindings = {
        "external clients have their data at their own sites": group.external is not None,
        "a script has one client in each process": script_of(group) is not None,
        "volumeClaimTemplates give each pod files of its own": bool(group.volume_claim_templates),
        "with clientPods PerRound, only the pods of selected clients exist": has_on_demand_pods(spec),
        "with model.exclude, each client keeps layers of its own": bool(spec.model.exclude),
        "with training.localBaseline, each client keeps a model of its own": bool(spec.training.local_baseline),
        "with secure aggregation, each pod is a party with fixed clients": is_secure(spec),
        "with differential privacy for records, each client keeps a ledger": _has_ledgers(spec),
        f"with {name}, each client keeps arrays between rounds": algorithm.keeps_memory,
        f"with {name}, each client keeps its rows between questions": algorithm.has_queries or not algorithm.trains,
    }
    return next((reason for reason, applies in bindings.items() if applies), None)


def _has_ledgers(spec: FederatedJobSpec) -> bool:
    return differential(spec.privacy, PrivacyUnit.RECORD) is not None


def _may_have_own_files(group: ClientGroup) -> bool:
    """Return whether a group's template may give its pods different data, as a hostPath or a download does."""
    pod = as_object(as_object(group.template).get("spec"))
    return bool(pod.get("volumes") or pod.get("initContainers"))
