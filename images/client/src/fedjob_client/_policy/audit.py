"""The format and the file of a site's audit log, ``audit.jsonl``: a line of JSON for each message that it sends.

A line is on the disk before its message leaves. A federation's agent and the clients of parallel jobs append to one
file, under a lock. The manual explains the fields in ``docs/consortium/what-leaves.md``.
"""

import json
import logging
import os
from datetime import datetime
from pathlib import Path
from typing import Any, Literal, Protocol, TypeAlias

from pydantic import BaseModel, JsonValue

from fedjob_client._policy.locks import appending_alone
from fedjob_protocol.wire import Name

_log = logging.getLogger(__name__)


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
"""The facts that show how a message was protected; see `Entry.privacy`."""


class Note(Protocol):
    """Records a task: its kind, round, the rule that refused it, the bytes that were sent, and their protection."""

    def __call__(
        self, task: TaskKind, number: int | None, refused: str | None, sent: int, privacy: Proof | None = None, /
    ) -> object:
        """Write a line."""


class Entry(BaseModel):
    """A line of the audit log: one try to send a message to the server."""

    at: datetime
    server: str
    job: Name
    task: TaskKind
    round: int | None = None
    refused: str | None = None
    """The rule, if the task was not allowed."""
    sent_bytes: int = 0
    """Bytes of the update or of the metrics that the server may have received."""
    privacy: Proof | None = None
    """The protection of those bytes: a secure sum's parties and their final list (its seal), or the noise's epsilon."""
    error: str | None = None
    """Reason and message of a failure, as the server gets them."""
    job_uid: str | None = None
    project: str | None = None
    researcher: str | None = None
    """Who has signed the request for a project's job. In a refusal, it is the name that the request claims."""
    approved: str | None = None
    """In a federation: the digest of the analysis that the site has approved, which is all that the job may ask."""
    code: str | None = None
    """The digest of the archive, if that analysis brings code."""
    data: str | None = None
    """The job's name for the data set."""
    columns: list[str] | None = None
    """The columns that the job may use as inputs."""
    more_columns: int | None = None
    """Number of further columns, which an earlier line names."""
    outcome: str | None = None
    model: str | None = None
    base: str | None = None
    """The pretrained model that the job names, with its revision."""
    analysis: dict[str, Any] | None = None
    """The job's settings, and what they mean for the site's file. Only the entry of a ``join`` has them."""
    told: dict[str, Any] | None = None
    """The content of the message, without updates, tables of sums and seeds."""
    message_bytes: int | None = None
    """Size of the request's body."""
    digest: str | None = None
    """Digest of that body."""


class AuditLog:
    """Writes a line of JSON for each entry; ``None`` writes nothing."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._last_refusal: tuple[object, ...] | None = None

    def add(self, entry: Entry) -> bool:
        """Write an entry, unless it repeats the last refusal; return whether it is new.

        If the disk is full, the line is lost. Use `write` for anything that is sent.
        """
        refusal = (entry.server, entry.job, entry.task, entry.round, entry.refused) if entry.refused else None
        if refusal and refusal == self._last_refusal:
            return False
        self._last_refusal = refusal
        try:
            self.write(entry)
        except OSError as error:
            _log.warning("%s cannot be written: %s", self._file, error.strerror or error)
        return True

    def write(self, entry: Entry) -> None:
        """Write an entry, and wait until it is on the disk; raise `OSError` if it is not."""
        if self._file is None:
            return
        line = json.dumps(entry.model_dump(mode="json", exclude_none=True)).encode() + b"\n"
        with appending_alone(self._file) as stream:
            size = stream.seek(0, os.SEEK_END)
            stream.seek(max(size - 1, 0))
            last_byte = stream.read(1)
            if last_byte not in {b"", b"\n"}:  # the disk was full in the middle of a line
                line = b"\n" + line
            stream.write(line)
            stream.flush()
            os.fsync(stream.fileno())
