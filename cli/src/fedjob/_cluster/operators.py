"""Find the operators that run the jobs of a namespace, for ``fedjob doctor``, ``describe`` and ``submit``.

A Deployment shows that one is installed, and a Lease that it is running. A user who may not list these in the whole
cluster sees only the current namespace.
"""

import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from fedjob._cluster.client import UNREACHABLE, Cluster
from fedjob._errors import ClusterError
from fedjob_operator._adapters.kube.documents import DEPLOYMENTS, LEASES, PODS, Kind
from fedjob_operator._api.types import Document

LEASE: Final = "fedjob-operator"
PART_OF_FEDJOB: Final = "app.kubernetes.io/part-of=fedjob"
"""The label selector by which operators' Deployments and pods are found."""
_NAMESPACES: Final = "--namespaces="
_CHARTS_POD: Final = re.compile(r"[a-z0-9.-]+-operator-[b-df-hj-np-tv-xz24-9]{1,10}-?[b-df-hj-np-tv-xz24-9]{5}")
"""Name of a pod of the chart's Deployment; Kubernetes makes its suffixes from these characters."""


@dataclass(frozen=True, slots=True)
class Visible:
    """The objects of the whole cluster, or else of the user's namespace."""

    items: list[Document]
    refusal: str = ""
    """Why those of other namespaces are missing."""


def visible(cluster: Cluster, kind: Kind, **query: str) -> Visible:
    """List objects in all namespaces; without that permission, in the current one."""
    try:
        return Visible(cluster.items(kind.path(None), **query))
    except ClusterError as error:
        if error.reason != "Forbidden":
            raise
        return Visible(cluster.items(cluster.path(kind), **query), error.message)


def watches(operator: Document, namespace: str) -> bool:
    """Return whether the Deployment of an operator runs the jobs of a namespace."""
    arguments = operator["spec"]["template"]["spec"]["containers"][0].get("args", [])
    named = [item.removeprefix(_NAMESPACES) for item in arguments if item.startswith(_NAMESPACES)]
    watched = named[-1] if named else ""  # the last option counts, and an empty one means all namespaces
    return not watched or namespace in watched.split(",")


def deployments(cluster: Cluster) -> Visible:
    """Return the Deployments of the operators that run the jobs of the current namespace."""
    operators = visible(cluster, DEPLOYMENTS, labelSelector=PART_OF_FEDJOB)
    return Visible(
        [operator for operator in operators.items if watches(operator, cluster.current_namespace)], operators.refusal
    )


def readable_deployments(cluster: Cluster) -> list[Document]:
    """Return the `deployments`, or none if the user may not read them."""
    try:
        return deployments(cluster).items
    except ClusterError as error:
        if error.reason == UNREACHABLE:
            raise
        return []


@dataclass(frozen=True, slots=True, kw_only=True)
class Operators:
    """The signs of operators. Neither suffices: a Lease outlasts `helm uninstall`, and a Deployment is optional."""

    leases: list[Document]
    """Leases of the operators that may watch the current namespace. A holder whose pod is gone is erased."""
    installed: list[Document]
    """Deployments of the operators of the current namespace."""
    has_others: bool
    """True if an operator is installed for other namespaces only."""
    refusal: str
    """Why other namespaces were not searched."""


def find_operators(cluster: Cluster) -> Operators:
    """Return the operators that may run the jobs of the current namespace."""
    leases = visible(cluster, LEASES, fieldSelector=f"metadata.name={LEASE}")
    operators: list[Document] = []
    with suppress(ClusterError):  # the Leases alone show whether any is running
        operators = visible(cluster, DEPLOYMENTS, labelSelector=PART_OF_FEDJOB).items
    watching = [operator for operator in operators if watches(operator, cluster.current_namespace)]
    all_homes = {operator["metadata"]["namespace"] for operator in operators}
    watching_homes = {operator["metadata"]["namespace"] for operator in watching}
    unrelated_homes = all_homes - watching_homes  # namespaces whose operators do not watch the current one
    relevant_leases = [lease for lease in leases.items if lease["metadata"]["namespace"] not in unrelated_homes]
    return Operators(
        leases=[_without_gone_holder(cluster, lease) for lease in relevant_leases],
        installed=sorted(watching, key=lambda operator: operator["metadata"]["namespace"]),
        has_others=bool(unrelated_homes),
        refusal=leases.refusal,
    )


def _without_gone_holder(cluster: Cluster, lease: Document) -> Document:
    """Return a Lease, without its holder if that pod is gone or being deleted.

    `helm uninstall` takes the operator's permissions with it, so the operator may be unable to release its Lease.
    """
    holder = lease["spec"].get("holderIdentity") or ""
    if _CHARTS_POD.fullmatch(holder):
        with suppress(ClusterError):  # if the pods cannot be listed, the caller judges by the Lease's age alone
            pods = cluster.items(PODS.path(lease["metadata"]["namespace"]), fieldSelector=f"metadata.name={holder}")
            if all("deletionTimestamp" in pod["metadata"] for pod in pods):
                return {**lease, "spec": {**lease["spec"], "holderIdentity": ""}}
    return lease
