"""Keep the credentials for one API server up to date, and log in as a pod's ServiceAccount."""

import math
import os
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock
from typing import Final

from kubernetes.client import Configuration
from kubernetes.config.incluster_config import SERVICE_HOST_ENV_NAME, SERVICE_TOKEN_FILENAME, InClusterConfigLoader
from typing_extensions import override

from fedjob_protocol._http.proxies import Proxy
from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._runtime.process import utc_now

SERVICE_ACCOUNT: Final = Path(SERVICE_TOKEN_FILENAME).parent
REREAD_SECONDS: Final = 60
"""Time after which a token that gets rotated is read again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """The headers and the TLS context of a request."""

    headers: tuple[tuple[str, str], ...] = field(repr=False)
    tls: ssl.SSLContext
    """A new object only if a certificate has changed, since connections are pooled by it."""
    expires_at: float
    """Unix time."""


class Login:
    """An API server and the way to it, for any thread. Subclasses add credentials. Methods raise `LoginError`."""

    context: str | None = None
    """The name of a kubeconfig's context."""
    files: str | None = None
    """The kubeconfigs as absolute paths, in the form of ``KUBECONFIG``."""
    namespace: str = "default"
    proxy: Proxy | None = None
    server_name: str | None = None
    """The name in the server's certificate, if it is not that of its address."""
    sends_credentials: bool = True
    _source: str = "without credentials"
    _impersonation: tuple[tuple[str, str], ...] = ()

    def __init__(self, server: str) -> None:
        self.server = server
        self._lock = Lock()
        self._credentials: Credentials | None = None
        self._refused: Credentials | None = None
        self._certificates: tuple[object, ...] = ()

    @property
    def route(self) -> str:
        """The server and its proxy, for messages."""
        if self.proxy is None:
            return self.server
        return f"{self.server} through the proxy {re.sub('//.*@', '//', self.proxy.url)}"

    def cached(self) -> Credentials | None:
        """Return the credentials if they are still valid, without blocking."""
        credentials = self._credentials
        if credentials is None or credentials is self._refused:
            return None
        return credentials if utc_now().timestamp() < credentials.expires_at else None

    def credentials(self) -> Credentials:
        """Return valid credentials. This may run a plugin, once for all threads that wait."""
        with self._lock, self._explained():
            self._credentials = self.cached() or self._renewed()
            return self._credentials

    def discard(self, credentials: Credentials) -> None:
        """Stop using credentials that the server has refused."""
        if credentials is self._credentials:
            self._refused = credentials

    def _load(self, configuration: Configuration) -> float:  # noqa: ARG002 - for subclasses
        """Put the token and the certificates into a configuration, and return the Unix time of their expiry."""
        return math.inf

    def _renewed(self) -> Credentials:
        configuration = Configuration()
        expires_at = self._load(configuration)
        headers = list(self._impersonation)
        if token := configuration.api_key.get("BearerToken"):
            scheme, _, secret = token.partition(" ")
            headers.append(("Authorization", f"{scheme} {secret.strip()}"))  # the library keeps a file's line break
        for name, value in headers:
            if not value.isprintable():  # the error of an HTTP library would quote it
                raise LoginError(f"the value for {name} has a line break or another control character; remove it")
        files = (configuration.ssl_ca_cert, configuration.cert_file, configuration.key_file)
        certificates = (configuration.verify_ssl, *(file and Path(file).read_bytes() for file in files))
        if self._credentials and certificates == self._certificates:
            tls = self._credentials.tls
        else:
            tls = _tls_context(configuration)
            self._certificates = certificates
        return Credentials(headers=tuple(headers), tls=tls, expires_at=expires_at)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the library passes on whatever a malformed entry or an issuer of tokens causes
            raise LoginError(f"cannot log in {self._source}: {error}", remedy=getattr(error, "remedy", "")) from error


class AccountLogin(Login):
    """The ServiceAccount of this pod. It uses no proxy: one for the internet does not know the cluster's addresses."""

    _source = "as the pod's ServiceAccount"

    def __init__(self, folder: Path, environment: Mapping[str, str]) -> None:
        token = str(folder / "token")
        authority = str(folder / "ca.crt")
        self._loader = InClusterConfigLoader(token, authority, try_refresh_token=False, environ=environment)
        configuration = Configuration()
        with self._explained():
            self._load(configuration)
            self.namespace = pod_namespace(folder, environment)
        super().__init__(configuration.host)

    @override
    def _load(self, configuration: Configuration) -> float:
        self._loader.load_and_set(configuration)
        return utc_now().timestamp() + REREAD_SECONDS


def is_in_pod() -> bool:
    """Return whether this process runs in a pod."""
    return bool(os.environ.get(SERVICE_HOST_ENV_NAME))


def pod_namespace(account: Path, environment: Mapping[str, str]) -> str:
    """Return the namespace of this pod, whose ServiceAccount is in the folder ``account``."""
    file = account / "namespace"
    own = file.read_text("utf-8").strip() if file.is_file() else "default"
    return environment.get("POD_NAMESPACE") or own


def _tls_context(configuration: Configuration) -> ssl.SSLContext:
    """Return a context that accepts the same servers as kubectl. The library's depends on the version of Python."""
    context = ssl.create_default_context(cafile=configuration.ssl_ca_cert)
    # PARTIAL_CHAIN trusts an intermediate authority without its root. VERIFY_X509_STRICT is left out, since it would
    # refuse authorities that lack the extensions for key usage and key identifiers.
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    context.hostname_checks_common_name = False
    if not configuration.verify_ssl:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if configuration.cert_file:
        context.load_cert_chain(configuration.cert_file, configuration.key_file, password="")  # or OpenSSL would ask
    return context
