"""Describe a message that leaves a site, for its line in the audit log.

Code that sends something passes an `Outgoing` to the client's connection, which writes the line before it sends.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, Literal, Protocol, Self, TypeAlias

from pydantic import JsonValue

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.config import ClientConfig

_REFUSAL_REASONS: Final = frozenset({Reason.REFUSED_BY_SITE, Reason.PRIVACY_BUDGET_SPENT, Reason.SEAL_BROKEN})
"""The reasons that the log shows as the site's refusal, and not as an error."""

TaskKind: TypeAlias = Literal[
    "join",
    "survey",
    "init",
    "train",
    "newton",
    "analyse",
    "query",
    "evaluate",
    "reveal",
    "status",
    "other",
    "federation",
    "catalogue",
    "decision",
]
Proof: TypeAlias = dict[str, JsonValue]
"""The facts that show how a message was protected: the field ``privacy`` of a line."""


class Note(Protocol):
    """Records a task: its kind, round, the rule that refused it, the bytes that were sent, and their protection."""

    def __call__(
        self, task: TaskKind, number: int | None, refused: str | None, sent: int, privacy: Proof | None = None, /
    ) -> object:
        """Write a line."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outgoing:
    """The sender's part of a line; ``docs/reference/audit-log.md`` explains the fields."""

    task: TaskKind
    round: int | None = None
    refused: str | None = None
    """The rule, if the task was not allowed."""
    error: str | None = None
    sent_bytes: int = 0
    privacy: Proof | None = None
    """How those bytes are protected, such as the parties of a secure sum."""
    told: Mapping[str, Any] | None = None
    """The content of the message, without its large or secret fields."""
    reason: str | None = None
    """The reason code of a refused task. It is not in the line."""
    purpose: str | None = None
    """The statistic that the message answers. It is not in the line."""
    subject: Mapping[str, Any] | None = None
    """The fields that name job, data and model; ``None``: those of the current job."""

    def failing(self, reason: str, message: str) -> Self:
        """Return the description of a failure of this task."""
        if reason in _REFUSAL_REASONS:
            return replace(self, refused=message, reason=reason)
        return replace(self, error=f"{reason}: {message}")

    def with_body(self, size: int) -> Self:
        """Return the description of an upload of so many bytes. A status holds no data, so its bytes do not count."""
        return self if self.task == "status" else replace(self, sent_bytes=size)


OTHER: Final = Outgoing(task="other")
"""A message that its sender does not describe. It has a line all the same."""


def round_task(config: ClientConfig) -> TaskKind:
    """Return the kind of task under which the log lists a job's rounds."""
    if config.traits.trains:
        return "train"
    if config.traits.fits_regression:
        return "newton"
    return "analyse"


def training_in(config: ClientConfig, number: int) -> Outgoing:
    """Return the description of a job's work in a round. Round 0 creates the initial model."""
    return Outgoing(task="init" if number == 0 else round_task(config), round=number)
