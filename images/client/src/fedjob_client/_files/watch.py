"""Follow the files that a user's code opens, through Python's audit events.

Before a write, the file's link in the mirror is replaced, so that the write stays with the client. A path outside the
mirror is *shared*: a write to it is noted, and so is a read of what another client has written. Native code sends no
events, so its common writers are wrapped. Other programs are not seen.
"""

import errno
import logging
import os
import re
import stat
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, reduce, wraps
from pathlib import Path
from typing import Any, Final

from fedjob_protocol._user_code.mirror import Mirror
from fedjob_protocol._user_code.outputs import RECORD_FILE, read_outputs
from fedjob_protocol._user_code.workspace import Workspace

NATIVE_WRITERS: Final = {
    "torch": ("save", 1, "f"),
    "safetensors.torch": ("save_file", 1, "filename"),
    "safetensors.numpy": ("save_file", 1, "filename"),
    "pyarrow.parquet": ("ParquetWriter.__init__", 1, "where"),
    "h5py": ("File.__init__", 1, "name"),
}
"""For each module: a function, and the position and name of its path."""
NEW_ENTRIES: Final = {
    "os.mkdir": (0, 2),
    "os.remove": (0, 1),
    "os.rmdir": (0, 1),
    "os.symlink": (1, 2),
    "os.link": (1, 3),
}
"""Events that only add or remove an entry, with the positions of its path and of the descriptor of its folder."""
EVENTS: Final = frozenset({"open", "os.rename", "os.scandir", "shutil.rmtree", "sqlite3.connect", *NEW_ENTRIES})
_SEARCHES: Final = re.compile(r"_?walk|_iterate_directories|select_recursive(_step)?")
"""The functions behind `os.walk` and `Path.rglob`."""
_CACHE_NAME: Final = re.compile(r"\..*|__pycache__|Caches|site-packages")
_SCRATCH_NAME: Final = re.compile(r"tmp|fedjob-|torch|pymp-")

_log = logging.getLogger(__name__)


