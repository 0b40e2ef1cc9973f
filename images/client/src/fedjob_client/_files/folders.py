"""Give each client of this process its own working folder, a mirror.

A host has thousands of clients, of which few write files. So it lends one *spare* mirror to all, and a client that
changes it becomes its owner. The host imports the trainer in a mirror of its own, whose new files all its clients get.
"""

import logging
import os
import tempfile
import threading
from collections.abc import Iterator
from contextlib import chdir, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Final

from fedjob_client._files.watch import file_watch
from fedjob_client.errors import ClientError
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._user_code.mirror import WORK_PREFIX, Mirror
from fedjob_protocol._user_code.workspace import VARIABLE, Workspace, create_workspace, trial_workspace
from fedjob_protocol.config import ClientConfig, Role

FOLLOW_SECONDS: Final = 0.5

_log = logging.getLogger(__name__)


class _Folders:
    """The mirrors of one process. The constructor enters that of ``workspace.client``, for the import."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._first = workspace.mirror(workspace.client_root(workspace.client))
        self._first.fill()
        self._mirrors = {workspace.client: self._first}
        self._imported: list[Path] | None = None
        """The files that the import has written."""
        self._spare: Mirror | None = None
        self._borrower: str | None = None
        self._round: int | None = None
        self.lock = threading.Lock()
        self.has_ended = threading.Event()
        self._enter(self._first)
        _log.info("the working folder is %s", self._first.folder)
        threading.Thread(target=self._follow_home, name="working folder", daemon=True).start()

    def _follow_home(self) -> None:
        """Show the user's new files also within a round, since a trainer may wait for one."""
        watch = file_watch()
        with watch.paused():
            while not self.has_ended.wait(FOLLOW_SECONDS):
                with self.lock:
                    if mirror := watch.mirror:
                        mirror.refresh()

    def switch(self, client: str, round_number: int | None) -> None:
        """Enter a client's mirror. In a new round, it shows the files that the user has added meanwhile."""
        if self._imported is None:
            self._imported = list(self._first.new_files())
        is_new_round = round_number not in (None, self._round)
        if client != self._borrower or is_new_round:
            self.take_back_spare()
        if is_new_round:
            self._round = round_number
            for mirror in filter(None, (*self._mirrors.values(), self._spare)):
                mirror.refresh()
            if self._spare:
                self._spare.mark_unchanged()
        self._enter(self._mirror_of(client))

    def take_back_spare(self) -> None:
        """End the loan of the spare. If the borrower has changed it, it is that client's for good."""
        if self._borrower and self._spare and self._spare.has_changed():
            self._workspace.client_root(self._borrower).symlink_to(self._spare.root)
            self._mirrors[self._borrower] = self._spare
            self._spare = None
        self._borrower = None

    def files_of(self, client: str) -> set[Path]:
        """Return the files that a client has made in a mirror that it was lent, by their paths outside it."""
        mirror = self._mirrors.get(client, self._first)
        if mirror is self._first:
            return set()
        # Owning a mirror proves nothing: a new file of the user's may have changed it during the loan.
        return set(map(mirror.source, mirror.new_files())).difference(map(self._first.source, self._imported or ()))

    def _mirror_of(self, client: str) -> Mirror:
        if client == self._borrower and self._spare:
            return self._spare
        if client not in self._mirrors and self._workspace.has_mirror(client):
            self._mirrors[client] = self._filled(self._workspace.client_root(client))  # it is from before a restart
        if client in self._mirrors:
            return self._mirrors[client]
        if self._spare is None:
            self._spare = self._filled(Path(tempfile.mkdtemp(dir=self._workspace.root)))
            self._spare.mark_unchanged()
        self._borrower = client
        return self._spare

    def _filled(self, root: Path) -> Mirror:
        mirror = self._workspace.mirror(root)
        for file in self._imported or ():
            place = mirror.place(self._first.source(file))
            with suppress(FileExistsError, FileNotFoundError):
                place.parent.mkdir(parents=True, exist_ok=True)
                if file.is_dir() and not file.is_symlink():
                    place.mkdir()
                else:
                    mirror.show(file, place)
        mirror.fill()
        return mirror

    def _enter(self, mirror: Mirror) -> None:
        watch = file_watch()
        if watch.mirror is not mirror:  # otherwise the trainer may have changed its folder on purpose
            os.chdir(mirror.folder)
            watch.mirror = mirror


