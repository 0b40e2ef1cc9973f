"""Open and close the copies in which the local processes of a job with own code work.

Pods share no files. So each local process makes a `Copy` of the home, and works and imports there.
"""

import json
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir, contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final, Self

from fedjob_protocol._user_code.copies import Copy, merge
from fedjob_protocol._user_code.listing import COPIES_FOLDER, Entry, listing, matches, names_of
from fedjob_protocol._user_code.old_runs import PARENT, WORK_PREFIX, collect_files
from fedjob_protocol._user_code.shared_inputs import SHARED_FOLDER, share

VARIABLE: Final = "FEDJOB_WORKSPACE"
COPY_VARIABLE: Final = "FEDJOB_CLIENT_COPY"
"""The folder of the present copy and its home, for the messages of a process and of its scripts."""
_DATA_VARIABLE: Final = "FEDJOB_CLIENT_DATA"
"""The copies of the process's data, by their absolute paths."""
_PLACE_FILE: Final = ".place"


@dataclass(frozen=True, slots=True, kw_only=True)
class Workspace:
    """The settings from which a process makes its copy. They are passed in an environment variable."""

    home: str
    """The resolved folder in which the job's relative paths start."""
    import_path: str = ""
    """The folders of the code, as in ``PYTHONPATH``. Those outside the home are copied too."""
    inputs: Sequence[str] = ()
    """The paths and patterns of ``spec.inputs``."""
    data: Sequence[str] = ()
    """The paths of all data that the job declares."""
    is_bundle: bool = False
    """True if all files of the home belong to the job, as those of a commit or of a pod."""
    root: str = ""
    """The folder of the copies."""
    place: str = ""
    """The path of the working folder within a copy."""

    def variables(self) -> dict[str, str]:
        """Return the environment variable that carries it."""
        return {VARIABLE: json.dumps(asdict(self))}

    @classmethod
    def read(cls, environment: Mapping[str, str]) -> Self | None:
        """Undo `variables`."""
        return cls(**json.loads(environment[VARIABLE])) if VARIABLE in environment else None

    def entries(self, data: Sequence[str] = ()) -> list[Entry]:
        """List the copy of a process that reads ``data``; raise `TooLargeError`."""
        home = Path(self.home)
        code = self._code()
        own = self._data_names(data)
        inputs = self._names(matches(home, self.inputs))
        own_data = [[name] for name in own if name not in (os.curdir, *code, *inputs)]
        is_whole = self.is_bundle or not {os.curdir, *code}.isdisjoint(own)  # the code lies among the data
        run = Path(self.root).parent  # it may be the home itself
        of_run = [str(path) for name in ("aggregator*", "clients", "logs") for path in run.glob(name) if self.root]
        left_out = [*self._data_names(self.data), *self._names(of_run)]
        return listing(home, code=code, inputs=[inputs, *own_data], left_out=left_out, is_whole=is_whole)

    def share_inputs(self, data: Sequence[str]) -> None:
        """Copy the large inputs and data before the processes start, which would all do it at once; raise `OSError`."""
        share(Path(self.home), Path(self.root, SHARED_FOLDER), self.entries(data))

    def enter(self, name: str, data: Sequence[str]) -> Copy:
        """Work in this process's copy from now on; raise `OSError`. A replacement finds it as it was left."""
        copy = Copy(Path(self.home), Path(self.root, name), self.place)
        if copy.is_filled():
            copy.end_turns()
        else:
            copy.fill(self.entries(data))
        os.chdir(copy.folder)
        moved = {folder: self.in_copy(copy, folder) for folder in sys.path if folder}
        sys.path[:] = [moved.get(folder, folder) for folder in sys.path]
        # Scripts and workers must import from the copy too, even if an editable install names the user's folder.
        inherited = [os.path.join(self.home, folder) for folder in _folders(os.environ.get("PYTHONPATH", ""))]
        if first := [new for old, new in moved.items() if new != old]:
            os.environ["PYTHONPATH"] = os.pathsep.join([*first, *inherited])
        os.environ |= {"PWD": str(copy.folder), COPY_VARIABLE: json.dumps([str(copy.folder), self.home])}
        own = {str(Path(path)): copy.at(name) for path in data for name in self._data_names([path])}
        os.environ[_DATA_VARIABLE] = json.dumps({path: own[path] for path in filter(os.path.isabs, own)})
        os.environ.pop(VARIABLE, None)
        return copy

    def in_copy(self, copy: Copy, import_path: str) -> str:
        """Return an import path with the copy's folders in place of the user's."""
        folders = []
        for folder in _folders(import_path):
            names = self._names([os.path.realpath(Path(self.home, folder))])
            place = os.path.normpath(copy.folder / names[0]) if names else ""
            folders.append(place if os.path.isdir(place) else folder)
        return os.pathsep.join(folders)

    def depth(self) -> int:
        """Return how many folders a copy needs around the home's files, so that each ``..`` stays in it."""
        names = [*self._code(), *self._data_names(self.data), *self._names(matches(Path(self.home), self.inputs))]
        return max([1, *(Path(name).parts.count(os.pardir) for name in names)])

    def _code(self) -> list[str]:
        """Return the name of the code's folder if it is outside the home. A notebook's cells come before it."""
        folders = _folders(self.import_path)[-1:]
        return [
            name for name in names_of(Path(self.home), map(os.path.realpath, folders)) if name.startswith(os.pardir)
        ]

    def _data_names(self, paths: Sequence[str]) -> list[str]:
        """Return the names of the data that are copied: those in the home, and those that start at the data's home."""
        home = Path(self.home)
        try:
            data_home = os.fsdecode(data_home_file(home).read_bytes())
        except FileNotFoundError:
            return self._names(paths)
        anchored = [path for path in paths if Path(path).is_relative_to(data_home)]
        return sorted({*self._names(paths), *names_of(home, anchored)})

    def _names(self, paths: Sequence[str]) -> list[str]:
        home = Path(self.home)
        return names_of(home, paths, [home, *(Path(os.path.normpath(home / name)) for name in self._code())])


