"""The *bundle*: the one file in which a job's code and packages reach every pod, known by its SHA-256.

It is a tar.gz archive. The code lies at its root, so an archive that a user has made with ``tar`` is a bundle without
packages. The wheels and their lock lie in `PACKAGES_FOLDER`. Equal files give an equal bundle.
"""

import gzip
import hashlib
import io
import shutil
import stat
import tarfile
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final

from typing_extensions import override

PACKAGES_FOLDER: Final = ".fedjob-packages"
MAX_FILES: Final = 21_000
MAX_FOLDERS: Final = 50_000
MAX_NAME_LENGTH: Final = 1024
MAX_ENTRY_BYTES: Final = 64 << 10
"""The limit of a member's headers, which have its name and its attributes."""
MAX_CODE_BYTES: Final = 1 << 30
"""Research repositories often have hundreds of megabytes of results beside their code."""
MAX_UNPACKED_BYTES: Final = 256 << 20
"""Most code that is read into memory."""
MAX_SITE_CODE_BYTES: Final = 32 << 20
"""Most code in a bundle for sites, without its packages. Their people have to read it."""
MAX_BUNDLE_BYTES: Final = 20 << 30
"""The limit of the file, and of all its members together."""
_EXECUTABLE: Final = 0o755

Content = bytes | Path
"""The bytes of a member, or the file that has them."""


def is_package_file(name: str) -> bool:
    """Return whether a member belongs to the packages, and not to the code."""
    return name.startswith(f"{PACKAGES_FOLDER}/")


def write_bundle(members: Mapping[str, Content], target: IO[bytes]) -> None:
    """Write a bundle that depends only on the members' names, their contents, and which files are executable."""
    # Wheels are compressed already, and may have gigabytes.
    level = 0 if any(map(is_package_file, members)) else 9
    with (
        gzip.GzipFile(filename="", fileobj=target, mode="wb", compresslevel=level, mtime=0) as zipped,
        tarfile.open(fileobj=zipped, mode="w") as tar,
    ):
        for name in sorted(members):
            content = members[name]
            with io.BytesIO(content) if isinstance(content, bytes) else content.open("rb") as source:
                entry = tarfile.TarInfo(name)
                entry.size = source.seek(0, io.SEEK_END)
                if isinstance(content, Path) and content.stat().st_mode & stat.S_IXUSR:
                    entry.mode = _EXECUTABLE
                source.seek(0)
                tar.addfile(entry, source)


def bundle_digest(path: Path) -> str:
    """Return the digest of a bundle's file, as ``sha256:HEX``."""
    with path.open("rb") as file:
        return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"


