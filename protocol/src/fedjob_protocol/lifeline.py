"""End a child process together with its parent.

This module imports next to nothing: the imports of a program take seconds, and the parent may die during them.

``python -m fedjob_protocol.lifeline MODULE …`` runs a module that needs its standard input for something else.
"""

import os
import runpy
import sys
import threading
import time
from collections.abc import Mapping
from typing import Final, NoReturn

LIFELINE_VARIABLE: Final = "FEDJOB_LIFELINE"
"""Set to ``stdin`` to exit as soon as standard input ends, which means that the parent is gone."""
LIFELINE_ON_STDIN: Final = "stdin"
EXIT_LIFELINE: Final = 3
"""Exit code of a program whose parent is gone."""


def hold_lifeline(environment: Mapping[str, str]) -> None:
    """Exit with `EXIT_LIFELINE` as soon as standard input ends, if ``FEDJOB_LIFELINE=stdin`` is set.

    The parent holds the other end of the pipe; the kernel closes it however the parent dies. Nothing is flushed or
    logged: a write could block forever on a pipe without a reader, and results that count are durable already.
    """
    if environment.get(LIFELINE_VARIABLE) == LIFELINE_ON_STDIN:
        threading.Thread(target=_watch, name="lifeline", daemon=True).start()


def _watch() -> NoReturn:
    try:
        while os.read(0, 4096):
            pass
    finally:  # a read error also means that the parent is gone
        os._exit(EXIT_LIFELINE)


def _watch_parent(parent: int) -> NoReturn:
    while os.getppid() == parent:
        time.sleep(0.5)
    os._exit(EXIT_LIFELINE)


if __name__ == "__main__":
    threading.Thread(target=_watch_parent, args=(os.getppid(),), name="lifeline", daemon=True).start()
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
