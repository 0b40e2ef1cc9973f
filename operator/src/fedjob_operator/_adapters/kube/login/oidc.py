"""The ``auth-provider`` named ``oidc``, the only one that kubectl still has.

A kubeconfig with this provider has an ID token, which the API server accepts, and a refresh token. The login calls
`provided_token`, which exchanges the latter at the issuer when the former has expired.
"""

import json
import os
import shutil
import tempfile
from base64 import b64decode, urlsafe_b64decode
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote_plus

import urllib3
import yaml

from fedjob_operator._adapters.kube.login.kubeconfig import Profile, read_document
from fedjob_operator._adapters.kube.login.pools import open_pool
from fedjob_operator._adapters.kube.login.proxies import basic, proxy_for
from fedjob_operator._adapters.kube.login.schema import Provider
from fedjob_operator._adapters.kube.login.tls import TlsSettings
from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._storage.durable import replacing

EARLY_SECONDS: Final = 10
"""Time before its expiry at which a token is renewed."""
ISSUER_SECONDS: Final = 30
"""Timeout of a request to the issuer."""


def provided_token(provider: Provider, profile: Profile) -> tuple[str, float]:
    """Return the ID token and the Unix time for its renewal. A renewed one is stored in the kubeconfig.

    Raises:
        LoginError: If it is another provider, or the token cannot be renewed.
    """
    if provider.name != "oidc":
        remedy = "use a login plugin, such as gke-gcloud-auth-plugin or kubelogin"
        raise LoginError(f"neither kubectl nor fedjob has the auth-provider {provider.name!r}; {remedy}")
    settings = {name: value for name, value in provider.config.items() if value}
    if "id-token" not in settings or _renewal_time(settings["id-token"]) <= utc_now().timestamp():
        try:
            settings |= _renew_stored(settings, profile)
        except (KeyError, TypeError, ValueError, OSError, urllib3.exceptions.HTTPError) as error:
            cause = f"{error} is missing" if isinstance(error, KeyError) else error
            raise LoginError(f"the id-token cannot be renewed: {cause}; log in again") from error
    return settings["id-token"], _renewal_time(settings["id-token"])


def _renewal_time(token: str) -> float:
    try:
        _header, payload, _signature = token.split(".")
        claims = json.loads(urlsafe_b64decode(payload + "=="))  # a JSON Web Token omits the padding
        return float(claims.get("exp", 0)) - EARLY_SECONDS
    except (ValueError, TypeError, AttributeError):
        raise LoginError("the id-token is not a JSON Web Token; log in again") from None


def _renew_stored(settings: Mapping[str, str], profile: Profile) -> dict[str, str]:
    """Renew the tokens in the user's file. A refresh token may work only once, so kubectl needs the new one."""
    file = profile.user_file.resolve()
    lock = Path(f"{profile.user_file}.lock")
    lock.touch(exist_ok=False)  # kubectl's own lock
    try:
        with tempfile.TemporaryDirectory(dir=file.parent) as folder:
            document = read_document(file)
            draft = Path(folder, file.name)
            (entry,) = (user for user in document["users"] if user.get("name") == profile.user_name)
            tokens = _refresh(settings)
            entry["user"]["auth-provider"]["config"].update(tokens)
            with replacing(file, temporary=draft) as stream:
                stream.write(yaml.safe_dump(document, sort_keys=False).encode())
                shutil.copymode(file, draft)
    finally:
        lock.unlink()
    return tokens


def _refresh(settings: Mapping[str, str]) -> dict[str, str]:
    """Look up the issuer's token endpoint, and exchange the refresh token there for new tokens."""
    form = {"grant_type": "refresh_token", "refresh_token": settings["refresh-token"]}
    client = {"client_id": settings["client-id"], "client_secret": settings.get("client-secret", "")}
    answer = _ask_issuer(settings, "GET", settings["idp-issuer-url"].rstrip("/") + "/.well-known/openid-configuration")
    if answer.status == HTTPStatus.OK:
        url = answer.json()["token_endpoint"]
        headers = {"Authorization": basic(quote_plus(client["client_id"]), quote_plus(client["client_secret"]))}
        answer = _ask_issuer(settings, "POST", url, fields=form, headers=headers, encode_multipart=False)
        if answer.status != HTTPStatus.OK:  # some issuers expect the client in the form
            form |= {name: value for name, value in client.items() if value}
            answer = _ask_issuer(settings, "POST", url, fields=form, encode_multipart=False)
    if answer.status != HTTPStatus.OK:
        raise ValueError(f"{settings['idp-issuer-url']} answers with status {answer.status}")
    tokens = answer.json()
    return {"id-token": tokens["id_token"], "refresh-token": tokens.get("refresh_token") or form["refresh_token"]}


def _ask_issuer(settings: Mapping[str, str], method: str, url: str, **options: Any) -> urllib3.BaseHTTPResponse:
    data = settings.get("idp-certificate-authority-data")
    file = settings.get("idp-certificate-authority")
    authority = None
    if data:
        authority = b64decode(data)
    elif file:
        authority = Path(file).read_bytes()
    tls = TlsSettings(authority=authority).context()
    with open_pool(tls, proxy_for(url, configured="", environment=os.environ)) as pool:
        return pool.request(method, url, timeout=ISSUER_SECONDS, redirect=method == "GET", **options)
