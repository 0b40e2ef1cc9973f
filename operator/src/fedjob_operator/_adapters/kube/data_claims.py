"""Check the claims in ``data.claimName`` before a job is accepted.

A pod whose claim is missing would only wait, while the job's other pods hold their GPUs.
"""

from collections import Counter

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import CLAIMS, EVENTS, meta, uid_of
from fedjob_operator._adapters.kube.hold_ups import EVENTS_PER_POD, unprovisioned
from fedjob_operator._api.data_claims import data_of_programs
from fedjob_operator._api.resolve import has_on_demand_pods, nodes_of
from fedjob_operator._api.types import Document, as_object
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import group_pods, needs_evaluator
from fedjob_protocol._messages.group_data import effective_data


async def claim_problem(api: KubeClient, job: FederatedJob) -> str | None:
    """Return why the pods cannot mount one of their claims; ``None`` if they can. Raises `ApiError`."""
    namespace = job.metadata.namespace
    for name, pods in _readers(job).items():
        claim = await api.get(CLAIMS, namespace, name)
        if claim is None:
            return f"data.claimName: there is no PersistentVolumeClaim {name} in namespace {namespace}"
        if fault := _fault(claim, 1 if has_on_demand_pods(job.spec) else pods) or _node_fault(job, name, claim):
            return f"data.claimName: the claim {name} {fault}"
        if as_object(claim.get("status")).get("phase") == "Pending":  # which is normal until a pod uses it
            fields = f"involvedObject.uid={uid_of(claim)},type=Warning"
            warnings = await api.list(EVENTS, namespace, fields=fields, limit=EVENTS_PER_POD)
            if warnings or not as_object(claim.get("spec")).get("storageClassName"):
                return f"data.claimName: {unprovisioned(claim, warnings).message}"
    return None


def _readers(job: FederatedJob) -> Counter[str]:
    """Return the number of pods that mount each claim."""
    pods = [group_pods(group) for group in job.spec.client_groups]
    pods.append(int(needs_evaluator(job)))
    readers = Counter[str]()
    for data, count in zip(data_of_programs(job.spec).values(), pods, strict=True):
        if data.claim_name and count:
            readers[data.claim_name] += count
    return readers


def _node_fault(job: FederatedJob, name: str, claim: Document) -> str | None:
    """Return why the pods of one client could not mount a claim from several machines."""
    modes = as_object(claim.get("spec")).get("accessModes") or ()
    if "ReadOnlyMany" in modes or "ReadWriteMany" in modes:
        return None
    for group in job.spec.client_groups:
        if nodes_of(group) > 1 and effective_data(job.spec.data, group.data).claim_name == name:
            cause = f"allows one node, but each client of {group.name} has {nodes_of(group)}"
            return f"{cause}; use a claim with ReadOnlyMany or ReadWriteMany"
    return None


def _fault(claim: Document, pods: int) -> str | None:
    spec = as_object(claim.get("spec"))
    if meta(claim).get("deletionTimestamp"):
        return "is being deleted"
    if as_object(claim.get("status")).get("phase") == "Lost":
        return "has lost its volume"
    if spec.get("volumeMode") == "Block":
        return "is a block device, but pods need a file system"
    if pods > 1 and "ReadWriteOncePod" in (spec.get("accessModes") or ()):
        return f"allows one pod, but {pods} would mount it; use a claim with ReadOnlyMany, or one for each pod"
    return None
