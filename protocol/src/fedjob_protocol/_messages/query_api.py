"""Messages of the queries within a round, between a party and the aggregator.

A party's message 0 is `Joining`. Message k is its answer to query k: little-endian int64, under masks with a final
zero. The response to each is the next query: the length of a `Posed` in 4 bytes, that JSON, and its arrays in float64.

Under secure aggregation, the total of the final zeros shows whether the masks have cancelled.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol._privacy.secure_api import Bytes32, Identity, Ready, Roster
from fedjob_protocol._privacy.settings import MAX_PARTIES
from fedjob_protocol.wire import ClientIndex, Message, Url, is_absent

QUERY_MEDIA_TYPE: Final = "application/vnd.fedjob.query"
ANSWER_MEDIA_TYPE: Final = "application/vnd.fedjob.answer"
SESSION_HEADER: Final = "Fedjob-Session"
VALUE_BYTES: Final = 8

HOLD_SECONDS: Final = 2.0
"""Longest wait of a message for the next query. It is short, since a message whose request is cut is sent again."""
POLL_SECONDS: Final = 20.0
"""Longest wait of a request without a message."""

Shape = tuple[Annotated[int, Field(ge=0, le=2**31)], ...]


class QueryPlan(Message):
    """The part of a task that leads to the round's queries."""

    url: Url
    """A party appends a slash and the number of its message."""
    identities: dict[ClientIndex, Identity] | None = Field(default=None, max_length=MAX_PARTIES, exclude_if=is_absent)
    """The keys of all parties of a secure sum, as they have told the operator. So an aggregator cannot add a party."""


class Joining(Message):
    """A party's first message in an attempt."""

    clients: tuple[ClientIndex, ...] = Field(min_length=1, max_length=10_000)
    """The clients whose answers the party adds up."""
    ready: Ready | None = Field(default=None, exclude_if=is_absent)
    """The party's signed, fresh key, in a secure sum."""


class QuerySession(Message):
    """The headers that tie a party's request to one attempt, and to one run of its process."""

    job_uid: str
    term: int
    attempt: int
    boot_id: str
    session: Bytes32
    """Random."""


class Posed(Message):
    """The head of a query."""

    number: int = Field(ge=1)
    shape: Shape | None
    """The shape of the answer; ``None`` once the queries have ended."""
    about: str = ""
    arrays: dict[str, Shape] = Field(default={})
    roster: Roster | None = Field(default=None, exclude_if=is_absent)
    """The list of a secure sum's parties, which comes with its first query."""
