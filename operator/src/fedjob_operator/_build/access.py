"""Build the Secrets with the credentials of a job's pods, which the operator creates before the pods.

Each pod has its own credential, derived from the job's key: with one token per job, a client could act as another, and
derived credentials need no storage. A host is a pod with several clients.
"""

from typing import Final

from fedjob_operator._api.resolve import is_secure
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.names import SERVER_ROLE, TOKEN_KEY, owned, secret_name, service_host
from fedjob_operator._core.state.clients import client_indices, hosted_clients, pod_index
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import (
    AGGREGATOR_KEY_VARIABLE,
    BUNDLE_READER,
    IDENTITY_VARIABLE,
    PREDICT,
    READER,
    SHOWN_VARIABLE,
    TLS_AUTHORITY_VARIABLE,
    TLS_POD_VARIABLE,
    TOKEN_VARIABLE,
    aggregator_key,
    credential,
    identity_secret,
    pod_environment,
    pod_holder,
)
from fedjob_protocol._user_code.preparation import BUNDLE_TOKEN_VARIABLE

CLIENTS_PER_SECRET: Final = 1000
"""A Secret holds at most 1 MiB."""
AUTHORITY_KEY: Final = "ca.crt"
"""Key with the certificate of the job's authority, under the name that gateways expect."""
READER_SECRET: Final = READER
"""Purpose of the Secret for users of ``fedjob``, which only allows reading models and the round log."""
PREDICT_SECRET: Final = PREDICT
"""Purpose of the Secret for users of the model servers."""
REGISTRATION_SECRET: Final = "registration"  # noqa: S105 - the name's end
"""Purpose of the Secret with which clients outside the cluster register, unless the job names one."""


def pod_secret(job: FederatedJob, job_key: str, role: str, index: int) -> Document:
    """Return the Secret that has the credentials of a pod, all derived from `job_key`.

    The pods of `CLIENTS_PER_SECRET` clients share a Secret, each with its own entries. The first Secret also has those
    of the aggregators, the evaluator and the model servers.
    """
    number = _secret_number(role, index)
    clients = client_indices(job.status.layout)[number * CLIENTS_PER_SECRET : (number + 1) * CLIENTS_PER_SECRET]
    # A host has the index of its first client.
    pods = [(PodRole.CLIENT.value, client) for client in clients if pod_index(job, client) == client]
    if number == 0:
        pods += [(PodRole.AGGREGATOR.value, replica) for replica in range(job.spec.aggregator.replicas)]
        pods += [(PodRole.EVALUATOR.value, 0), (SERVER_ROLE, 0)]
    data = {
        _entry_name(variable, role, index): value
        for role, index in pods
        for variable, value in pod_environment(job_key, role, index, _hosted(job, role, index)).items()
    }
    if is_secure(job.spec):  # each client pod has an identity in secure aggregation
        parties = [index for role, index in pods if role == PodRole.CLIENT]
        for party in parties:
            data[_entry_name(IDENTITY_VARIABLE, PodRole.CLIENT, party)] = identity_secret(job_key, party)
    data |= _certificates(job, Authority(job_key), pods)
    return immutable_secret(job, pod_secret_name(job, role, index), data)


def _certificates(job: FederatedJob, authority: Authority, pods: list[tuple[str, int]]) -> dict[str, str]:
    """Return the entries for TLS. Pods behind a Service also have its names."""
    dns_names: dict[str, list[str]] = {PodRole.AGGREGATOR: [service_host(job)], SERVER_ROLE: _server_hosts(job)}
    issued = {
        _entry_name(TLS_POD_VARIABLE, role, index): authority.issue(role, index, dns_names.get(role, ()))
        for role, index in pods
    }
    return {AUTHORITY_KEY: authority.certificate(), **issued}


def _server_hosts(job: FederatedJob) -> list[str]:
    """Return the names under which applications call the model servers, also through a forwarded port."""
    service = job.server_name
    in_namespace = f"{service}.{job.metadata.namespace}"
    return [service, in_namespace, f"{in_namespace}.svc", f"{in_namespace}.svc.cluster.local", "localhost"]


