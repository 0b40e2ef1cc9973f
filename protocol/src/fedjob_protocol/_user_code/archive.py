"""The archive in which a trainer's files reach the pods of a job."""

import gzip
import hashlib
import io
import tarfile
import zlib
from collections.abc import Mapping
from typing import Final

MAX_ARCHIVE_BYTES: Final = 1 << 20
"""The limit of a ConfigMap."""
MAX_UNPACKED_BYTES: Final = 32 << 20
MAX_FILES: Final = 1000


def pack(files: Mapping[str, bytes]) -> bytes:
    """Return a tar.gz archive that depends on names and contents only."""
    buffer = io.BytesIO()
    with gzip.GzipFile(fileobj=buffer, mode="wb", mtime=0) as zipped, tarfile.open(fileobj=zipped, mode="w") as tar:
        for name, content in sorted(files.items()):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def digest_of(archive: bytes) -> str:
    """Return the value of ``spec.code.digest``."""
    return f"sha256:{hashlib.sha256(archive).hexdigest()}"


def unpack(archive: bytes, digest: str) -> dict[str, bytes]:
    """Return the files of an archive by their relative paths.

    Raises:
        ValueError: If it has another digest, is damaged or too large, or has a link or a path that leaves its folder.
    """
    if (actual_digest := digest_of(archive)) != digest:
        raise ValueError(f"its digest is {actual_digest}, but the job names {digest}")
    files = {}
    size = 0
    try:
        with tarfile.open(fileobj=io.BytesIO(archive), mode="r:gz") as tar:
            for entry in (entry for entry in tar if not entry.isdir()):
                segments = entry.name.split("/")
                is_inside = "" not in segments and ".." not in segments  # an absolute path begins with an empty one
                content = tar.extractfile(entry) if is_inside and entry.isfile() else None
                if content is None:
                    raise ValueError(f"{entry.name!r} is not a regular file inside the folder")
                size += entry.size
                if size > MAX_UNPACKED_BYTES:
                    raise ValueError(f"it has more than {MAX_UNPACKED_BYTES} bytes")
                files[entry.name] = content.read()
                if len(files) > MAX_FILES:
                    raise ValueError(f"it has more than {MAX_FILES} files")
    except (tarfile.TarError, zlib.error, EOFError, OSError) as error:
        raise ValueError(f"it is not a whole tar.gz archive: {error}") from error
    return files
