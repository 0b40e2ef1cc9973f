"""Decide whether and when a request to the API server is sent again, without any I/O.

Only idempotent requests may be retried: those that name their object, its unique id or its resource version.
"""

import random
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Final

from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._kubernetes.errors import ApiRefusedError, ApiUnavailableError

CONNECT_SECONDS: Final = 3.0
TRY_SECONDS: Final = 10.0
FIRST_PAUSE_SECONDS: Final = 0.1
MAX_PAUSE_SECONDS: Final = 2.0
MAX_MESSAGE: Final = 1024
NO_ANSWER: Final = 0
"""In place of a status."""


class Tries:
    """The tries of one request. Their time and the pauses between them count towards the deadline."""

    def __init__(self, method: str, path: str, deadline_seconds: float) -> None:
        self._method = method
        self._request = f"{method} {path}"
        self._left_seconds = deadline_seconds
        self._failures = 0
        self._problem = "no answer"

    @property
    def seconds(self) -> float:
        """The time limit of the next try."""
        return min(self._left_seconds, TRY_SECONDS)

    def pause_after(self, status: int, headers: Mapping[str, str], body: Mapping[str, Any], seconds: float) -> float:
        """Return the seconds to wait after a try that has failed, and has taken ``seconds``.

        Raises:
            ApiRefusedError: Another try would get the same answer.
            ApiUnavailableError: No other try fits before the deadline.
        """
        reason = str(body.get("reason") or "")
        if message := str(body.get("message") or ""):
            self._problem = message[:MAX_MESSAGE]
        elif status != NO_ANSWER:  # a timeout has no message, so the previous failure is reported
            self._problem = f"{self._request}: status {status}"
        # Concurrent creations collide in a ResourceQuota (kubernetes/kubernetes#67761). A taken name is AlreadyExists.
        has_met_quota = self._method == "POST" and status == HTTPStatus.CONFLICT and reason == "Conflict"
        if not is_transient(status) and not has_met_quota:
            raise ApiRefusedError(self._problem, status=status, reason=reason)
        self._failures += 1
        backoff = backoff_seconds(self._failures, FIRST_PAUSE_SECONDS, MAX_PAUSE_SECONDS)
        pause = max(backoff * random.uniform(0.5, 1.0), _retry_after(headers))  # noqa: S311 - jitter
        self._left_seconds -= seconds + pause
        if self._left_seconds <= 0:
            raise ApiUnavailableError(f"{self._request}: {self._problem}")
        return pause


def is_transient(status: int) -> bool:
    """Return whether any request with this status may succeed later."""
    return status in (NO_ANSWER, HTTPStatus.TOO_MANY_REQUESTS) or status >= HTTPStatus.INTERNAL_SERVER_ERROR


def _retry_after(headers: Mapping[str, str]) -> float:
    """Return the seconds in ``Retry-After``; 0 if it is missing, a date, or has more than five digits."""
    value = headers.get("Retry-After", "")
    return float(value) if value.isascii() and value.isdigit() and len(value) < 6 else 0.0
