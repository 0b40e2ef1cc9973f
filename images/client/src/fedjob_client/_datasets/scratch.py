"""A private temporary folder for downloads from object stores, which lasts as long as this process.

The copies may be large, and may hold patients' data, so they have to vanish even if the client is killed.
"""

import atexit
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from filelock import FileLock

from fedjob_protocol._runtime.system import DETACHED, IS_UNIX

PREFIX: Final = "fedjob-objects-"
_REMOVER: Final = "import shutil, sys; sys.stdin.read(); shutil.rmtree(sys.argv[1], ignore_errors=True)"
"""A program that removes a folder once its input is closed, which happens however this process ends."""


class Scratch:
    """A folder under ``TMPDIR``.

    Clients end without running exit handlers, so a second process waits to remove the folder. If both are killed, as
    in a container, the next client finds the folder unlocked and removes it.
    """

    def __init__(self) -> None:
        _remove_abandoned()
        self.path = Path(tempfile.mkdtemp(prefix=PREFIX))
        self._lock = FileLock(self.path / "lock", thread_local=False)
        self._lock.acquire()
        (self.path / "locked").touch()  # from here on, a free lock means that this process is gone
        self._remover = subprocess.Popen(  # noqa: S603 - our own program
            [sys.executable, "-I", "-S", "-c", _REMOVER, self.path],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **DETACHED,
        )
        atexit.register(self._close)

    def _close(self) -> None:
        if not IS_UNIX:
            self._lock.release()  # Windows cannot remove an open file
        with suppress(subprocess.TimeoutExpired):  # a child of the trainer may keep the remover's input open
            self._remover.communicate(timeout=1)


def _remove_abandoned() -> None:
    for folder in Path(tempfile.gettempdir()).glob(f"{PREFIX}*"):
        with suppress(OSError):  # it is in use, or gone
            # Windows has no user ids. Type checkers recognise it only by `sys.platform`.
            is_ours = sys.platform == "win32" or not IS_UNIX or folder.lstat().st_uid == os.getuid()
            # Without the file "locked", the folder is new, and its owner may be about to take the lock.
            if is_ours and (folder / "locked").exists():
                with FileLock(folder / "lock", blocking=False):
                    pass  # its owner is gone; Windows cannot remove a lock that is held
                shutil.rmtree(folder, ignore_errors=True)
