"""The command line of FederatedJob."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from contextvars import ContextVar
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

import click
from typing_extensions import override

if TYPE_CHECKING:
    from rich.table import Table

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2
EXIT_INTERRUPTED: Final = 130

_documents: Final[ContextVar[IO[str] | None]] = ContextVar("documents", default=None)
"""The stream to which `answer` writes JSON; ``None`` if it prints text."""


@contextmanager
def answers_in_json() -> Iterator[None]:
    """Make `answer` print JSON while the block runs. Everything else goes to standard error."""
    token = _documents.set(sys.stdout)
    try:
        with redirect_stdout(sys.stderr):
            yield
    finally:
        _documents.reset(token)


def wants_json() -> bool:
    """Return whether the command was called with ``--output json``."""
    return _documents.get() is not None


def answer(document: Any, *text: "str | Table") -> None:
    """Print a result of the command: one line of JSON with ``--output json``, otherwise the lines and tables.

    Args:
        document: The result. It may contain pydantic models and dataclasses.
        text: The lines and tables for users.
    """
    if stream := _documents.get():
        from pydantic_core import to_jsonable_python  # noqa: PLC0415 - keeps `fedjob --help` fast

        print(json.dumps(to_jsonable_python(document, exclude_none=True), allow_nan=False), file=stream, flush=True)
        return
    for part in text:
        if isinstance(part, str):
            say(part)
            continue
        from rich.console import Console  # noqa: PLC0415 - keeps `fedjob --help` fast

        Console(width=max(120, Console().width)).print(part)


def say(text: str, *, stream: IO[str] | None = None) -> None:
    """Print text without control characters, by default on standard output."""
    from fedjob_protocol.wire import printable_lines  # noqa: PLC0415 - keeps `fedjob --help` fast

    print(printable_lines(text), file=stream or sys.stdout, flush=True)


class CommandError(click.ClickException):
    """An error that ends the command with one line on standard error instead of a traceback.

    Args:
        message: What failed, what was found, what to do.
        exit_code: 1 for a failure, 2 for wrong usage.
    """

    def __init__(self, message: str, *, exit_code: int = EXIT_FAILED) -> None:
        super().__init__(message)
        self.exit_code = exit_code  # type: ignore[misc] # click reads it from the instance

    @override
    def show(self, file: IO[Any] | None = None) -> None:
        """Print the message; click calls this."""
        say(self.format_message(), stream=file or sys.stderr)

    @override
    def format_message(self) -> str:
        """Return the text to print."""
        return f"fedjob: {self.message}"


@contextmanager
def file_errors(path: Path, *, exit_code: int = EXIT_FAILED) -> Iterator[None]:
    """Convert an `OSError` in the block to a `CommandError` that names its file, or otherwise ``path``."""
    try:
        yield
    except OSError as error:
        raise CommandError(f"{error.filename or path}: {error.strerror or error}", exit_code=exit_code) from error
