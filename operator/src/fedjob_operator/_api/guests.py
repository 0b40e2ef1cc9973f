"""The part of the status that says which participants train at another worker than their own."""

from pydantic import Field

from fedjob_operator._api.types import MAX_CLIENTS, Index
from fedjob_protocol.wire import Answer


class Guests(Answer):
    """Participants that a worker trains for other workers of its group."""

    worker: Index
    """Index of the worker's first client."""
    clients: tuple[Index, ...] = Field(max_length=MAX_CLIENTS)
    """Indices of the participants, ascending."""
