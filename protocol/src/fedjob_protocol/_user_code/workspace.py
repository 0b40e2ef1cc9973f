"""The working folders of all clients of a run or a trial on this machine, from its start to its end.

Pods share no files. Here, each client works in a `Mirror` of the home. At the end, its files move to the run's folder,
and also appear in the home as outputs. Some places stay *shared*, such as absolute paths. Clients note their writes to
those, and their reads of what another has written, which become a warning.
"""

import hashlib
import json
import os
import re
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final, Self

from fedjob_protocol._runtime.system import IS_UNIX
from fedjob_protocol._runtime.user import compiled_code_folder
from fedjob_protocol._user_code.mirror import KEPT_FOLDER, REMOVED_FILE, WORK_PREFIX, Mirror, is_crowded
from fedjob_protocol._user_code.outputs import RECORD_FILE, place_output, read_outputs, record_output

VARIABLE: Final = "FEDJOB_CLIENT_WORKSPACE"
PARENT: Final = "__parent__"
"""Stands for ``..`` among the kept files of a client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Workspace:
    """All that a process has to know about the working folders. It travels in the environment."""

    home: str
    root: str
    """The folder of the mirrors and notes."""
    run: str
    """The folder of the run; empty in a trial and in a pod."""
    purpose: str = "this pod"
    """Names a workspace without a run."""
    is_private: bool
    """False if all clients work in the home itself."""
    client: str = ""
    """The name of the client, for the processes that it starts."""
    inputs: tuple[str, ...] = ()
    """The paths of that client's data and model."""

    def variables(self) -> dict[str, str]:
        """Return the environment variable that carries it."""
        return {VARIABLE: json.dumps(asdict(self))}

    @classmethod
    def read(cls, environment: Mapping[str, str]) -> Self | None:
        """Undo `variables`."""
        return cls(**json.loads(environment[VARIABLE])) if VARIABLE in environment else None

    def client_root(self, client: str) -> Path:
        """Return the root of a client's mirror, or a link to it."""
        return Path(self.root, "clients", client)

    def has_mirror(self, client: str) -> bool:
        """Return whether `client_root` exists. A host asks in each turn, so this builds no ``Path``."""
        return os.access(f"{self.root}/clients/{client}", os.F_OK)

    def mirror(self, root: Path) -> Mirror:
        """Return the mirror below a root, without creating it."""
        return Mirror(root.resolve(), Path(self.home), self.inputs)

    def writer(self, client: str) -> str:
        """Name a client for people and for the record of outputs."""
        return f"{client} of {self.run or self.purpose}"

    def began_ns(self) -> int:
        """Return the time of the start, by the clock of the files."""
        return Path(self.root, "began").stat().st_mtime_ns

    def reader_mark(self, client: str) -> Path:
        """Return the file that exists once a client has read what another has written."""
        return Path(self.root, f"reader-{client}")

    def is_reader(self, client: str) -> bool:
        """Return whether `reader_mark` exists, as quickly as `has_mirror`."""
        return os.access(f"{self.root}/reader-{client}", os.F_OK)

    def note(self, kind: str, path: str, text: str) -> None:
        """Add a note on a shared file: ``written`` with the writer, or ``read`` with a sentence."""
        with self._note_file(kind, path).open("a", encoding="ascii") as file:
            file.write(f"{json.dumps([path, text])}\n")

    def notes(self, kind: str, path: str | None = None) -> list[tuple[str, str]]:
        """Return the path and text of the notes on one file, or on all."""
        files = [self._note_file(kind, path)] if path else sorted(Path(self.root, kind).iterdir())
        notes: list[tuple[str, str]] = []
        for file in files:
            with suppress(OSError, ValueError):  # there is none, or its last line is not complete
                notes.extend(tuple(json.loads(line)) for line in file.read_bytes().splitlines())
        return notes

    def warnings(self) -> list[str]:
        """Return a warning if a client has read a shared file that another has written."""
        reads = dict(sorted(self.notes("read")))
        if not reads:
            return []
        first, *others = reads.values()
        more = f" (and {len(others)} more such files)" if others else ""
        remedy = "use a relative path, or put" if self.is_private else "put"
        warning = (
            f"{first}{more}. Pods do not share files, so clients may have trained on the same data; {remedy} the "
            f"client's index into the name, and delete the file. If it is an input, remove it from {RECORD_FILE}"
        )
        return [warning]

    def _note_file(self, kind: str, path: str) -> Path:
        return Path(self.root, kind, _digest(path))


def create_workspace(home: Path, root: Path, run: Path | None = None, *, is_private: bool = True) -> Workspace:
    """Create or reopen the folders of a workspace. It is not private where links cannot be made."""
    home = home.resolve()
    root.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name in ("clients", "written", "read", "began"):
        (root / name).mkdir(exist_ok=True)
    is_private = is_private and _has_links(root) and not any(map(is_crowded, (home, *home.parents)))
    return Workspace(home=str(home), root=str(root.resolve()), run=str(run or ""), is_private=is_private)


@contextmanager
def trial_workspace(home: Path) -> Iterator[Workspace]:
    """Yield a workspace whose files are thrown away."""
    with tempfile.TemporaryDirectory(prefix=WORK_PREFIX, ignore_cleanup_errors=True) as root:
        workspace = replace(create_workspace(home, Path(root)), purpose="a trial")
        try:
            yield workspace
        finally:
            _record_shared_writes(workspace)


