"""Read and write files in a job's folder for results, which is in an object store or on a mounted claim."""

import logging
import secrets
from functools import partial
from pathlib import Path

from fedjob._errors import StorageError, file_errors
from fedjob._local.http import BLOCK_BYTES
from fedjob._local.locations import exists, location, remote
from fedjob_protocol._storage.durable import DEFAULT_MODE, write_durably
from fedjob_protocol._storage.object_errors import Failure

log = logging.getLogger(__name__)


def store(file: Path, folder: str, *, in_parts: bool = False) -> None:
    """Copy a file into the folder, whole or not at all; raise `StorageError` if that fails."""
    target = location(f"{folder}/{file.name}")
    if isinstance(target, Path):
        _copy_durably(file, target)
    else:
        with remote(target) as stored:
            stored.upload(file, in_parts=in_parts)
    log.info("wrote %s", target)


def _copy_durably(file: Path, target: Path) -> None:
    # An earlier writer may still run on a lost node, so each has a temporary file of its own.
    temporary = target.with_name(f".{target.name}-{secrets.token_hex(8)}.new")
    with file_errors(target), file.open("rb") as stream:
        for leftover in target.parent.glob(f".{target.name}-*.new"):
            leftover.unlink(missing_ok=True)
        blocks = iter(partial(stream.read, BLOCK_BYTES), b"")
        write_durably(target, blocks, temporary=temporary, mode=DEFAULT_MODE)


def read_if_visible(path: str) -> bytes | None:
    """Return a small file; ``None`` if there is none, or if the credentials only allow writing."""
    target = location(path)
    if isinstance(target, Path):
        with file_errors(target):
            return target.read_bytes() if target.exists() else None
    try:
        if not exists(target):
            return None
        with remote(target) as stored:
            return next(stored.chunks(), b"")
    except StorageError as error:
        if error.reason != Failure.DENIED:
            raise
        return None
