"""The options ``--listen``, ``--tls-cert``, ``--tls-key`` and ``--insecure`` of a local run or server."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from fedjob._errors import UsageError

INSECURE_VARIABLE = "FEDJOB_INSECURE"
"""As in `fedjob_protocol._runtime.process`, whose import would slow down `fedjob --help`."""
TLS_CERT_VARIABLE: Final = "FEDJOB_TLS_CERT"
TLS_KEY_VARIABLE: Final = "FEDJOB_TLS_KEY"


@dataclass(frozen=True, slots=True, kw_only=True)
class Security:
    """Protection of the address. Each setting defaults to its environment variable."""

    tls_cert: Path | None = None
    tls_key: Path | None = None
    insecure: bool | None = None

    def environment(self) -> dict[str, str]:
        """Return the environment of programs with these settings."""
        environment = dict(os.environ)
        if self.tls_cert:
            environment[TLS_CERT_VARIABLE] = str(self.tls_cert.resolve())
        if self.tls_key:
            environment[TLS_KEY_VARIABLE] = str(self.tls_key.resolve())
        if self.insecure is not None:
            environment[INSECURE_VARIABLE] = str(int(self.insecure))
        return environment


def parse_address(value: str) -> tuple[str, int]:
    """Return the parts of HOST:PORT."""
    host, _, port = value.rpartition(":")
    host = host.strip("[]")
    has_host = host not in {"", ":"}  # "::1" without a port leaves ":"
    has_port = port.isascii() and port.isdigit() and int(port) <= 65535
    if not has_host or not has_port:
        raise UsageError(f"{value!r} is not HOST:PORT, such as 127.0.0.1:9000 or [::1]:9000")
    return host, int(port)