def data_home_file(home: Path) -> Path:
    """Return the file that names the *data's home*, for a home that fedjob has made, such as the files of a commit.

    That is the user's folder at which the paths of data have started before they were made absolute.
    """
    return home.parent / f".{home.name}.data-home"


def open_workspace(workspace: Workspace, run: Path) -> Workspace:
    """Prepare the copies of a run, so that each process gets the present code beside its own files; raise `OSError`."""
    root = run.resolve() / COPIES_FOLDER
    aside = root.with_suffix(".moving")
    home = Path(workspace.home)
    if not (root / _PLACE_FILE).exists() and not aside.exists():
        root.mkdir(mode=0o700, exist_ok=True)
        collect_files(root, home)
    while aside.exists() or len(_place(root).parts) < workspace.depth() or any(root.glob(f"*/{PARENT}")):
        if not aside.exists():
            root.rename(aside)
        _deepen(aside, root, home)
    workspace = replace(workspace, root=str(root), place=str(_place(root)))
    close_workspace(workspace)  # the run may have been killed
    return workspace


def close_workspace(workspace: Workspace) -> None:
    """Leave only the processes' own files in their copies; raise `OSError`."""
    root = Path(workspace.root)
    for record in root.glob(".*.json"):
        copy = Copy(Path(workspace.home), root / record.stem[1:], workspace.place)
        copy.empty()
        for folder, _, _ in os.walk(copy.root, topdown=False):
            if copy.folder.is_relative_to(folder):
                with suppress(OSError):  # the process has left files
                    Path(folder).rmdir()
    with suppress(FileNotFoundError):
        shutil.rmtree(root / SHARED_FOLDER)


