"""Turn the entries of a kubeconfig into headers and certificates, with kubectl's order of precedence.

The login calls this whenever it needs new credentials. A profile is the selected cluster and user. A plugin is the
program in the user's ``exec`` entry, which prints credentials.
"""

import math
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final
from urllib.parse import quote

from fedjob_operator._adapters.kube.login.kubeconfig import Profile
from fedjob_operator._adapters.kube.login.oidc import provided_token
from fedjob_operator._adapters.kube.login.plugin import run_plugin
from fedjob_operator._adapters.kube.login.proxies import basic
from fedjob_operator._adapters.kube.login.schema import UserEntry
from fedjob_operator._adapters.kube.login.tls import TlsSettings
from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._runtime.process import utc_now

REREAD_SECONDS: Final = 60
"""Time after which a token file is read again, since its token is rotated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """The proof of a user's identity."""

    authorization: str = field(default="", repr=False)
    tls: TlsSettings = field(default_factory=TlsSettings)
    expires_at: float = math.inf
    """Unix time."""


def check_conflicts(profile: Profile) -> None:
    """Raise a `LoginError` for the combinations that kubectl refuses."""
    cluster = profile.cluster
    user = profile.user
    authority = cluster.certificate_authority, cluster.certificate_authority_data
    exclusive_pairs = {
        "certificate-authority and certificate-authority-data": authority,
        "a certificate authority and insecure-skip-tls-verify": (any(authority), cluster.insecure_skip_tls_verify),
        "client-certificate and client-certificate-data": (user.client_certificate, user.client_certificate_data),
        "client-key and client-key-data": (user.client_key, user.client_key_data),
        "a token and a password": (user.token or user.token_file, user.username or user.password),
        "exec and auth-provider": (user.plugin, user.auth_provider),
    }
    for names, values in exclusive_pairs.items():
        if all(values):
            raise LoginError(f"it has both {names}; remove one")
    if (user.as_uid or user.as_groups or user.as_user_extra) and not user.as_user:
        raise LoginError("as-uid, as-groups and as-user-extra need a user; name one in `as`")


def impersonation(user: UserEntry) -> list[tuple[str, str]]:
    """Return the headers that ask to act as another user."""
    pairs = [("User", user.as_user), ("Uid", user.as_uid), *(("Group", group) for group in user.as_groups)]
    pairs += [(f"Extra-{quote(key, safe='')}", value) for key, values in user.as_user_extra.items() for value in values]
    return [(f"Impersonate-{name}", value) for name, value in pairs if value]


def obtain_credentials(profile: Profile) -> Credentials:
    """Read the user's credentials. A plugin runs only if there is no token, password or certificate."""
    cluster = profile.cluster
    user = profile.user
    certificate = _content(user.client_certificate) or user.client_certificate_data
    authority = cluster.certificate_authority_data or None
    if cluster.certificate_authority:
        authority = _content(cluster.certificate_authority)
    key = b""
    if certificate:
        key = _content(user.client_key) or user.client_key_data
    tls = TlsSettings(
        authority=authority,
        is_insecure=cluster.insecure_skip_tls_verify,
        certificate=certificate,
        key=key,
    )
    if user.username:
        return Credentials(authorization=basic(user.username, user.password), tls=tls)
    token = user.token
    expires_at = math.inf
    if user.token_file:
        token = _file_token(user)
        expires_at = utc_now().timestamp() + REREAD_SECONDS
    elif user.auth_provider and not token:
        token, expires_at = provided_token(user.auth_provider, profile)
    elif user.plugin and not (token or certificate):
        issued = run_plugin(user.plugin, profile, tls.authority)
        tls = replace(tls, certificate=issued.client_certificate_data, key=issued.client_key_data)
        token = issued.token
        expiry = issued.expiration_timestamp
        expires_at = expiry.timestamp() if expiry else math.inf
    return Credentials(authorization=f"Bearer {token}" if token else "", tls=tls, expires_at=expires_at)


def _file_token(user: UserEntry) -> str:
    """Return the token in ``tokenFile``. If that is empty or cannot be read, the field ``token`` takes its place."""
    try:
        token = _content(user.token_file).decode(errors="replace").strip() or user.token
    except LoginError:
        if not user.token:
            raise
        return user.token
    if not token:
        raise LoginError(f"the token file {user.token_file} is empty; log in again")
    return token


def _content(file: Path | None) -> bytes:
    try:
        return file.read_bytes() if file else b""
    except OSError as error:
        raise LoginError(f"cannot read {file}: {error.strerror}") from error
