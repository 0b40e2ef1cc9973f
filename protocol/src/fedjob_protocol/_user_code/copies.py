"""Keep one process's copy of a job's folder, and let the clients of a host take turns in it.

A record beside the copy lists the files that were put there. All other files, and those that have changed since, are
the client's own. When the run stops, only they stay. Each step can be repeated after a kill.
"""

import json
import os
import shutil
import stat
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, Final

from fedjob_protocol._user_code.listing import Entry
from fedjob_protocol._user_code.shared_inputs import SHARED_FOLDER, share, shared_file

_COMPILED: Final = "__pycache__"
_COPIED: Final = 0
"""In a recorded version, it stands in place of the inode, which only a link to a shared input has."""


class Copy:
    """The copy of ``home`` at ``place`` below ``root``. The folders between leave room for ``../data``."""

    def __init__(self, home: Path, root: Path, place: str) -> None:
        self.home = home
        self.root = root
        self.place = place
        self.folder = root / place
        self._prefix = f"{self.folder}{os.sep}"
        self._record = root.with_name(f".{root.name}.json")
        self._turn = root.with_name(f".{root.name}.turn")
        self._partial = root.with_name(f".{root.name}.part")
        self._shared = root.with_name(SHARED_FOLDER)

    def is_filled(self) -> bool:
        """Return whether `fill` has finished, and `empty` has not begun since."""
        return bool(self._read()["is_filled"])

    def fill(self, entries: Sequence[Entry]) -> None:
        """Add the user's present files to those of the client. Of Python files, the user's version wins."""
        self.empty()
        removed = set(self._read()["removed"])
        self.folder.mkdir(parents=True, exist_ok=True)
        own = {os.path.join(path, name) for path, folders, files in os.walk(self.root) for name in (*folders, *files)}
        is_plain = self._folder_test()
        wanted = {entry.name if entry.is_folder else os.path.dirname(entry.name) for entry in entries}
        folders = {name for name in wanted if is_plain(self.at(name))}
        files = [entry for entry in entries if not entry.is_folder and os.path.dirname(entry.name) in folders]
        left_out = removed.union(entry.name for entry in files if self.at(entry.name) in own)
        files = [entry for entry in files if entry.name.endswith(".py") or entry.name not in left_out]
        self._write(removed=sorted(removed), folders=sorted(folders), pending=[entry.name for entry in files])
        for name in folders:
            os.makedirs(self.at(name), exist_ok=True)
        share(self.home, self._shared, files)
        versions = {entry.name: self._put(entry.name, is_shared=entry.is_shared) for entry in files}
        self._write(is_filled=True, removed=sorted(removed), folders=sorted(folders), files=versions)

    def empty(self) -> None:
        """Delete all files but the client's own."""
        self.end_turns()
        self._partial.unlink(missing_ok=True)
        record = self._read()
        folders = record["folders"]
        if not folders:
            return
        removed = record["removed"]
        pending = record["pending"]
        files = record["files"] if self.folder.is_dir() else {}  # the user may have deleted the whole copy
        for name, version in files.items():
            present = _version(self.at(name))
            if version and not present:
                removed.append(name)
            elif _is_same(version, present):
                pending.append(name)
        self._write(removed=removed, folders=folders, pending=pending)
        is_plain = self._folder_test()
        for path in map(self.at, pending):
            if is_plain(os.path.dirname(path)):
                with suppress(OSError):  # it is gone
                    os.unlink(path)
        for path in filter(is_plain, sorted(map(self.at, folders), reverse=True)):
            shutil.rmtree(os.path.join(path, _COMPILED), ignore_errors=True)
            with suppress(OSError):  # it is gone, or has files of the client
                os.rmdir(path)
        self._write(removed=removed)

    def shared_versions(self) -> list[tuple[str, list[int]]]:
        """Return the name of each shared input, with its version when the copy was filled."""
        return [(name, old) for name, old in self._read()["files"].items() if old and old[2] != _COPIED]

    def is_overwritten(self, name: str, version: list[int]) -> bool:
        """Return whether a process has written into a shared input. Its mode does not stop root."""
        present = _version(shared_file(self._shared, name))
        return present is not None and present[:2] != version[:2]

    def end_turns(self) -> None:
        """Give the last client of a host, which may have been killed, its files."""
        with suppress(FileNotFoundError, ValueError):  # no client has had a turn
            client, known = self._turn.read_text(encoding="ascii").split("\n")
            Turns(self, json.loads(known), client.strip()).give(None)
        self._turn.unlink(missing_ok=True)

    def begin_turns(self) -> "Turns":
        """Let several clients take turns in this copy. They all get the files that it has now."""
        folders = {
            os.path.relpath(path, self.folder): [*subfolders, *files]
            for path, subfolders, files in os.walk(self.root)
            if _COMPILED not in Path(path).parts
        }
        versions = self._read()["files"]
        unchanged = {name: old for name, old in versions.items() if _is_same(old, _version(self.at(name)))}
        known = {"folders": folders, "files": unchanged}
        self._turn.write_text(f"{'':32}\n{json.dumps(known)}", encoding="ascii")
        return Turns(self, known, "")

    def note_turn(self, client: str) -> None:
        """Record whose files are in the copy."""
        with open(self._turn, "r+b", buffering=0) as file:
            file.write(f"{client:32}".encode())

    def restore(self, name: str, version: list[int]) -> list[int] | None:
        """Put back a file that a client of a host has changed, and return its version."""
        present = self._put(name, is_shared=version[2] != _COPIED)
        if not _is_same(version, present):  # the user has edited it meanwhile
            record = self._read()
            self._write(**record | {"files": record["files"] | {name: present}})
        return present

    def at(self, name: str) -> str:
        """Return the path of a name in this copy."""
        return os.path.normpath(self._prefix + name)

    def _folder_test(self) -> Callable[[str], bool]:
        """Return a test that no client's file or link is on a folder's path. A link may lead to the user's files."""

        @cache
        def is_plain(path: str) -> bool:
            if len(path) <= len(str(self.root)):
                return True
            return not os.path.islink(path) and not os.path.isfile(path) and is_plain(os.path.dirname(path))

        return is_plain

    def _put(self, name: str, *, is_shared: bool) -> list[int] | None:
        source = os.path.normpath(f"{self.home}{os.sep}{name}")
        target = self.at(name)
        if is_shared:
            with suppress(OSError):  # the disk has no hard links, or the input cannot be read
                os.link(shared_file(self._shared, name), target)
                return _version(target)
        try:
            status = os.stat(source)
            shutil.copyfile(source, self._partial)
            os.chmod(self._partial, status.st_mode & 0o777 | stat.S_IWUSR)  # Windows deletes no read-only file
            os.utime(self._partial, ns=(status.st_atime_ns, status.st_mtime_ns))
            os.replace(self._partial, target)
        except (FileNotFoundError, NotADirectoryError, IsADirectoryError):  # the user or the client has replaced it
            return None
        except PermissionError:
            if os.access(source, os.R_OK):
                raise
            return None
        status = os.lstat(target)
        return [status.st_size, status.st_mtime_ns, _COPIED]

    def _read(self) -> dict[str, Any]:
        record = {"is_filled": False, "removed": [], "files": {}, "folders": [], "pending": []}
        with suppress(FileNotFoundError):
            record |= json.loads(self._record.read_bytes())
        return record

    def _write(self, **record: Any) -> None:
        fresh = self._record.with_suffix(".new")
        fresh.write_text(json.dumps(record), encoding="ascii")
        fresh.replace(self._record)


