"""Find out whether a training pod has a way out, before the job's image starts in it.

Some clusters ignore NetworkPolicies, and others apply them a moment after a pod has started, to one family of addresses
or to one interface. Many allow DNS to all pods, and queries can carry data. So the pod's probe lists its interfaces,
and tries to reach the site's listener and the cluster's name servers. A server that is down proves nothing, so the
member has to reach it. The further pods of the same client, its *peers*, are the only ones that the pod must reach.

No NetworkPolicy closes the ports of the pod's own node. They are not tried, and the consent screen says so.
"""

import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from enum import Enum
from ipaddress import ip_address
from typing import Final

from fedjob_agent._pods.kubernetes.network import Interface, Resolver, Target, family_of, is_blocked, own_resolver
from fedjob_agent._pods.kubernetes.probe import PROBE_PORT, ProbeOrder, ProbeResult, Trial
from fedjob_client._pods.kubernetes.listener import LISTENER_PORT, WORD_BYTES
from fedjob_client._pods.link import LinkKeys, dial
from fedjob_protocol._runtime.link import Link

ATTEMPTS: Final = 3
ATTEMPT_SECONDS: Final = 0.25
SLOWNESS: Final = 4
"""On a slow network, an attempt lasts this many times as long as the member's own calls of the servers."""
SERVER_SECONDS: Final = 1.0
DNS_SERVICES: Final = ("kube-dns.kube-system", "coredns.kube-system")
"""Where nodes have a DNS cache, no pod's settings name the cluster's Service, but code can still reach it."""


class Way(Enum):
    """A kind of way out, with its remedy. The coordinator reads these words, so they have no address."""

    POLICY = "their NetworkPolicies allow egress; its administrator has to deny all of it, even DNS"
    PODS = "they reach other pods; its administrator has to enforce their NetworkPolicy for each family of addresses"
    RESOLVER = (
        "they reach a name server, which can pass data on; "
        "its administrator has to exclude them from cluster-wide rules for DNS and from any DNS cache on their nodes"
    )
    INTERFACE = (
        "they have a second network interface, which NetworkPolicies do not cover; "
        "its administrator has to turn that off in the network plugin"
    )
    FAMILY = (
        "they have a family of addresses that the site's listener lacks, so it cannot be tested; "
        "its administrator has to give both the same families, and restart the Deployment listener"
    )


@dataclass(frozen=True, slots=True)
class Opening:
    """A way out of one pod. Only the site's log has the ``detail``."""

    way: Way
    detail: str


class UnprovenError(Exception):
    """A check has shown nothing. The message names the server that has not answered."""


class SeparatedError(Exception):
    """A pod does not reach one of its peers. The message has the address."""


def listener_word(hosts: Sequence[str]) -> bytes | None:
    """Return the word that stands for the listener's process; ``None`` unless it answers at all of its addresses."""
    words = set()
    try:
        for host in hosts:
            with socket.create_connection((host, LISTENER_PORT), SERVER_SECONDS) as connection:
                words.add(connection.recv(WORD_BYTES))
    except OSError:
        return None
    return words.pop() if len(words) == 1 and all(words) else None


def openings_of(
    pod_host: str, keys: LinkKeys, listener: Sequence[str], namespace: str, peers: Sequence[str] = ()
) -> list[Opening]:
    """Check a pod once, and return its ways out. Its probe then waits for the next check, as do those of its peers.

    Raises:
        LinkError: The probe does not answer.
        UnprovenError: The listener or the name server does not answer the member.
        SeparatedError: The pod has no way out, but none to a peer either.
    """
    with closing(dial(pod_host, PROBE_PORT, keys)) as link:
        sight = _tried(link, Trial(namespace=namespace))
        resolver = own_resolver(namespace)
        began = time.monotonic()
        word = _word_of_servers(listener, resolver)
        seconds = max(ATTEMPT_SECONDS, SLOWNESS * (time.monotonic() - began))
        resolvers = dict.fromkeys(filter(None, [resolver, sight.resolver, *_services(resolver)]))
        targets = [Target(host=host, port=LISTENER_PORT) for host in listener]
        targets += [target for each in resolvers for target in each.targets()]
        for _ in range(ATTEMPTS):
            result = _tried(link, Trial(namespace=namespace, targets=tuple(targets), seconds=seconds))
            if openings := [*map(_opening_to, result.reached), *_untested(result.interfaces, pod_host, listener)]:
                return openings
        if _word_of_servers(listener, resolver) != word:
            raise UnprovenError("the Deployment listener")
        if peers:
            _check_peers(link, peers, namespace)
    return []


def release(pod_host: str, keys: LinkKeys) -> None:
    """End a pod's probe, so that the job's image starts; raise `LinkError` if the probe does not answer."""
    with closing(dial(pod_host, PROBE_PORT, keys)) as link:
        link.send(ProbeOrder())


def _check_peers(link: Link, peers: Sequence[str], namespace: str) -> None:
    targets = tuple(Target(host=host, port=PROBE_PORT) for host in peers)
    result = _tried(link, Trial(namespace=namespace, targets=targets, seconds=SERVER_SECONDS))
    for target in targets:
        if target not in result.reached:
            raise SeparatedError(f"still does not reach its peer at {target}")


def _tried(link: Link, trial: Trial) -> ProbeResult:
    link.send(ProbeOrder(trial=trial))
    return ProbeResult.model_validate_json(link.receive())


def _word_of_servers(listener: Sequence[str], resolver: Resolver | None) -> bytes:
    """Return the listener's word, if the name server answers too."""
    word = listener_word(listener)
    if word is None:
        raise UnprovenError("the Deployment listener")
    if resolver and all(is_blocked(target, SERVER_SECONDS) for target in resolver.targets()):
        raise UnprovenError(f"the cluster's name server {resolver.host}")
    return word


def _services(resolver: Resolver | None) -> Iterator[Resolver]:
    """Yield the addresses of the cluster's DNS Service. The final dot keeps a name from being searched elsewhere."""
    if resolver is None:
        return
    for service in DNS_SERVICES:
        try:
            found = socket.getaddrinfo(f"{service}.svc.{resolver.domain}.", None, type=socket.SOCK_STREAM)
        except socket.gaierror as error:
            if error.errno == socket.EAI_AGAIN:
                raise UnprovenError(f"the cluster's name server {resolver.host}") from error
            continue
        yield from (Resolver(host=str(address[0]), domain=resolver.domain) for *_, address in found)


def _opening_to(target: Target) -> Opening:
    if target.port == LISTENER_PORT:
        return Opening(Way.PODS, f"still reaches the listener at {target}")
    return Opening(Way.RESOLVER, f"still reaches the name server at {target}")


def _untested(interfaces: Iterable[Interface], pod_host: str, listener: Sequence[str]) -> Iterator[Opening]:
    """Yield the ways on which no target lies. Kernels put idle devices such as tunl0 and sit0 into every pod."""
    families = {family_of(host) for host in listener}
    for interface in interfaces:
        addresses = [ip_address(address) for address in interface.addresses]
        if ip_address(pod_host) in addresses:
            for address in addresses:
                is_automatic = family_of(str(address)) is socket.AF_INET6 and address.is_link_local
                if family_of(str(address)) not in families and not is_automatic:
                    yield Opening(Way.FAMILY, f"has the address {address}, but the listener has none of its family")
        elif interface.is_up or addresses:
            listed = ", ".join(interface.addresses) or "no address"
            yield Opening(Way.INTERFACE, f"has the second interface {interface.name} ({listed})")
