"""Names, labels and metadata of the objects of a job.

A job's name has at most 40 characters, so that every name here fits into the 63 characters of a DNS label.

Each object has an owner reference to its job, by which the cluster deletes it. Jobs have no finalizers, which would
block their deletion while the operator is gone.
"""

from typing import Final

from fedjob_operator._api.federation_resource import Federation
from fedjob_operator._api.status_edits import Restart
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import GROUP, INDEX_LABEL, JOB_LABEL, JOB_UID_LABEL, ROLE_LABEL, FederatedJob
from fedjob_operator._core.state.clients import client_group, node_suffix
from fedjob_operator._core.state.observed import PodRole

MANAGED_BY_LABEL: Final = "app.kubernetes.io/managed-by"
MANAGER: Final = "fedjob-operator"
"""Value of `MANAGED_BY_LABEL`, which selects the objects that the operator watches."""
NAME_LABEL: Final = "app.kubernetes.io/name"
COMPONENT_LABEL: Final = "app.kubernetes.io/component"
ORDINAL_LABEL: Final = f"{GROUP}/ordinal"
"""Number of earlier pods with the same role and index."""
POD_GROUP_LABEL: Final = f"{GROUP}/cohort"
"""Group of pods that a queue admits together."""
KEY_LABEL: Final = f"{GROUP}/key"
"""Fingerprint of the operator's key that a pod's credentials are derived from."""
CORRECTION_LABEL: Final = f"{GROUP}/correction"
"""Number of the job's corrections when a pod was created; absent if there were none."""
GROUP_LABEL: Final = f"{GROUP}/group"
NODE_LABEL: Final = f"{GROUP}/node"
"""In a client with several nodes: the number of the pod among them, from 0."""
NODES_LABEL: Final = f"{GROUP}/nodes"
"""In a client with several nodes: the number of its pods."""
FIRST_POD_LABEL: Final = f"{GROUP}/first-pod"
"""On a client's further pod: the unique id of the first pod, with which it starts and ends."""
SERVER_ROLE: Final = "server"
"""Value of `ROLE_LABEL` of a complete job's model servers, which belong to a Deployment."""
CLIENT_CONTAINER: Final = "client"
"""Name of the container of clients and evaluators; templates refer to it."""
AGGREGATOR_CONTAINER: Final = "aggregator"
RESULTS_CONTAINER: Final = "results"
CODE_CONTAINER: Final = "code"
FETCH_CONTAINER: Final = "fedjob-fetch"
INSTALL_CONTAINER: Final = "fedjob-install"
"""With the one above: the init containers that prepare a pod's code. Templates may refer to both."""
TOKEN_KEY: Final = "token"  # noqa: S105 - the key's name
"""Key in Secrets that users read or write."""
UID_CHARACTERS: Final = 8
"""Number of characters of a job's unique id in names."""


def container_name(role: PodRole) -> str:
    """Return the name of the container that runs the program of a role."""
    names = {PodRole.AGGREGATOR: AGGREGATOR_CONTAINER, PodRole.RESULTS: RESULTS_CONTAINER, PodRole.CODE: CODE_CONTAINER}
    return names.get(role, CLIENT_CONTAINER)


def unique_name(job: FederatedJob, suffix: str) -> str:
    """Return a name that no other job of the same name ever has."""
    return f"{job.metadata.name}-{job.metadata.uid[:UID_CHARACTERS]}-{suffix}"


def claim_name(job: FederatedJob, index: int = 0) -> str:
    """Return the name of an aggregator's volume claim.

    The name is unique: a volume may outlive its job, and the next job of that name needs an empty one.
    """
    # `status.volume` is set if the job continues the volume of an earlier one.
    if job.status.volume and index < len(job.status.volume.claims):
        return job.status.volume.claims[index]
    prefix = claim_prefix(job.metadata.name, job.metadata.uid, job.status.restart)
    return job.spec.aggregator.storage.claim_name or f"{prefix}{PodRole.AGGREGATOR}-{index}"


def client_claim_name(job: FederatedJob, volume: str, index: int, node: int = 0) -> str:
    """Return the name of the claim of a client's pod.

    It has the name and the unique id of the job that began the training, so a restored job finds it again.
    """
    first_job = job.status.volume.job if job.status.volume else job.metadata.name
    return f"{claim_prefix(first_job, job.training_uid, job.restart)}{volume}-{index}{node_suffix(node)}"


def claim_prefix(first_job: str, training_uid: str, restart: Restart | None) -> str:
    """Return the beginning of the names of a training's claims."""
    version = f"r{restart.claims}" if restart and restart.claims else ""
    return f"{first_job}-{training_uid[:UID_CHARACTERS]}{version}-"


def service_name(job: FederatedJob) -> str:
    """Return the name of the aggregators' headless Service."""
    return f"{job.metadata.name}-aggregator"


def service_host(job: FederatedJob) -> str:
    """Return the host name of that Service in the cluster."""
    return f"{service_name(job)}.{job.metadata.namespace}.svc"


def secret_name(job: FederatedJob, purpose: str) -> str:
    """Return the name of one of the job's Secrets, which is unique for the job and the operator's key.

    A kubelet caches an immutable Secret as long as a pod uses one of that name. So with a constant name, the pods of a
    recreated job could get the credentials of the old one.
    """
    return unique_name(job, f"{job.status.key_id}-{purpose}" if job.status.key_id else purpose)


def job_labels(job: FederatedJob) -> dict[str, str]:
    """Return the labels of all objects of a job."""
    return {
        MANAGED_BY_LABEL: MANAGER,
        NAME_LABEL: "fedjob",
        JOB_LABEL: job.metadata.name,
        JOB_UID_LABEL: job.metadata.uid,
    }


def key_labels(job: FederatedJob) -> dict[str, str]:
    """Return the label with the key that a pod's credentials are derived from."""
    return {KEY_LABEL: job.status.key_id} if job.status.key_id else {}


def pod_labels(job: FederatedJob, role: PodRole, index: int, ordinal: int) -> dict[str, str]:
    """Return the labels of a pod."""
    labels = {
        COMPONENT_LABEL: role.value,
        ROLE_LABEL: role.value,
        INDEX_LABEL: str(index),
        ORDINAL_LABEL: str(ordinal),
    }
    if job.status.correction:
        labels[CORRECTION_LABEL] = str(job.status.correction.number)
    group = {GROUP_LABEL: client_group(job, index).name} if role is PodRole.CLIENT else {}
    return job_labels(job) | labels | key_labels(job) | group


def selecting_labels(job_uid: str, role: str | None = None) -> dict[str, str]:
    """Return the labels that select a job's pods, or those of one role."""
    labels = {JOB_UID_LABEL: job_uid}
    if role:
        labels[ROLE_LABEL] = str(role)
    return labels


def owner_reference(owner: FederatedJob | Federation) -> Document:
    """Return the reference by which the cluster deletes an object with its owner."""
    return {
        "apiVersion": owner.api_version,
        "kind": owner.kind,
        "name": owner.metadata.name,
        "uid": owner.metadata.uid,
        "controller": True,
        # The deletion of the owner does not wait for its objects, so its name is free again at once.
        "blockOwnerDeletion": False,
    }


def owned(job: FederatedJob, api_version: str, kind: str, name: str, **fields: object) -> Document:
    """Return an object with these fields that is deleted with the job."""
    metadata = {
        "name": name,
        "namespace": job.metadata.namespace,
        "labels": job_labels(job),
        "ownerReferences": [owner_reference(job)],
    }
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}
