"""The commands of ``fedjob-client`` for a site in a federation: joining, keys, results, and leaving.

They work on the site's state folder, which is all that they share with the running agent. Every start of a member
imports this module, so each command imports its work only when it runs.
"""

import asyncio
import os
import shutil
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Annotated, Any, Final, Literal

from cyclopts import App, Parameter

from fedjob_agent._dialog.exits import reporting
from fedjob_agent._dialog.options import AgentOptions, DraftOptions, FolderOptions
from fedjob_agent._dialog.terminal import require_consent, say, standard_output
from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import printable

_NOT_FROM_ENV: Final = Parameter(allow_config=False)
"""The marker of options that have to be typed. A forgotten environment variable must not stand for consent."""


def add_commands(app: App) -> None:
    """Add the commands to the client's command line."""
    for command in (join, consent, page, keys, confirm, forget, predict, export, compare, rotate, leave, service):
        app.command(command, help_epilogue="")


def join(
    invitation: Path | None = None,
    /,
    *,
    draft: DraftOptions = DraftOptions(),  # noqa: B008 - frozen
    yes: Annotated[bool, _NOT_FROM_ENV] = False,
    await_consent: bool = False,
    no_start: Annotated[bool, _NOT_FROM_ENV] = False,
    where: FolderOptions = FolderOptions(),
    options: AgentOptions = AgentOptions(),  # noqa: B008
) -> None:
    """Join a federation and run the site's agent; if the site has joined, only start the agent.

    The agent is the program that receives the federation's jobs and runs the approved ones. The command shows what the
    site would offer, and asks for your consent before it sends anything. HTTPS_PROXY and NO_PROXY apply. Exit code 4
    means that the site has left or was removed, or that another agent has its key.

    Args:
        invitation: Invitation file from the coordinator. A new invitation for the same site replaces a lost or stolen
            key.
        draft: The new policy.
        yes: Give consent without being asked.
        await_consent: Do not ask, but wait until a person runs `fedjob-client consent`, for example in a container.
        no_start: Join and exit, for example to run the agent as a service.
        where: The site's folder.
        options: The settings of the agent.
    """
    from filelock import Timeout

    from fedjob_agent._joining.awaited_consent import Terms, awaiting_consent
    from fedjob_agent._joining.join import join_federation
    from fedjob_agent._page.running import serving_steward
    from fedjob_agent._running.loop import run_agent
    from fedjob_agent._running.migration import migrate

    def ask_here(terms: Terms) -> bool:
        require_consent(terms.question, "--yes", is_given=yes)
        return True

    with reporting(options.log_level):
        folder = where.find()
        migrate(folder)
        with awaiting_consent(folder) if await_consent and not yes else nullcontext(ask_here) as ask:
            has_used_invitation, published_offer = join_federation(folder, invitation, draft, options, ask)
        if no_start:
            say(f"Start the agent with `{folder.command('join')}`, or see `{folder.command('service')}`.")
            return
        try:
            with folder.lock("agent").acquire(timeout=0), serving_steward(folder):
                asyncio.run(run_agent(folder, published_offer))
        except Timeout:  # another agent holds the lock
            if not has_used_invitation:
                raise SettingsError(f"an agent is already running for {folder.state_dir}; one is enough") from None
            say("The agent that is already running goes on with the new key.")


def consent(*, yes: Annotated[bool, _NOT_FROM_ENV] = False, where: FolderOptions = FolderOptions()) -> None:
    """Show what a waiting `join --await-consent` would offer, and agree to it.

    Args:
        yes: Give consent without being asked.
        where: The site's folder.
    """
    from fedjob_agent._joining.awaited_consent import give_consent

    with reporting("INFO"):
        give_consent(where.find(), is_given=yes)


def page(*, where: FolderOptions = FolderOptions()) -> None:
    """Print the address of the steward's web page. Anyone on this machine who knows it can decide for the site."""
    from fedjob_agent._page.running import page_url

    with reporting("INFO"):
        say(page_url(where.open()))


