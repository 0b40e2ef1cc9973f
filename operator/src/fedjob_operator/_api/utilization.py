"""The part of the status that says how the clients' time was spent."""

from pydantic import Field

from fedjob_protocol.wire import Answer, Number


class Utilization(Answer):
    """The use of the clients' time."""

    busy: Number = Field(ge=0, le=1)
    """Share of the clients' time that went into training."""