class Turns:
    """Keeps the files of a host's clients apart, although they share one copy and so one ``__file__``.

    After a client's turn, its files move to a folder of its own, and they come back for its next turn. Each turn
    costs a look at each folder, and at each copied file but code.
    """

    def __init__(self, copy: Copy, known: dict[str, Any], client: str) -> None:
        self._copy = copy
        self._client = client
        self._children: dict[str, list[str]] = known["folders"]
        self._files: dict[str, list[int] | None] = known["files"]
        self._folders = {self._copy.at(name): name for name in self._children}
        """Each folder comes before its content."""
        self._paths = {name: self._copy.at(name) for name in self._files}
        self._versions: dict[str, list[int] | None] = {}
        copied = (name for name, version in self._files.items() if version and version[2] == _COPIED)
        self._watched = [name for name in copied if not name.endswith(".py")]

    def give(self, client: str | None) -> None:
        """Put away the files of the present client, and bring those of the next."""
        if client == self._client:
            return
        folders = [path for path in self._folders if _version(path) != self._versions.get(path, [])]
        if self._client:
            self._put_away(folders)
        for path in folders:
            os.utime(path, (10**9, 10**9))  # an old time shows even a change in the next instant
            self._versions[path] = _version(path)
        self._client = client or ""
        self._copy.note_turn(self._client)
        if client and os.path.isdir(own := f"{self._copy.root.parent}{os.sep}{client}"):
            merge(own, str(self._copy.root))

    def files_of(self, client: str) -> set[Path]:
        """End a client's turn, and return its files."""
        self.give(None)
        return set(filter(Path.is_file, self._copy.root.with_name(client).rglob("*")))

    def _put_away(self, folders: Sequence[str]) -> None:
        """Move the client's files to its folder, and restore ours. ``folders`` are those whose entries have changed."""
        suspects = set(self._watched)
        for path in folders:
            folder = self._folders[path]
            if os.path.islink(path) or os.path.isfile(path):  # a link may lead to the user's files
                self._keep(folder)
            os.makedirs(path, exist_ok=True)
            for child in set(os.listdir(path)).difference(self._children[folder], [_COMPILED]):
                self._keep(os.path.join(folder, child))
            suspects.update(os.path.normpath(os.path.join(folder, child)) for child in self._children[folder])
        for name in suspects:
            version = self._files.get(name)
            if version and not _is_same(version, present := _version(self._paths[name])):
                if present:
                    self._keep(name)
                self._files[name] = self._copy.restore(name, version)

    def _keep(self, name: str) -> None:
        target = os.path.normpath(self._copy.root.with_name(self._client) / self._copy.place / name)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        merge(self._copy.at(name), target)


def merge(source: str, target: str) -> None:
    """Move a file or folder. A folder is added to one that exists."""
    if all(os.path.isdir(path) and not os.path.islink(path) for path in (source, target)):
        for name in os.listdir(source):
            merge(os.path.join(source, name), os.path.join(target, name))
        os.rmdir(source)
    else:
        os.replace(source, target)


def _version(path: str) -> list[int] | None:
    """Return the size, time and inode of a file."""
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return [status.st_size, status.st_mtime_ns, status.st_ino]


def _is_same(recorded: list[int] | None, present: list[int] | None) -> bool:
    """Return whether a client has left a file alone. A shared input never becomes the client's own."""
    return bool(recorded and present and (recorded[:2] == present[:2] or _COPIED < recorded[2] == present[2]))
