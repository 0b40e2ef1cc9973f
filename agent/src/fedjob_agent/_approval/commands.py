"""The commands by which a site's people decide on jobs and projects: ``jobs``, ``show``, ``approve``, ``reject``.

They work on the site's state folder. The agent notices each decision there. Every start of a member imports this
module, so it imports the work only when a command runs.
"""

import json
import shutil
import sys
import textwrap
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, Literal

from cyclopts import App, Parameter

from fedjob_agent._approval.standing_limits import MEANING, read_limits
from fedjob_agent._dialog.exits import reporting
from fedjob_agent._dialog.options import FolderOptions
from fedjob_agent._dialog.terminal import require_consent, say
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import printable

if TYPE_CHECKING:
    from fedjob_agent._approval.review import Review


def add_commands(app: App) -> None:
    """Add the commands to ``fedjob-client``."""
    for command in (jobs, show, approve, reject):
        app.command(command, help_epilogue="")


def jobs(
    project: Annotated[str | None, Parameter(allow_config=False)] = None,
    /,
    *,
    output: Annotated[Literal["text", "json"], Parameter(alias="-o", allow_config=False)] = "text",
    folder: FolderOptions = FolderOptions(),
) -> None:
    """List this site's projects, standing approvals and jobs, with its decision on each and the results.

    Args:
        project: List the analyses of this project instead.
        output: Format of the list.
        folder: The site.
    """
    with _reviewing(folder) as review:
        projects, problems = ([], []) if project else review.projects()
        standing, standing_problems = ([], []) if project else review.standing_approvals()
        entries, job_problems = review.jobs(project.removeprefix("project/") if project else None)
    problems += standing_problems + job_problems
    if output == "json":
        say(*json.dumps([*map(_like_job, projects), *standing, *entries], indent=2).splitlines())
    else:
        _print(_listing(projects, standing, entries))
    if problems:
        sys.exit(f"fedjob-client: {printable(problems[0])}")


def show(job: str, /, *, folder: FolderOptions = FolderOptions()) -> None:
    """Show what a job or a project would compute and send. Nothing is sent, and none of its code runs.

    Args:
        job: Name of the job or project, the first characters of a job's id, or standing/ID.
        folder: The site.
    """
    with _reviewing(folder) as review:
        _print(review.show(job))


def approve(
    job: Annotated[str, Parameter(allow_config=False)],
    /,
    *,
    until: Annotated[str | None, Parameter(allow_config=False)] = None,
    runs: Annotated[str | None, Parameter(allow_config=False)] = None,
    digest: Annotated[str | None, Parameter(allow_config=False)] = None,
    researcher: Annotated[str | None, Parameter(allow_config=False)] = None,
    folder: FolderOptions = FolderOptions(),
) -> None:
    """Let a job, or the analyses of a project, run on this site's data, within the site's policy.

    Args:
        job: Name of the job or project, or the first characters of a job's id.
        until: Also approve later jobs with the same settings, up to the end of this day (YYYY-MM-DD, UTC).
        runs: With --until, the most jobs that may start. [default: 10]
        digest: Approve only the version with this digest. [default: the digest that was last shown to you, if any]
        researcher: Only lift the bar on this researcher of the project.
        folder: The site.
    """
    with _reviewing(folder) as review:
        can_ask = digest is None and researcher is None and _is_interactive()
        if until is None and runs is not None:
            raise SettingsError("--runs limits a standing approval; add --until DATE")
        if until is not None and researcher is not None:
            raise SettingsError("--until is for a job, and --researcher for a project; leave out one of them")
        limits = None if until is None else read_limits(until, runs, utc_now())
        if can_ask and (screen := review.unread(job)) and (screen.can_stand if limits else screen.can_approve):
            _print([*replace(screen, next_steps=[], on_rejection=[]).lines(), ""])
            digest = screen.digest
            if limits is None:
                require_consent("Approve this?", "--digest", is_given=False)
        if limits:
            if can_ask:
                _print(MEANING)
                require_consent(f"Approve {limits.in_words()}?", "--digest", is_given=False)
            _print(review.approve_standing(job, limits, digest))
            return
        _print(review.approve(job, digest, researcher))