def keys(
    *,
    output: Annotated[Literal["text", "json"], Parameter(alias="-o"), _NOT_FROM_ENV] = "text",
    where: FolderOptions = FolderOptions(),
) -> None:
    """Show the sites of the federation, and a fingerprint to compare with them to verify the public keys.

    Args:
        output: Output format.
        where: The site's folder.
    """
    from fedjob_agent._hub.key_lists import newest_keys, show_keys

    with reporting("INFO"):
        folder = where.open()
        _, report = newest_keys(folder)
        if output == "json":
            say(*report.model_dump_json(indent=2).splitlines())
        else:
            show_keys(folder, report)


def confirm(
    fingerprint: Annotated[list[str], _NOT_FROM_ENV],
    /,
    *,
    without_secure_aggregation: Annotated[bool, _NOT_FROM_ENV] = False,
    where: FolderOptions = FolderOptions(),
) -> None:
    """Trust the public keys of the federation's sites.

    First check that `fedjob-client keys` shows the same fingerprint at every site.

    Args:
        fingerprint: The fingerprint that you have compared with the other sites, with dashes or spaces.
        without_secure_aggregation: With fewer than three sites: agree to jobs without secure aggregation.
        where: The site's folder.
    """
    from fedjob_agent._hub.key_lists import confirm_keys

    with reporting("INFO"):
        confirm_keys(where.open(), "".join(fingerprint).strip(), agrees_to_plain_sums=without_secure_aggregation)


def forget(
    data: Annotated[str, _NOT_FROM_ENV],
    patient: Annotated[list[str], _NOT_FROM_ENV],
    /,
    *,
    where: FolderOptions = FolderOptions(),
) -> None:
    """Remove a patient from the cohorts of all projects. This cannot be undone.

    Args:
        data: Name of the dataset in the site's policy.
        patient: The patient's id, or several COLUMN=VALUE that fit only this patient.
        where: The site's folder.
    """
    from fedjob_agent._projects.workload import cohorts_part

    with reporting("INFO"):
        say(*cohorts_part().forget(where.open(), data, patient))


def predict(
    job: str,
    file: Path,
    /,
    *,
    encoding: Annotated[str | None, _NOT_FROM_ENV] = None,
    alone: Annotated[bool, _NOT_FROM_ENV] = False,
    where: FolderOptions = FolderOptions(),
) -> None:
    """Apply the model of a complete job to new data, and print CSV. Nothing is sent.

    Args:
        job: Name of the job, or the first characters of its id.
        file: Data with this site's column names, units and codes, which are converted as the policy says. The outcome
            column is not needed.
        encoding: Encoding of a text file that is not in UTF-8, such as cp1252.
        alone: Use the model that this site has trained alone.
        where: The site's folder.
    """
    from fedjob_agent._models.prediction import in_utf8, predictions
    from fedjob_protocol._storage.prediction_table import write_csv

    with reporting("INFO"), in_utf8(file, encoding) as readable:
        rows, notes = predictions(where.open(), job, readable, is_alone=alone)
    sys.stderr.writelines(f"note: {printable(note)}\n" for note in notes)
    with standard_output() as output:
        write_csv(rows, output)


def export(
    job: str,
    /,
    *,
    file: Annotated[Path, _NOT_FROM_ENV],
    kind: Annotated[
        Literal["safetensors", "pretrained", "xgboost"], Parameter(name="--format"), _NOT_FROM_ENV
    ] = "safetensors",
    alone: Annotated[bool, _NOT_FROM_ENV] = False,
    force: Annotated[bool, _NOT_FROM_ENV] = False,
    where: FolderOptions = FolderOptions(),
) -> None:
    """Write this site's personal model of a job that has ended.

    The personal model is the job's final model plus the layers that stayed at this site. Nothing leaves the site.

    Args:
        job: Name of the job, or the first characters of its id.
        file: File to write; for pretrained, a new folder.
        kind: File format. pretrained writes a fine-tuned model as a folder for transformers. xgboost writes the
            trees of a job as JSON for XGBoost, for the columns of this site's file.
        alone: Write the model that this site has trained alone instead.
        force: Replace an existing file.
        where: The site's folder.
    """
    from fedjob_agent._models.export import export_model

    with reporting("INFO"):
        say(*export_model(where.find(), job, file, kind=kind, is_alone=alone, force=force))


