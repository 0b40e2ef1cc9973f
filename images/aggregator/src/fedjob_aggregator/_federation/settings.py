"""The options of ``fedjob-aggregator hub``, and the addresses that follow from them."""

import ipaddress
import re
import socket
from dataclasses import dataclass
from typing import Annotated, Final
from urllib.parse import urlsplit

from cyclopts import Parameter
from cyclopts.types import Directory, ExistingFile, PositiveFloat
from pydantic import TypeAdapter, ValidationError

from fedjob_protocol._codes.errors import FedJobError, quote
from fedjob_protocol._federation.names import Label
from fedjob_protocol._runtime.options import CommandSettings, Port
from fedjob_protocol._runtime.process import ALL_IPV4

NAME_RULE: Final = "use up to 40 lowercase letters, digits and inner hyphens, and begin with a letter"
_URL: Final = re.compile(r"https?://([-\w]+(\.[-\w]+)*\.?|\[[0-9a-fA-F:.]+\])(:\d+)?(/[-\w.~]+)*", re.ASCII)
_MAX_URL: Final = 1024


class HubSettingsError(FedJobError):
    """The options are invalid, or contradict each other."""


@dataclass(frozen=True, kw_only=True)
class HubSettings(CommandSettings):
    """Settings of a hub."""

    folder: Annotated[Directory, Parameter(name="--dir")]
    """Folder for keys, sites and jobs; created if it does not exist."""
    name: str
    """Name of the federation."""
    url: str
    """Address at which the sites reach the hub, such as https://heart.example.org."""
    host: str | None = None
    """Address to listen on for sites. [default: all addresses; only loopback with a loopback URL or --plain]"""
    port: Port | None = None
    """TCP port for sites. [default: the port in --url]"""
    admin_host: str = "127.0.0.1"
    """Address to listen on for the coordinator. Never publish it."""
    admin_port: Port = 0
    """TCP port for the coordinator; 0 picks a free one."""
    tls_cert: ExistingFile | None = None
    """PEM file with the certificate for sites; reloaded on change. [default: the hub issues a certificate itself]"""
    tls_key: ExistingFile | None = None
    """PEM file with the key of --tls-cert. [default: read from --tls-cert]"""
    behind_proxy: bool = False
    """Leave the hub's certificate authority out of invitations, because a proxy terminates the sites' TLS."""
    plain: bool = False
    """Listen without TLS for a proxy that terminates TLS; implies --behind-proxy."""
    insecure: bool = False
    """Allow connections from other machines without TLS."""
    lease_seconds: Annotated[PositiveFloat | None, Parameter(show=False)] = None
    """Time without an announcement after which a job is paused."""

    @property
    def public_url(self) -> str:
        """The URL without a slash at its end."""
        return self.url.rstrip("/")

    @property
    def is_https(self) -> bool:
        """True if the sites use TLS."""
        return self.url.startswith("https://")

    @property
    def has_tls(self) -> bool:
        """True if the hub's port for sites uses TLS itself, and does not leave that to a proxy."""
        return self.is_https and not self.plain

    @property
    def has_authority(self) -> bool:
        """True if the sites verify the hub with its own authority."""
        return self.has_tls and self.tls_cert is None and not self.behind_proxy

    @property
    def public_host(self) -> str:
        """The address of the public port."""
        if self.host:
            return self.host
        if loopback := _loopback(self.url):
            return loopback
        if self.plain:  # only a proxy on this machine should reach a port without TLS
            return "127.0.0.1"
        return "::" if socket.has_dualstack_ipv6() else ALL_IPV4

    @property
    def public_port(self) -> int:
        """The number of the public port."""
        if self.port is not None:
            return self.port
        default_port = 443 if self.is_https else 80
        return urlsplit(self.url).port or default_port

    def check(self) -> None:
        """Raise `HubSettingsError` unless the options can be used together."""
        try:
            TypeAdapter(Label).validate_python(self.name)
        except ValidationError:
            raise HubSettingsError(f"{quote(self.name)} cannot name a federation; {NAME_RULE}") from None
        if not _is_address(self.public_url):
            problem = f"--url {quote(self.url)} is not an address for sites; write https://HOST[:PORT], in ASCII"
        elif urlsplit(self.public_url).path and not (self.behind_proxy or self.plain):
            problem = f"--url {self.url} has a path; remove it, or add --behind-proxy if a proxy takes it off"
        elif not (self.is_https or self.insecure or _loopback(self.url)):
            problem = f"--url {self.url} is not encrypted; use https://, which needs no certificate, or add --insecure"
        elif self.tls_key and not self.tls_cert:
            problem = "--tls-key needs --tls-cert"
        elif self.tls_cert and not self.has_tls:
            problem = "--tls-cert has no effect with --plain or an http:// URL; remove one of them"
        else:
            return
        raise HubSettingsError(problem)


def _is_address(url: str) -> bool:
    try:
        parts = urlsplit(url)
        is_reachable = parts.port != 0 and parts.hostname not in {ALL_IPV4, "::"}
    except ValueError:
        return False
    return is_reachable and len(url) <= _MAX_URL and _URL.fullmatch(url) is not None


def _loopback(url: str) -> str | None:
    """Return the loopback address in a URL. No name is resolved: many machines map their public name to loopback."""
    host = (urlsplit(url).hostname or "").rstrip(".")
    try:
        return host if ipaddress.ip_address(host).is_loopback else None
    except ValueError:
        is_localhost = host == "localhost" or host.endswith(".localhost")
        return "127.0.0.1" if is_localhost else None
