"""The archive that holds a release's recorded files."""

import hashlib
import shutil
import tarfile
import time
from functools import cache
from pathlib import Path

from filelock import FileLock

SUFFIX = ".tar.xz"


def pack(folder: Path, archive: Path) -> None:
    """Write the content of a folder, with its modes and links. Equal content gives an equal archive."""
    fresh = Path(f"{archive}.new")
    with tarfile.open(fresh, "w:xz", preset=8) as tar:
        for path in sorted(folder.iterdir()):
            tar.add(path, path.name, filter=_anonymous)
    fresh.replace(archive)


@cache
def unpacked(archive: Path, parent: Path) -> Path:
    """Return a folder below the parent with the content of an archive. One process unpacks it, and others wait."""
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    folder = parent / f"{archive.name.removesuffix(SUFFIX)}-{digest[:12]}"
    parent.mkdir(parents=True, exist_ok=True)
    with FileLock(f"{folder}.lock"):
        if not folder.exists():
            fresh = Path(f"{folder}.new")
            shutil.rmtree(fresh, ignore_errors=True)  # left by a killed process
            with tarfile.open(archive) as tar:
                for member in tar:
                    member.mtime = time.time()  # as in a clone
                tar.extraction_filter = lambda member, _: member  # they are our own files
                tar.extractall(fresh)
            fresh.rename(folder)
    return folder


def _anonymous(member):
    member.uid = member.gid = member.mtime = 0
    member.uname = member.gname = ""
    return member
