"""Start fedjob's other programs as child processes, since this package never imports a client or an aggregator.

`run_module` runs a task to its end, such as reading tables. Each child watches a lifeline to its parent and ends with
it, because a killed parent could not stop its children.

This module imports little, so that a command can use `started_early` before its own slow imports.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

from fedjob._errors import DataError, ProgramError
from fedjob._observer import observer
from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol._runtime.system import IS_UNIX, UTF8_STREAMS
from fedjob_protocol._runtime.user import user_variables

HOST = "127.0.0.1"
STOP_SECONDS = 3.0
TASK_SECONDS = 600.0
BASE_SECONDS = 6 * 3600.0
"""Time limit of a task that may download a pretrained model, the *base* of fine-tuning."""

_Answer = TypeVar("_Answer")
_waiting: dict[tuple[str, ...], subprocess.Popen[str]] = {}
"""The processes of `started_early` that have no input yet, by their folder and command."""


def child_environment() -> dict[str, str]:
    """Return the variables of a child: ours, with a fixed hash seed, and a home even if the user has no account."""
    return {**FIXED_HASH_SEED, **os.environ, **user_variables(os.environ)}


def module_command(module: str, *arguments: str) -> list[str]:
    """Return a command that runs a module, and ends if this process does."""
    # On Windows, the child's direct parent may be the launcher of a virtual environment, so we pass our id.
    parent = [] if IS_UNIX else [str(os.getpid())]
    return [sys.executable, "-P", "-m", "fedjob_protocol._runtime.lifeline", *parent, module, *arguments]


def seconds_with_model(size: int) -> float:
    """Return the time limit of a task that reads a model of ``size`` bytes, if need be at 10 MB per second."""
    return TASK_SECONDS + size // 10**7


def run_module(
    module: str, *arguments: str, folder: Path, task: str, text: str = "", seconds: float | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a module of the client program to its end.

    Args:
        module: Name of the module.
        arguments: Its arguments.
        folder: Its working directory.
        task: Its purpose, for error messages, such as ``reading the data``.
        text: Its standard input.
        seconds: Its time limit; by default `TASK_SECONDS`.

    Returns:
        Exit code and output. ``stderr`` is only the last line, which has the error.

    Raises:
        FedjobError: If it takes longer.
    """
    command = module_command(module, *arguments)
    seconds = seconds or TASK_SECONDS
    process = _waiting.pop((str(folder), *command), None) or _start(command, folder)
    with _killed_afterwards(process), observer().waiting(task):
        try:
            output, errors = process.communicate(text, timeout=seconds)
        except subprocess.TimeoutExpired:
            raise ProgramError(f"{task} took longer than {seconds:g} s") from None
    error_lines = errors.strip().splitlines()
    error = error_lines[-1] if error_lines else f"{task} ended with exit code {process.returncode}"
    return subprocess.CompletedProcess(command, process.returncode, output, error)


def ask_module(module: str, parse: Callable[[str], _Answer], *, task: str, **options: Any) -> _Answer:
    """Return the JSON that a reader of data prints, or raise `DataError`. The options are those of `run_module`."""
    process = run_module(module, task=task, **options)
    if process.returncode:
        raise DataError(process.stderr)
    try:
        return parse(process.stdout)
    except ValueError as error:
        raise DataError(f"unexpected output while {task}: {process.stdout[:200]!r}") from error


@contextmanager
def started_early(module: str, folder: Path) -> Iterator[None]:
    """Start a module for a `run_module` within the block, so that both processes do their imports at the same time.

    The module must do nothing until it has read its standard input. It is killed if the block does not use it.
    """
    command = module_command(module)
    key = (str(folder), *command)
    with ExitStack() as stack:
        with suppress(OSError):  # the block reports a wrong folder
            _waiting[key] = stack.enter_context(_killed_afterwards(_start(command, folder)))
        stack.callback(lambda: _waiting.pop(key, None))
        yield


def _start(command: list[str], folder: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(  # noqa: S603 - our own program
        command,
        cwd=folder,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env={**child_environment(), **UTF8_STREAMS},
        encoding="utf-8",
        errors="replace",
    )


@contextmanager
def _killed_afterwards(process: subprocess.Popen[str]) -> Iterator[subprocess.Popen[str]]:
    with process:  # closes its streams, and waits for it
        try:
            yield process
        finally:
            process.kill()  # does nothing if it has ended
