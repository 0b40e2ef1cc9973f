"""Errors of the HTTP APIs: error codes, their HTTP status, and which requests may be retried.

Every error answer is ``application/problem+json`` (RFC 9457) whose ``code`` is an `ErrorCode`. Programs branch on it;
``detail`` is for people.
"""

from collections.abc import Collection, Sequence
from difflib import get_close_matches
from enum import StrEnum
from http import HTTPStatus
from typing import Final, Self

from pydantic import BaseModel, ConfigDict

from fedjob_protocol.wire import Line

PROBLEM_MEDIA_TYPE: Final = "application/problem+json"
MAX_QUOTED: Final = 80


class ErrorCode(StrEnum):
    """Codes of error answers. None is ever removed or changes its meaning.

    Each row has the HTTP status, 422 if absent, and ``True`` if the same request may succeed later.
    """

    _value_: str
    status: HTTPStatus
    retryable: bool

    def __new__(
        cls,
        code: str,
        status: HTTPStatus = HTTPStatus.UNPROCESSABLE_ENTITY,
        retryable: bool = False,  # noqa: FBT001, FBT002 - a column of the table
    ) -> Self:
        member = str.__new__(cls, code)
        member._value_ = code
        member.status = status
        member.retryable = retryable
        return member

    # Requests
    BAD_REQUEST = "bad-request"
    """A field, header or parameter of the request is not valid."""
    BAD_TOKEN = "bad-token", HTTPStatus.UNAUTHORIZED
    """The token or another credential is missing or not valid."""
    FORBIDDEN = "forbidden", HTTPStatus.FORBIDDEN
    """The caller is not allowed to make this request."""
    NOT_FOUND = "not-found", HTTPStatus.NOT_FOUND
    """The path, or the object that it names, does not exist."""
    METHOD_NOT_ALLOWED = "method-not-allowed", HTTPStatus.METHOD_NOT_ALLOWED
    """The path does not support this HTTP method."""
    UNSUPPORTED_PROTOCOL = "unsupported-protocol", HTTPStatus.UPGRADE_REQUIRED
    """The caller is from a version of fedjob with another protocol."""
    INTERNAL = "internal", HTTPStatus.INTERNAL_SERVER_ERROR, True
    """An unexpected error occurred. The log of the program has the details."""
    UNAVAILABLE = "unavailable", HTTPStatus.SERVICE_UNAVAILABLE, True
    """The program cannot serve the request at the moment, for example because it is starting or busy."""
    REPLACED = "replaced", HTTPStatus.CONFLICT
    """Another program with the same identity has connected in the caller's place."""
    # Rounds
    WRONG_JOB = "wrong-job", HTTPStatus.CONFLICT
    """The request is for another job than the one that this program serves."""
    STALE_TERM = "stale-term", HTTPStatus.PRECONDITION_FAILED
    """The request dates from before another operator or leading aggregator took over."""
    STALE_ATTEMPT = "stale-attempt", HTTPStatus.PRECONDITION_FAILED
    """The request is for an attempt at the round that is over."""
    WRONG_BOOT = "wrong-boot", HTTPStatus.PRECONDITION_FAILED
    """The request is for another process of the aggregator, usually from before a restart."""
    WRONG_ROUND = "wrong-round", HTTPStatus.CONFLICT
    """The request is for a round that is not the current one, or is not committed yet."""
    WRONG_BASE = "wrong-base", HTTPStatus.CONFLICT
    """The request refers to another model than the one that was committed."""
    ROUND_CLOSED = "round-closed", HTTPStatus.CONFLICT
    """The round, or this attempt at it, accepts no further updates."""
    ROUND_CONFLICT = "round-conflict", HTTPStatus.CONFLICT
    """The request contradicts the current state of the round, or the known leader."""
    NOT_A_PARTICIPANT = "not-a-participant", HTTPStatus.FORBIDDEN
    """The client does not take part in this round."""
    ALREADY_REPORTED = "already-reported", HTTPStatus.CONFLICT
    """The client has already sent a different update, or has failed, in this attempt."""
    NOT_LEADER = "not-leader", HTTPStatus.MISDIRECTED_REQUEST
    """This aggregator is a standby, or no leader is known yet."""
    # Uploads that were damaged in transit and may be sent again
    LENGTH_REQUIRED = "length-required", HTTPStatus.LENGTH_REQUIRED
    """An upload has no ``Content-Length``, or is chunked."""
    TRUNCATED = "truncated", HTTPStatus.BAD_REQUEST, True
    """The body ended before its announced length."""
    DIGEST_MISMATCH = "digest-mismatch", HTTPStatus.BAD_REQUEST, True
    """The body does not have the announced digest, usually because it was damaged in transit."""
    # Uploads with invalid content
    TOO_LARGE = "too-large", HTTPStatus.REQUEST_ENTITY_TOO_LARGE
    """The body exceeds a size limit."""
    UNSUPPORTED_MEDIA = "unsupported-media", HTTPStatus.UNSUPPORTED_MEDIA_TYPE
    """The body has the wrong ``Content-Type`` or encoding."""
    MALFORMED_WEIGHTS = "malformed-weights"
    """The body is not a safetensors file of the expected layout."""
    WRONG_NAMES = "wrong-names"
    """The names of the tensors differ from the model's."""
    WRONG_SHAPE = "wrong-shape"
    """A tensor has another shape than in the model."""
    WRONG_DTYPE = "wrong-dtype"
    """A tensor has another data type than expected."""
    NON_FINITE = "non-finite"
    """A tensor contains NaN or an infinite value."""
    VALUE_OUT_OF_RANGE = "value-out-of-range"
    """A value is too large to be aggregated."""
    BAD_EXAMPLES = "bad-examples"
    """The number of training examples is not valid, or is 0 for all updates together."""
    # Storage
    STORAGE_FULL = "storage-full", HTTPStatus.INSUFFICIENT_STORAGE, True
    """The program cannot write to its disk, usually because the disk is full."""
    # Conflicts with work in progress
    TRAINING_IN_PROGRESS = "training-in-progress", HTTPStatus.CONFLICT
    """The request is not possible while a training, a training session or a job is running."""


