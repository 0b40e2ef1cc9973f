"""The commands by which a site's people decide on a federation's jobs: ``jobs``, ``show``, ``approve``, ``reject``.

They work on the site's state folder. The *agent*, the site's program that polls for jobs, notices each decision there.
Every start of the client imports this module, so it imports the work only when a command runs.
"""

import json
import shutil
import sys
import textwrap
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Annotated, Any, Literal

from cyclopts import App, Parameter

from fedjob_client._federation.options import FolderOptions
from fedjob_client.errors import ClientError
from fedjob_protocol._runtime.system import escape_unencodable_output
from fedjob_protocol.wire import printable

if TYPE_CHECKING:
    from fedjob_client._federation.approval.review import Review


def add_commands(app: App) -> None:
    """Add the commands to ``fedjob-client``."""
    for command in (jobs, show, approve, reject):
        app.command(command, help_epilogue="")


def jobs(
    *,
    output: Annotated[Literal["text", "json"], Parameter(alias="-o", allow_config=False)] = "text",
    folder: FolderOptions = FolderOptions(),
) -> None:
    """List the federation's jobs at this site, with this site's decision on each job and the results.

    Args:
        output: Format of the list.
        folder: The site.
    """
    with _reviewing(folder) as review:
        entries, problems = review.jobs()
    if output == "json":
        print(json.dumps(entries, indent=2))
    else:
        _print(_table(entries) if entries else ["There are no jobs yet. They arrive while the agent runs."])
    if problems:
        sys.exit(f"fedjob-client: {printable(problems[0])}")


def show(job: str, /, *, folder: FolderOptions = FolderOptions()) -> None:
    """Show what a job would compute and send. Nothing is sent, and none of its code runs.

    Args:
        job: Name of the job, or the first characters of its id.
        folder: The site.
    """
    with _reviewing(folder) as review:
        _print(review.show(job))


def approve(
    job: Annotated[str, Parameter(allow_config=False)],
    /,
    *,
    digest: Annotated[str | None, Parameter(allow_config=False)] = None,
    folder: FolderOptions = FolderOptions(),
) -> None:
    """Let a job run on this site's data, within the site's policy.

    Args:
        job: Name of the job, or the first characters of its id.
        digest: Approve only the analysis with this digest. [default: the digest that was last shown to you, if any]
        folder: The site.
    """
    with _reviewing(folder) as review:
        _print(review.approve(job, digest))


def reject(
    job: Annotated[str, Parameter(allow_config=False)],
    /,
    *,
    reason: Annotated[str | None, Parameter(allow_config=False)] = None,
    folder: FolderOptions = FolderOptions(),
) -> None:
    """Reject a job, or withdraw its approval and stop it at this site.

    Args:
        job: Name of the job, or the first characters of its id.
        reason: Explanation for the coordinator.
        folder: The site.
    """
    with _reviewing(folder) as review:
        _print(review.reject(job, reason or ""))


@contextmanager
def _reviewing(options: FolderOptions) -> Iterator["Review"]:
    """Open the site's jobs, and turn an error into a message and the end of the program."""
    from fedjob_client._federation.approval.review import Review

    escape_unencodable_output()
    try:
        yield Review(options.open())
    except ClientError as error:
        sys.exit(f"fedjob-client: {printable(str(error))}")


def _table(entries: list[dict[str, Any]]) -> Iterator[str]:
    yield f"{'ID':10}{'STATE':10}{'VERDICT':18}NAME"
    for entry in entries:
        yield f"{entry['uid'][:8]:10}{entry['state']:10}{entry['verdict']:18}{entry['name']}"
        if entry["results"]:
            yield f"  results: {entry['results']}"
        elif entry["message"]:
            yield f"  {entry['message']}"
        for folder in entry.get("earlierResults", ()):
            yield f"  results of an earlier run: {folder}"
        if "comparison" in entry:
            yield f"  against training alone: {entry['comparison']}"


def _print(lines: Iterable[str]) -> None:
    """Print lines, wrapped and indented on a terminal.

    If the terminal wrapped them, a job could pad its text with blanks, and forge what looks like a line of ours.
    """
    width = max(shutil.get_terminal_size().columns, 40)
    wrapper = textwrap.TextWrapper(width, subsequent_indent=" " * 6, break_long_words=False, break_on_hyphens=False)
    for line in map(printable, lines):
        has_command = line.startswith("To ")  # as in "To approve ...", which has to stay in one piece for copying
        if sys.stdout.isatty() and not has_command:
            print(wrapper.fill(line))
        else:
            print(line)
