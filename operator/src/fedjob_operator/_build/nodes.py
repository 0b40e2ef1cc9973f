"""Build what the pods of a client with several nodes need beyond those of other clients.

The *first node* runs the client and some of its ranks. The *further nodes* run only ranks: they call the first one, and
have no credential that an aggregator accepts.
"""

from typing import Final

from fedjob_operator._api.settings import NetworkSettings
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import INDEX_LABEL, FederatedJob
from fedjob_operator._build.access import immutable_secret, secret_variable
from fedjob_operator._build.names import (
    NODE_LABEL,
    NODES_LABEL,
    ORDINAL_LABEL,
    owned,
    secret_name,
    selecting_labels,
    unique_name,
)
from fedjob_operator._build.network import ingress_policy
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.clients import node_count
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import NODE_PORT
from fedjob_protocol._kubernetes.pods.restricted import env_entries
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE, TLS_POD_VARIABLE
from fedjob_protocol._runtime.environment import FIRST_NODE_VARIABLE, NODE_KEY_VARIABLE, NODE_RANK_VARIABLE

_FURTHER_NODE: Final = "node"
"""The role in the certificate with which a further node answers probes. No program calls that name."""


def node_labels(job: FederatedJob, action: CreatePod, node: int) -> dict[str, str]:
    """Return the labels that place a pod among those of its client; none if the client has one."""
    count = node_count(job, action.role, action.index)
    return {NODE_LABEL: str(node), NODES_LABEL: str(count)} if count > 1 else {}


def node_variables(job: FederatedJob, action: CreatePod, node: int) -> list[Document]:
    """Return the environment with which the pods of a client find and trust each other; none if it has one."""
    if node_count(job, action.role, action.index) == 1:
        return []
    first_node = f"{unique_name(job, _suffix(action.index))}.{job.metadata.namespace}.svc"
    secret = secret_name(job, _suffix(action.index))
    keys = (NODE_KEY_VARIABLE, TLS_POD_VARIABLE, TLS_AUTHORITY_VARIABLE) if node else (NODE_KEY_VARIABLE,)
    variables = env_entries({NODE_RANK_VARIABLE: str(node), FIRST_NODE_VARIABLE: first_node})
    return [*variables, *(secret_variable(key, secret, key) for key in keys)]


def nodes_secret(job: FederatedJob, job_key: str, index: int) -> Document:
    """Return the Secret with the key that the nodes of a client share, and the certificate of its further nodes."""
    authority = Authority(job_key)
    data = {
        NODE_KEY_VARIABLE: authority.node_key(index),
        TLS_POD_VARIABLE: authority.issue(_FURTHER_NODE, index),
        TLS_AUTHORITY_VARIABLE: authority.certificate(),
    }
    return immutable_secret(job, secret_name(job, _suffix(index)), data)


def first_node_service(job: FederatedJob, action: CreatePod) -> Document:
    """Return the Service that leads to the first of the pods that an action creates.

    It is not headless: its name has an address before any pod asks, and keeps it, so no resolver can cache a wrong
    answer. The first pod gets ready only after the others have reached it.
    """
    selector = {**_client_labels(job, action.index), ORDINAL_LABEL: str(action.ordinal), NODE_LABEL: "0"}
    spec = {"selector": selector, "ports": [{"name": "tls", "port": NODE_PORT}], "publishNotReadyAddresses": True}
    return owned(job, "v1", "Service", unique_name(job, _suffix(action.index)), spec=spec)


def nodes_policy(job: FederatedJob, index: int, settings: NetworkSettings) -> Document:
    """Return the policy that opens all ports between the pods of one client, since gloo and NCCL choose their own."""
    pods = {"podSelector": {"matchLabels": _client_labels(job, index)}}
    policy = ingress_policy(job, _suffix(index), pods, [{"from": [pods]}])
    if settings.egress is not None:  # otherwise, this rule would be the only way out
        policy["spec"] |= {"policyTypes": ["Ingress", "Egress"], "egress": [{"to": [pods]}]}
    return policy


def _client_labels(job: FederatedJob, index: int) -> dict[str, str]:
    return {**selecting_labels(job.metadata.uid, PodRole.CLIENT), INDEX_LABEL: str(index)}


def _suffix(index: int) -> str:
    return f"nodes-{index}"
