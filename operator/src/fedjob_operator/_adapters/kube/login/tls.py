"""TLS settings that accept the same servers as kubectl, on every version of Python."""

import re
import ssl
import tempfile
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._kubernetes.errors import LoginError

_CERTIFICATE: Final = re.compile(rb"-----BEGIN CERTIFICATE-----[\w\s+/=]+-----END CERTIFICATE-----")


class _NamedContext(ssl.SSLContext):
    """A context that carries the server's name, because aiohttp-socks drops the one of a request."""

    name: str | None = None

    @override
    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        if self.name:
            options["server_hostname"] = self.name
        return super().wrap_bio(*arguments, **options)


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsSettings:
    """Certificates and key in PEM."""

    authority: bytes | None = None
    """``None`` for the authorities of the system."""
    is_insecure: bool = False
    certificate: bytes = b""
    key: bytes = field(default=b"", repr=False)

    def context(self, socks_name: str | None = None) -> ssl.SSLContext:
        """Return a context; ``socks_name`` is the name to verify behind a SOCKS proxy."""
        context = _NamedContext(ssl.PROTOCOL_TLS_CLIENT)
        context.name = socks_name
        # PARTIAL_CHAIN trusts an intermediate authority without its root. VERIFY_X509_STRICT is left out, since it
        # would refuse authorities that lack the extensions for key usage and key identifiers.
        context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
        context.hostname_checks_common_name = False
        if self.is_insecure:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif self.authority is None:
            context.load_default_certs()
        else:
            _load_authorities(context, self.authority)
        if self.certificate:
            self._load_client_certificate(context)
        return context

    def _load_client_certificate(self, context: ssl.SSLContext) -> None:
        with tempfile.TemporaryDirectory(prefix="fedjob-") as folder:  # ssl reads keys only from files
            certificate = Path(folder, "certificate")
            key = Path(folder, "key")
            certificate.write_bytes(self.certificate)
            key.write_bytes(self.key)
            try:
                context.load_cert_chain(certificate, key, password="")  # OpenSSL would ask for one
            except ssl.SSLError as error:
                raise LoginError(f"expected a client certificate and its unencrypted key in PEM: {error}") from error


def _load_authorities(context: ssl.SSLContext, bundle: bytes) -> None:
    for block in _CERTIFICATE.findall(bundle):
        with suppress(ssl.SSLError):  # kubectl skips a damaged one, too
            context.load_verify_locations(cadata=block.decode())
    if not context.cert_store_stats()["x509"]:
        raise LoginError("the certificate authority has no certificate in PEM; get the kubeconfig again")
