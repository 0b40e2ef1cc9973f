"""Show on the terminal what the library reports while it works."""

import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from typing_extensions import override

from fedjob._cli.output import say
from fedjob._observer import Observer, OnBytes

if TYPE_CHECKING:
    from fedjob_operator._reconcile import OnChange

QUIET_SECONDS: Final = 2.0
"""Time after which a command shows what it waits for."""

_spinner_lock: Final = threading.Lock()
"""Held by the task that is shown. The terminal has one line for spinners, so other tasks show none meanwhile."""


class Terminal(Observer):
    """Prints the reports of the library."""

    has_terminal = True

    @override
    def inform(self, text: str) -> None:
        say(text)

    @override
    def notify(self, text: str) -> None:
        say(text, stream=sys.stderr)

    @override
    def warn(self, text: str) -> None:
        say(text, stream=sys.stderr)

    @override
    @contextmanager
    def waiting(self, task: str, /) -> Iterator[OnBytes]:
        """Show a task and its time on the terminal while the block runs, if that takes long.

        Yields a function that a download calls with its progress.
        """
        if not sys.stderr.isatty():
            yield lambda _received, _expected: None
            return
        from rich.console import Console
        from rich.progress import Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

        console = Console(stderr=True)
        bar = Progress(
            SpinnerColumn(),
            TextColumn("{task.description}{task.fields[size]}", markup=False),
            TimeElapsedColumn(),
            console=console,
            transient=True,
        )
        row = bar.add_task(task, total=None, size="")
        has_ended = threading.Event()

        def show() -> None:
            is_slow = not has_ended.wait(QUIET_SECONDS)
            if is_slow and _spinner_lock.acquire(blocking=False):
                with bar:
                    has_ended.wait()
                _spinner_lock.release()

        def on_bytes(received: int, expected: int | None) -> None:
            total = f" of {expected // 2**20}" if expected else ""
            bar.update(row, size=f": {received // 2**20}{total} MB")

        thread = threading.Thread(target=show, daemon=True)
        if console.is_terminal:
            thread.start()
        try:
            yield on_bytes
        finally:
            has_ended.set()
            if thread.is_alive():
                thread.join()

    @override
    @contextmanager
    def training(self, folder: Path, /) -> "Iterator[OnChange]":
        from fedjob._cli.progress import Display
        from fedjob._local.folder import RunFolder

        with closing(Display(RunFolder(folder))) as display:
            yield display.update

    @override
    def option(self, flag: str, _value: str = "", /) -> str:
        return flag
