"""Choose the proxy through which a site's client reaches its server, by ``HTTPS_PROXY`` and ``NO_PROXY``.

aiohttp's ``trust_env`` would also send passwords from ``.netrc`` to the server, and unencrypted tokens to a proxy.
"""

import ipaddress
from base64 import b64encode
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from urllib.parse import unquote_to_bytes, urlsplit

from fedjob_client.errors import SettingsError


@dataclass(frozen=True, slots=True)
class Proxy:
    """A proxy that opens tunnels with ``CONNECT``."""

    url: str
    """Without user and password, so that messages may contain it."""
    headers: Mapping[str, str] = field(repr=False)


def proxies_for(servers: Iterable[str], environment: Mapping[str, str]) -> dict[str, Proxy]:
    """Return the proxy of each server that needs one, by its URL without a slash at the end.

    Raises:
        SettingsError: A proxy is needed, and its address cannot be used.
    """
    address = environment.get("https_proxy", environment.get("HTTPS_PROXY", "")).strip()
    if not address:
        return {}
    no_proxy = environment.get("no_proxy", environment.get("NO_PROXY", ""))
    exceptions = no_proxy.lower().replace(",", " ").split()
    proxies = {}
    for url in servers:
        if url.startswith("https://") and not any(_covers(entry, url) for entry in exceptions):
            proxies[url.rstrip("/")] = _proxy(address)
    return proxies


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


def _proxy(address: str) -> Proxy:
    with suppress(ValueError):
        parts = urlsplit(address if "://" in address else f"http://{address}")
        # After an unescaped / ? or # in a password, its beginning would be taken for the port.
        is_whole = parts.path in {"", "/"} and not parts.query and not parts.fragment
        if parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0 and is_whole:
            login, _, host = parts.netloc.rpartition("@")
            return Proxy(f"{parts.scheme}://{host}", _login_headers(login))
    raise SettingsError(
        "HTTPS_PROXY: expected http://[USER:PASSWORD@]HOST[:PORT], with special characters of the password written "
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