@dataclass(slots=True)
class _Process:
    is_watched: bool = False
    folders: _Folders | None = None


@cache
def _process() -> _Process:
    return _Process()


def has_own_code(config: ClientConfig) -> bool:
    """Return whether a client runs code of the user."""
    return bool(config.trainer or module_of(config.site_algorithm.name))


def enter_workspace(config: ClientConfig, state_dir: Path | None) -> None:
    """Enter the client's folder before its code is imported; raise `ClientError`."""
    if _process().is_watched or not has_own_code(config):
        return
    try:
        if workspace := Workspace.read(os.environ) or _pod_workspace(config):
            _begin(workspace, config, state_dir)
    except OSError as error:
        raise ClientError(f"cannot create the client's working folder: {error}; check the disk") from error


def _pod_workspace(config: ClientConfig) -> Workspace | None:
    """Return a workspace for the clients of one pod. Outside its home it is not private: files may have to last."""
    home = Path(os.environ.get("HOME") or os.devnull)
    if (config.hosts or 1) == 1 or "KUBERNETES_SERVICE_HOST" not in os.environ or not os.access(home, os.W_OK):
        return None
    root = Path(tempfile.mkdtemp(prefix=WORK_PREFIX, dir=home))
    return create_workspace(Path.cwd(), root, is_private=home in (Path.cwd(), Path.cwd().parent))


@contextmanager
def trial_folder(config: ClientConfig | None) -> Iterator[list[str]]:
    """Work in a folder that is thrown away. Afterwards, the yielded list has the warnings about shared files."""
    warnings: list[str] = []
    if config and not has_own_code(config):
        yield warnings
        return
    with trial_workspace(Path.cwd()) as workspace, chdir(workspace.home):
        _begin(workspace, config, None)
        try:
            yield warnings
            warnings += workspace.warnings()
        finally:
            leave_workspace()


def leave_workspace() -> None:
    """Stop watching this process's files. The caller leaves the working folder."""
    if folders := _process().folders:
        with folders.lock:
            folders.has_ended.set()
    file_watch().workspace = None
    file_watch().mirror = None
    _process.cache_clear()
    del os.environ[VARIABLE]


def switch_client(config: ClientConfig, round_number: int | None = None) -> None:
    """Enter the folder of the client whose code runs next."""
    process = _process()
    if not process.is_watched:
        return
    watch = file_watch()
    watch.client = _name(config)
    if process.folders:
        with watch.paused(), process.folders.lock:
            process.folders.switch(watch.client, round_number)


def end_turn() -> None:
    """Note which files a client has made, since the process may be killed before the next one's turn."""
    if folders := _process().folders:
        with file_watch().paused(), folders.lock:
            folders.take_back_spare()


def own_files(config: ClientConfig) -> set[Path]:
    """Return the files that a client of a host has made in its working folder, in turns that have ended."""
    folders = _process().folders
    if folders is None:
        return set()
    with file_watch().paused(), folders.lock:
        return folders.files_of(_name(config))


def has_read_shared_file() -> bool:
    """Return whether the present client, or its script, has read a file that another has written."""
    if not _process().is_watched:
        return False
    watch = file_watch()
    assert watch.workspace is not None
    return any(map(watch.workspace.is_reader, {watch.client, watch.workspace.client}))


def _begin(workspace: Workspace, config: ClientConfig | None, state_dir: Path | None) -> None:
    is_host = bool(config and (config.hosts or 1) > 1)
    name = "import"
    inputs: list[object] = []
    if config:
        name = f"host-{config.index}" if is_host else _name(config)
        inputs = [config.data.path, config.model_file, *map(config.data.parameters.get, TEST_PATHS)]
    workspace = replace(workspace, client=name, inputs=tuple(path for path in inputs if isinstance(path, str)))
    os.environ.update(workspace.variables())
    watch = file_watch()
    with watch.paused():
        watch.begin(workspace, state_dir)
        _process().folders = _Folders(workspace) if workspace.is_private else None
    _process().is_watched = True


def _name(config: ClientConfig) -> str:
    return f"client-{config.index}" if config.role is Role.TRAINER else "evaluator"
