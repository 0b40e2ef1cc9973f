"""Ask Linux which files were used, so that a host need not look at all of them after each client's turn."""

import ctypes
import os
import struct
import sys
import weakref
from contextlib import suppress
from typing import Final

# The event bits and the event header of inotify(7).
_USED: Final = 0x2 | 0x4 | 0x8 | 0x20  # modified, touched, closed, or opened: a write through mmap has no event
_LISTED: Final = 0x40 | 0x80 | 0x100 | 0x200  # moved out, moved in, created, or deleted
_OVERFLOW: Final = 0x4000
_IS_FOLDER: Final = 0x40000000
_EVENT: Final = struct.Struct("iIII")


class Watcher:
    """A watch on the direct content of some folders."""

    def __init__(self) -> None:
        self._folders: dict[int, str] = {}
        self._descriptor = -1
        if sys.platform == "linux":
            self._libc = ctypes.CDLL(None)
            self._descriptor = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._descriptor >= 0:
            weakref.finalize(self, os.close, self._descriptor)

    def watch(self, folder: str) -> None:
        """Add a folder, or one that has replaced it."""
        if sys.platform == "linux" and self._descriptor >= 0:
            number = self._libc.inotify_add_watch(self._descriptor, os.fsencode(folder), _USED | _LISTED)
            self._folders[number] = folder  # -1 if the system allows no more watches

    def used(self) -> set[str] | None:
        """Return the paths that may have changed since the last call, or ``None`` if any may have."""
        if not self._folders or -1 in self._folders:
            return None
        events = b""
        with suppress(BlockingIOError):
            while True:
                events += os.read(self._descriptor, 1 << 16)
        paths = set()
        end = 0
        while end < len(events):
            number, kind, _, length = _EVENT.unpack_from(events, end)
            end += _EVENT.size + length
            if kind & _OVERFLOW:
                return None
            if length and (kind & _LISTED or not kind & _IS_FOLDER):
                name = os.fsdecode(events[end - length : end].rstrip(b"\0"))
                paths.add(f"{self._folders[number]}/{name}")
        return paths
