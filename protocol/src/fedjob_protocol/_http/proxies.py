"""Choose the proxy through which a site or a researcher reaches a server.

``HTTPS_PROXY`` decides if it is set, and otherwise the settings of Windows or macOS. ``NO_PROXY`` applies to both.
aiohttp's ``trust_env`` would also send passwords from ``.netrc`` to the server, and unencrypted tokens to a proxy.
"""

import ipaddress
import sys
from base64 import b64encode
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from urllib.parse import unquote_to_bytes, urlsplit


@dataclass(frozen=True, slots=True)
class Proxy:
    """A proxy that opens tunnels with ``CONNECT``."""

    url: str
    """Without user and password, so that messages may contain it."""
    headers: Mapping[str, str] = field(repr=False)


def proxies_for(servers: Iterable[str], environment: Mapping[str, str]) -> dict[str, Proxy]:
    """Return the proxy of each server that needs one, by its URL without a slash at the end.

    Raises:
        ValueError: A proxy is needed, and its address cannot be used.
    """
    variable = environment.get("https_proxy", environment.get("HTTPS_PROXY"))
    no_proxy = environment.get("no_proxy", environment.get("NO_PROXY", ""))
    exceptions = no_proxy.lower().replace(",", " ").split()
    proxies = {}
    for url in servers:
        if not url.startswith("https://") or any(_covers(entry, url) for entry in exceptions):
            continue
        address = _system_proxy(url) if variable is None else variable.strip()
        if address:
            source = "the system's proxy setting" if variable is None else "HTTPS_PROXY"
            proxies[url.rstrip("/")] = parse_proxy(address, source)
    return proxies


def _system_proxy(url: str) -> str:
    """Return the address of the proxy that the system's settings name for a server, or an empty text."""
    store = {"win32": "registry", "darwin": "macosx_sysconf"}.get(sys.platform)
    is_this_machine = urlsplit(url).hostname in {"localhost", "127.0.0.1", "::1"}
    if store is None or is_this_machine:
        return ""
    from urllib import request  # noqa: PLC0415 - not needed on Linux

    # `request.getproxies` would ignore these settings as soon as any variable is set, even NO_PROXY.
    address: str = getattr(request, f"getproxies_{store}")().get("https", "")
    is_excepted = address and getattr(request, f"proxy_bypass_{store}")(urlsplit(url).netloc)
    return "" if is_excepted else address


def _covers(entry: str, url: str) -> bool:
    """Return whether an entry of ``NO_PROXY`` applies: ``*``, a network, or a host or domain with an optional port."""
    parts = urlsplit(url)
    host = (parts.hostname or "").rstrip(".")
    without_port = entry.removesuffix(f":{parts.port or 443}")  # another port stays, so that nothing matches
    name = without_port.lstrip("*").strip(".[]")  # as in *.example.org and [::1]
    with suppress(ValueError):  # one of the two is a name, and no address
        return ipaddress.ip_address(host) in ipaddress.ip_network(name, strict=False)
    is_in_domain = host == name or host.endswith(f".{name}")
    return entry == "*" or is_in_domain


def parse_proxy(address: str, source: str) -> Proxy:
    """Return the proxy at an address; raise a `ValueError` that names the ``source``, but no password."""
    with suppress(ValueError):
        parts = urlsplit(address if "://" in address else f"http://{address}")
        # After an unescaped / ? or # in a password, its beginning would be taken for the port.
        is_whole = parts.path in {"", "/"} and not parts.query and not parts.fragment
        if parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0 and is_whole:
            login, _, host = parts.netloc.rpartition("@")
            return Proxy(f"{parts.scheme}://{host}", _login_headers(login))
    raise ValueError(
        f"{source}: expected http://[USER:PASSWORD@]HOST[:PORT], with special characters of the password written "
        "as %2F and so on; to connect directly, add the server to NO_PROXY"
    )


def _login_headers(login: str) -> dict[str, str]:
    """Return the header for the ``USER:PASSWORD`` of a proxy's address, if it has one."""
    if not login:
        return {}
    if ":" not in login:
        login += ":"
    secret = b64encode(unquote_to_bytes(login)).decode()
    return {"Proxy-Authorization": f"Basic {secret}"}
