"""A client's own view of the file system, in which it finds the user's files, and its new files stay apart.

Below its root, a *mirror* repeats the path of the home. Each folder on that path holds links to the entries of its
*source*, so ``data`` and ``../data`` are found. Small folders of the home are repeated in the same way. A large one is
a single link, so its size costs nothing, until it is *expanded* into a folder of links. Before a client writes to a
link, `Mirror.detach` replaces that by a file. The outputs of earlier runs are left out.
"""

import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import Final

from fedjob_protocol._user_code.outputs import RECORD_FILE, read_outputs

WORK_PREFIX: Final = ".fedjob-work"
"""The beginning of the names of all folders that hold mirrors."""
KEPT_FOLDER: Final = "client-files"
"""The subfolder of a run that keeps its clients' files."""
REMOVED_FILE: Final = f"{WORK_PREFIX}-removed"
"""The file in a root that lists the inputs which the client has removed, so that a restart does not bring them back."""
SMALL_TREE: Final = 300
"""The most entries in and below a folder that is repeated from the start."""
MAX_REPEATED: Final = 2000
"""The most entries of all those folders."""
MAX_ENTRIES: Final = 20_000
"""A folder with more entries is not expanded for a write, and stays shared."""
MAX_COPIED_BYTES: Final = 64 << 20
"""A larger file is not copied for a change in place, and stays shared."""
_MARK: Final = "/."
"""Precedes the absolute target of our links. It changes no path, and tells them from the links that a client makes."""
_LEFT_OUT: Final = (WORK_PREFIX, KEPT_FOLDER, RECORD_FILE, "__pycache__")


def is_crowded(folder: Path) -> bool:
    """Return whether a folder has too many entries to link each."""
    return len(_names(folder, MAX_ENTRIES + 1)) > MAX_ENTRIES


