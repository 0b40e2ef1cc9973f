"""Let libraries work under a user id without an account or a writable home folder, as containers often have."""

import os
import stat
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from fedjob_protocol._runtime.system import IS_UNIX

_NAME_VARIABLES: Final = ("LOGNAME", "USER", "LNAME", "USERNAME")
"""`getpass.getuser` reads these, and raises an error if it then finds no account."""
_CACHES: Final = {"XDG_CACHE_HOME": ".cache", "XDG_DATA_HOME": ".local/share"}
"""Folders of downloads and compiled code. A site's state is not among them: a temporary folder would lose it."""


def user_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that replace a missing account, and caches that cannot be created in the home folder."""
    if sys.platform == "win32" or not IS_UNIX:
        return {}
    import pwd  # noqa: PLC0415 - only on Unix

    added: dict[str, str] = {}
    try:
        home = pwd.getpwuid(os.getuid()).pw_dir
    except KeyError:  # the user id has no account
        home = "/"  # as container runtimes set it; without HOME, ~ would be a folder of that name
        if not environment.get("HOME"):
            added["HOME"] = home
        if not any(environment.get(name) for name in _NAME_VARIABLES):
            added["USER"] = str(os.getuid())
    home = environment.get("HOME") or home
    with suppress(OSError):  # nothing is writable; a program that needs a cache reports that
        for name, subfolder in _CACHES.items():
            if not environment.get(name) and not _exists_or_can_be_created(Path(home, subfolder)):
                added[name] = str(_temporary_folder("home") / subfolder)
    return added


def _exists_or_can_be_created(folder: Path) -> bool:
    """Return whether a cache is usable. An existing one may be read-only, since it may have been filled beforehand."""
    upwards = (folder, *folder.absolute().parents)
    nearest_existing = next(path for path in upwards if os.path.exists(path))  # noqa: PTH110 - never raises
    if nearest_existing == folder:
        return True
    return nearest_existing.is_dir() and os.access(nearest_existing, os.W_OK)


def keep_files_private(folder: Path | None) -> None:
    """Hide this process's new files from other users, if ``folder`` is open to all like /tmp or the images' /state.

    In any other folder, its owner has decided who may read.
    """
    open_to_all = stat.S_ISVTX | stat.S_IWOTH  # sticky, and writable by everyone
    with suppress(OSError):  # it does not exist yet
        if folder and (folder.stat().st_mode & open_to_all) == open_to_all:
            os.umask(0o077)


def compiled_code_folder(environment: Mapping[str, str], compiler: str = "numba") -> Path:
    """Return a folder for a compiler's cache. Only this user can write to it, since its content is executed."""
    cache = environment.get("XDG_CACHE_HOME")
    if not cache and environment.get("HOME"):
        cache = f"{environment['HOME']}/.cache"
    if cache and _make_private(folder := Path(cache, "fedjob", compiler)):
        return folder
    return _temporary_folder(compiler)


def _temporary_folder(purpose: str) -> Path:
    """Return a folder that only this user can write; if possible, the same one in every process."""
    user = os.getuid() if sys.platform != "win32" and IS_UNIX else "user"
    folder = Path(tempfile.gettempdir(), f"fedjob-{purpose}-{user}")
    return folder if _make_private(folder) else Path(tempfile.mkdtemp(prefix=f"fedjob-{purpose}-"))


def _make_private(folder: Path) -> bool:
    """Create a folder if it is missing; return whether this user, and no other, can write to it."""
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError:
        return False  # a read-only or missing home, as in a restricted pod
    if not os.access(folder, os.W_OK):
        return False
    if sys.platform == "win32" or not IS_UNIX:
        return True
    status = folder.lstat()  # a symbolic link does not count as a folder
    is_own_folder = stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid()
    others_can_write = bool(status.st_mode & (stat.S_IWGRP | stat.S_IWOTH))
    return is_own_folder and not others_can_write
