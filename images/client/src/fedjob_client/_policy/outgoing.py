"""Describe a message that leaves a site, for its line in the audit log.

Code that sends something passes an `Outgoing` to the client's connection, which writes the line before it sends.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, Self

from fedjob_client._policy.audit import Proof, TaskKind
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.config import ClientConfig

_RULES: Final = frozenset({Reason.REFUSED_BY_SITE, Reason.PRIVACY_BUDGET_SPENT, Reason.SEAL_BROKEN})


@dataclass(frozen=True, slots=True, kw_only=True)
class Outgoing:
    """The sender's part of a line; the fields are those of `fedjob_client._policy.audit.Entry`."""

    task: TaskKind
    round: int | None = None
    refused: str | None = None
    error: str | None = None
    sent_bytes: int = 0
    privacy: Proof | None = None
    told: Mapping[str, Any] | None = None
    reason: str | None = None
    """The reason code of a refused task. It is not in the line."""
    subject: Mapping[str, Any] | None = None
    """The fields that name job, data and model; ``None``: those of the current job."""

    def failing(self, reason: str, message: str) -> Self:
        """Return the description of a failure of this task."""
        if reason in _RULES:
            return replace(self, refused=message, reason=reason)
        return replace(self, error=f"{reason}: {message}")

    def with_body(self, size: int) -> Self:
        """Return the description of an upload of so many bytes. A status has no figures, so they do not count."""
        return self if self.task == "status" else replace(self, sent_bytes=size)


OTHER: Final = Outgoing(task="other")
"""A message that its sender does not describe. It has a line all the same."""


def round_task(config: ClientConfig) -> TaskKind:
    """Return the word for the rounds of a job. The line ``join`` names its algorithm."""
    if config.traits.trains:
        return "train"
    if config.traits.fits_regression:
        return "newton"
    return "analyse"


def training_in(config: ClientConfig, number: int) -> Outgoing:
    """Return the description of a job's work in a round."""
    return Outgoing(task=round_task(config) if number else "init", round=number)
