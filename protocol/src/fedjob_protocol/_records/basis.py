"""The record of what the figure of an evaluation rests on, by which the operator tells whether two can be compared."""

from pydantic import Field

from fedjob_protocol.wire import MAX_SAFE_INTEGER, Answer, ShortText


class Basis(Answer):
    """The metric by which a round competes for the best model, and who has measured it."""

    metric: ShortText | None = None
    """The objective's metric, or else the loss; unset if there is neither."""
    mode: ShortText | None = None
    """The objective's mode; unset without an objective."""
    clients: int = Field(default=0, ge=0, le=MAX_SAFE_INTEGER)
    """Number of clients that have measured it."""
    digest: ShortText
    """Digest of who has measured it, with the fingerprints that they have told."""
