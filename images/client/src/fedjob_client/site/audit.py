"""The audit log: the requests of servers to a site, and what it sent."""

import json
import logging
from datetime import datetime
from pathlib import Path
from typing import Literal, Protocol, TypeAlias

from pydantic import BaseModel, JsonValue

from fedjob_protocol.wire import Name

_log = logging.getLogger(__name__)


TaskKind: TypeAlias = Literal["join", "survey", "init", "train", "newton", "evaluate", "reveal"]
Proof: TypeAlias = dict[str, JsonValue]


class Note(Protocol):
    """Records a task: its kind, round, the rule that refused it, the bytes that were sent, and their protection."""

    def __call__(
        self, task: TaskKind, number: int | None, refused: str | None, sent: int, privacy: Proof | None = None, /
    ) -> object:
        """Write a line."""


class Entry(BaseModel):
    """A line of the audit log: a request of the server, and the data that were sent for it."""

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
    """The protection of those bytes: for a secure sum its parties and seal, with noise the epsilon."""


class AuditLog:
    """Writes a line of JSON for each job and task; ``None`` writes nothing."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._refusal: tuple[object, ...] | None = None

    def add(self, entry: Entry) -> bool:
        """Write an entry, unless it repeats the last refusal; return whether it is new.

        If the disk is full, the line is lost and the task continues.
        """
        refusal = (entry.server, entry.job, entry.task, entry.round, entry.refused) if entry.refused else None
        if refusal and refusal == self._refusal:
            return False
        self._refusal = refusal
        if self._file is None:
            return True
        try:
            line = json.dumps(entry.model_dump(mode="json", exclude_none=True)).encode() + b"\n"
            with self._file.open("a+b") as stream:
                stream.seek(max(stream.tell() - 1, 0))
                if stream.read(1) not in {b"", b"\n"}:  # the disk was full in the middle of a line
                    line = b"\n" + line
                stream.write(line)
        except OSError as error:
            _log.warning("%s cannot be written: %s", self._file, error.strerror or error)
        return True
