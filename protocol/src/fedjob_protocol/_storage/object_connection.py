"""The endpoint, certificates and credentials with which the library obstore reaches a bucket of S3, Google or Azure."""

import os
import re
import ssl
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from http.client import HTTPException
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self
from urllib.request import HTTPHandler, HTTPSHandler, OpenerDirector, ProxyHandler, Request, UnknownHandler

from fedjob_protocol._storage.aws_profiles import Profile, current_profile
from fedjob_protocol._storage.object_errors import Failure, ObjectError

if TYPE_CHECKING:
    from collections.abc import Callable

    from obstore.store import ClientConfig, ObjectStore, RetryConfig, S3Credential

_ENDPOINTS: Final = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": ("GOOGLE_BASE_URL",),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BucketConnection:
    """Connection settings of a bucket. obstore reads the others from the environment."""

    scheme: str
    bucket: str
    endpoint: str | None
    region: str
    ca_bundle: Path | None
    credentials: "Callable[[], S3Credential] | None"

    @classmethod
    def read(cls, scheme: str, bucket: str) -> Self:
        """Return the settings of the environment and the AWS profile. Failures raise `ObjectError`."""
        profile = Profile()
        bundle = None
        if scheme == "s3":
            profile = current_profile()
            if profile.credentials:
                profile.credentials()  # fail here, since obstore would hide the cause
            bundle = _variable("AWS_CA_BUNDLE") or profile.ca_bundle
        if bundle and not os.access(Path(bundle).expanduser(), os.R_OK):
            raise ObjectError(Failure.MISCONFIGURED, f"cannot read {bundle}; correct AWS_CA_BUNDLE or ca_bundle")
        return cls(
            scheme=scheme,
            bucket=bucket,
            endpoint=_variable(*_ENDPOINTS[scheme]) or profile.endpoint,
            region=_variable("AWS_REGION", "AWS_DEFAULT_REGION") or profile.region,
            ca_bundle=Path(bundle).expanduser() if bundle else None,
            credentials=profile.credentials,
        )

    def open(self, answer_seconds: float, retries: "RetryConfig") -> "ObjectStore":
        """Return a store that waits ``answer_seconds`` for the start of an answer, and for each further byte."""
        try:
            from obstore.store import from_url  # noqa: PLC0415
        except ImportError:
            message = "object stores need obstore; add the extra [stores] of fedjob, or run: pip install obstore"
            raise ObjectError(Failure.MISCONFIGURED, message) from None
        options: ClientConfig = {
            # The default limits a whole transfer to 30 s, however large it is.
            "timeout": timedelta(days=1),
            "read_timeout": timedelta(seconds=answer_seconds),
            "allow_http": (self.endpoint or "").startswith("http://"),
        }
        if self.ca_bundle:
            options["root_certificate"] = self.ca_bundle.read_bytes()
        s3_options: dict[str, Any] = {}
        if self.scheme == "s3":
            settings = {"region": self.region, "endpoint": self.endpoint, "credential_provider": self.credentials}
            s3_options = {name: value for name, value in settings.items() if value}
        store: ObjectStore = from_url(
            f"{self.scheme}://{self.bucket}", client_options=options, retry_config=retries, **s3_options
        )
        return store

    def bucket_region(self, answer_seconds: float) -> str | None:
        """Ask S3 for the bucket's region. Even a refusal has it, in a header that obstore does not pass on."""
        endpoint = (self.endpoint or f"https://s3.{self.region}.amazonaws.com").rstrip("/")
        with suppress(OSError, HTTPException, ValueError):
            trust = ssl.create_default_context()
            if self.ca_bundle:
                trust.load_verify_locations(self.ca_bundle)
            opener = OpenerDirector()  # without the handlers that follow a redirect or raise for a status
            for handler in (ProxyHandler(), HTTPHandler(), HTTPSHandler(context=trust), UnknownHandler()):
                opener.add_handler(handler)
            request = Request(f"{endpoint}/{self.bucket}", method="HEAD")  # noqa: S310 - the opener has only HTTP
            with opener.open(request, timeout=answer_seconds) as answer:
                region: str = answer.headers.get("x-amz-bucket-region", "")
            return region if re.fullmatch("[A-Za-z0-9_-]{1,63}", region) else None  # it becomes part of a host name
        return None


def _variable(*names: str) -> str | None:
    """Return the value of the first of these environment variables that is not empty."""
    return next(filter(None, map(os.environ.get, names)), None)