def compare(
    job: str,
    /,
    *,
    output: Annotated[Literal["text", "json", "html"], Parameter(alias="-o"), _NOT_FROM_ENV] = "text",
    where: FolderOptions = FolderOptions(),
) -> None:
    """Show whether federating has helped this site, in a job with secure aggregation and localBaseline.

    Nothing leaves the site.

    Args:
        job: Name of the job, or the first characters of its id.
        output: Output format; html draws the curves.
        where: The site's folder.
    """
    from fedjob_agent._dialog.comparison import as_lines
    from fedjob_agent._dialog.comparison_page import as_html
    from fedjob_agent._models.comparison import comparison_of

    with reporting("INFO"):
        comparison = comparison_of(where.find(), job)
        if output == "text":
            say(*as_lines(comparison))
        else:
            text = as_html(comparison) if output == "html" else comparison.model_dump_json(by_alias=True, indent=2)
            with standard_output() as stream:
                stream.write(f"{text}\n")


def rotate(*, force: Annotated[bool, _NOT_FROM_ENV] = False, where: FolderOptions = FolderOptions()) -> None:
    """Replace this site's key between jobs. For a lost or stolen key, join with a new invitation instead.

    Args:
        force: Replace the key even if a paused job or the policy still needs the old one.
        where: The site's folder.
    """
    from fedjob_agent._joining.changes import rotate_key

    with reporting("INFO"), (folder := where.open()).locked("command"):
        key = asyncio.run(rotate_key(folder, is_forced=force))
        say(f"The new key is {key}.", "The old key has signed it, so sites that have confirmed that one accept it.")


def leave(*, yes: Annotated[bool, _NOT_FROM_ENV] = False, where: FolderOptions = FolderOptions()) -> None:
    """Leave the federation, and stop the site's agent and its jobs.

    Args:
        yes: Do not ask for confirmation.
        where: The site's folder.
    """
    from fedjob_agent._joining.changes import leave_federation

    with reporting("INFO"), (folder := where.open()).locked("command"):
        name = folder.hub.federation
        question = f"Jobs that need this site will fail, and returning takes a new invitation. Leave {name}?"
        is_interactive = os.isatty(0)
        require_consent(question, "--yes", is_given=yes or not is_interactive)
        asyncio.run(leave_federation(folder))
        say(f"{folder.site} has left the federation {name}. Audit log, ledgers and results stay in {folder.state_dir}.")


def service(*, run: Annotated[bool, _NOT_FROM_ENV] = False, where: FolderOptions = FolderOptions()) -> None:
    """Print a systemd unit that runs the site's agent; on Windows, write a task that starts it at boot.

    Args:
        run: Run the agent as that task does: log to agent.log, read agent.env, and restart it after a crash.
        where: The site's folder.
    """
    from fedjob_agent._service.supervisor import supervise
    from fedjob_agent._service.systemd import systemd_unit
    from fedjob_agent._service.windows import write_task

    with reporting("INFO"):
        folder = where.open()
        if run:
            sys.exit(supervise(folder.state_dir))
        agent: dict[str, Any] = {"federation": folder.hub.federation, "site": folder.site, "python": sys.executable}
        agent |= {"working_folder": Path.cwd(), "environment": os.environ}
        if os.name == "nt":
            say(*write_task(folder.state_dir, **agent))
        else:
            has_nvidia = shutil.which("nvidia-modprobe") is not None
            user = _owner(folder.enrolment_file)
            unit = systemd_unit(folder.state_dir, user=user, has_nvidia=has_nvidia, **agent)
            say(*unit.splitlines())


def _owner(file: Path) -> str:
    """Return the user who owns a file. Under sudo, the current user would be root."""
    try:
        return file.owner()
    except (KeyError, NotImplementedError):
        return str(file.stat().st_uid)
