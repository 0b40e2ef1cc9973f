"""Hash a client's data files at a bounded cost, and notice when they change.

A client hashes its files when it loads a job, and looks at them again in each round. The job can then warn that its
results mix two versions of the data. Small data are read whole. Of *large* data, all names and sizes count, but only a
sample of the content.
"""

import math
import os
import stat
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import xxhash

from fedjob_client._datasets.downloads import companions

MAX_LISTED_FILES: Final = 100_000
MAX_READ_FILES: Final = 2000
MAX_READ_BYTES: Final = 1 << 30
SAMPLE_BYTES: Final = 64 << 20
"""The bytes that are read of large data, which exceed one of the two limits above."""
BLOCK_BYTES: Final = 32 << 10
FREE_SECONDS: Final = 0.25
PAUSE_FACTOR: Final = 50
"""A look that takes longer than `FREE_SECONDS` is followed by a pause of this many times its length."""


class _File(NamedTuple):
    name: str
    """A relative name, which is the same wherever the data are copied to."""
    path: str
    size: int
    modified_ns: int
    changed_ns: int
    """The inode's time, which shows a write even if the time of modification was set back."""


class DataFiles:
    """Remembers the content of some files and folders. A subfolder that holds the client's ``state_dir`` is skipped."""

    def __init__(self, roots: Sequence[Path], state_dir: Path | None = None) -> None:
        self._roots = [root.absolute() for root in roots]
        self._roots += [Path(path) for root in self._roots for path in companions(str(root))]
        self._skipped: set[str] = set()
        if state_dir:
            resolved = state_dir.resolve()
            self._skipped = {str(folder) for folder in (resolved, *resolved.parents)}
        self._files = self._list()
        self.digest = _digest(self._files) if self._files else None
        """The hash, or ``None`` without files. It must not leave the site: guesses can be tested with it."""
        self.size = sum(file.size for file in self._files)
        self._has_changed = False
        self._next_look = 0.0

    def has_changed(self) -> bool:
        """Return whether the content has been seen to differ. It is read again only if a file's times are new."""
        if self.digest is None or self._has_changed:
            return self._has_changed
        began = time.monotonic()
        if began < self._next_look:
            return False
        files = self._list()
        if files != self._files:
            self._has_changed = self._differs(files)
            self._files = files
        seconds = time.monotonic() - began
        if seconds > FREE_SECONDS:
            self._next_look = began + PAUSE_FACTOR * seconds
        return self._has_changed

    def _differs(self, files: Sequence[_File]) -> bool:
        is_rewritten = [file.modified_ns for file in files] != [file.modified_ns for file in self._files]
        if is_rewritten and _is_large(files):  # a sample could miss the change
            return True
        return _digest(files) != self.digest

    def _list(self) -> list[_File]:
        files: list[_File] = []
        for position, root in enumerate(self._roots):
            walk = self._walk(name=str(position), path=os.path.realpath(root), visited=set())
            files += islice(walk, MAX_LISTED_FILES)
        return files

    def _walk(self, name: str, path: str, visited: set[str]) -> Iterator[_File]:
        """Yield the files at or below a path, in sorted order. ``visited`` guards against cycles of links."""
        with suppress(OSError):  # the trainer reports a file that it needs and cannot read
            status = os.stat(path)  # noqa: PTH116 - Path takes longer than the call
            if stat.S_ISREG(status.st_mode):
                yield _File(name, path, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
            elif stat.S_ISDIR(status.st_mode):
                real_path = os.path.realpath(path)
                if real_path in visited:
                    return
                # The skipped folders are added only after the test, so a root is read even if it is one of them.
                visited |= {real_path, *self._skipped}
                for entry in sorted(os.listdir(path)):  # noqa: PTH208
                    if not entry.startswith(".") and entry != "__pycache__":
                        yield from self._walk(f"{name}/{entry}", f"{path}{os.sep}{entry}", visited)


def _is_large(files: Sequence[_File]) -> bool:
    return len(files) > MAX_READ_FILES or sum(file.size for file in files) > MAX_READ_BYTES


def _digest(files: Sequence[_File]) -> bytes:
    """Hash all names and sizes, and the content; of large data, evenly spread blocks of evenly spread files."""
    listing = [(file.name, file.size) for file in files]
    hashed = xxhash.xxh3_128(ascii(listing).encode())
    is_large = _is_large(files)
    file_stride = max(math.ceil(len(files) / MAX_READ_FILES), 1)
    sampled = files[::file_stride]
    for file in sampled:
        stride = BLOCK_BYTES
        if is_large:  # each file gets an equal share of SAMPLE_BYTES
            stride = max(BLOCK_BYTES * file.size * len(sampled) // SAMPLE_BYTES, BLOCK_BYTES)
        with suppress(OSError), Path(file.path).open("rb") as stream:
            for offset in range(0, file.size, stride):
                stream.seek(offset)
                hashed.update(stream.read(BLOCK_BYTES))
    return hashed.digest()