def reject(
    job: Annotated[str, Parameter(allow_config=False)],
    /,
    *,
    reason: Annotated[str | None, Parameter(allow_config=False)] = None,
    researcher: Annotated[str | None, Parameter(allow_config=False)] = None,
    folder: FolderOptions = FolderOptions(),
) -> None:
    """Reject a job or a project, or withdraw its approval and stop it at this site.

    Withdrawing from a project ends it for good, and deletes its copy of the rows. Rejecting a job also revokes the
    standing approval for such jobs.

    Args:
        job: Name of the job or project, the first characters of a job's id, or standing/ID.
        reason: Explanation for the coordinator.
        researcher: Only bar this researcher from the project.
        folder: The site.
    """
    with _reviewing(folder) as review:
        if researcher is None and _is_interactive() and (project := review.project_named(job)):
            question = f"If {project} was approved, this ends it for good, for all sites. Reject it?"
            require_consent(question, "a terminal", is_given=False)
        _print(review.reject(job, reason or "", researcher))


def _is_interactive() -> bool:
    return sys.stdin is not None and sys.stdin.isatty() and sys.stdout.isatty()


@contextmanager
def _reviewing(options: FolderOptions) -> Iterator["Review"]:
    """Open the site's jobs, and turn an error into a message and the end of the program."""
    from fedjob_agent._approval.review import Review
    from fedjob_agent._state.outage import outage_warning

    with reporting():
        folder = options.open()
        if warning := outage_warning(folder):
            sys.stderr.write(f"{printable(warning)}\n")
        yield Review(folder)


def _like_job(project: dict[str, Any]) -> dict[str, Any]:
    """Give a project's entry the fields that scripts expect of each entry. `show` takes its ``uid``."""
    return {"uid": f"project/{project['name']}", "analysis": project["digest"], "results": None} | project


def _listing(projects: list[dict[str, Any]], standing: list[dict[str, Any]], jobs: list[dict[str, Any]]) -> list[str]:
    lines = []
    for table, entries in ((_project_table, projects), (_standing_table, standing), (_table, jobs)):
        if entries:
            lines += ["", *table(entries)]
    return lines[1:] or ["There are no jobs yet. They arrive while the agent runs."]


def _standing_table(entries: list[dict[str, Any]]) -> Iterator[str]:
    yield f"{'APPROVAL':20}{'STATE':10}{'UNTIL':12}{'RUNS LEFT':11}FOR JOBS LIKE"
    for entry in entries:
        yield f"{entry['uid']:20}{entry['state']:10}{entry['until']:12}{entry['runsLeft']:<11}{entry['job']}"


def _project_table(projects: list[dict[str, Any]]) -> Iterator[str]:
    yield f"{'ANALYSES':10}{'STATE':10}{'VERDICT':18}{'UNTIL':12}PROJECT"
    for entry in projects:
        yield f"{entry['analyses']:<10}{entry['state']:10}{entry['verdict']:18}{entry['until'] or '':12}{entry['name']}"
        if entry["message"]:
            yield f"  {entry['message']}"
        yield from (f"  Warning: {warning}" for warning in entry["warnings"])


def _table(entries: list[dict[str, Any]]) -> Iterator[str]:
    yield f"{'ID':10}{'STATE':10}{'VERDICT':18}NAME"
    for entry in entries:
        yield f"{entry['uid'][:8]:10}{entry['state']:10}{entry['verdict']:18}{entry['name']}"
        if "project" in entry:
            yield f"  {entry['researcher'] or 'unsigned'} in {entry['project']}: {entry['summary']}"
        if entry["results"]:
            yield f"  results: {entry['results']}"
        elif entry["message"]:
            yield f"  {entry['message']}"
        if "log" in entry:
            yield f"  log: {entry['log']}"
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
            say(*wrapper.fill(line).split("\n"))
        else:
            say(line)
