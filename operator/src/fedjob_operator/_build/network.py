"""Build the Services and NetworkPolicies of a job, which the operator creates before the pods.

Policies for the same pods add up. A hub forwards the requests of a federation's sites to the aggregators of its jobs,
so their policies name each other.
"""

from typing import Final

from fedjob_operator._api.federation_resource import FEDERATION_LABEL
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.settings import NetworkSettings
from fedjob_operator._api.status_models import Origin, Serving
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import ROLE_LABEL, FederatedJob
from fedjob_operator._build.names import SERVER_ROLE, owned, selecting_labels, service_name, unique_name
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import AGGREGATOR_PORT, CLIENT_PORT

HUB_ROLE: Final = "hub"
NODE_DNS: Final = "169.254.20.10/32"
"""Address of NodeLocal DNSCache; other DNS servers are pods."""
DNS_PORTS: Final = (53, 5353)
"""Policies apply to the port of the pod behind the Service; OpenShift uses 5353."""


def hub_labels(federation: str) -> dict[str, str]:
    """Return the labels that select a hub. They have no unique id, since jobs outlast a recreated Federation."""
    return {FEDERATION_LABEL: federation, ROLE_LABEL: HUB_ROLE}


def aggregator_service(job: FederatedJob) -> Document:
    """Return the headless Service of all aggregators, for users and dashboards."""
    extra = {"clusterIP": "None", "ipFamilyPolicy": "PreferDualStack"}
    return _service(job, service_name(job), PodRole.AGGREGATOR, AGGREGATOR_PORT, extra)


def server_service(job: FederatedJob, serving: Serving) -> Document:
    """Return the Service in front of the job's model servers.

    It has only the cluster's primary IP family: they run the user's image, whose program may not listen on IPv6.
    """
    return _service(job, serving.service, SERVER_ROLE, CLIENT_PORT, extra={})


def _service(job: FederatedJob, name: str, role: str, port: int, extra: Document) -> Document:
    ports = [{"name": "http", "port": port, "targetPort": "http", "appProtocol": "https"}]
    spec = {"selector": selecting_labels(job.metadata.uid, role), "ports": ports, **extra}
    return owned(job, "v1", "Service", name, spec=spec)


def network_policy(job: FederatedJob, settings: NetworkSettings) -> Document:
    """Return the policy that admits the job's own pods and the operator, and monitoring for metrics."""
    job_pods = pod_selector(job.metadata.uid)
    ingress: list[Document] = [
        http_rule(job_pods, dict(settings.operator)),
        {"ports": [{"port": "metrics", "protocol": "TCP"}], "from": [dict(settings.monitoring)]},
    ]
    aggregators = [pod_selector(job.metadata.uid, PodRole.AGGREGATOR)]
    if job.status.origin:  # the job fetches its initial model there
        aggregators.append(pod_selector(job.status.origin.uid, PodRole.AGGREGATOR))
    policy = ingress_policy(job, "pods", job_pods, ingress)
    policy["spec"] |= egress_fields(aggregators, settings)
    return policy


def preparation_policy(job: FederatedJob, settings: NetworkSettings) -> Document:
    """Return the policy that lets the operator and the aggregators call the pod that prepares the code.

    That pod runs before `network_policy` is known.
    """
    uid = job.metadata.uid
    rule = http_rule(pod_selector(uid, PodRole.AGGREGATOR), dict(settings.operator))
    policy = ingress_policy(job, "bundle", pod_selector(uid), [rule])
    policy["spec"] |= egress_fields([pod_selector(uid, PodRole.CODE)], settings)
    return policy


def registration_policy(job: FederatedJob) -> Document:
    """Return the policy that lets members, or only their hub, reach the aggregator, which checks their tokens."""
    federation = federation_of(job.spec)
    rule = http_rule({"podSelector": {"matchLabels": hub_labels(federation)}}) if federation else http_rule()
    return ingress_policy(job, "pods-registration", pod_selector(job.metadata.uid, PodRole.AGGREGATOR), [rule])


def origin_policy(job: FederatedJob, origin: Origin) -> Document:
    """Return the policy that lets the job fetch its initial model from the aggregator of another one.

    Its clients do this, or its aggregator if all clients are members.
    """
    has_pods = any(group.external is None for group in job.spec.client_groups)
    readers = pod_selector(job.metadata.uid, PodRole.CLIENT if has_pods else PodRole.AGGREGATOR)
    return ingress_policy(job, "origin", pod_selector(origin.uid, PodRole.AGGREGATOR), [http_rule(readers)])


def server_policy(job: FederatedJob) -> Document:
    """Return the policy that lets all pods of the namespace reach the job's model servers."""
    return ingress_policy(job, "serve", pod_selector(job.metadata.uid, SERVER_ROLE), [http_rule({"podSelector": {}})])


def ingress_policy(job: FederatedJob, suffix: str, pods: Document, ingress: list[Document]) -> Document:
    """Return a policy with rules for incoming connections to the selected pods."""
    spec = {**pods, "policyTypes": ["Ingress"], "ingress": ingress}
    return owned(job, "networking.k8s.io/v1", "NetworkPolicy", unique_name(job, suffix), spec=spec)


def pod_selector(uid: str, role: str | None = None) -> Document:
    """Return the selector of a job's pods."""
    return {"podSelector": {"matchLabels": selecting_labels(uid, role)}}


def http_rule(*peers: Document) -> Document:
    """Return the rule that admits peers, or everyone, to the HTTP port."""
    rule: Document = {"ports": [{"port": "http", "protocol": "TCP"}]}
    if peers:
        rule["from"] = list(peers)
    return rule


def egress_fields(aggregators: list[Document], settings: NetworkSettings) -> Document:
    """Return the fields of a policy that allow only DNS, some aggregators and the chart's peers, if it lists any."""
    peers = settings.egress
    if peers is None:
        return {}
    dns_ports = [{"port": port, "protocol": protocol} for port in DNS_PORTS for protocol in ("UDP", "TCP")]
    rules: list[Document] = [
        {"to": [{"namespaceSelector": {}}, {"ipBlock": {"cidr": NODE_DNS}}], "ports": dns_ports},
        {"to": aggregators, "ports": [{"port": AGGREGATOR_PORT, "protocol": "TCP"}]},
    ]
    if peers:  # a rule with an empty list would allow all peers
        rules.append({"to": [dict(peer) for peer in peers]})
    return {"policyTypes": ["Ingress", "Egress"], "egress": rules}
