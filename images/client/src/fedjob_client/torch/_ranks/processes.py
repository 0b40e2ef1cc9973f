"""Keep the processes of the ranks that train on a client's further GPUs, and watch them during a training.

They outlast a training, since their imports take seconds, but not the client. When one rank fails, rank 0 may wait for
it in a collective operation. So a thread watches them, ends them all, and the training raises the first failure.
"""

import atexit
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Final

from fedjob_client._remote.children import WATCH_SECONDS, Children
from fedjob_client._remote.interface import Watch
from fedjob_client.errors import Cancelled, ClientError, SettingsError
from fedjob_protocol._runtime.system import IS_UNIX

PROGRAM: Final = "fedjob_client.torch._ranks.program"
NOTICE_SECONDS: Final = 1.0
"""The wait for the cause of a failure: a collective operation may notice a rank's end before its link does."""


@cache
def processes() -> Children:
    """Return the ranks 1, 2 and so on, which all clients in this process share. Rank 0 is this process."""
    children = Children("its process")
    atexit.register(children.close)
    return children


def started(ranks: int) -> Children:
    """Return the processes for so many ranks, and start them unless they run."""
    if not IS_UNIX:
        raise SettingsError("gpus: training on several needs Linux or macOS; set gpus: 1, or use WSL 2")
    children = processes()
    if len(children.ids) != ranks - 1 or not children.are_alive:
        children.close()
        for rank in range(1, ranks):
            children.add([PROGRAM], rank, stdin=subprocess.DEVNULL)
    return children


@contextmanager
def watched(children: Children, watch: Watch, abort: Callable[[], None]) -> Iterator[None]:
    """Stop all ranks if one ends or ``watch`` raises, so that the block does not wait forever.

    The block then fails with some error of communication, which is replaced by its cause. ``abort`` interrupts the
    collective operations of this process.

    Raises:
        Cancelled: The training was cancelled.
        ClientError: A rank has raised or died.
    """
    is_done = threading.Event()
    cause: Exception | None = None

    def keep_watch() -> None:
        nonlocal cause
        while not is_done.wait(WATCH_SECONDS):
            try:
                watch()
            except Exception as error:  # noqa: BLE001 - raised again in the training's thread
                cause = error
            if cause or not children.are_alive:
                children.kill()
                abort()
                return

    watcher = threading.Thread(target=keep_watch, name="ranks", daemon=True)
    watcher.start()
    try:
        try:
            yield
        finally:
            is_done.set()
            watcher.join()
    except BaseException as error:
        may_be_consequence = isinstance(error, Exception) and not isinstance(error, Cancelled | ClientError)
        if cause is None and may_be_consequence:
            cause = children.cause(NOTICE_SECONDS)
        children.close()
        abort()
        if cause is None:
            raise
        raise cause from cause.__cause__
