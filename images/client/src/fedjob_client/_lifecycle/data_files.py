"""Hash a client's data files at a bounded cost, and notice when they change."""

import os
import stat
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import xxhash

from fedjob_client._datasets.reading.catalogs import catalog_locations

MAX_LISTED_FILES: Final = 100_000
MAX_READ_FILES: Final = 2000
MAX_READ_BYTES: Final = 1 << 30
SAMPLE_BYTES: Final = 64 << 20
"""Read of data beyond these limits."""
BLOCK_BYTES: Final = 32 << 10
FREE_SECONDS: Final = 0.25
PAUSE_FACTOR: Final = 50
"""A look that takes longer than `FREE_SECONDS` is followed by a pause of this many times its length."""


class _File(NamedTuple):
    name: str
    """The same wherever the data are copied to."""
    path: str
    size: int
    modified_ns: int
    changed_ns: int


class DataFiles:
    """Some files or folders as they were at its creation, without the subfolder that holds ``state_dir``."""

    def __init__(self, roots: Sequence[Path], state_dir: Path | None = None) -> None:
        self._roots = [root.absolute() for root in roots]
        self._roots += [Path(path) for root in self._roots for path in catalog_locations(str(root))]
        self._skipped = {*map(str, (state_dir.resolve(), *state_dir.resolve().parents))} if state_dir else set()
        self._files = self._list()
        self.digest = _digest(self._files) if self._files else None
        """``None`` if there is no file. It must not leave the site: guesses can be tested with it."""
        self._has_changed, self._next_look = False, 0.0

    def has_changed(self) -> bool:
        """Return whether the content has been seen to differ. It is read again only if a file's times are new."""
        if self.digest is None or self._has_changed or (began := time.monotonic()) < self._next_look:
            return self._has_changed
        if (files := self._list()) != self._files:
            is_rewritten = [each.modified_ns for each in files] != [each.modified_ns for each in self._files]
            self._has_changed = (is_rewritten and _is_large(files)) or _digest(files) != self.digest
            self._files = files
        if (seconds := time.monotonic() - began) > FREE_SECONDS:
            self._next_look = began + PAUSE_FACTOR * seconds
        return self._has_changed

    def _list(self) -> list[_File]:
        walks = (self._walk(str(at), os.path.realpath(root), set()) for at, root in enumerate(self._roots))
        return [file for walk in walks for file in islice(walk, MAX_LISTED_FILES)]

    def _walk(self, name: str, path: str, visited: set[str]) -> Iterator[_File]:
        with suppress(OSError):  # the trainer reports a file that it needs and cannot read
            status = os.stat(path)  # noqa: PTH116 - Path takes longer than the call
            if stat.S_ISREG(status.st_mode):
                yield _File(name, path, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
            elif stat.S_ISDIR(status.st_mode) and (real := os.path.realpath(path)) not in visited:
                visited |= {real, *self._skipped}
                for entry in sorted(os.listdir(path)):  # noqa: PTH208
                    if not entry.startswith(".") and entry != "__pycache__":
                        yield from self._walk(f"{name}/{entry}", f"{path}{os.sep}{entry}", visited)


def _is_large(files: Sequence[_File]) -> bool:
    return len(files) > MAX_READ_FILES or sum(file.size for file in files) > MAX_READ_BYTES


def _digest(files: Sequence[_File]) -> bytes:
    """Hash all names and sizes, and the content; of large data, evenly spread blocks of evenly spread files."""
    hashed = xxhash.xxh3_128(ascii([(file.name, file.size) for file in files]).encode())
    read, is_large = files[:: -(-len(files) // MAX_READ_FILES) or 1], _is_large(files)
    for file in read:
        stride = max(BLOCK_BYTES * file.size * len(read) // SAMPLE_BYTES if is_large else 0, BLOCK_BYTES)
        with suppress(OSError), Path(file.path).open("rb") as stream:
            for offset in range(0, file.size, stride):
                stream.seek(offset)
                hashed.update(stream.read(BLOCK_BYTES))
    return hashed.digest()
