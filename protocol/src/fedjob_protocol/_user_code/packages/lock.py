"""The lock of a job: each package that its pods add to their image, with its version and the hashes of its files.

It is a text in pip's format, which the job's status keeps. The pod that makes it prints it as the last line of its log,
since a termination message holds only 4 KiB. That message has its digest, so the operator takes no other text for it.
"""

import hashlib
import json
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

MAX_LOCK: Final = 100_000
"""Longest lock in characters, which is enough for about 500 packages."""
_LINE_START: Final = "lock: "


def lock_digest(lock: str) -> str:
    """Return the digest of a lock."""
    return f"sha256:{hashlib.sha256(lock.encode(errors='replace')).hexdigest()}"


def log_line(lock: str) -> str:
    """Return the line of a log that carries a lock."""
    return _LINE_START + json.dumps(lock)


def lock_in_log(log: str, digest: str) -> str | None:
    """Return the lock with a digest; ``None`` if the log does not have it."""
    for line in log.splitlines():
        with suppress(ValueError, RecursionError):
            lock = json.loads(line.removeprefix(_LINE_START)) if line.startswith(_LINE_START) else None
            if isinstance(lock, str) and len(lock) <= MAX_LOCK and lock_digest(lock) == digest:
                return lock
    return None


def lock_text(lines: Iterable[str]) -> str:
    """Return the lock with these requirements."""
    return "".join(f"{line}\n" for line in sorted(lines))