def run_root(run: Path, job_uid: str) -> Path:
    """Return the root of a run's workspace.

    It is in the user's cache, since an archive of the run would follow its links. On another disk than the run, the
    clients' files might not fit there.
    """
    run = run.resolve()
    cache = compiled_code_folder(os.environ, "work")
    inside = run / WORK_PREFIX
    if inside.exists() or cache.stat().st_dev != run.stat().st_dev:
        return inside
    return cache / f"{WORK_PREFIX}-{_digest(run)}-{_digest(job_uid)}"


def workspaces_of(run: Path) -> list[Path]:
    """Return the roots that still exist of all jobs that have run in a folder."""
    cache = compiled_code_folder(os.environ, "work")
    return [*run.glob(WORK_PREFIX), *cache.glob(f"{WORK_PREFIX}-{_digest(run.resolve())}-*")]


def restore_files(workspace: Workspace) -> None:
    """Give the clients of a resumed run the files that they had when it stopped."""
    home = Path(workspace.home)
    kept = Path(workspace.run, KEPT_FOLDER)
    if not workspace.is_private or not kept.is_dir():
        return
    outputs = read_outputs(home)
    for folder in kept.iterdir():
        mirror = workspace.mirror(workspace.client_root(folder.name))
        if (folder / REMOVED_FILE).exists():
            _move(folder / REMOVED_FILE, mirror.root / REMOVED_FILE)
        for file in list(folder.rglob("*")):
            parts = [".." if part == PARENT else part for part in file.relative_to(folder).parts]
            source = Path(os.path.normpath(home.joinpath(*parts)))
            place = mirror.place(source)
            if file.is_dir() and not file.is_symlink():
                place.mkdir(parents=True, exist_ok=True)
                continue
            if outputs.get(source) == workspace.writer(folder.name):
                source.unlink()
            if file.lstat().st_nlink == 1:
                _move(file, place)
            elif not os.path.lexists(place):  # the client must not change the file under its other name
                place.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(file, place, follow_symlinks=False)
    shutil.rmtree(kept)


def close_workspace(workspace: Workspace) -> list[str]:
    """Move the clients' files to the run's folder, let them appear in the home, and return notes on those that do not.

    Raises:
        OSError: A file cannot be moved. The workspace stays, and the next call goes on.
    """
    _record_shared_writes(workspace)
    home = Path(workspace.home)
    kept = Path(workspace.run, KEPT_FOLDER)
    files: dict[Path, list[tuple[str, Path]]] = {}
    for root in sorted(Path(workspace.root, "clients").iterdir(), key=_client_order):
        mirror = workspace.mirror(root)
        if (root / REMOVED_FILE).exists():
            _move(root / REMOVED_FILE, kept / root.name / REMOVED_FILE)
        for place in list(mirror.new_files()):
            source = mirror.source(place)
            parts = [PARENT if part == ".." else part for part in Path(os.path.relpath(source, home)).parts]
            file = kept.joinpath(root.name, *parts)
            if place.is_symlink():  # a link such as `latest` must not lead into the mirror
                target = str(place.readlink()).removeprefix(str(mirror.root))
                place.unlink()
                place.symlink_to(target)
            _move(place, file)
            files.setdefault(source, []).append((root.name, file))
    shutil.rmtree(workspace.root, ignore_errors=True)
    return _publish(workspace, files)


def outside_mirror(file: str) -> str:
    """Return the user's path for that of a file in a mirror, which will be gone when people look for it."""
    return re.sub(rf"^.*/{re.escape(WORK_PREFIX)}[^/]*/(clients/)?[^/]+", "", file)


def _publish(workspace: Workspace, files: Mapping[Path, list[tuple[str, Path]]]) -> list[str]:
    home = Path(workspace.home)
    outputs = read_outputs(home)
    left_out: dict[str, list[Path]] = {}
    for target, ((client, file), *others) in sorted(files.items()):
        if os.path.lexists(target) and target not in outputs:
            left_out.setdefault("your own file stays", []).append(target)
            continue
        try:
            place_output(home, file, target, workspace.writer(client))
        except OSError as error:
            left_out.setdefault(f"cannot be written ({error.strerror})", []).append(target)
            continue
        if others and file.is_file():
            left_out.setdefault("several clients wrote it, and it is the first one's", []).append(target)
    notes = []
    for reason, (first, *further) in left_out.items():
        more = f" and {len(further)} more" if further else ""
        folder = Path(workspace.run, KEPT_FOLDER)
        notes.append(f"{os.path.relpath(first, home)}{more}: {reason}; the files of each client are in {folder}")
    return notes


def _record_shared_writes(workspace: Workspace) -> None:
    for path, writer in workspace.notes("written"):
        with suppress(OSError):  # it is gone, or the home is read-only
            if (
                not path.startswith(workspace.root)
                and Path(path).is_file()
                and Path(path).stat().st_ctime_ns >= workspace.began_ns()
            ):
                record_output(Path(workspace.home), Path(path), writer)


def _digest(name: str | Path) -> str:
    return hashlib.sha256(os.fsencode(name)).hexdigest()[:16]


def _move(file: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if file.is_dir() and not file.is_symlink():
        target.mkdir(exist_ok=True)
    else:
        shutil.move(file, target)


def _client_order(root: Path) -> tuple[str, int]:
    kind = root.name.rstrip("0123456789")
    return kind, int(root.name.removeprefix(kind) or 0)


def _has_links(folder: Path) -> bool:
    if not IS_UNIX:
        return False
    try:
        with suppress(FileExistsError):
            (folder / "link").symlink_to("began")
    except OSError:
        return False
    return True