class FileWatch:
    """Sees the files of this process while it has a `workspace`."""

    def __init__(self) -> None:
        self.workspace: Workspace | None = None
        self.mirror: Mirror | None = None
        self.client = ""
        self._thread = threading.local()
        self._noted: set[tuple[str, str, str]] = set()
        self._began_ns = 0
        self._outputs: dict[tuple[int, int], str] = {}
        """The writers of earlier runs' outputs, by inode and time."""
        self._ignored: tuple[str, ...] = ()

    def begin(self, workspace: Workspace, state_dir: Path | None = None) -> None:
        """Start to watch."""
        home = Path(workspace.home)
        caches = [value for name, value in os.environ.items() if re.search("CACHE|_HOME$", name)]
        folders = [Path(folder).resolve() for folder in ("/dev", workspace.run, state_dir, *caches) if folder]
        self._ignored = tuple(f"{path}{os.sep}" for path in folders if not home.is_relative_to(path))
        self._began_ns = workspace.began_ns()
        self._outputs = {}
        for path, writer in read_outputs(home).items():
            with suppress(OSError):
                status = path.stat()
                self._outputs[status.st_ino, status.st_mtime_ns] = writer
        self.client = workspace.client
        self.workspace = workspace

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Ignore this thread's events, for our own work on files."""
        was_paused = getattr(self._thread, "is_paused", False)
        self._thread.is_paused = True
        try:
            yield
        finally:
            self._thread.is_paused = was_paused

    def see(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Prepare the files for an event."""
        if self.workspace is None or getattr(self._thread, "is_paused", False):
            return
        with self.paused():
            if event == "open":
                self._open(arguments[0], arguments[2])
            elif event == "os.rename" and arguments[2] == arguments[3] == -1:
                self._expand_above(arguments[0])
                self._expand_above(arguments[1])
                self._note_write(arguments[1])
            elif event == "sqlite3.connect":
                self._connect(arguments[0])
            elif event == "shutil.rmtree" and self.mirror and (place := self._expand_above(arguments[0])):
                self.mirror.expand(place)  # it refuses a link
            elif event == "os.scandir" and self.mirror and _is_searching():
                self._search(self.mirror, arguments[0] or ".")
            elif event in NEW_ENTRIES and arguments[NEW_ENTRIES[event][1]] == -1:
                place = self._expand_above(arguments[NEW_ENTRIES[event][0]])
                if self.mirror and place and event == "os.remove":
                    self.mirror.note_removal(place)

    def _open(self, path: Any, flags: int) -> None:
        if isinstance(path, int):
            return
        is_writing = flags & (os.O_WRONLY | os.O_RDWR)
        if is_writing or os.fsdecode(path).endswith(".py"):  # as a link, a module's resolved path would be shared
            place = self._expand_above(path)
            if self.mirror and place and not flags & os.O_EXCL:
                self.mirror.detach(place, keeps_content=not flags & os.O_TRUNC)
        if is_writing:
            self._note_write(path)
        if not flags & (os.O_WRONLY | os.O_TRUNC | os.O_CREAT):
            self._note_read(path)

    def _connect(self, database: Any) -> None:
        if self.mirror and (place := self._expand_above(database)) and not os.path.exists(f"{place}-wal"):  # noqa: PTH110
            self.mirror.detach(place, keeps_content=True)  # with such a log, a copy would lack the newest rows
        self._note_read(database)

    def _search(self, mirror: Mirror, folder: Any) -> None:
        if not isinstance(folder, int) and (place := Path(os.fsdecode(folder)).resolve()).is_relative_to(mirror.root):
            mirror.expand_below(place)

    def _expand_above(self, path: Any) -> Path | None:
        """Return the absolute path if it is in the mirror, with no link on the way to it."""
        if self.mirror is None:
            return None
        place = Path(os.path.abspath(os.fsdecode(path)))  # noqa: PTH100 - it must not follow links
        return place if place.is_relative_to(self.mirror.root) and self.mirror.expand_above(place) else None

    def _note_write(self, path: Any) -> None:
        assert self.workspace is not None
        if shared := self._shared(path):
            self._note("written", shared, self.workspace.writer(self.client))

    def _note_read(self, path: Any) -> None:
        workspace = self.workspace
        assert workspace is not None
        try:
            status = os.stat(path)  # noqa: PTH116 - Path takes longer than the call
        except (OSError, ValueError):
            self._explain_missing(path)
            return
        earlier = self._outputs.get((status.st_ino, status.st_mtime_ns))
        is_written = earlier or status.st_ctime_ns >= self._began_ns
        if not (is_written and stat.S_ISREG(status.st_mode) and (shared := self._shared(path))):
            return
        writers = {earlier} if earlier else {writer for _, writer in workspace.notes("written", shared)}
        others = writers - {workspace.writer(self.client), workspace.writer(workspace.client)}
        if others:
            sentence = f"{self.client} has read the same file that {min(others)} has written, {shared}"
            if self._note("read", shared, sentence):
                _log.info("%s", sentence)
                workspace.reader_mark(self.client).touch()

    def _explain_missing(self, path: Any) -> None:
        if self.mirror is None or not self.mirror.hidden:
            return
        place = Path(os.path.abspath(os.fsdecode(path)))  # noqa: PTH100 - it must not follow links
        if place.is_relative_to(self.mirror.root) and (writer := self.mirror.hidden.get(self.mirror.source(place))):
            reason = f"Hidden as an output of {writer}; to make it an input, delete its lines in {RECORD_FILE}"
            raise FileNotFoundError(errno.ENOENT, reason, os.fsdecode(path))

    def _shared(self, path: Any) -> str | None:
        """Return the real path of a shared file; ``None`` also for the caches of libraries, and for our own files."""
        assert self.workspace is not None
        name = os.path.abspath(os.fsdecode(path))  # noqa: PTH100 - quick, for the many files of a host's states
        if name.startswith(self._ignored) and not name.startswith(self.workspace.root):
            return None
        real = Path(os.path.realpath(name))
        if self.mirror and real.is_relative_to(self.mirror.root):
            return None
        if real.is_relative_to(self.workspace.root):  # as by a path that a host has made absolute at its import
            return str(real)
        if str(real).startswith(self._ignored):
            return None
        parts = real.parts
        if real.is_relative_to(self.workspace.home):
            parts = real.relative_to(self.workspace.home).parts
        elif _is_scratch(real):
            return None
        return None if any(map(_CACHE_NAME.fullmatch, parts[:-1])) else str(real)

    def _note(self, kind: str, path: str, text: str) -> bool:
        assert self.workspace is not None
        if (kind, path, text) in self._noted:
            return False
        self._noted.add((kind, path, text))
        with suppress(FileNotFoundError):  # the run has ended
            self.workspace.note(kind, path, text)
        return True


@cache
def file_watch() -> FileWatch:
    """Return the watch of this process. Python cannot remove an audit hook, so there is only one."""
    from fedjob_client.randomness import _ImportWatcher  # noqa: PLC0415 - imports NumPy

    watch = FileWatch()
    tempfile.gettempdir()  # its first call opens a file while it holds a lock

    def hook(event: str, arguments: tuple[Any, ...]) -> None:
        if event in EVENTS:
            watch.see(event, arguments)

    def wrap_writers() -> None:
        for module, (name, position, keyword) in NATIVE_WRITERS.items():
            *owners, attribute = name.split(".")
            with suppress(KeyError, AttributeError):  # it is not imported yet
                owner = reduce(getattr, owners, sys.modules[module])
                function = getattr(owner, attribute)
                if not hasattr(function, "_fedjob_is_watched"):
                    setattr(owner, attribute, _watched(watch, function, position, keyword, has_mode=module == "h5py"))

    sys.addaudithook(hook)
    wrap_writers()
    sys.meta_path.insert(0, _ImportWatcher(tuple(NATIVE_WRITERS), wrap_writers))
    return watch


def watch_script(paths: Sequence[str]) -> list[str]:
    """Watch the files of a script's process, and return the paths of its code as they are in its mirror.

    So ``Path(__file__).parent`` is the client's own folder, as in a pod.
    """
    workspace = Workspace.read(os.environ)
    if workspace is None:
        return list(paths)
    watch = file_watch()
    watch.begin(workspace)
    if not workspace.is_private:
        return list(paths)
    home = Path(workspace.home)
    mirror = watch.mirror = workspace.mirror(Path.cwd().parents[len(home.parents) - 1] if home.parents else Path.cwd())
    found = [Path(path).parent.resolve() / Path(path).name for path in paths]
    return [str(mirror.place(path) if path.is_relative_to(home) else path) for path in found]


def _watched(
    watch: FileWatch, function: Callable[..., Any], position: int, keyword: str, *, has_mode: bool
) -> Callable[..., Any]:
    @wraps(function)
    def watched(*given: Any, **named: Any) -> Any:
        arguments = dict(enumerate(given))
        path = arguments.get(position, named.get(keyword))
        mode = arguments.get(position + 1, named.get("mode", "r")) if has_mode else "w"
        if isinstance(path, str | os.PathLike):
            flags = {"r": os.O_RDONLY, "w": os.O_WRONLY | os.O_TRUNC}.get(mode, os.O_RDWR)
            watch.see("open", (path, mode, flags))
        return function(*given, **named)

    vars(watched)["_fedjob_is_watched"] = True
    return watched


def _is_scratch(path: Path) -> bool:
    temporary = Path(tempfile.gettempdir()).resolve()
    return path.is_relative_to(temporary) and bool(_SCRATCH_NAME.match(str(path.relative_to(temporary))))


def _is_searching() -> bool:
    """Return whether the event comes from a recursive search. Expanding for every listing would cost too much."""
    frame = sys._getframe(3)  # noqa: SLF001 - the caller of os.scandir, below `see` and the hook
    for _ in range(3):
        if _SEARCHES.fullmatch(frame.f_code.co_name):
            return True
        frame = frame.f_back or frame
    return False
