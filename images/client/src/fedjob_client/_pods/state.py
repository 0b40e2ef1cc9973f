"""Copy a client's state folder between its member, which keeps it, and its training pod, which works on it.

The pod has written the files, so the member only stores them. Those that could be pickles get a suffix, under which no
program beside the site's key reads them. Personal layers and baselines keep their names, for the site's own commands.

A further pod of a client has only tensors, and names its files from there. The member keeps them in a subfolder of
the first pod's, as a client does whose nodes run on one machine.
"""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Final, TypeAlias

from fedjob_client._pods.messages import MAX_STATE_FILES, StateFile
from fedjob_client._remote.disk_space import has_room
from fedjob_client._scripts.trainer import TENSOR_FOLDER
from fedjob_client.errors import ColumnError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._runtime.link import BLOCK_BYTES, FrameError, Link
from fedjob_protocol._storage.durable import sync_folder, write_durably

SUFFIX: Final = ".pod"
HARMLESS: Final = (".safetensors", ".problem")
INCOMING: Final = ".incoming"
"""The member's name for a file that has not arrived whole."""
MAX_DEPTH: Final = 16
_OF_FURTHER_NODE: Final = re.compile(rf"{TENSOR_FOLDER}/node-[0-9]+(/|$)")

Versions: TypeAlias = dict[str, tuple[int, int, int]]


class StoredState:
    """The member's copy. Its methods raise `DataError` if the disk fails, and `FrameError` for a bad name."""

    def __init__(self, folder: Path, node: int = 0) -> None:
        self._folder = folder
        self._prefix = f"{TENSOR_FOLDER}/node-{node}/" if node else ""
        self._names: set[str] = set()

    def of_node(self, node: int) -> "StoredState":
        """Return the part of a further pod."""
        return StoredState(self._folder, node)

    def send(self, link: Link) -> None:
        """Give a new pod all files, also those that a process has left before the site had pods."""
        try:
            files = _files_in(self._folder)
            files.pop(INCOMING, None)
            own = sorted(filter(self._is_own, files))  # a pod's file comes last, and wins
            by_name = {stored.removeprefix(self._prefix).removesuffix(SUFFIX): files[stored] for stored in own}
            for name, file in by_name.items():
                _send_file(link, name, file)
        except OSError as error:
            raise self._disk_error(error.strerror) from error
        self._names = set(by_name)

    def receive(self, link: Link, name: str) -> None:
        """Store the payload of a `StateFile` durably."""
        stored, *earlier = self._places(name)
        self._names.add(name)
        if len(self._names) > MAX_STATE_FILES:
            raise FrameError(f"its state has more than {MAX_STATE_FILES} files")
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)  # a state may hold examples
            if not has_room(self._folder, link.unread):
                raise self._disk_error(f"no room for {link.unread:,} more bytes")
            write_durably(stored, link.payload_blocks(), temporary=self._folder / INCOMING)
            for file in earlier:
                if file.is_file():
                    file.unlink()
        except OSError as error:
            raise self._disk_error(error.strerror) from error

    def remove(self, names: Iterable[str]) -> None:
        """Delete files that the pod no longer has, and the folders that become empty."""
        try:
            for name in self._names.intersection(names):
                self._names.discard(name)
                for file in filter(Path.is_file, self._places(name)):
                    file.unlink()
                    self._prune(file.parent)
        except OSError as error:
            raise self._disk_error(error.strerror) from error

    def _is_own(self, stored: str) -> bool:
        return stored.startswith(self._prefix) if self._prefix else not _OF_FURTHER_NODE.match(stored)

    def _prune(self, folder: Path) -> None:
        while folder != self._folder and not any(folder.iterdir()):
            folder.rmdir()
            folder = folder.parent
        sync_folder(folder)

    def _places(self, name: str) -> list[Path]:
        """Return where a file is stored, and then where a process would have put it."""
        parts = name.split("/")
        is_plain = name.isprintable() and "\\" not in name and not {"", ".", "..", INCOMING}.intersection(parts)
        if not is_plain or len(parts) > MAX_DEPTH:
            raise FrameError(f"its state has a file with the name {quote(name)}, which is not a plain relative path")
        name = self._prefix + name
        if not self._is_own(name):
            raise FrameError(f"its state has the file {quote(name)}, which belongs to another pod")
        if name.endswith(HARMLESS):
            return [self._folder / name]
        if name.endswith(SUFFIX):  # the plain name is the place of another file
            return [self._folder / (name + SUFFIX)]
        return [self._folder / (name + SUFFIX), self._folder / name]

    def _disk_error(self, cause: str | None) -> ColumnError:
        public = "the site cannot keep the trainer's state; it has to enlarge or repair its state volume"
        return ColumnError(f"{public} ({self._folder}: {cause})", public)


class WorkingState:
    """The pod's copy."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._versions = self._current_versions()
        """The files that the member has."""

    def send_changes(self, link: Link) -> tuple[str, ...]:
        """Send the files that are new or have changed, and return the names of those that are gone."""
        before = self._versions
        self._versions = self._current_versions()
        changed = [name for name, version in self._versions.items() if before.get(name) != version]
        for name in sorted(changed, key=lambda name: not name.startswith(f"{TENSOR_FOLDER}/")):  # the others name these
            with suppress(FileNotFoundError):  # see `_current_versions`
                _send_file(link, name, self._folder / name)
        return tuple(before.keys() - self._versions.keys())

    def _current_versions(self) -> Versions:
        versions = {}
        for name, file in _files_in(self._folder).items():
            with suppress(FileNotFoundError):  # after a failure on another node, ranks may still rename their files
                status = file.stat()
                versions[name] = (status.st_ino, status.st_size, status.st_ctime_ns)
        return versions


def write_file(link: Link, folder: Path, name: str) -> None:
    """In a pod: write the payload of a `StateFile`."""
    file = folder / name
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("wb") as stream:
        stream.writelines(link.payload_blocks())


def _files_in(folder: Path) -> dict[str, Path]:
    """Return the regular files below a folder, by their relative paths."""
    files = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    regular = (file for file in files if file.is_file() and not file.is_symlink())
    return {str(PurePosixPath(file.relative_to(folder))): file for file in regular}


def _send_file(link: Link, name: str, file: Path) -> None:
    with file.open("rb") as stream:
        size = os.fstat(stream.fileno()).st_size
        link.stream(StateFile(name=name), _exactly(iter(partial(stream.read, BLOCK_BYTES), b""), size), size)


def _exactly(blocks: Iterator[bytes], size: int) -> Iterator[bytes]:
    """Yield the announced bytes of a file, which a thread of the trainer may still be writing."""
    while size:
        block = next(blocks, b"")[:size]
        if not block:
            raise OSError("a file of the state has shrunk while it was read")
        size -= len(block)
        yield block
