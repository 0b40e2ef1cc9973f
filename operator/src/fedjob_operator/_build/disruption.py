"""Keep replicas apart, and limit how many of them a drain may evict.

A job with several aggregators or model servers should survive the loss of a node. `spreading` goes into their pods, and
the operator keeps the PodDisruptionBudgets of `disruption_budgets` up to date.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_operator._api.types import ConditionType, Document, as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.names import SERVER_ROLE, owned, selecting_labels, unique_name
from fedjob_operator._core.scheduling.leadership import needed_replicas
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole

_WEIGHTS: Final = {"kubernetes.io/hostname": 100, "topology.kubernetes.io/zone": 50}
"""How strongly the scheduler avoids two replicas on one node, and in one zone."""


def spreading(job: FederatedJob, role: str, *templates: Mapping[str, Any] | None) -> Document:
    """Return the fields of a pod's spec that prefer other nodes and zones; none if a template spreads the pods.

    They use anti-affinity. With `topologySpreadConstraints` for nodes and zones, the scheduler would ignore both on a
    node that has no zone.
    """
    specs = [as_object(as_object(template).get("spec")) for template in templates]
    if any(
        "topologySpreadConstraints" in spec or "podAntiAffinity" in as_object(spec.get("affinity")) for spec in specs
    ):
        return {}
    selector = {"matchLabels": selecting_labels(job.metadata.uid, role)}
    preferred = [
        {"weight": weight, "podAffinityTerm": {"labelSelector": selector, "topologyKey": key}}
        for key, weight in _WEIGHTS.items()
    ]
    return {"affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}}


def disruption_budgets(job: FederatedJob) -> dict[str, Document]:
    """Return the PodDisruptionBudgets that a job has now, by role. Each allows an eviction while all pods are ready."""
    status = job.status
    needed = needed_replicas(job.spec)  # the aggregators that must have a round before it counts
    limits = dict[str, Document]()
    is_accepted = bool(status.layout)
    # A finished job runs at most one aggregator, which a budget would never let go.
    is_training = is_accepted and not is_finished(status) and not status.holds(ConditionType.SUSPENDED)
    if is_training and needed < job.spec.aggregator.replicas:
        # A percentage, or `maxUnavailable`, would need an owner with the subresource `scale`, which a job lacks.
        limits[PodRole.AGGREGATOR.value] = {"minAvailable": needed}
    if status.serving and status.serving.replicas > 1:
        limits[SERVER_ROLE] = {"maxUnavailable": 1}
    return {role: _budget(job, role, limit) for role, limit in limits.items()}


def _budget(job: FederatedJob, role: str, limit: Document) -> Document:
    selector = {"matchLabels": selecting_labels(job.metadata.uid, role)}
    # A pod that is not ready helps no one, and must not hold its node.
    spec = {**limit, "selector": selector, "unhealthyPodEvictionPolicy": "AlwaysAllow"}
    return owned(job, "policy/v1", "PodDisruptionBudget", unique_name(job, role), spec=spec)


def covers(budget: Document, labels: Mapping[str, str]) -> bool:
    """Return whether a PodDisruptionBudget selects a pod with these labels."""
    selector = as_object(budget.get("spec")).get("selector")
    if not isinstance(selector, dict):
        return False
    has_labels = as_object(selector.get("matchLabels")).items() <= labels.items()
    return has_labels and all(_holds(rule, labels) for rule in entries(selector.get("matchExpressions")))


def _holds(rule: Document, labels: Mapping[str, str]) -> bool:
    """Return whether labels satisfy an entry of ``matchExpressions``."""
    value = labels.get(str(rule.get("key")))
    listed = rule.get("values") or ()
    match rule.get("operator"):
        case "In":
            return value in listed
        case "NotIn":
            return value not in listed
        case "Exists":
            return value is not None
        case _:  # DoesNotExist
            return value is None
