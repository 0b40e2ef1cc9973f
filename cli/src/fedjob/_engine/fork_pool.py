"""Keep a fork server between the calls of `fedjob.fit`, so that only the first one waits for its imports.

A fork server never reads a job, its data or a user's code, so nothing passes from one job to the next. It ends with
this process.
"""

import atexit
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from fedjob_protocol._runtime.forkserver import ForkServer


class _Kept(NamedTuple):
    server: ForkServer
    environment: dict[str, str]
    """The variables with which it was started. Libraries read some of them only when they are imported."""


_kept: Final[list[_Kept]] = []
"""The servers that no job uses. Threads need no lock for it, since ``append`` and ``pop`` are atomic."""


@contextmanager
def borrowed_fork_server() -> Iterator[ForkServer]:
    """Yield a started server that no other thread uses. Keep it afterwards, unless it still has work."""
    environment = dict(os.environ)
    server = _take(environment)
    try:
        yield server
    finally:
        if server.is_idle():
            _kept.append(_Kept(server, environment))
        else:
            server.close()


def _take(environment: dict[str, str]) -> ForkServer:
    with suppress(IndexError):  # none is left
        while True:
            kept = _kept.pop()
            if kept.environment == environment and kept.server.is_idle():
                return kept.server
            kept.server.close()
    server = ForkServer(environment)
    server.prepare()
    return server


@atexit.register
def _close_all() -> None:
    while _kept:
        _kept.pop().server.close()


def _disown_all() -> None:
    while _kept:
        _kept.pop().server.disown()


if hasattr(os, "register_at_fork"):  # a worker of multiprocessing must not share its parent's server
    os.register_at_fork(after_in_child=_disown_all)
