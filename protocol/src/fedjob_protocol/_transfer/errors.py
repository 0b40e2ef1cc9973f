"""The error of a transfer, and when it is worth a line in the log."""

from http import HTTPStatus

from fedjob_protocol._codes.errors import FedJobError


class TransferError(FedJobError):
    """A transfer failed, or was refused with an error code. If ``retryable``, the same transfer may succeed later.

    ``may_be_limit`` says that a proxy has refused it in a way that it also uses for its limits, so
    a smaller request may pass.
    """

    def __init__(self, message: str, *, retryable: bool, code: str | None = None, may_be_limit: bool = False) -> None:
        super().__init__(message)
        self.message = message
        self.retryable = retryable
        self.code = code
        self.may_be_limit = may_be_limit


def is_transient(status: int) -> bool:
    """Return whether a request that got this HTTP status may succeed later."""
    is_busy = status in {HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS}
    return is_busy or status >= HTTPStatus.INTERNAL_SERVER_ERROR


def proxy_error(message: str, status: int) -> TransferError:
    """Return the error for a refusal that is not the server's own."""
    may_be_limit = status in {HTTPStatus.FORBIDDEN, HTTPStatus.REQUEST_ENTITY_TOO_LARGE}
    return TransferError(message, retryable=is_transient(status), may_be_limit=may_be_limit)


def is_logged(retry: int) -> bool:
    """Return whether to log the retry with this number: 1, 2, 4, 8 and so on, so that a bad link floods no log."""
    return retry.bit_count() == 1
