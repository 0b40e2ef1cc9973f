"""What a process sees of its network: its interfaces, the cluster's name server, and the addresses that it reaches."""

import errno
import os
import socket
import struct
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Final

from typing_extensions import override

from fedjob_protocol.wire import Message

DNS_PORT: Final = 53
RESOLVER_FILE: Final = Path("/etc/resolv.conf")
_BLOCKED: Final = (
    *(errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EPERM, errno.EACCES),
    *(errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT),  # the pod lacks this family of addresses
)
"""The errors by which a network rejects a connection. Others, such as a lack of memory, prove nothing."""


class Target(Message):
    """An address to connect to with TCP, or to ask for a name with UDP."""

    host: str
    port: int
    question: str | None = None
    """The name to ask for."""

    @override
    def __str__(self) -> str:
        return f"{self.host} ({'UDP' if self.question else 'TCP'} port {self.port})"


class Interface(Message):
    """A network device other than loopback."""

    name: str
    is_up: bool
    addresses: tuple[str, ...] = ()


class Resolver(Message):
    """A name server of the cluster."""

    host: str
    domain: str
    """The cluster's domain, such as ``cluster.local``."""

    def targets(self) -> tuple[Target, Target]:
        """Return both ways to it. Every cluster knows the name in the question, so none forwards it."""
        question = f"kubernetes.default.svc.{self.domain}"
        return Target(host=self.host, port=DNS_PORT, question=question), Target(host=self.host, port=DNS_PORT)


def family_of(host: str) -> socket.AddressFamily:
    """Return the family of an address."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def is_blocked(target: Target, seconds: float) -> bool:
    """Return whether a target is out of reach. Any answer counts as reached, also a name server's refusal."""
    try:
        with socket.socket(family_of(target.host), socket.SOCK_DGRAM if target.question else socket.SOCK_STREAM) as own:
            own.settimeout(seconds)
            own.connect((target.host, target.port))
            if target.question:
                own.send(_query(target.question))
                own.recv(512)
    except OSError as error:
        return isinstance(error, TimeoutError) or error.errno in _BLOCKED
    return False


def _query(name: str) -> bytes:
    """Return a DNS query for the IPv4 address of a name, which asks for no recursion (RFC 1035, section 4.1)."""
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    return os.urandom(2) + struct.pack("!5H", 0, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, 1, 1)


def own_resolver(namespace: str) -> Resolver | None:
    """Return the name server of this pod, if it is the cluster's.

    The kubelet lists that one first, and lets the pod search its namespace. Any other may be outside the cluster.
    """
    with suppress(FileNotFoundError):
        lines = [line.split() for line in RESOLVER_FILE.read_text(errors="replace").splitlines()]
        hosts = [words[1] for words in lines if words[:1] == ["nameserver"] and words[1:]]
        searched = [name for words in lines if words[:1] == ["search"] for name in words[1:]]
        prefix = f"{namespace}.svc."
        domains = [name.removeprefix(prefix).rstrip(".") for name in searched if name.startswith(prefix)]
        if hosts and domains:
            return Resolver(host=hosts[0], domain=domains[0])
    return None


def own_interfaces() -> list[Interface]:
    """Return the network devices of this pod, which runs on Linux."""
    import psutil  # noqa: PLC0415 - the agent imports this module too, and does not need it

    addresses = defaultdict[str, list[str]](list)
    for label, entries in psutil.net_if_addrs().items():
        device = label.partition(":")[0]  # a second address may have a label such as eth0:1
        of_ip = [entry.address for entry in entries if entry.family in (socket.AF_INET, socket.AF_INET6)]
        addresses[device] += [address.partition("%")[0] for address in of_ip]  # as in fe80::1%eth0
    interfaces = []
    for name, stats in psutil.net_if_stats().items():
        flags = stats.flags.split(",")  # not `isup`, which also needs a carrier
        if "loopback" not in flags:
            interfaces.append(Interface(name=name, is_up="up" in flags, addresses=tuple(addresses[name])))
    return interfaces