INVALID_CONTENT: Final = frozenset(
    {
        ErrorCode.TOO_LARGE,
        ErrorCode.UNSUPPORTED_MEDIA,
        ErrorCode.MALFORMED_WEIGHTS,
        ErrorCode.WRONG_NAMES,
        ErrorCode.WRONG_SHAPE,
        ErrorCode.WRONG_DTYPE,
        ErrorCode.NON_FINITE,
        ErrorCode.VALUE_OUT_OF_RANGE,
        ErrorCode.BAD_EXAMPLES,
    }
)
"""Codes for an invalid update: sending it again is pointless, so its client failed in the attempt."""


class ProblemDetails(BaseModel):
    """Body of an error answer (RFC 9457)."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    type: str = "about:blank"
    title: Line
    status: int
    detail: Line
    code: Line
    """A member of `ErrorCode`; a string, because a newer peer may know more."""


class FedJobError(Exception):
    """Base class of expected errors."""


class Refusal(FedJobError):  # noqa: N818 - the protocol's term
    """A refused request; ``detail`` says what failed, what was found, and what to do."""

    def __init__(self, code: ErrorCode, detail: str) -> None:
        super().__init__(f"{code}: {detail}")
        self.code = code
        self.detail = detail

    def problem(self) -> ProblemDetails:
        """Return the body of the error answer."""
        status = self.code.status
        return ProblemDetails(title=status.phrase, status=status, detail=self.detail, code=self.code)


class LocalProtocolError(FedJobError):
    """A step of this program would violate the protocol, which is a bug."""


def quote(value: object) -> str:
    """Return a peer's value for a message, printable and short."""
    text = ascii(value.value if isinstance(value, StrEnum) else value)
    return text if len(text) <= MAX_QUOTED else text[: MAX_QUOTED - 3] + "..."


def shortened(items: Sequence[object], most: int, separator: str = ", ") -> str:
    """Join the first items for a message, and say how many more there are."""
    more = f"{separator}and {len(items) - most} more" if len(items) > most else ""
    return separator.join(map(str, items[:most])) + more


def backoff_seconds(failures: int, first: float, most: float) -> float:
    """Return the pause after a number of failures in a row: doubled from ``first`` to ``most``, without jitter.

    Requests retry with tenacity. The state machines cannot, since they have neither clock nor random numbers. Nor can
    the operator's loop, which counts failures across its passes, or the API server's clients, which share their rules.
    """
    doublings = min(failures - 1, 30)  # limited, so that the power cannot overflow
    return min(first * 2.0**doublings, most)


def with_close_match(name: str, known: Collection[str], remedy: str) -> str:
    """Add to a remedy the known name that is closest to a wrong one, if any is close."""
    matches = get_close_matches(name, list(known), n=1, cutoff=0.75)
    return f"{remedy} (did you mean {matches[0]!r}?)" if matches else remedy
