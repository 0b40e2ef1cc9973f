"""The part of the status that names clients without a sign of life."""

from fedjob_operator._api.types import Index, Time
from fedjob_protocol.wire import Answer


class SilentClient(Answer):
    """A client that gives no sign of life."""

    client: Index
    """Index of the client."""
    since: Time
    """Time of its last sign of life."""