class Mirror:
    """One mirror. Both folders are resolved; the manifest's ``inputs`` are visible even if a run has written them."""

    def __init__(self, root: Path, home: Path, inputs: Sequence[str] = ()) -> None:
        self.root = root
        self._home = home
        self._inputs = frozenset(Path(os.path.normpath(home / name)) for name in inputs)
        self.folder = self.place(home)
        """The client's working folder."""
        self._listings: dict[Path, tuple[int, set[str]]] = {}
        """The time of each repeated source in the home, and the names that it had then."""
        self._places: list[str] = []
        """All folders that `fill` has filled."""

    def place(self, source: Path) -> Path:
        """Return the mirror's path for an absolute one."""
        return self.root / source.relative_to(source.anchor)

    def source(self, place: Path) -> Path:
        """Undo `place`."""
        return self._home.anchor / place.relative_to(self.root)

    @property
    def hidden(self) -> Mapping[Path, str]:
        """The outputs of other runs, with their writers."""
        try:
            status = (self._home / RECORD_FILE).stat()
        except OSError:
            return {}
        return _hidden(self._home, self._inputs, (status.st_size, status.st_mtime_ns))

    def fill(self) -> None:
        """Link the user's files, beside those that the client has already."""
        self.folder.mkdir(parents=True, exist_ok=True)
        self._fill(Path(self._home.anchor))
        left = MAX_REPEATED
        for name in sorted(_names(self._home)):
            tree = _small_tree(self._home / name, min(left, SMALL_TREE))
            left -= sum(tree.values())
            for source in tree:
                self._repeat(source)
        for folder in sorted({folder for path in self.hidden for folder in path.parents}):
            if not is_crowded(folder):
                self._repeat(folder)  # a link would show the outputs in it

    @staticmethod
    def show(source: Path, place: Path) -> None:
        """Link an input; raise `FileExistsError`."""
        place.symlink_to(f"{_MARK}{source}")

    def refresh(self) -> None:
        """Follow the files that have appeared in the home, or have gone."""
        for source, (modified, before) in list(self._listings.items()):
            with suppress(OSError):  # the user or the client has removed the folder
                if source.stat().st_mtime_ns == modified:
                    continue
                names = self._list(source)
                self._link(source, self.place(source), [name for name in names if name not in before])
                for name in before.difference(names):
                    if _target(place := self.place(source / name)):
                        place.unlink()

    def mark_unchanged(self) -> None:
        """Set the time of all folders to 0, so that `has_changed` notices even the next instant's change."""
        for place in self._places:
            os.utime(place, ns=(0, 0))

    def has_changed(self) -> bool:
        """Return whether an entry was added, replaced or removed since `mark_unchanged`."""
        try:
            return any(os.stat(place).st_mtime_ns for place in self._places)  # noqa: PTH116 - Path takes longer
        except OSError:
            return True

    def expand(self, place: Path) -> None:
        """Replace the link to a folder by a folder of links."""
        source = _target(place)
        if source is None or not source.is_dir():
            return
        # It is complete before it appears, since the client's other processes may read it.
        folder = Path(tempfile.mkdtemp(prefix=WORK_PREFIX, dir=place.parent))
        self._link(source, folder, _names(source))
        try:
            place.unlink()
            folder.rename(place)
        except OSError:  # one of those was faster
            shutil.rmtree(folder)

    def expand_below(self, folder: Path) -> None:
        """Expand the subfolders of a folder, for a recursive search, which would not follow their links."""
        for name in _names(folder):
            source = _target(folder / name)
            if source is not None and not source.is_symlink():
                self.expand(folder / name)

    def expand_above(self, place: Path) -> bool:
        """Expand the folders on the way to a path; return false if it leads out of the mirror nevertheless."""
        for folder in reversed(place.parents[: -len(self.root.parts)]):
            if not folder.is_symlink():
                continue
            if _target(folder) and not is_crowded(folder):
                self.expand(folder)
            if not folder.resolve().is_relative_to(self.root):
                return False
        return True

    def detach(self, place: Path, *, keeps_content: bool) -> None:
        """Keep a write to a path from reaching the user's file."""
        source = _target(place) if self.expand_above(place) else None
        if source is None or not source.is_file():
            return
        if not keeps_content:
            place.unlink(missing_ok=True)
        elif source.stat().st_size <= MAX_COPIED_BYTES:
            copy = place.with_name(f"{WORK_PREFIX}-{os.getpid()}")
            shutil.copy2(source, copy)
            copy.replace(place)

    def note_removal(self, place: Path) -> None:
        """Remember that the client is about to remove an input. The user's file stays."""
        if _target(place):
            with (self.root / REMOVED_FILE).open("ab") as removed:
                removed.write(os.fsencode(self.source(place)) + b"\0")

    def new_files(self, folder: Path | None = None) -> Iterator[Path]:
        """Yield the files, links and empty folders that the client has made."""
        folder = folder or self.root
        names = _names(folder)
        if not names and not self.source(folder).is_dir():
            yield folder
        for name in names:
            place = folder / name
            if name.startswith(_LEFT_OUT) or _target(place):
                continue
            if place.is_symlink():
                yield place
            elif place.is_dir():
                yield from self.new_files(place)
            elif place.is_file() and not self._is_copy(place):
                yield place

    def _is_copy(self, place: Path) -> bool:
        """Return whether a file is an unchanged copy of the user's, or one of code, which the user may have edited."""
        source = self.source(place)
        if not source.is_file() or source in self.hidden:
            return False
        ours = place.stat()
        theirs = source.stat()
        return place.suffix == ".py" or (ours.st_size, ours.st_mtime_ns) == (theirs.st_size, theirs.st_mtime_ns)

    def _repeat(self, source: Path) -> None:
        place = self.place(source)
        if _target(place) and place.parent.resolve() == place.parent:
            place.unlink()
            place.mkdir()
            self._fill(source)

    def _fill(self, source: Path) -> None:
        """Link the entries of a folder, and of all below it that the mirror has already."""
        place = self.place(source)
        self._places.append(str(place))
        for name in _names(place):
            entry = place / name
            if entry.is_symlink():
                if _target(entry) and not entry.exists():
                    entry.unlink()
            elif name.startswith(_LEFT_OUT):
                shutil.rmtree(entry, ignore_errors=True)
            elif entry.is_dir():
                self._fill(source / name)
            elif self._is_copy(entry):
                entry.unlink()
        self._link(source, place, self._list(source))

    def _list(self, source: Path) -> list[str]:
        if not (source.is_relative_to(self._home) and source.is_dir()):
            return _names(source)
        modified = source.stat().st_mtime_ns
        names = _names(source)
        self._listings[source] = (modified, set(names))
        return names

    def _link(self, source: Path, folder: Path, names: Sequence[str]) -> None:
        hidden = self.hidden
        removed = set()
        with suppress(FileNotFoundError):
            removed = set(os.fsdecode((self.root / REMOVED_FILE).read_bytes()).split("\0"))
        for name in names:
            path = source / name
            if not name.startswith(_LEFT_OUT) and path not in hidden and str(path) not in removed:
                with suppress(FileExistsError):
                    self.show(path, folder / name)


@lru_cache(maxsize=1)
def _hidden(home: Path, inputs: frozenset[Path], _record_version: tuple[int, int]) -> Mapping[Path, str]:
    outputs = read_outputs(home)
    wanted = inputs & outputs.keys()
    if not wanted:
        return outputs
    needed = {folder for path in wanted for folder in path.parents}
    return {
        path: writer
        for path, writer in outputs.items()
        if path not in needed and wanted.isdisjoint((path, *path.parents))
    }


def _target(place: Path) -> Path | None:
    """Return the source to which one of our links leads; ``None`` for anything else."""
    try:
        target = os.readlink(place)  # noqa: PTH115 - Path would drop the mark
    except OSError:
        return None
    return Path(target) if target.startswith(f"{_MARK}/") else None


def _names(folder: Path, limit: int | None = None) -> list[str]:
    try:
        with os.scandir(folder) as entries:
            return [entry.name for entry in islice(entries, limit)]
    except OSError:
        return []


def _small_tree(top: Path, limit: int) -> dict[Path, int]:
    """Return the folders of a tree, each with its number of entries; none if it is large, hidden, or holds runs."""
    tree: dict[Path, int] = {}
    pending = [] if top.name.startswith(".") else [top]
    while pending:
        folder = pending.pop()
        if not os.path.isdir(folder) or folder.is_symlink():  # noqa: PTH112 - it never raises
            continue
        names = _names(folder, limit + 1)
        limit -= len(names)
        if limit < 0 or {"job.json", "lock"}.issubset(names):
            return {}
        tree[folder] = len(names)
        pending += [folder / name for name in names]
    return tree
