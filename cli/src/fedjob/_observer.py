"""Pass the library's progress messages and warnings to the current *observer*, so that the library never prints.

The default observer serves the Python API, with ``logging`` and ``warnings``. The command line installs a subclass that
prints. The observer also decides how a message spells an option.
"""

import inspect
import logging
import warnings
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar, copy_context
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Final

from fedjob._errors import FedjobWarning
from fedjob_protocol._packages import is_our_module

if TYPE_CHECKING:
    from fedjob_operator._reconcile import OnChange

OnBytes = Callable[[int, int | None], None]
"""Called with the number of bytes received so far, and the expected number if it is known."""


class Observer:
    """Receives reports, from any thread."""

    has_terminal = False
    """True if child processes may show their own progress."""

    def inform(self, text: str) -> None:
        """Take a line about a step."""
        logging.getLogger("fedjob").info("%s", text)

    def notify(self, text: str) -> None:
        """Take a line that is no part of a result, such as the cause of a delay."""
        self.inform(text)

    def warn(self, text: str) -> None:
        """Take a problem that stops nothing."""
        warnings.warn(
            text.removeprefix("warning: ").removeprefix("fedjob: "), FedjobWarning, stacklevel=_level_of_user()
        )

    def waiting(self, _task: str, /) -> AbstractContextManager[OnBytes]:
        """Return a context for the time that a task takes."""
        return nullcontext(lambda _received, _expected: None)

    def training(self, _folder: Path, /) -> "AbstractContextManager[OnChange]":
        """Return a context for the time that a job runs here. It yields the function that gets each new status."""
        return nullcontext(lambda _job, _before: None)

    def continuation(self, folder: Path) -> str:
        """Return the words with which the user resumes a run."""
        return f"fedjob.open({str(folder)!r}).resume()"

    def option(self, flag: str, value: str = "", /) -> str:
        """Return an option as the user writes it. In Python, ``--run-config`` is ``run_config=``."""
        return f"{flag.removeprefix('--').replace('-', '_')}={value}"


def _level_of_user() -> int:
    """Return the ``stacklevel`` with which a warning shows the line of the user's call, and none of ours."""
    level = 0
    frame = inspect.currentframe()
    while frame is not None and is_our_module(frame.f_globals.get("__name__", "")):
        frame = frame.f_back
        level += 1
    return level


_current: Final = ContextVar("observer", default=Observer())  # noqa: B039 - it has no state
observer: Final = _current.get
"""Return the current observer."""


@contextmanager
def observed_by(other: Observer) -> Iterator[None]:
    """Send the reports of the block to another observer."""
    token = _current.set(other)
    try:
        yield
    finally:
        _current.reset(token)


def inform(text: str) -> None:
    """Report a step."""
    observer().inform(text)


def warn(text: str) -> None:
    """Report a problem that stops nothing."""
    observer().warn(text)


def option(flag: str, value: str = "") -> str:
    """Return an option for a message: ``--force`` for commands, ``force=True`` for Python."""
    return observer().option(flag, value)


def observed_thread(target: Callable[[], object]) -> Thread:
    """Return a daemon thread that reports to the current observer."""
    return Thread(target=copy_context().run, args=(target,), daemon=True)
