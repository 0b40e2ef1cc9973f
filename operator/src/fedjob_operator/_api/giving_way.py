"""The part of the status that says how a job shares too few GPUs with other jobs."""

from fedjob_operator._api.types import Time
from fedjob_protocol.wire import Answer


class GivingWay(Answer):
    """A trial in which a job that cannot train leaves its GPUs to another."""

    since: Time
    """Start of the trial."""
