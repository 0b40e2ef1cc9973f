"""The parts of NetworkPolicies that jobs and hubs share.

A hub forwards the requests of a federation's sites to the aggregators of its jobs, so their policies name each other.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_operator._api.federation_resource import FEDERATION_LABEL
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import ROLE_LABEL
from fedjob_protocol._codes.routes import AGGREGATOR_PORT

HUB_ROLE: Final = "hub"
NODE_DNS: Final = "169.254.20.10/32"
"""Address of NodeLocal DNSCache; other DNS servers are pods."""
DNS_PORTS: Final = (53, 5353)
"""Policies apply to the port of the pod behind the Service; OpenShift uses 5353."""


def hub_labels(federation: str) -> dict[str, str]:
    """Return the labels that select a hub. They have no unique id, since jobs outlast a recreated Federation."""
    return {FEDERATION_LABEL: federation, ROLE_LABEL: HUB_ROLE}


def egress_rules(aggregators: list[Document], peers: tuple[Mapping[str, Any], ...]) -> list[Document]:
    """Return rules for DNS, the port of some aggregators, and the given peers."""
    dns_ports = [{"port": port, "protocol": protocol} for port in DNS_PORTS for protocol in ("UDP", "TCP")]
    rules: list[Document] = [
        {"to": [{"namespaceSelector": {}}, {"ipBlock": {"cidr": NODE_DNS}}], "ports": dns_ports},
        {"to": aggregators, "ports": [{"port": AGGREGATOR_PORT, "protocol": "TCP"}]},
    ]
    if peers:  # a rule with an empty list would allow all peers
        rules.append({"to": [dict(peer) for peer in peers]})
    return rules
