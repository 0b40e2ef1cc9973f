"""Choose the proxy for a server by the rules of Go, in which kubectl is written."""

import re
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import unquote, urlsplit

from fedjob_protocol._kubernetes.errors import LoginError

PORTS: Final = {"http": 80, "https": 443, "socks5": 1080, "socks5h": 1080}


@dataclass(frozen=True, slots=True, kw_only=True)
class Proxy:
    """An HTTP or SOCKS proxy. Either kind resolves the server's name itself."""

    scheme: str
    host: str
    port: int
    user: str
    password: str = field(repr=False)

    @property
    def is_socks(self) -> bool:
        """True for SOCKS 5."""
        return self.scheme.startswith("socks")

    @property
    def url(self) -> str:
        """The address without user and password, so that messages may contain it."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        scheme = "socks5h" if self.is_socks else self.scheme  # with the h, the proxy resolves the name
        return f"{scheme}://{host}:{self.port}"

    @property
    def headers(self) -> dict[str, str]:
        """The login to an HTTP proxy."""
        return {"Proxy-Authorization": basic(self.user, self.password)} if self.user or self.password else {}


def basic(user: str, password: str) -> str:
    """Return the value of a header for Basic authentication."""
    return "Basic " + b64encode(f"{user}:{password}".encode(errors="surrogateescape")).decode()


def is_loopback(host: str) -> bool:
    """Return whether a name or address is that of this machine."""
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"


def proxy_for(server: str, configured: str, environment: Mapping[str, str]) -> Proxy | None:
    """Return the kubeconfig's proxy, or else that of the environment unless the server is exempt.

    Raises:
        LoginError: If the proxy's address cannot be used.
    """
    if configured:
        return _parse(configured, "proxy-url")
    parts = urlsplit(server)
    host = parts.hostname or ""
    port = parts.port or PORTS[parts.scheme]
    variable = f"{parts.scheme.upper()}_PROXY"
    address = environment.get(variable) or environment.get(variable.lower(), "")
    if not address or is_loopback(host):
        return None
    exemptions = environment.get("NO_PROXY") or environment.get("no_proxy", "")
    if any(_covers(entry.strip(), host, port) for entry in exemptions.lower().split(",")):
        return None
    return _parse(address if "://" in address else f"http://{address}", variable)


def _covers(entry: str, host: str, port: int) -> bool:
    """Return whether an entry of ``NO_PROXY`` applies. With a dot in front, a domain means only its subdomains."""
    if not entry:
        return False
    if entry == "*":
        return True
    if with_port := re.fullmatch(rf"(\[.+\]|[^:]+):{port}", entry):  # [IPv6]:PORT or HOST:PORT
        entry = with_port[1].strip("[]")
    try:
        address = ip_address(host)
    except ValueError:  # the host is a name
        domain = re.sub(r"^\*?\.", "", entry)  # example.org for .example.org and *.example.org
        return host == entry or host.endswith(f".{domain}")
    with suppress(ValueError):
        return address in ip_network(entry, strict=False)
    return False


def _parse(address: str, origin: str) -> Proxy:
    with suppress(ValueError):
        parts = urlsplit(address)
        # After an unescaped / ? or # in a password, the user would be taken for the host.
        is_misread = "@" in parts.path + parts.query + parts.fragment
        if parts.scheme in PORTS and parts.hostname and not is_misread:
            user = unquote(parts.username or "", errors="surrogateescape")
            password = unquote(parts.password or "", errors="surrogateescape")
            port = parts.port or PORTS[parts.scheme]
            return Proxy(scheme=parts.scheme, host=parts.hostname, port=port, user=user, password=password)
    raise LoginError(
        f"{origin}: expected http://, https:// or socks5:// and [USER:PASSWORD@]HOST[:PORT]; "
        "write special characters of the password as %2F and so on"
    )
