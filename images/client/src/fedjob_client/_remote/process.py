"""One of the processes of `Children`, and its form on this machine."""

import os
import signal
from collections.abc import Sequence
from dataclasses import dataclass
from traceback import FrameSummary
from typing import Any, Protocol

from fedjob_client._remote.stacks import read_stack
from fedjob_protocol._runtime.child import Child
from fedjob_protocol._runtime.link import Link


@dataclass(frozen=True, slots=True, kw_only=True)
class Ending:
    """The fate of a process whose link has broken."""

    code: int | None = None
    """Negative for a signal; ``None`` if it runs on, or is lost."""
    frames: Sequence[FrameSummary] = ()
    """The stack of a crash."""
    is_lost: bool = False
    """True if its node no longer tells of it."""


class Process(Protocol):
    """A program that begins with a `Parent`."""

    link: Link

    @property
    def pid(self) -> int | None:
        """Its id; ``None`` on another machine."""

    @property
    def is_alive(self) -> bool:
        """True unless it is known to have ended."""

    @property
    def was_interrupted(self) -> bool:
        """True if `kill` has found it running."""

    def stack(self) -> list[FrameSummary]:
        """Return the user's frames in which it is now."""

    def clock_offset(self) -> float | None:
        """Return the seconds that convert its monotonic clock to ours; ``None`` if it is lost."""

    def ending(self) -> Ending:
        """Return its fate, after its link has broken."""

    def kill(self) -> None:
        """End it with all that it has started, from any thread."""

    def close(self) -> None:
        """Kill it, and wait until its memory is free."""


class LocalProcess:
    """A `Process` that is a `Child` of this one, and has the same arguments. Raises `OSError`."""

    def __init__(self, command: Sequence[str], descriptors: Sequence[int] = (), **options: Any) -> None:
        module, *arguments = command
        self._stack_pipe, writer = os.pipe()
        try:
            # Its output goes to standard error, since the client's parent reads the standard output.
            self._child = Child([module, str(writer), *arguments], [writer, *descriptors], stdout=2, **options)
        except OSError:
            os.close(self._stack_pipe)
            raise
        finally:
            os.close(writer)
        self.link = self._child.link
        self.pid = self._child.process.pid

    @property
    def is_alive(self) -> bool:
        return self._child.process.poll() is None and not self.was_interrupted

    @property
    def was_interrupted(self) -> bool:
        return self._child.was_interrupted

    def stack(self) -> list[FrameSummary]:
        self._child.process.send_signal(signal.SIGUSR2)
        return read_stack(self._stack_pipe)

    def clock_offset(self) -> float:
        return 0.0

    def ending(self) -> Ending:
        code = self._child.exit_code()
        return Ending(code=code, frames=read_stack(self._stack_pipe) if code and code < 0 else ())

    def kill(self) -> None:
        self._child.kill()

    def close(self) -> None:
        self._child.close()
        os.close(self._stack_pipe)
