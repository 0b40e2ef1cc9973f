"""Read a profile of the AWS command line with botocore, for a connection to S3.

obstore, the library that makes the requests, knows only environment variables and workload identities.
"""

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from functools import lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from fedjob_protocol._storage.object_errors import Failure, ObjectError

if TYPE_CHECKING:
    from obstore.store import S3Credential

DEFAULT_REGION: Final = "us-east-1"
_FILES: Final = {"AWS_CONFIG_FILE": "~/.aws/config", "AWS_SHARED_CREDENTIALS_FILE": "~/.aws/credentials"}
_NOT_PROFILES: Final = ("env", "ec2-credentials-file", "boto-config", "container-role", "iam-role")
"""botocore's other sources of credentials, which are turned off here."""
_CACHED_FOR: Final = timedelta(minutes=5, seconds=10)
"""obstore asks again five minutes before this expiry, so after 10 s. botocore renews at the true expiry."""
_FAILURES: Final = (
    ({"SSOError", "TokenRetrievalError", "LoginError", "CredentialRetrievalError"}, Failure.DENIED),
    ({"SSLError"}, Failure.MISCONFIGURED),
    ({"ConnectionError", "HTTPClientError"}, Failure.UNREACHABLE),
    ({"ClientError"}, Failure.DENIED),
    ({"Exception"}, Failure.MISCONFIGURED),
)
"""By the names of botocore's exceptions. The first match counts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """The settings of a profile for S3. Environment variables take precedence over each."""

    region: str = DEFAULT_REGION
    endpoint: str | None = None
    ca_bundle: str | None = None
    credentials: "Callable[[], S3Credential] | None" = None


def current_profile() -> Profile:
    """Return the profile that the environment selects, or an empty one. Failures raise `ObjectError`."""
    name = os.environ.get("AWS_DEFAULT_PROFILE") or os.environ.get("AWS_PROFILE") or None
    paths = [os.environ.get(variable, default) for variable, default in _FILES.items()]
    files = [Path(os.path.expanduser(path)) for path in paths]  # noqa: PTH111 - never raises
    file_versions = tuple((file, file.stat().st_mtime_ns) for file in files if os.access(file, os.R_OK))
    has_files = bool(file_versions)
    if not name and not has_files:
        return Profile()
    has_identity = _has_keys_or_is_anonymous() or "AWS_WEB_IDENTITY_TOKEN_FILE" in os.environ
    has_named_profile = name is not None and has_files
    if has_identity and not has_named_profile:
        return Profile()  # the default profile may describe another store than the one that the variables are for
    if find_spec("boto3") is None:
        if name and not has_identity:
            remedy = "add the extra [stores] of fedjob, or run: pip install boto3"
            raise ObjectError(Failure.MISCONFIGURED, f"the AWS profile {name} needs boto3; {remedy}")
        return Profile()
    variables = frozenset((variable, value) for variable, value in os.environ.items() if variable.startswith("AWS_"))
    with _translating_errors(name or "default"):
        return _read(name, _cache_key=(file_versions, variables))


def _has_keys_or_is_anonymous() -> bool:
    is_anonymous = os.environ.get("AWS_SKIP_SIGNATURE", "").lower() in ("1", "true", "on", "yes", "y")
    return is_anonymous or bool(os.environ.get("AWS_ACCESS_KEY_ID"))


@lru_cache(1)  # one process may load many clients, and should not assume the role for each
def _read(name: str | None, _cache_key: object) -> Profile:
    from botocore.config import Config  # noqa: PLC0415
    from botocore.configprovider import ConfiguredEndpointProvider  # noqa: PLC0415
    from botocore.session import Session  # noqa: PLC0415

    # botocore takes an empty AWS_PROFILE for a name, and does not read AWS_REGION.
    # So the name is given as the default in (key in the file, environment variable, default, conversion).
    session = Session(session_vars={"profile": (None, None, name, None)})
    region = os.environ.get("AWS_REGION") or session.get_config_variable("region") or DEFAULT_REGION
    session.set_config_variable("region", region)
    session.set_default_client_config(Config(connect_timeout=5, read_timeout=20))
    endpoints = ConfiguredEndpointProvider(session.full_config, session.get_scoped_config(), "s3")
    return Profile(
        region=region,
        endpoint=None if session.get_config_variable("ignore_configured_endpoint_urls") else endpoints.provide(),
        ca_bundle=session.get_config_variable("ca_bundle"),
        credentials=None if _has_keys_or_is_anonymous() else _provider(session, name or "default"),
    )


def _provider(session: Any, name: str) -> "Callable[[], S3Credential] | None":
    from obstore.auth.boto3 import Boto3CredentialProvider  # noqa: PLC0415

    _refuse_prompts(session.full_config["profiles"], name)
    for method in _NOT_PROFILES:
        session.get_component("credential_provider").remove(method)
    if session.get_credentials() is None:
        return None
    return _translating_errors(name)(Boto3CredentialProvider(session, ttl=_CACHED_FOR))


def _refuse_prompts(profiles: dict[str, dict[str, str]], name: str) -> None:
    """Refuse a role with a one-time code, which each process of a run would ask for."""
    profile = profiles.get(name, {})
    for _ in profiles:  # follows source_profile, in a limited number of steps since the chain may be a circle
        if "role_arn" in profile and "mfa_serial" in profile:
            remedy = f"set the variables from: aws configure export-credentials --format env --profile {name}"
            raise ObjectError(Failure.DENIED, f"the AWS profile {name} asks for an MFA code; {remedy}")
        profile = profiles.get(profile.get("source_profile", ""), {})


@contextmanager
def _translating_errors(name: str) -> Iterator[None]:
    """Turn the exceptions of botocore about a profile into an `ObjectError` that quotes no secret."""
    # botocore also logs the text of a failed renewal.
    log = logging.getLogger("botocore.credentials")
    muted = logging.Filter(__name__)  # passes only this module's records, and so none of botocore's
    log.addFilter(muted)
    try:
        yield
    except ObjectError:
        raise
    except Exception as error:  # noqa: BLE001 - a credential_process also causes OSError and ValueError
        kinds = {kind.__name__ for kind in type(error).__mro__}
        if "ClientError" in kinds and vars(error)["response"]["ResponseMetadata"]["HTTPStatusCode"] >= 429:
            kinds = {"ConnectionError"}  # busy or failing
        failure = next(failure for names, failure in _FAILURES if names & kinds)
        # The exception's text can have keys, or the output of a credential_process.
        remedy = f"for the cause, run: aws sts get-caller-identity --profile {name}"
        raise ObjectError(failure, f"the AWS profile {name} fails with {type(error).__name__}; {remedy}") from None
    finally:
        log.removeFilter(muted)
