"""Print the results of commands, as text or JSON."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from contextvars import ContextVar
from typing import IO, TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from rich.table import Table

EXIT_INTERRUPTED: Final = 130

_json_stream: Final[ContextVar[IO[str] | None]] = ContextVar("documents", default=None)
"""The stream to which `answer` writes JSON; ``None`` if it prints text."""


@contextmanager
def answers_in_json() -> Iterator[None]:
    """Make `answer` print JSON while the block runs. Everything else goes to standard error."""
    token = _json_stream.set(sys.stdout)
    try:
        with redirect_stdout(sys.stderr):
            yield
    finally:
        _json_stream.reset(token)


def wants_json() -> bool:
    """Return whether the command was called with ``--output json``."""
    return _json_stream.get() is not None


def answer(document: Any, *text: "str | Table") -> None:
    """Print a result of the command: one line of JSON with ``--output json``, otherwise the lines and tables.

    Args:
        document: The result. It may contain pydantic models and dataclasses.
        text: The lines and tables for users.
    """
    if stream := _json_stream.get():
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
