"""Choose the disk on which a client keeps a sharded model, and take room there before it is used."""

import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

from fedjob_client.errors import ColumnError

RESERVE_BYTES: Final = 256 << 20
"""Room that stays free for the audit log and the ledgers; at most a tenth of the disk."""


class DiskError(ColumnError):
    """A sharded model does not fit on the client's disk, or that disk has failed."""

    def __init__(self, cause: str | None, folder: Path | None = None) -> None:
        public = "the client's disk cannot hold the sharded model"
        remedy = "in a pod, raise resources.ephemeralStorage; elsewhere, set TMPDIR to a folder with room"
        super().__init__(f"{public} ({folder or 'its file'}: {cause}); {remedy}", f"{public}; {remedy}")


def scratch_folder(state_folder: Path | None) -> Path:
    """Return the folder for the model. A pod's state claim is small, and another machine's /tmp may be in memory."""
    if state_folder is None or os.environ.keys() & {"TMPDIR", "KUBERNETES_SERVICE_HOST"}:
        return Path(tempfile.gettempdir())
    return next(filter(Path.is_dir, (state_folder, *state_folder.parents)))


def unnamed_file(folder: Path) -> int:
    """Return the descriptor of a new file, which vanishes with its last process. Raises `OSError`."""
    with tempfile.TemporaryFile(dir=folder) as file:
        return os.dup(file.fileno())


def has_room(folder: Path, length: int) -> bool:
    """Return whether so many more bytes leave the reserve free. Raises `OSError`."""
    disk = shutil.disk_usage(folder)
    return length + min(RESERVE_BYTES, disk.total // 10) <= disk.free


def allocate(descriptor: int, folder: Path, offset: int, length: int) -> None:
    """Extend a file with real blocks, or raise `DiskError`. On a full disk, writing to a mapped hole is a SIGBUS."""
    try:
        if not has_room(folder, length):
            raise DiskError(f"no room for {length:,} more bytes", folder)
        os.posix_fallocate(descriptor, offset, length)
    except OSError as error:
        os.ftruncate(descriptor, offset)  # it may have got a part
        raise DiskError(error.strerror, folder) from error
