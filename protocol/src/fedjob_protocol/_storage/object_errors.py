"""Tell the failures of object stores apart. Their messages can have signatures and keys, so only codes are quoted."""

import re
from enum import StrEnum
from typing import Final

from fedjob_protocol._codes.errors import FedJobError


class Failure(StrEnum):
    """Kind of a failure. Only an unreachable store is worth another attempt."""

    MISSING = "ObjectMissing"
    DENIED = "AccessDenied"
    UNREACHABLE = "StoreUnreachable"
    MISCONFIGURED = "StoreMisconfigured"


class ObjectError(FedJobError):
    """An object cannot be read or written."""

    def __init__(self, failure: Failure, message: str) -> None:
        super().__init__(message)
        self.failure = failure


_CREDENTIALS: Final = {
    "s3": "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE",
    "gs": "GOOGLE_APPLICATION_CREDENTIALS or GOOGLE_SERVICE_ACCOUNT_KEY",
    "az": "AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN",
}
_ADDRESS: Final = {
    "s3": "AWS_ENDPOINT_URL and AWS_REGION",
    "gs": "GOOGLE_BASE_URL",
    "az": "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ENDPOINT",
}
_NO_OBJECT: Final = "there is no such object or bucket; correct the URL"
_INVALID_KEY: Final = re.compile(
    r'Path "(.*?)"(?: contained empty path segment|: Encountered illegal character)', re.DOTALL
)
# A pattern in the error's text, the kind of failure, and our message. The first match counts.
# The text decides, because the library obstore has one type for most failures, even for a listing that is denied.
_CAUSES: Final = (
    (
        r"status code: (5\d\d|408|429)",
        Failure.UNREACHABLE,
        "the store is unreachable: it is failing or busy; try again",
    ),
    (
        # obstore asks a cloud's metadata service only if it has found no other credentials.
        r"/latest/(api/token|meta-data/)|/computeMetadata/|/metadata/identity/",
        Failure.DENIED,
        "access is denied: there are neither credentials nor a workload identity; set {credentials}",
    ),
    (
        r"(?is)status code: 400.*(Content-MD5|x-amz-checksum).*is required",
        Failure.MISCONFIGURED,
        "the bucket wants a checksum, as with Object Lock; set AWS_CHECKSUM_ALGORITHM=sha256",
    ),
    (r"^(File)?NotFoundError|status code: 404", Failure.MISSING, _NO_OBJECT),
    (
        r"^(PermissionDenied|Unauthenticated)Error|status code: 40[13]|<Code>(Expired|Invalid)Token|invalid_grant",
        Failure.DENIED,
        "access is denied; check {credentials}, or the workload identity, and their permissions",
    ),
    (
        r"Received redirect|status code: 30\d|<Code>(AuthorizationHeaderMalformed|IllegalLocationConstraint)",
        Failure.MISCONFIGURED,
        "the bucket is in another region, or at another address; correct {address}",
    ),
    (
        r"status code: 416|non-partial response",
        Failure.UNREACHABLE,
        "the download was interrupted and cannot be resumed; try again",
    ),
    (
        r"InvalidCertificate",
        Failure.MISCONFIGURED,
        "the store's certificate is not trusted; set SSL_CERT_FILE to its CA",
    ),
    (
        r"error sending request|response body|kind: (Connect|Request|Timeout|Interrupted)",
        Failure.UNREACHABLE,
        "the store is unreachable; check the network, {address}",
    ),
    (r"", Failure.MISCONFIGURED, "the settings of the store are incomplete or wrong; check {address}, {credentials}"),
)
_DETAILS: Final = {
    r"status code: (\d{3})": "HTTP {}",
    r"<Code>([A-Z][a-z]+[A-Za-z0-9.]{0,60}|KMS\.[A-Za-z]{1,60}|X[A-Z][A-Za-z0-9]{1,60})</Code>": "{}",
    r'"error\\?":\s*\\?"([a-z_]{1,40})\\?"': "{}",  # from a service that gives out tokens
    r"not authorized to perform: ([a-z0-9]{1,20}:[A-Za-z]{1,60})": "needs {}",
    r"InvalidCertificate\(\s*([A-Za-z]{1,40})": "{}",
    r"(Connection refused|Connection reset|dns error|No route to host|Network is unreachable|timed out)": "{}",
}
"""By a pattern for a part of an error that holds no secret: how a message shows it."""


def missing(url: str) -> ObjectError:
    """Return the error for a URL at which there is nothing."""
    return ObjectError(Failure.MISSING, f"{url}: {_NO_OBJECT}")


def translated(url: str, error: BaseException) -> ObjectError:
    """Return an error of obstore in our words."""
    text = f"{type(error).__name__}: {error}"
    scheme = url.partition(":")[0]
    if key := _INVALID_KEY.search(text):
        problem = f"the key {key[1]!r} cannot be a file's path: it has //, a part . or .., or a control character"
        return ObjectError(Failure.MISCONFIGURED, f"{url}: {problem}; rename or delete that object")
    failure, words = next((failure, words) for pattern, failure, words in _CAUSES if re.search(pattern, text))
    details = [shown.format(found[1]) for pattern, shown in _DETAILS.items() if (found := re.search(pattern, text))]
    message = words.format(credentials=_CREDENTIALS[scheme], address=_ADDRESS[scheme])
    return ObjectError(failure, f"{url}: {message}" + (f" ({', '.join(details)})" if details else ""))
