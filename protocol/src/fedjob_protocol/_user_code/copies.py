"""One process's copy of a job's folder, and the turns that the clients of a host take in it.

A record beside the copy lists what was put there. All else, and all that has changed since, is the client's own. When
the run stops, only that stays. Each step can be repeated after a kill.
"""

import json
import os
import shutil
import stat
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from fedjob_protocol._user_code.listing import MAX_BYTES, Entry

_COMPILED: Final = "__pycache__"


class Copy:
    """The copy of ``home`` at ``place`` below ``root``. The folders between leave room for ``../data``."""

    def __init__(self, home: Path, root: Path, place: str) -> None:
        self.home = home
        self.root = root
        self.place = place
        self.folder = root / place
        self._record = root.with_name(f".{root.name}.json")
        self._turn = root.with_name(f".{root.name}.turn")
        self._spare_bytes = MAX_BYTES
        """The bytes of inputs that may still be copied where no hard link is possible."""

    def is_filled(self) -> bool:
        """Return whether `fill` has finished, and `empty` has not begun since."""
        return bool(self._read()["is_filled"])

    def fill(self, entries: Sequence[Entry]) -> None:
        """Add the user's present files to those of the client. Of Python files, the user's version wins."""
        self.empty()
        removed = set(self._read()["removed"])
        self.folder.mkdir(parents=True, exist_ok=True)
        is_new = not any(files for _, _, files in os.walk(self.root))
        entries = [
            entry
            for entry in entries
            if entry.name.endswith(".py")
            or (entry.name not in removed and (is_new or entry.is_folder or not os.path.lexists(self._at(entry.name))))
        ]
        files = [entry for entry in entries if not entry.is_folder]
        folders = sorted({entry.name if entry.is_folder else os.path.dirname(entry.name) for entry in entries})
        self._write(removed=sorted(removed), pending=[*folders, *(entry.name for entry in files)])
        for name in folders:
            with suppress(FileExistsError, NotADirectoryError):  # the client has a file of that name
                os.makedirs(self._at(name), exist_ok=True)
        versions = {entry.name: self._put(entry.name, is_input=entry.is_input) for entry in files}
        self._write(is_filled=True, removed=sorted(removed), files=versions, pending=folders)

    def empty(self) -> None:
        """Delete all that is not the client's own."""
        self.end_turns()
        record = self._read()
        removed, pending = record["removed"], record["pending"]
        for name, version in record["files"].items():
            if version and (present := _version(self._at(name))) is None:
                removed.append(name)
            elif version and _is_same(version, present):
                pending.append(name)
        if not pending:
            return
        self._write(removed=removed, pending=pending)
        for path in sorted(map(self._at, pending), key=len, reverse=True):
            with suppress(OSError):  # it is gone, or has files of the client
                if os.path.isdir(path) and not os.path.islink(path):
                    shutil.rmtree(os.path.join(path, _COMPILED), ignore_errors=True)
                    os.rmdir(path)
                else:
                    os.unlink(path)
        self._write(removed=removed)

    def end_turns(self) -> None:
        """Give the last client of a host, which may have been killed, its files."""
        with suppress(FileNotFoundError, ValueError):  # no client has had a turn
            client, known = self._turn.read_text(encoding="ascii").split("\n")
            Turns(self, json.loads(known), client.strip()).give(None)
        self._turn.unlink(missing_ok=True)

    def begin_turns(self) -> "Turns":
        """Let several clients take turns in this copy. They all get the files that it has now."""
        folders = {os.path.relpath(path, self.folder): [*names, *files] for path, names, files in os.walk(self.root)}
        files = {name: old for name, old in self._read()["files"].items() if _is_same(old, _version(self._at(name)))}
        known = {"folders": {name: folders[name] for name in folders if _COMPILED not in name}, "files": files}
        self._turn.write_text(f"{'':32}\n{json.dumps(known)}", encoding="ascii")
        return Turns(self, known, "")

    def note_turn(self, client: str) -> None:
        """Record whose files are in the copy."""
        descriptor = os.open(self._turn, os.O_WRONLY)
        try:
            os.write(descriptor, f"{client:32}".encode())
        finally:
            os.close(descriptor)

    def restore(self, name: str, version: list[int]) -> list[int] | None:
        """Put back a file that a client of a host has changed, and return its version."""
        present = self._put(name, is_input=bool(version[2]))
        if not _is_same(version, present):  # the user has edited it meanwhile
            record = self._read()
            self._write(**record | {"files": record["files"] | {name: present}})
        return present

    def _at(self, name: str) -> str:
        return os.path.normpath(f"{self.folder}{os.sep}{name}")

    def _put(self, name: str, *, is_input: bool) -> list[int] | None:
        source, target = os.path.normpath(f"{self.home}{os.sep}{name}"), self._at(name)
        try:
            if not (is_input and self._link(source, target)):
                status = os.stat(source)
                with suppress(FileNotFoundError):
                    os.unlink(target)  # it may be a link to the user's file
                shutil.copyfile(source, target)
                os.chmod(target, stat.S_IMODE(status.st_mode) | stat.S_IWUSR)  # Windows deletes no read-only file
                os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))
        except (FileNotFoundError, NotADirectoryError):  # the user has just deleted it, or the client its folder
            return None
        except PermissionError:
            if os.access(source, os.R_OK):
                raise
            return None
        version = _version(target)
        return version and [*version[:2], version[2] if is_input and not os.path.islink(target) else int(is_input)]

    def _link(self, source: str, target: str) -> bool:
        """Link an input; return false if it has to be copied. Only a hard link is a real file to every program."""
        with suppress(OSError):
            if not os.path.islink(source):
                os.link(source, target)
                return True
        if os.path.isfile(source) and (size := os.path.getsize(source)) <= self._spare_bytes:
            self._spare_bytes -= size
            return False
        try:
            os.symlink(os.path.realpath(source), target, target_is_directory=os.path.isdir(source))
        except OSError as error:
            raise OSError(f"cannot link the input {source}; keep the run's folder on the same disk: {error}") from None
        return True

    def _read(self) -> dict[str, Any]:
        record = {"is_filled": False, "removed": [], "files": {}, "pending": []}
        with suppress(FileNotFoundError):
            record |= json.loads(self._record.read_bytes())
        return record

    def _write(self, **record: Any) -> None:
        fresh = self._record.with_suffix(".new")
        fresh.write_text(json.dumps(record), encoding="ascii")
        fresh.replace(self._record)


