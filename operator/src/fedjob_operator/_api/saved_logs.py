"""The stored form of the logs of deleted pods, which the operator writes and the command line reads.

A Secret of the type `SECRET_TYPE` has a key for each program, such as ``client-3``, with the ends of its pods' logs.
"""

import gzip
import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable
from datetime import datetime
from typing import Final

from pydantic import TypeAdapter

from fedjob_operator._api.v1alpha1 import GROUP
from fedjob_protocol.wire import Answer

SECRET_TYPE: Final = f"{GROUP}/logs"
PROGRAM_BYTES: Final = 16_384
"""Room for all pods of one program."""
PROGRAMS_PER_SECRET: Final = 50
"""A Secret holds at most 1 MiB, also of text that cannot be compressed."""
_ENTRY_BYTES: Final = 256
"""Room for the names and the time of an entry."""
_MAX_UNPACKED: Final = 1 << 20
"""Limit of a decompressed value in bytes. zlib can enforce it, unlike `gzip.decompress`."""
_GZIP_FORMAT: Final = zlib.MAX_WBITS | 16


class SavedLog(Answer):
    """The end of the log of one deleted pod."""

    role: str
    index: int
    pod: str
    uid: str
    container: str
    at: datetime
    """When the pod ended, or was about to be deleted."""
    text: str = ""
    problem: str = ""
    """Why the log could not be read."""


_LOGS: Final = TypeAdapter(list[SavedLog])


def newest(logs: Iterable[SavedLog]) -> list[SavedLog]:
    """Return the newest lines of a program's logs that fit into its room, oldest first and each pod once."""
    kept = list[SavedLog]()
    room = PROGRAM_BYTES
    by_pod = {log.uid: log for log in logs}
    for log in sorted(by_pod.values(), key=lambda log: log.at, reverse=True):
        room -= _ENTRY_BYTES + len(log.problem.encode())
        if room <= 0:
            break
        text = log.text.encode()
        if len(text) > room:
            tail = text[-room:]
            _cut_line, _, whole_lines = tail.partition(b"\n")
            kept.append(log.model_copy(update={"text": (whole_lines or tail).decode(errors="ignore")}))
            break
        kept.append(log)
        room -= len(text)
    return kept[::-1]


def packed(logs: list[SavedLog]) -> str:
    """Return logs as a value of a Secret's ``data``."""
    return b64encode(gzip.compress(_LOGS.dump_json(logs, by_alias=True), mtime=0)).decode()


def unpacked(value: str) -> list[SavedLog]:
    """Return the logs in a value of a Secret's ``data``; raise `ValueError` if it is damaged."""
    try:
        raw = zlib.decompressobj(_GZIP_FORMAT).decompress(b64decode(value), _MAX_UNPACKED)
    except zlib.error as error:
        raise ValueError(str(error)) from error
    return _LOGS.validate_json(raw)
