"""Open connections to a Kubernetes API server, as the user that kubectl would be.

The login is our own, since the library ``kubernetes`` merges files, trusts authorities and chooses proxies differently
from kubectl. A *profile* is the selected context of a kubeconfig; a *ticket* has the current headers and TLS settings
for a request.
"""

import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any, Final

import urllib3

from fedjob._errors import ClusterError
from fedjob._observer import observer
from fedjob_operator._adapters.kube.login.authenticator import Authenticator
from fedjob_operator._adapters.kube.login.kubeconfig import SERVICE_ACCOUNT, find_profile
from fedjob_operator._adapters.kube.login.pools import open_pool
from fedjob_protocol._kubernetes.errors import LoginError

MAX_CONNECTIONS: Final = 256
"""Size of the connection pool. ``fedjob logs --follow`` holds one connection for each container."""


class Login:
    """Connections to an API server: by a kubeconfig, or else as the ServiceAccount of this pod.

    Raises:
        ClusterError: If there are no usable credentials.
    """

    def __init__(self, kubeconfig: str | None, context: str | None) -> None:
        with _login_errors():
            self.profile = find_profile(kubeconfig, context, SERVICE_ACCOUNT)
            self.authenticator = Authenticator(self.profile)
        self._pools: dict[ssl.SSLContext | None, urllib3.PoolManager] = {}

    @property
    def route(self) -> str:
        """The server and its proxy, for messages."""
        proxy = self.authenticator.proxy
        return self.authenticator.server + (f" through the proxy {proxy.url}" if proxy else "")

    def send(self, method: str, url: str, headers: Mapping[str, str], **options: Any) -> urllib3.BaseHTTPResponse:
        """Send a request. If the credentials are refused, the next request gets new ones."""
        with _login_errors():
            # A login plugin may ask the user questions, which the spinner below would overwrite.
            ticket = self.authenticator.ticket()
        # http.client writes Latin-1, and the API server reads UTF-8.
        sent = urllib3.HTTPHeaderDict([(name, value.encode().decode("latin-1")) for name, value in ticket.headers])
        sent.update(headers)
        with observer().waiting("waiting for the cluster"):
            response = self._pool(ticket.tls).urlopen(method, self.authenticator.server + url, headers=sent, **options)
        if response.status == HTTPStatus.UNAUTHORIZED:
            self.authenticator.discard(ticket)
        return response

    def _pool(self, tls: ssl.SSLContext | None) -> urllib3.PoolManager:
        """Return the pool for these TLS settings. New ones replace it, since connections keep their certificate."""
        if (pool := self._pools.get(tls)) is None:
            name = self.profile.cluster.tls_server_name
            pool = open_pool(tls, self.authenticator.proxy, server_hostname=name, maxsize=MAX_CONNECTIONS)
            self._pools = {tls: pool}
        return pool

    def close(self) -> None:
        """Close the connections."""
        for pool in self._pools.values():
            pool.clear()


@contextmanager
def _login_errors() -> Iterator[None]:
    try:
        yield
    except LoginError as error:
        raise ClusterError(str(error), reason="NoLogin", remedy=error.remedy) from error