class Turns:
    """Keeps the files of a host's clients apart, although they share one copy and so one ``__file__``.

    After a client's turn, its files move to a folder of its own, and they come back for its next turn. A turn without
    files costs a look at the time of each folder, and of each copied file that is no code.
    """

    def __init__(self, copy: Copy, known: dict[str, Any], client: str) -> None:
        self._copy = copy
        self._client = client
        self._names: dict[str, list[str]] = known["folders"]
        self._files: dict[str, list[int] | None] = known["files"]
        self._paths = {name: os.path.normpath(copy.folder / name) for name in self._names}
        self._times: dict[str, int] = {}
        self._watched = {
            name: os.path.normpath(copy.folder / name)
            for name, version in self._files.items()
            if version and not version[2] and not name.endswith(".py")
        }

    def give(self, client: str | None) -> None:
        """Put away the files of the present client, and bring those of the next."""
        if client == self._client:
            return
        changed = {name for name, path in self._watched.items() if not _is_same(self._files[name], _version(path))}
        folders = [name for name, path in self._paths.items() if _time(path) != self._times.get(name, -1)]
        if self._client:
            self._put_away(folders, changed)
        for name in folders:  # an old time shows even a change in the next instant
            os.utime(self._paths[name], (10**9, 10**9))
            self._times[name] = os.stat(self._paths[name]).st_mtime_ns
        self._client = client or ""
        self._copy.note_turn(self._client)
        if client and os.path.isdir(own := f"{self._copy.root.parent}{os.sep}{client}"):
            merge(own, str(self._copy.root))

    def files_of(self, client: str) -> set[Path]:
        """End a client's turn, and return its files."""
        self.give(None)
        return set(filter(Path.is_file, self._copy.root.with_name(client).rglob("*")))

    def _put_away(self, folders: Sequence[str], changed: set[str]) -> None:
        for folder in folders:
            os.makedirs(self._paths[folder], exist_ok=True)
            for child in set(os.listdir(self._paths[folder])).difference(self._names[folder], [_COMPILED]):
                self._keep(os.path.join(folder, child))
            changed.update(os.path.normpath(os.path.join(folder, child)) for child in self._names[folder])
        for name in changed:
            version = self._files.get(name)
            if version and not _is_same(version, present := _version(os.path.normpath(self._copy.folder / name))):
                if present:
                    self._keep(name)
                self._files[name] = self._copy.restore(name, version)

    def _keep(self, name: str) -> None:
        target = os.path.normpath(self._copy.root.with_name(self._client) / self._copy.place / name)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        merge(os.path.normpath(self._copy.folder / name), target)


def merge(source: str, target: str) -> None:
    """Move a file or folder. A folder is added to one that exists."""
    if all(os.path.isdir(path) and not os.path.islink(path) for path in (source, target)):
        for name in os.listdir(source):
            merge(os.path.join(source, name), os.path.join(target, name))
        os.rmdir(source)
    else:
        os.replace(source, target)


def _time(path: str) -> int | None:
    version = _version(path)
    return version[1] if version else None


def _version(path: str) -> list[int] | None:
    """Return size, time and inode. In a record, the last is 0 for a copied file."""
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return [status.st_size, status.st_mtime_ns, status.st_ino]


def _is_same(recorded: list[int] | None, present: list[int] | None) -> bool:
    """Return whether a file is as we have put it. A hard link is so even if the user has edited the input."""
    return bool(recorded and present and (recorded[:2] == present[:2] or 0 != recorded[2] == present[2]))
