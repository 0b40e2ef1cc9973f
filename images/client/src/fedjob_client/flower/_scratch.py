"""Call a function of an app in a forked process whose effects are thrown away.

Strategies save checkpoints and report to trackers, often by absolute paths and over open connections; made-up results
must reach neither. This guards against the accidents of ordinary code, and is no sandbox: native code that is not
listed here can still write to an absolute path.

fedjob uses this to try a Flower app's strategy on synthetic replies. In the child, writes go to a temporary overlay,
experiment trackers are mocks, and connections and subprocesses are refused.
"""

import gc
import logging
import os
import shutil
import signal
import socket
import sys
import time
import warnings
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import reduce
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FunctionType, ModuleType
from typing import Any, Final, TypeVar
from unittest.mock import MagicMock, patch

from fedjob_client._remote import pickles
from fedjob_protocol._runtime.link import Link, LinkError
from fedjob_protocol._runtime.system import FLOWER_NEEDS_FORK, IS_UNIX

T = TypeVar("T")

SECONDS: Final = 120
"""The time limit of a call. Libraries with threads of their own may hang after a fork."""
TRACKERS: Final = ("wandb", "mlflow", "comet_ml", "neptune", "clearml", "tensorboardX", "torch.utils.tensorboard")
REMOTE: Final = (*TRACKERS, "requests", "httpx", "boto3", "botocore")
"""Libraries whose calls by the app do nothing."""
WRITING: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT
OPENERS: Final = {
    "builtins:open": (0, "file"),
    "io:open": (0, "file"),
    "os:open": (0, "path"),
    "h5py:File.__init__": (1, "name"),
}
"""Functions with the position and name of their path; the mode follows it."""
READERS: Final = {f"os:{name}": (0, "path") for name in ("stat", "lstat", "listdir", "scandir")}
WRITERS: Final = {
    **{f"os:{name}": (0, "path") for name in ("mkdir", "remove", "unlink", "rmdir", "chmod", "utime", "truncate")},
    **{f"os:{name}": (1, "dst") for name in ("rename", "replace", "symlink", "link")},
    **{f"safetensors.{name}:serialize_file": (1, "filename") for name in ("torch", "numpy")},
    "shutil:rmtree": (0, "path"),
    "sqlite3:connect": (0, "database"),
    "torch:_C.PyTorchFileWriter": (0, "name"),
}
MOVERS: Final = {f"os:{name}": (0, "src") for name in ("rename", "replace", "link")}
FORBIDDEN: Final = frozenset(
    ["socket.connect", "socket.sendto", "socket.getaddrinfo", "subprocess.Popen", "os.system", "os.posix_spawn"]
)
"""Audit events that are always refused."""
CHANGES: Final = frozenset(["os.mkdir", "os.remove", "os.rename", "os.rmdir", "shutil.rmtree", "sqlite3.connect"])
"""Audit events whose first argument is a path that changes."""


class ScratchError(Exception):
    """The process gave no answer."""


def call(function: Callable[[], T], holders: Iterable[object] = ()) -> T:
    """Return the result of a function that does not raise. Attributes of ``holders`` may be trackers.

    Raises:
        ScratchError: The process ended or hung, or this system cannot fork.
    """
    if not IS_UNIX:
        raise ScratchError(FLOWER_NEEDS_FORK)
    with TemporaryDirectory(prefix="fedjob-probe-", ignore_cleanup_errors=True) as folder, warnings.catch_warnings():
        warnings.simplefilter("ignore")  # about a fork with threads; strategies cannot be pickled for a new process
        ours, theirs = map(Link, socket.socketpair())
        if (child := os.fork()) == 0:
            try:
                signal.signal(signal.SIGALRM, signal.SIG_DFL)
                signal.alarm(2 * SECONDS)  # in case the parent is killed
                _detach(theirs.fileno())
                _mute(holders)
                _Overlay(Path(folder).resolve()).install()
                pickles.send(theirs, function())
            finally:
                os._exit(0)
        theirs.close()
        try:
            if not ours.wait(SECONDS):
                raise ScratchError(f"no answer within {SECONDS} s")
            result: T = pickles.receive(ours)
        except LinkError:
            raise ScratchError("its process ended") from None
        finally:
            ours.close()
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
        return result


def _detach(kept: int) -> None:
    """Let go of the parent's files, connections and threads, except for the descriptor ``kept``."""
    gc.freeze()  # a garbage collection would write to all pages that are shared with the parent, and so copy them
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in {int(path.name) for path in Path("/dev/fd").iterdir()} - {kept, nothing}:
        with suppress(OSError):
            os.dup2(nothing, descriptor)
    logging.disable()
    sys.dont_write_bytecode = True
    time.sleep = lambda _: None
    if torch := sys.modules.get("torch"):
        torch.set_num_threads(1)  # the pool of OpenMP does not survive a fork