@contextmanager
def temporary_copy(workspace: Workspace, name: str, data: Sequence[str]) -> Iterator[tuple[Workspace, Copy]]:
    """Work in a copy that is thrown away, with all modules that were imported from it; raise `OSError`."""
    home = Path(workspace.home)
    is_other_disk = Path(tempfile.gettempdir()).stat().st_dev != home.stat().st_dev
    has_inputs = bool(workspace.inputs or data)
    is_in_home = has_inputs and is_other_disk and os.access(home, os.W_OK)  # a clone cannot cross disks
    run = Path(tempfile.mkdtemp(prefix=WORK_PREFIX, dir=home if is_in_home else None)).resolve()
    import_path = list(sys.path)
    variables = ("PYTHONPATH", "PWD", COPY_VARIABLE, _DATA_VARIABLE)
    environment = {variable: os.environ[variable] for variable in variables if variable in os.environ}
    try:
        with chdir(home):
            workspace = open_workspace(workspace, run)
            yield workspace, workspace.enter(name, data)
    finally:
        sys.path[:] = import_path
        for variable in variables:
            os.environ.pop(variable, None)
        os.environ.update(environment)
        for key, module in list(sys.modules.items()):
            # Some modules run code when an attribute is read.
            with suppress(AttributeError, TypeError):
                if object.__getattribute__(module, "__dict__").get("__file__").startswith(str(run)):
                    del sys.modules[key]
        shutil.rmtree(run, ignore_errors=True)


def with_users_paths(text: str) -> str:
    """Name the user's files in place of their copies, which will be gone when people look for them."""
    folder, home = json.loads(os.environ.get(COPY_VARIABLE, '["", ""]'))
    return text.replace(folder, home)


def own_path(path: Path) -> Path:
    """Return this process's copy of its data, if it has one."""
    return Path(json.loads(os.environ.get(_DATA_VARIABLE, "{}")).get(str(path), path))


def missing_input(message: str) -> str | None:
    """Return the path in a message, or its folder, that the user has, but this process's copy lacks."""
    folder, home = json.loads(os.environ.get(COPY_VARIABLE, '["", ""]'))
    words = re.findall(r"""(?<=['"])[^'"]+(?=['"])|[^\s'"]*[/\\.][^\s'"]*\w""", message) if folder else []
    for word in (*words, *map(os.path.dirname, words)):
        with suppress(OSError, ValueError):
            name = os.path.relpath(Path(folder, word), folder)
            if os.path.exists(Path(home, name)) and not os.path.lexists(Path(folder, name)):
                return Path(name).as_posix()
    return None


def is_shared_input(path: object) -> bool:
    """Return whether a path is one of the read-only links in this process's copy."""
    with suppress(OSError):
        return COPY_VARIABLE in os.environ and Path(str(path)).stat().st_nlink > 1
    return False


def _folders(import_path: str) -> list[str]:
    return [import_path] if os.path.isdir(import_path) else list(filter(None, import_path.split(os.pathsep)))


def _place(root: Path) -> Path:
    file = root / _PLACE_FILE
    return Path(json.loads(file.read_bytes())) if file.exists() else Path()


def _deepen(aside: Path, root: Path, home: Path) -> None:
    """Move each copy one folder down. That folder is named as the user's, so that ``../project`` is found."""
    root.mkdir(mode=0o700, exist_ok=True)
    if not (root / _PLACE_FILE).exists():
        place = _place(aside)
        above = home.parts[:0:-1][len(place.parts) :]  # from the inside out
        name = above[0] if above else "work"
        fresh = root / f"{_PLACE_FILE}.new"
        fresh.write_text(json.dumps((name / place).as_posix()), encoding="ascii")
        fresh.replace(root / _PLACE_FILE)
    name = _place(root).parts[0]
    for old in aside.iterdir():
        if old.is_dir():
            (root / old.name).mkdir(exist_ok=True)
            inner = old.rename(root / old.name / name)
            if (inner / PARENT).exists():
                merge(str(inner / PARENT), str(inner.parent))
        elif old.name != _PLACE_FILE:
            old.rename(root / old.name)
    shutil.rmtree(aside)
