"""The errors of requests to the Kubernetes API server, divided by whether a later try may succeed."""

from fedjob_protocol._codes.errors import FedJobError


class ApiError(FedJobError):
    """A request to the API server failed."""


class ApiUnavailableError(ApiError):
    """There was no answer, or the API server could not process the request now; it may succeed later."""


class ApiRefusedError(ApiError):
    """The API server refused a request."""

    def __init__(self, message: str, *, status: int, reason: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason
        """Reason, such as ``AlreadyExists``; empty if there was none."""

    @property
    def is_absent(self) -> bool:
        """True if the object or its kind is missing."""
        return self.status == 404

    @property
    def is_conflict(self) -> bool:
        """True if the object already exists, or its version or UID does not match."""
        return self.status == 409

    @property
    def is_over_quota(self) -> bool:
        """True if a ResourceQuota is used up."""
        return self.status == 403 and "exceeded quota" in str(self)


class LoginError(FedJobError):
    """There are no usable credentials for an API server."""

    def __init__(self, *message: object, remedy: str = "") -> None:
        super().__init__(*message)
        self.remedy = remedy
        """The kubeconfig's hint for installing a plugin; empty if there is none."""