def token_secret(job: FederatedJob, job_key: str, purpose: str) -> Document:
    """Return a Secret with the job's authority and one credential: of a reader, for registration or for predictions."""
    is_for_servers = purpose == PREDICT_SECRET
    key = pod_environment(job_key, SERVER_ROLE, 0)[TOKEN_VARIABLE] if is_for_servers else aggregator_key(job_key)
    data = {TOKEN_KEY: credential(key, purpose), AUTHORITY_KEY: Authority(job_key).certificate()}
    return immutable_secret(job, secret_name(job, purpose), data)


def bundle_secret(job: FederatedJob, job_key: str) -> Document:
    """Return the Secret with the credential that opens the job's bundle, and with those of the pod that makes it."""
    authority = Authority(job_key)
    data = {
        BUNDLE_TOKEN_VARIABLE: credential(aggregator_key(job_key), BUNDLE_READER),
        TLS_AUTHORITY_VARIABLE: authority.certificate(),
        TOKEN_VARIABLE: credential(job_key, pod_holder(PodRole.CODE, 0)),
        TLS_POD_VARIABLE: authority.issue(PodRole.CODE, 0),
    }
    return immutable_secret(job, secret_name(job, BUNDLE_READER), data)


def bundle_variables(job: FederatedJob) -> list[Document]:
    """Return the environment variables of a container that downloads the bundle."""
    secret = secret_name(job, BUNDLE_READER)
    return [secret_variable(name, secret, name) for name in (BUNDLE_TOKEN_VARIABLE, TLS_AUTHORITY_VARIABLE)]


def preparation_variables(job: FederatedJob) -> list[Document]:
    """Return the environment variables of the container that serves a new bundle."""
    secret = secret_name(job, BUNDLE_READER)
    own = [secret_variable(name, secret, name) for name in (TOKEN_VARIABLE, TLS_POD_VARIABLE)]
    return [*own, *bundle_variables(job)]


def pod_secret_name(job: FederatedJob, role: str, index: int) -> str:
    """Return the name of the Secret with the credentials of a pod. It is immutable, so other pods need another one."""
    restarts = job.status.restart.number if job.status.restart else 0
    additions = sum(entry.since is not None for entry in job.status.layout)
    version = f"-{restarts}-{additions}" if restarts or additions else ""
    return secret_name(job, f"pods-{_secret_number(role, index)}{version}")


def credential_variables(job: FederatedJob, role: str, index: int) -> list[Document]:
    """Return the environment variables with the credentials of a pod."""
    name = pod_secret_name(job, role, index)
    variables = [TOKEN_VARIABLE, AGGREGATOR_KEY_VARIABLE if role == PodRole.AGGREGATOR else SHOWN_VARIABLE]
    if role == PodRole.CLIENT and is_secure(job.spec):
        variables.append(IDENTITY_VARIABLE)
    variables.append(TLS_POD_VARIABLE)
    credentials = [secret_variable(variable, name, _entry_name(variable, role, index)) for variable in variables]
    return [*credentials, secret_variable(TLS_AUTHORITY_VARIABLE, name, AUTHORITY_KEY)]


def secret_variable(variable: str, secret: str, key: str) -> Document:
    """Return an environment variable with a value from a Secret."""
    return {"name": variable, "valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}


def _hosted(job: FederatedJob, role: str, index: int) -> range | None:
    """Return the clients of a host. The layout may have groups that an invalid edit has removed from the spec."""
    try:
        return hosted_clients(job, role, index)
    except LookupError:
        return None


def _secret_number(role: str, index: int) -> int:
    return index // CLIENTS_PER_SECRET if role == PodRole.CLIENT else 0


def _entry_name(variable: str, role: str, index: int) -> str:
    return f"{role}-{index}_{variable}"


def immutable_secret(job: FederatedJob, name: str, data: dict[str, str]) -> Document:
    """Return a Secret of the job that cannot be changed."""
    return owned(job, "v1", "Secret", name, type="Opaque", immutable=True, stringData=data)
