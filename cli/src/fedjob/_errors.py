"""The errors that the Python API raises and the command line prints.

Each has a message, a *reason* of one word for programs, a *remedy* for people, and an exit code: 2 if the user's input
is wrong, otherwise 1.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from traceback import StackSummary, walk_tb
from typing import IO, TYPE_CHECKING, Any, Final

import click
from typing_extensions import override

from fedjob_protocol._packages import is_our_module

if TYPE_CHECKING:
    from fedjob._api.run import Run
    from fedjob_operator._api.problems import Problem

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2


class FedjobError(click.ClickException):  # a command then ends with its message
    """Base class of all errors. Its text has the message, the remedy if that adds anything, and the traceback."""

    message: str  # type: ignore[misc] # final in click, where it is the whole text
    """The thing that failed, what was found, and usually the next step."""
    reason: str = "Error"
    """One word for programs: for a job one of the [reasons](reasons.md), otherwise the kind of error."""
    remedy: str = "Do what the message says, and try again."
    """The next step."""
    traceback: str = ""
    """Traceback of your trainer, if it raised an exception."""
    exit_code: int = EXIT_FAILED  # type: ignore[misc] # click reads it from the instance
    """Exit code of a command that ends with this error."""

    def __init__(
        self, message: str, *, reason: str = "", remedy: str = "", traceback: str = "", exit_code: int | None = None
    ) -> None:
        super().__init__("\n".join(filter(None, (message, remedy, traceback))))
        self.message = message  # type: ignore[misc] # as above
        self.traceback = traceback
        self.reason = reason or self.reason
        self.remedy = remedy or self.remedy
        self.exit_code = self.exit_code if exit_code is None else exit_code

    @override
    def __str__(self) -> str:
        return Exception.__str__(self)  # click's has only the message

    def _render_traceback_(self) -> list[str]:
        """Return the lines for IPython: the caller's frames without ours, and the text."""
        frames = list(walk_tb(self.__traceback__))[1:]  # the first frame is IPython's own
        callers = [(frame, line) for frame, line in frames if not is_our_module(frame.f_globals.get("__name__") or "")]
        lines = [f"line {caller.lineno}: {caller.line}" for caller in StackSummary.extract(iter(callers))]
        return [*lines, f"{type(self).__name__}: {self}"]

    @override
    def format_message(self) -> str:
        """Return the text that the command line prints."""
        # The traceback moves to the top, so that the message is the last thing on the screen.
        text = str(self).removesuffix(self.traceback).rstrip()
        return f"{self.traceback.rstrip()}\nfedjob: {text}".lstrip()

    @override
    def show(self, file: IO[Any] | None = None) -> None:
        """Print that text on standard error; click calls this when the error ends a command."""
        from fedjob_protocol.wire import printable_lines  # noqa: PLC0415 - keeps `fedjob --help` fast

        click.echo(printable_lines(self.format_message()), file, err=True)


class UsageError(FedjobError):
    """An argument is wrong, or names something that does not exist. Nothing was started or changed."""

    reason = "InvalidArgument"
    remedy = "Correct the argument."
    exit_code = EXIT_USAGE  # type: ignore[misc] # as above


class ManifestError(UsageError):
    """A job is not valid, or cannot run in the chosen place."""

    reason = "InvalidSpec"
    remedy = "Correct the fields that the message names."
    problems: "tuple[Problem, ...]"
    """All problems in the order of the manifest, each with `path` and `message`."""

    def __init__(self, problems: "Iterable[Problem]") -> None:
        self.problems = tuple(problems)
        super().__init__("\n".join(map(str, self.problems)))

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.problems,)

    @override
    def format_message(self) -> str:
        return self.message


class DataError(FedjobError):
    """Data cannot be read, downloaded or used together."""

    reason = "DataError"
    remedy = "Correct the file, or the parameters of the data set."


class StorageError(FedjobError):
    """A file or an object cannot be read or written."""

    reason = "StorageError"
    remedy = "Check the path, your permissions and the free space."


class ResultError(FedjobError):
    """A model, report or log does not exist, or is damaged."""

    reason = "NoResult"
    remedy = "See the state of the job with `describe`, and check its files with `verify`."


class ProgramError(FedjobError):
    """Your trainer, your Flower app or a program of fedjob failed outside a round."""

    reason = "ProgramError"
    remedy = "Correct the code or the input that the message names."


class ClusterError(FedjobError):
    """The cluster cannot be reached, or refused a request.

    For a refusal, `reason` is the reason that the API server gave, such as `NotFound`.
    """

    reason = "ClusterError"
    remedy = "Check the cluster and your permissions with `doctor`."


class JobFailedError(FedjobError):
    """The job has failed. Its committed rounds are kept."""

    reason = "Failed"
    run: "Run"
    """The run, for its logs, rounds and last model."""


class JobStoppedError(FedjobError):
    """The job was stopped before its last round."""

    reason = "Stopped"
    remedy = "Continue it with `resume`."


class WaitTimeoutError(FedjobError):
    """The job did not finish in time. It keeps running."""

    reason = "Timeout"
    remedy = "Wait again, or find the cause with `describe`."


class FedjobWarning(UserWarning):
    """A problem that does not stop the job."""


@contextmanager
def file_errors(path: Path, *, exit_code: int = EXIT_FAILED) -> Iterator[None]:
    """Convert an `OSError` in the block to a `StorageError` that names its file, or otherwise ``path``."""
    try:
        yield
    except OSError as error:
        raise StorageError(f"{error.filename or path}: {error.strerror or error}", exit_code=exit_code) from error
