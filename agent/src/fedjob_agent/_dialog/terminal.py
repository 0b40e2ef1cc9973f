"""Print for the person at a site, and ask for consent. Control characters from other sites never reach the terminal."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TextIO

from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import printable


def say(*lines: str) -> None:
    """Print lines at once, also into a pipe."""
    with standard_output() as output:
        output.write("".join(f"{printable(line)}\n" for line in lines))


@contextmanager
def standard_output() -> Iterator[TextIO]:
    """Provide standard output, and flush it. Exit if its reader has gone, as ``head`` does."""
    try:
        yield sys.stdout
        sys.stdout.flush()
    except BrokenPipeError:
        with open(os.devnull, "wb") as nowhere:  # noqa: PTH123 - a device
            os.dup2(nowhere.fileno(), sys.stdout.fileno())  # Python flushes once more as it exits
        sys.exit(1)


def require_consent(question: str, option: str, *, is_given: bool) -> None:
    """Ask a question, unless the ``option`` that answers it ``is_given``; raise `SettingsError` without a yes."""
    if is_given:
        return
    if sys.stdin is None or not sys.stdin.isatty():
        raise SettingsError(f"this needs your consent, and there is no terminal to ask at; add {option} to give it")
    with suppress(EOFError):
        if input(f"{question} [y/N] ").strip().lower() in {"y", "yes"}:
            return
    raise SettingsError("you have not agreed, so nothing was changed")
