"""Keep one read-only copy of a run's large inputs. Its processes link to that, and never to the user's files."""

# Path takes longer than the calls, for up to a million files.
# ruff: noqa: PTH101, PTH105, PTH110, PTH116, PTH118, PTH123, PTH202

import ctypes
import os
import shutil
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from fedjob_protocol._runtime.system import IS_UNIX
from fedjob_protocol._user_code.listing import Entry

SHARED_FOLDER: Final = ".inputs"
"""Beside the copies of the processes."""
MAX_COPIED_BYTES: Final = 20_000_000_000
"""More would hold up each start for minutes. Clones do not count."""
_FICLONE: Final = 0x40049409


def shared_file(folder: Path, name: str) -> str:
    """Return the path of an input's shared copy."""
    return f"{folder}{os.sep}{sha256(os.fsencode(name)).hexdigest()}"


def share(home: Path, folder: Path, entries: Sequence[Entry]) -> None:
    """Add the large inputs that a folder lacks; raise `OSError` before copying what does not fit."""
    files = (entry.name for entry in entries if entry.is_shared and not entry.is_folder)
    sources = {name: os.path.normpath(home / name) for name in files if not os.path.exists(shared_file(folder, name))}
    sizes = {name: os.path.getsize(source) for name, source in sources.items() if os.access(source, os.R_OK)}
    if not sizes:
        return
    folder.mkdir(exist_ok=True)
    needed = sum(sizes.values())
    room = min(MAX_COPIED_BYTES, shutil.disk_usage(folder).free // 2)  # the rest is for models and states
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        partial = os.path.join(scratch, "part")
        for name, size in sizes.items():
            status = os.stat(sources[name])
            if not _clone(sources[name], partial):
                if needed > room:
                    raise OSError(
                        f"inputs and data such as {name} have {needed // 10**6:,} MB, but only {room // 10**6:,} MB "
                        "may be copied, and the disk cannot clone them. Keep them outside the job's folder, and name "
                        "them by an absolute path"
                    )
                shutil.copyfile(sources[name], partial)
                room -= size
            needed -= size
            os.utime(partial, ns=(status.st_atime_ns, status.st_mtime_ns))
            os.chmod(partial, status.st_mode & 0o111 | (0o400 if IS_UNIX else 0o600))  # Windows could not delete it
            os.replace(partial, shared_file(folder, name))


def _clone(source: str, target: str) -> bool:
    """Make a file that shares the source's blocks until one of them is written, as on APFS, Btrfs and XFS."""
    if sys.platform == "darwin":
        return bool(ctypes.CDLL(None).clonefile(os.fsencode(source), os.fsencode(target), 0) == 0)
    if sys.platform == "linux":
        import fcntl  # noqa: PLC0415 - Windows lacks it

        with suppress(OSError), open(source, "rb") as original, open(target, "wb") as clone:
            fcntl.ioctl(clone, _FICLONE, original.fileno())
            return True
    return False
