"""Keep the credentials for one API server up to date.

An `Authenticator` starts from a profile: a kubeconfig's context, or the pod's ServiceAccount. The operator and the
command line ask it for a `Ticket` before each request. It renews one that has expired or was refused.
"""

import os
import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from threading import Lock
from urllib.parse import SplitResult, urlsplit

from fedjob_operator._adapters.kube.login.credentials import (
    Credentials,
    check_conflicts,
    impersonation,
    obtain_credentials,
)
from fedjob_operator._adapters.kube.login.kubeconfig import Profile, find_profile
from fedjob_operator._adapters.kube.login.proxies import is_loopback, proxy_for
from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._runtime.process import utc_now


@dataclass(frozen=True, slots=True, kw_only=True)
class Ticket:
    """The headers and the TLS context of a request. The context is a new object only if a certificate has changed."""

    credentials: Credentials
    headers: tuple[tuple[str, str], ...] = field(repr=False)
    tls: ssl.SSLContext | None


class Authenticator:
    """The server, proxy and credentials of a profile, for any thread. Methods raise `LoginError`."""

    def __init__(self, profile: Profile) -> None:
        self.profile = profile
        with self._named_errors():
            address = _address(profile.cluster.server)
            self.server = address.geturl().rstrip("/")
            is_service_account = not profile.context
            # In a pod, ignore the proxy variables: a proxy for the internet does not know the cluster's addresses.
            self.proxy = proxy_for(self.server, profile.cluster.proxy_url, {} if is_service_account else os.environ)
        self._has_tls = address.scheme == "https"
        # kubectl sends no credentials without TLS. fedjob does if they stay on this machine, where that is harmless.
        stays_on_machine = is_loopback(address.hostname or "") and not self.proxy
        self.sends_credentials = self._has_tls or stays_on_machine
        self._lock = Lock()
        self._ticket: Ticket | None = None
        self._refused: Ticket | None = None

    def cached(self) -> Ticket | None:
        """Return the ticket if it is still valid, without blocking."""
        ticket = self._ticket
        if ticket is None or ticket is self._refused:
            return None
        is_current = utc_now().timestamp() < ticket.credentials.expires_at
        return ticket if is_current else None

    def ticket(self) -> Ticket:
        """Return a valid ticket. This may run a plugin, once for all threads that wait."""
        with self._lock, self._named_errors():
            ticket = self.cached()
            if ticket is None:
                is_renewal = self._ticket is not None
                ticket = self._issue(self._reloaded() if is_renewal else self.profile)
                self._ticket = ticket
            return ticket

    def discard(self, ticket: Ticket | None) -> None:
        """Stop using a ticket that the server has refused."""
        if ticket is self._ticket:
            self._refused = ticket

    def _reloaded(self) -> Profile:
        """Read the same context again, since another program may have renewed its credentials."""
        if self.profile.context:
            with suppress(LoginError):  # a temporary kubeconfig may be gone, while its plugin still works
                reloaded = find_profile(self.profile.files, self.profile.context)
                if reloaded.cluster.server == self.profile.cluster.server:  # never send those of another cluster
                    return reloaded
        return self.profile

    def _issue(self, profile: Profile) -> Ticket:
        check_conflicts(profile)
        credentials = obtain_credentials(profile) if self.sends_credentials else Credentials()
        headers = impersonation(profile.user)
        if credentials.authorization:
            headers.append(("Authorization", credentials.authorization))
        for name, value in headers:
            if not value.isprintable():  # the error of an HTTP library would quote it
                raise LoginError(f"the value for {name} has a line break or another control character; remove it")
        tls = None
        if self._ticket and self._ticket.credentials.tls == credentials.tls:
            tls = self._ticket.tls  # connections are pooled by their context, so this keeps them in use
        if tls is None and self._has_tls:
            uses_socks = self.proxy is not None and self.proxy.is_socks
            tls = credentials.tls.context(profile.cluster.tls_server_name if uses_socks else None)
        return Ticket(credentials=credentials, headers=tuple(headers), tls=tls)

    @contextmanager
    def _named_errors(self) -> Iterator[None]:
        """Add to an error which context or ServiceAccount the login was for."""
        context = self.profile.context
        files = self.profile.files
        try:
            yield
        except (LoginError, OSError) as error:
            source = f"with context {context} of the kubeconfig {files}" if context else "as the pod's ServiceAccount"
            raise LoginError(f"cannot log in {source}: {error}", remedy=getattr(error, "remedy", "")) from error


def _address(server: str) -> SplitResult:
    with suppress(ValueError):
        parts = urlsplit(server if "://" in server else f"http://{server}")
        if parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0 and "@" not in parts.netloc:
            return parts._replace(query="", fragment="")
    raise LoginError("server: expected https://HOST[:PORT][/PATH], without a user or password")
