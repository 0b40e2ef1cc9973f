"""Choose the proxy through which a site's client reaches its server."""

from collections.abc import Iterable, Mapping

from fedjob_client.errors import SettingsError
from fedjob_protocol._http import proxies
from fedjob_protocol._http.proxies import Proxy


def proxies_for(servers: Iterable[str], environment: Mapping[str, str]) -> dict[str, Proxy]:
    """Return the proxy of each server that needs one; raise `SettingsError` if its address cannot be used."""
    try:
        return proxies.proxies_for(servers, environment)
    except ValueError as error:
        raise SettingsError(str(error)) from None
