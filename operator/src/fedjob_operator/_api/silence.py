"""The part of the status that names clients without a sign of life."""

from pydantic import Field

from fedjob_operator._api.types import Index, Time
from fedjob_protocol.wire import Answer, is_absent

MAX_EXPLAINED = 10
"""Entries with a message; further ones have none, so that the object stays small."""


class SilentClient(Answer):
    """A client that gives no sign of life."""

    client: Index
    """Index of the client. A worker is listed with its first client."""
    since: Time
    """Time of its last sign of life."""
    run: str = Field(default="", max_length=16)
    """Fingerprint of its process. The entry ends when another one takes its place."""
    left_out: bool = Field(default=False, exclude_if=is_absent)
    """True while the job goes on without it."""
    message: str | None = Field(default=None, max_length=512, exclude_if=is_absent)
    """The client's name, why the job does not leave it out, and the remedy."""
