"""Start a child process that runs a user's code, talk to it, and end it with all that it has started. Needs Unix.

The child leads a process group, which the workers of its data loaders join. A *guard* process kills that group if the
parent dies. A thread within the child could not do that while a library holds the interpreter's lock.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final

from fedjob_protocol._runtime.link import Link, LinkError

EXIT_SECONDS: Final = 5.0
"""The wait for the exit code of a process whose link has closed."""
_GUARD: Final = "import os, sys; sys.stdin.read(); os.killpg(int(sys.argv[1]), 9)"


class Child:
    """A module that runs as a program, and begins with `link_to_parent`. Raises `OSError` if it cannot be started.

    Args:
        command: The module and its arguments.
        descriptors: Those that it inherits.
        options: Further arguments of `subprocess.Popen`.
    """

    def __init__(self, command: Sequence[str], descriptors: Sequence[int] = (), **options: Any) -> None:
        module, *arguments = command
        self.was_interrupted = False
        """True if `kill` has found it running."""
        self._is_killed = False
        self._guard: subprocess.Popen[bytes] | None = None
        self._lock = threading.Lock()
        ours, theirs = socket.socketpair()
        self.link = Link(ours)
        with theirs, ExitStack() as stack:
            stack.callback(self.link.close)
            self.process = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-u", "-P", "-m", module, str(theirs.fileno()), *arguments],
                pass_fds=[theirs.fileno(), *descriptors],
                start_new_session=True,
                **options,
            )
            stack.callback(self.close)
            self._guard = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-I", "-S", "-c", _GUARD, str(self.process.pid)],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
            with suppress(LinkError):  # the first answer tells why it is gone
                self.link.send(b"")  # it can no longer be orphaned, and may begin
            stack.pop_all()

    def exit_code(self) -> int | None:
        """After its link has broken: return its code, which is negative for a signal; ``None`` if it runs on."""
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(EXIT_SECONDS)
        return self.process.returncode

    def kill(self) -> None:
        """End its process group, from any thread. Frameworks catch gentler signals."""
        with self._lock:
            if self._is_killed:  # the id may belong to another process by now
                return
            self._is_killed = True
            self.was_interrupted = self.process.poll() is None
            with suppress(OSError):  # it is gone
                os.killpg(self.process.pid, signal.SIGKILL)
            if self._guard is not None:
                self._guard.kill()

    def close(self) -> None:
        """Kill it, wait until its memory is free, and close the link."""
        self.kill()
        self.process.wait()
        if self._guard is not None:
            with self._guard:  # closes its pipe
                self._guard.wait()
        self.link.close()


def link_to_parent() -> Link:
    """In a child: take its link from its arguments, and wait until it may begin; raise `LinkError`."""
    connection = socket.socket(fileno=int(sys.argv.pop(1)))
    connection.set_inheritable(False)
    link = Link(connection)
    os.register_at_fork(after_in_child=link.close)  # a forked worker would keep it open, and so hide this one's death
    link.receive()
    return link
