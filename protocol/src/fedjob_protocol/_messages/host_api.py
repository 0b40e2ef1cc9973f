"""Messages of a host, which holds a range of clients, and works for one of them at a time.

A host also answers ``/v1/info``, as its first client. It may add up the updates of its clients by the
round's `SumRule`, and upload that partial sum in their place.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol.aggregator_api import MAX_PARTICIPANTS, LabelCounts
from fedjob_protocol.wire import Answer, ClientIndex, Message, Name

BUSY_WITH: Final = "it was working for client "
"""Start of a host's termination log while it calls a trainer. A process that is killed cannot write it afterwards."""

Clients = Annotated[tuple[ClientIndex, ...], Field(min_length=1, max_length=MAX_PARTICIPANTS)]


class CountRequest(Message):
    """Body of ``POST /v1/host/counts?wait=``: count the training examples of some clients."""

    job_uid: Name
    clients: Clients
    is_ahead: bool = False
    """True if they are for the next round: the host ends its trainings first."""


class ClientCount(Answer):
    """The fields of `ClientInfo` that differ between the clients of a host."""

    examples: int | None = None
    labels: LabelCounts | None = None


class Counts(Answer):
    """Answer of ``POST /v1/host/counts``: the clients that are done so far."""

    clients: dict[ClientIndex, ClientCount]