def _mute(holders: Iterable[object]) -> None:
    """Replace trackers and HTTP clients in the holders, their modules, and the modules of the current folder."""
    holders = list(holders)
    folder = f"{Path.cwd()}{os.sep}"
    defining_modules = {kind.__module__ for holder in holders for kind in type(holder).__mro__}
    for name, module in list(sys.modules.items()):
        file = str(getattr(module, "__dict__", {}).get("__file__"))
        belongs_to_app = file.startswith(folder) and "site-packages" not in file
        if name in defining_modules or belongs_to_app:
            holders.append(module)
    remote_prefixes = tuple(f"{library}." for library in REMOTE)
    for holder in holders:
        for name, value in list(vars(holder).items()):
            if f"{_module_name_of(value)}.".startswith(remote_prefixes):
                vars(holder)[name] = MagicMock()
    sys.modules.update({name: MagicMock() for name in TRACKERS})  # for imports inside functions


def _module_name_of(value: object) -> str:
    if isinstance(value, ModuleType):
        return value.__name__
    if isinstance(value, type | FunctionType):
        return value.__module__
    return type(value).__module__


class _Overlay:
    """Shows the real files, and keeps all changes in a folder."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._is_suspended = False
        """True while paths are not redirected, as during the overlay's own file operations."""

    def install(self) -> None:
        """Redirect the file functions of this process for good."""
        os.chdir(self._place(Path.cwd(), is_writing=True))
        for functions, is_writing in ((OPENERS, None), (READERS, False), (WRITERS, True), (MOVERS, True)):
            for reference, (position, keyword) in functions.items():
                module, _, path = reference.partition(":")
                *owners, name = path.split(".")
                with suppress(KeyError, AttributeError):  # not in use
                    owner = reduce(getattr, owners, sys.modules[module])
                    setattr(owner, name, self._redirect(getattr(owner, name), position, keyword, is_writing=is_writing))
        sys.addaudithook(self._audit)

    def _redirect(
        self, function: Callable[..., Any], position: int, keyword: str, *, is_writing: bool | None
    ) -> Callable[..., Any]:
        """Wrap a function so that its path leads into the overlay. If ``is_writing`` is ``None``, its mode decides."""

        def redirected(*given: Any, **named: Any) -> Any:
            args = dict(enumerate(given))
            path = args.get(position, named.get(keyword))
            if isinstance(path, str | bytes | os.PathLike) and not self._is_suspended and named.get("dir_fd") is None:
                mode = args.get(position + 1, named.get("mode", "r"))
                writes = _writes(mode) if is_writing is None else is_writing
                place = self._place(Path(os.fsdecode(path)), is_writing=writes)
                if position in args:
                    args[position] = str(place)
                else:
                    named[keyword] = str(place)
            is_rmtree = getattr(function, "__name__", "") == "rmtree"  # its listings must not lead back to real files
            with patch.object(self, "_is_suspended", self._is_suspended or is_rmtree):
                return function(*args.values(), **named)

        return redirected

    def _place(self, path: Path, *, is_writing: bool) -> Path:
        """Return the path to use instead; an existing file is copied before it changes."""
        self._is_suspended = True
        try:
            path = Path(os.path.normpath(path.absolute()))
            real = "/" / path.relative_to(self._root) if path.is_relative_to(self._root) else path
            copy = self._root / real.relative_to(real.anchor)
            if not is_writing:
                return copy if copy.exists() and not real.is_dir() else real
            if real.parent.is_dir():
                folder = copy if real.is_dir() else copy.parent
                folder.mkdir(parents=True, exist_ok=True)
            if real.is_file() and not copy.exists():
                shutil.copyfile(real, copy)
            return copy
        finally:
            self._is_suspended = False

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        """Stop what was not redirected, such as a function that the app imported by name."""
        if event in FORBIDDEN:
            raise PermissionError(f"{event} is not allowed with made-up replies")
        opens_for_writing = event == "open" and args[2] & WRITING  # its arguments are path, mode and flags
        changes = event in CHANGES or opens_for_writing
        if changes and isinstance(args[0], str | bytes | os.PathLike):
            paths = args[:2] if event == "os.rename" else args[:1]
            for path in paths:
                if not Path(os.fsdecode(path)).absolute().is_relative_to(self._root):
                    raise PermissionError(f"{path} must not change with made-up replies")


def _writes(mode: str | int) -> bool:
    if isinstance(mode, int):
        return bool(mode & WRITING)
    return bool(set(mode) & set("wax+"))
