"""Write a folder of a commit to disk, from the objects of a repository.

This takes the place of a checkout, so no attribute, filter or hook of the repository has any effect, and the limits
apply before a byte is written. A link within the repository becomes a copy of its target. Files get the time of the
commit, as with ``git archive``.
"""

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Final

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.bundle import MAX_CODE_BYTES
from fedjob_protocol._user_code.errors import CodeError

MAX_CODE_FILES: Final = 20_000
"""Folders and links count too."""
_MAX_DEPTH: Final = 64
_LINK: Final = b"120000"
_SUBMODULE: Final = b"160000"
_EXECUTABLE: Final = b"100755"
_LFS_POINTER: Final = b"version https://git-lfs."
_MAX_POINTER_BYTES: Final = 1024
_UNSAFE_NAME: Final = re.compile(r"^(\.{0,2}|\.git)$|^[a-z]:|[/\\\x00-\x1f]", re.IGNORECASE)
_COMMITTED: Final = re.compile(rb"^committer .*> (\d{1,10}) ", re.MULTILINE)
_TOO_LARGE: Final = "set code.git.path to a smaller folder, and put data on a claim"


@dataclass(frozen=True, slots=True)
class _Object:
    name: str
    kind: str
    content: bytes


@dataclass(eq=False)
class TreeWriter:
    """Writes one folder, through the pipes of ``git cat-file --batch --follow-symlinks``."""

    questions: IO[bytes]
    answers: IO[bytes]
    commit: str
    left_out: list[str] = field(default_factory=list)
    """The path of each entry that was not written, with its kind."""
    _bytes: int = 0
    _entries: int = 0
    _seconds: int = 0

    def write(self, path: str, target: Path) -> None:
        """Write the folder at a path of the commit, which is empty for the root; raise `CodeError` if that fails."""
        tree = self._read(f"{self.commit}:{path}")
        if tree is None or tree.kind != "tree":
            problem = f"commit {self.commit[:12]} has no folder {path}"
            raise CodeError(Reason.INVALID_CODE, f"{problem}; correct code.git.path")
        commit = self._read(f"{self.commit}^{{commit}}")
        if commit and (committed := _COMMITTED.search(commit.content)):
            self._seconds = int(committed[1])
        self._write_tree(tree, path, target, parents=())

    def _write_tree(self, tree: _Object, path: str, target: Path, parents: tuple[str, ...]) -> None:
        target.mkdir()
        parents = (*parents, tree.name)
        for mode, name, object_name in self._listed(tree):
            child_path = f"{path}/{name}" if path else name
            if _UNSAFE_NAME.search(name):
                self.left_out.append(f"{child_path!r} (its name)")
            elif mode == _SUBMODULE:
                self.left_out.append(f"{child_path} (a submodule)")
            else:
                child = self._read(f"{self.commit}:{child_path}" if mode == _LINK else object_name)
                self._write_entry(child, mode, child_path, target / name, parents)

    def _write_entry(
        self, entry: _Object | None, mode: bytes, path: str, target: Path, parents: tuple[str, ...]
    ) -> None:
        if entry is None or entry.name in parents or len(parents) > _MAX_DEPTH:
            self.left_out.append(f"{path} (a link to nothing in the repository)")
        elif entry.kind == "tree":
            self._write_tree(entry, path, target, parents)
        elif entry.content.startswith(_LFS_POINTER) and len(entry.content) <= _MAX_POINTER_BYTES:
            self.left_out.append(f"{path} (in Git LFS)")
        else:
            with target.open("xb") as file:  # two names may differ only in case
                file.write(entry.content)
            os.utime(target, (self._seconds, self._seconds))
            if mode == _EXECUTABLE:
                target.chmod(0o755)

    def _listed(self, tree: _Object) -> Iterator[tuple[bytes, str, str]]:
        """Yield mode, name and object of each entry, which is stored as ``MODE NAME``, a zero, and the raw hash."""
        hash_bytes = len(self.commit) // 2
        for entry in re.finditer(rb"(\d+) ([^\0]*)\0(.{%d})" % hash_bytes, tree.content, re.DOTALL):
            self._entries += 1
            if self._entries > MAX_CODE_FILES:
                raise CodeError(Reason.INVALID_CODE, f"the code has more than {MAX_CODE_FILES} files; {_TOO_LARGE}")
            mode, name, raw_hash = entry.groups()
            yield mode, name.decode(errors="surrogateescape"), raw_hash.hex()

    def _read(self, name: str) -> _Object | None:
        """Return an object; ``None`` if it is missing, or a link that dangles, loops or leaves the repository."""
        self.questions.write(name.encode(errors="surrogateescape") + b"\n")
        self.questions.flush()
        header = self.answers.readline().split()
        if not header or not header[-1].isdigit():  # it ends with "missing"
            return None
        size = int(header[-1])
        self._bytes += size
        if self._bytes > MAX_CODE_BYTES:
            raise CodeError(Reason.INVALID_CODE, f"the code has more than {MAX_CODE_BYTES >> 20} MiB; {_TOO_LARGE}")
        content = self.answers.read(size)
        self.answers.readline()
        is_broken_link = len(header) == 2
        return None if is_broken_link else _Object(header[0].decode(), header[1].decode(), content)
