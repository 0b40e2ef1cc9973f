"""End a child process together with its parent.

This module imports next to nothing: the imports of a program take seconds, and the parent may die during them.

``python -m fedjob_protocol._runtime.lifeline MODULE …`` runs a module that needs its standard input for something else.
On Windows, the id of the parent comes before the module.

A parent that is killed cannot stop its children. So a child watches its standard input, the lifeline, and stops when
that closes.
"""

import os
import runpy
import signal
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NoReturn

LIFELINE_VARIABLE: Final = "FEDJOB_LIFELINE"
"""Set to ``stdin`` to exit as soon as standard input ends, which means that the parent is gone."""
LIFELINE_ON_STDIN: Final = "stdin"
EXIT_LIFELINE: Final = 3
"""Exit code of a program whose parent is gone."""
STOP_REQUEST: Final = b"\x03"
"""Sent over the lifeline instead of SIGTERM on Windows, where one process can only kill another."""


def hold_lifeline(environment: Mapping[str, str]) -> None:
    """Exit with `EXIT_LIFELINE` as soon as standard input ends, if ``FEDJOB_LIFELINE=stdin`` is set.

    The parent holds the other end of the pipe; the kernel closes it however the parent dies. Nothing is flushed or
    logged: a write could block forever on a pipe without a reader, and results that count are durable already.
    """
    if environment.get(LIFELINE_VARIABLE) == LIFELINE_ON_STDIN:
        # On Windows, loading NumPy's libraries hangs while another thread reads standard input.
        is_unix = hasattr(os, "fork")
        lifeline = 0 if is_unix else take_stdin()  # descriptor 0 is standard input
        threading.Thread(target=_watch, args=(lifeline,), name="lifeline", daemon=True).start()


def take_stdin() -> int:
    """Move standard input to a new descriptor and return that; other readers find it empty."""
    taken = os.dup(0)
    nothing = os.open(os.devnull, os.O_RDONLY)
    os.dup2(nothing, 0)
    os.close(nothing)
    return taken


def _watch(lifeline: int) -> NoReturn:
    try:
        while received := os.read(lifeline, 4096):
            if STOP_REQUEST in received:
                signal.raise_signal(signal.SIGTERM)
    finally:  # a read error also means that the parent is gone
        os._exit(EXIT_LIFELINE)


def _watch_parent(parent: int) -> NoReturn:
    """Exit once the process with this id has ended."""
    if sys.platform == "win32":  # there, an orphan's getppid does not change
        import _winapi  # noqa: PLC0415 - only available on Windows

        with suppress(OSError):  # it is gone already
            _winapi.WaitForSingleObject(_winapi.OpenProcess(_winapi.SYNCHRONIZE, False, parent), _winapi.INFINITE)
    else:
        while os.getppid() == parent:
            time.sleep(0.5)
    os._exit(EXIT_LIFELINE)


if __name__ == "__main__":
    _parent = int(sys.argv.pop(1)) if sys.argv[1].isdecimal() else os.getppid()
    threading.Thread(target=_watch_parent, args=(_parent,), name="lifeline", daemon=True).start()
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
