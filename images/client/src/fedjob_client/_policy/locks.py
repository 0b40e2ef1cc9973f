"""Lock the files of a site's state folder that the clients of parallel jobs share, such as the audit log."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import BinaryIO

from filelock import FileLock

from fedjob_protocol._runtime.system import IS_UNIX


@contextmanager
def appending_alone(file: Path) -> Iterator[BinaryIO]:
    """Open a file for reading and appending, once no other caller has it. Raises `OSError`."""
    # Where possible, the lock is on the file itself: its folder may be read-only.
    separate_lock = nullcontext() if IS_UNIX else FileLock(f"{file}.lock")
    with separate_lock, file.open("a+b") as stream:
        if sys.platform != "win32" and IS_UNIX:  # type checkers understand only the first test
            import fcntl  # noqa: PLC0415 - not available on Windows

            with suppress(OSError):  # a file system without locks still serves a single client
                fcntl.flock(stream, fcntl.LOCK_EX)
        yield stream


def first_value(file: Path, value: bytes) -> bytes:
    """Return the first value that any process has stored in a file, which may be this one. Raises `OSError`.

    Content of another length is from an interrupted write, and is replaced. Only the owner can read a new file.
    """
    if file.exists():
        stored = file.read_bytes()
        if len(stored) == len(value):  # return before locking: the file may be read-only
            return stored
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch(0o600)
    with appending_alone(file) as stream:
        stream.seek(0)
        stored = stream.read()
        if len(stored) == len(value):
            return stored
        stream.truncate(0)
        stream.write(value)
    return value