def read_bundle(source: IO[bytes]) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Yield the name, size and content of each member. Read a content before you ask for the next member.

    Raises:
        ValueError: If the bundle is damaged or too large, or has a link or a path that leaves its folder.
    """
    for name, entry, content in _members(source, MAX_CODE_BYTES):
        yield name, entry.size, content


class _Archive(gzip.GzipFile):
    """Limits the headers of each member: `tarfile` reads them whole, whatever length they state."""

    _allowed_bytes: int | None = MAX_ENTRY_BYTES
    """``None`` while a content is read."""

    @override
    def read(self, size: int | None = -1) -> bytes:
        if self._allowed_bytes is not None:
            if size is None or not 0 <= size <= self._allowed_bytes:
                raise ValueError(f"the name and attributes of a member have more than {MAX_ENTRY_BYTES} bytes")
            self._allowed_bytes -= size
        return super().read(size)

    def entries(self, tar: tarfile.TarFile) -> Iterator[tarfile.TarInfo]:
        """Yield the entries, which `tarfile` would also collect."""
        while entry := tar.next():
            tar.members.clear()  # type: ignore[attr-defined]  # its stubs omit it
            tar.pax_headers = {}
            self._allowed_bytes = None
            yield entry
            self._allowed_bytes = MAX_ENTRY_BYTES


def _without_folders(entries: Iterable[tarfile.TarInfo]) -> Iterator[tarfile.TarInfo]:
    """Limit the names, and the folders that are listed or only part of a name."""
    num_listed = 0
    named = {""}
    for entry in entries:
        if len(entry.name) > MAX_NAME_LENGTH:
            raise ValueError(f"the name {entry.name[:80]!r}… has more than {MAX_NAME_LENGTH} characters")
        folder = entry.name
        while (folder := folder.rpartition("/")[0]) not in named:
            named.add(folder)
        num_listed += entry.isdir()
        if max(num_listed, len(named)) > MAX_FOLDERS:
            raise ValueError(f"it has more than {MAX_FOLDERS} folders")
        if not entry.isdir():
            yield entry


def _members(source: IO[bytes], code_bytes: int) -> Iterator[tuple[str, tarfile.TarInfo, IO[bytes]]]:
    sizes = {"code": 0, "packages": 0}
    limits = {"code": code_bytes, "packages": MAX_BUNDLE_BYTES - MAX_CODE_BYTES}
    with (
        damage_reported(),
        _Archive(fileobj=source, mode="rb") as archive,
        tarfile.open(fileobj=archive, mode="r:") as tar,
    ):
        for count, entry in enumerate(_without_folders(archive.entries(tar)), start=1):
            name = entry.name.removeprefix("./")
            is_inside = {"", ".", ".."}.isdisjoint(name.split("/"))  # an absolute path begins with an empty part
            content = tar.extractfile(entry) if is_inside and entry.isfile() and entry.size >= 0 else None
            if content is None:
                raise ValueError(f"{entry.name!r} is not a regular file inside the folder")
            kind = "packages" if is_package_file(name) else "code"
            sizes[kind] += entry.size
            if sizes[kind] > limits[kind]:
                raise ValueError(f"it has more than {limits[kind]} bytes of {kind}")
            if count > MAX_FILES:
                raise ValueError(f"it has more than {MAX_FILES} files")
            yield name, entry, content


def extract_bundle(path: Path, digest: str, *, code: Path, packages: Path | None) -> None:
    """Write a bundle's code into one folder, and its wheels and lock into another, unless that is ``None``.

    Raises:
        ValueError: If it has another digest, or as `read_bundle` does.
    """
    if (size := path.stat().st_size) > MAX_BUNDLE_BYTES:
        raise ValueError(f"it has {size} bytes, more than {MAX_BUNDLE_BYTES}")
    _check_digest(bundle_digest(path), digest)
    with damage_reported(), path.open("rb") as source:
        for name, entry, content in _members(source, MAX_CODE_BYTES):
            folder = packages if is_package_file(name) else code
            if folder is None:
                continue
            file = folder / name.removeprefix(f"{PACKAGES_FOLDER}/")
            file.parent.mkdir(parents=True, exist_ok=True)
            with file.open("wb") as target:
                shutil.copyfileobj(content, target, 1 << 20)
            if entry.mode & stat.S_IXUSR:
                file.chmod(_EXECUTABLE)


def packed(files: Mapping[str, bytes]) -> bytes:
    """Return the bundle of some small files."""
    buffer = io.BytesIO()
    write_bundle(files, buffer)
    return buffer.getvalue()


def digest_of(bundle: bytes) -> str:
    """Return the digest of a bundle in memory."""
    return f"sha256:{hashlib.sha256(bundle).hexdigest()}"


def unpacked(bundle: bytes, digest: str) -> dict[str, bytes]:
    """Return the members of a bundle in memory; raise `ValueError` as `extract_bundle` does."""
    _check_digest(digest_of(bundle), digest)
    with damage_reported():
        return {name: content.read() for name, _, content in _members(io.BytesIO(bundle), MAX_UNPACKED_BYTES)}


def _check_digest(found: str, digest: str) -> None:
    if found != digest:
        raise ValueError(f"its digest is {found}, but the job names {digest}")


@contextmanager
def damage_reported() -> Iterator[None]:
    """Raise `ValueError` for each way in which reading a damaged bundle fails."""
    try:
        yield
    except (tarfile.TarError, zlib.error, EOFError, gzip.BadGzipFile) as error:
        raise ValueError(f"it is not a whole tar.gz archive: {error}") from error
