"""Declare the commands that submit, watch and change jobs.

The docstrings are the help texts. Each command imports its implementation when it runs, so ``--help`` is fast. The
decorator `ON_CLUSTER` passes the selected ``cluster``, or ``None`` if neither an option nor the target asks for one.
"""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from fedjob._cli.commands.options import CLUSTER, MANIFEST, ON_CLUSTER, OVERRIDES, TARGET
from fedjob._cli.commands.root import cli
from fedjob._cli.commands.running import fork_server
from fedjob._cli.output import answer, wants_json
from fedjob._errors import FedjobError

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster


@cli.command("submit")
@MANIFEST
@OVERRIDES
@click.option("--watch", "watch_it", is_flag=True, help="Show the progress until the job is finished.")
@click.option(
    "--code/--no-code",
    default=None,
    help="Send the trainer's files. By default they are sent, except to a group with a custom container image: "
    "an `image` that is not called client, client-cuda, client-torch or client-torch-cpu, "
    "or one that a pod template or the Helm chart "
    "substitutes. Such a group gets a warning.",
)
@click.option(
    "--include",
    metavar="GLOB",
    multiple=True,
    help="Also send the matching files from the folder of FILE; else only the trainer and its imports. Repeatable.",
)
@click.option(
    "--image",
    metavar="NAME",
    help="Run the clients in this container image, with the trainer's files. "
    "If all are sites of a federation, give its digest.",
)
@click.option("--replace", is_flag=True, help="Delete a job of the same name first.")
@click.option("--dry-run", is_flag=True, help="Let the cluster check the job, and list its files, but change nothing.")
@click.option("--federation", metavar="NAME", help="Hand the job to `fedjob federation serve` on this machine instead.")
@ON_CLUSTER
def submit_command(
    file: Path,
    overrides: tuple[str, ...],
    watch_it: bool,
    cluster: "Cluster | None",
    federation: str | None,
    **options: Any,
) -> None:
    """Send the job in FILE, with its code, to a cluster or a hub.

    Exit code 2: wrong manifest or code, nothing was created.
    """
    from fedjob._cli.cluster import submit
    from fedjob._cluster.client import Cluster
    from fedjob._cluster.submission import SubmitOptions

    if federation is not None:
        from fedjob._cli.handover import submit_to

        sys.exit(submit_to(federation, cluster, file, overrides, watch_it=watch_it, options=SubmitOptions(**options)))
    sys.exit(submit(cluster or Cluster(), file, overrides, watch_it=watch_it, options=SubmitOptions(**options)))


@cli.command("list")
@click.option("-A", "--all-namespaces", "everywhere", is_flag=True, help="List the jobs of all namespaces.")
@ON_CLUSTER
def list_command(everywhere: bool, cluster: "Cluster | None") -> None:
    """List local runs. With -n or -A, or if there are no local runs, list the jobs on a cluster instead."""
    from fedjob._cli.tables import show_runs
    from fedjob._local.folder import all_runs

    asks_for_cluster = cluster is not None or everywhere
    if not asks_for_cluster and (runs := all_runs()):
        show_runs(runs)
        return
    from fedjob._cli.cluster import show_jobs
    from fedjob._cluster.client import Cluster

    try:
        show_jobs(cluster or Cluster(), everywhere=everywhere)
    except FedjobError as failure:
        if not asks_for_cluster:
            raise FedjobError(f"there are no runs in runs/, and {failure}", exit_code=failure.exit_code) from failure
        raise


@cli.command("watch")
@TARGET
@ON_CLUSTER
def watch_command(target: str, cluster: "Cluster | None") -> None:
    """Show the progress of a job until it is finished.

    Exit codes: 0 Complete, 1 Failed, 130 interrupted (the job continues).
    """
    from fedjob._cli.watch import watch

    sys.exit(watch(target, cluster))


@cli.command("open")
@click.argument("targets", metavar="[TARGET]...", nargs=-1)
@click.option("--browser/--no-browser", "has_browser", default=True, help="Open the page in your browser.")
@ON_CLUSTER
def open_command(targets: tuple[str, ...], has_browser: bool, cluster: "Cluster | None") -> None:
    """Show jobs on a page in your browser.

    The page shows state, curves, clients and rounds, and compares several jobs. It is served on this machine only.
    Without TARGET, it shows all runs in the folder `runs`, or with -n all jobs in that namespace.
    """
    from fedjob._cli.page import open_page

    open_page(targets, cluster, has_browser=has_browser)


@cli.command("describe")
@TARGET
@ON_CLUSTER
def describe_command(target: str, cluster: "Cluster | None") -> None:
    """Show what a job does, why it waits or failed, and what to do."""
    from fedjob._cli.describe import describe

    describe(target, cluster)


@cli.command("doctor")
@click.option("--strict", "is_strict", is_flag=True, help="Exit with 3 if the resource or the operator is not checked.")
@CLUSTER
def doctor_command(is_strict: bool, cluster: "Cluster") -> None:
    """Check whether a cluster can run jobs, and say what to fix.

    Checks the resource, the operator, its images, your permissions, storage and GPUs. A check that cannot be done is
    marked SKIP.

    Exit codes: 0 no problem was found, 1 not ready, 3 unknown (only with --strict).
    """
    from fedjob._cli.cluster import examine

    sys.exit(examine(cluster, is_strict=is_strict))


@cli.command("logs")
@TARGET
@click.option(
    "--role",
    type=click.Choice(["client", "aggregator", "evaluator", "server", "results", "code"]),
    help="Show only the logs of programs with this role.",
)
@click.option("--index", type=click.IntRange(0), help="Show only the client or aggregator with this index.")
@click.option("-f", "--follow", is_flag=True, help="Stream new lines until the job is finished.")
@click.option(
    "--tail", default=100, type=click.IntRange(-1), help="Number of lines from the end of each log; -1 shows all."
)
@ON_CLUSTER
def logs_command(target: str, cluster: "Cluster | None", **options: Any) -> None:
    """Print the logs of a job's programs.

    On a cluster, also print the last lines of deleted pods, and the tracebacks of failed clients.
    """
    from fedjob._api.run import Run
    from fedjob._results.source import source_of

    lines = Run(source_of(target, cluster)).iter_logs(**options)
    if wants_json() and not options["follow"]:
        answer([line._asdict() for line in lines])
    else:  # each line as it arrives
        for line in lines:
            answer(line._asdict(), str(line))


@cli.command("stop")
@TARGET
@ON_CLUSTER
def stop_command(target: str, cluster: "Cluster | None") -> None:
    """Stop a job and free its resources; its rounds are kept.

    To continue the job, use `fedjob resume`.
    """
    from fedjob._cli.cluster import suspend
    from fedjob._cli.page import stop_run
    from fedjob._local.folder import RunFolder

    if cluster is None:
        stop_run(RunFolder(Path(target)))
    else:
        suspend(cluster, target)


@cli.command("delete")
@TARGET
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@ON_CLUSTER
def delete_command(target: str, yes: bool, cluster: "Cluster | None") -> None:
    """Delete a run with its models, or a job on a cluster.

    On a cluster, the volume with the models is kept, unless spec.aggregator.storage.retentionPolicy says otherwise.
    """
    from fedjob._cli.cluster import delete
    from fedjob._federation.runs import delete_run
    from fedjob._local.folder import RunFolder

    if cluster is None:
        folder = RunFolder(Path(target))
        folder.check_deletable()
    if not yes:
        detail = "with its models" if cluster is None else f"in {cluster.location}"
        click.confirm(f"Delete {target} {detail}?", abort=True)
    if cluster is None:
        delete_run(folder)
        answer({"deleted": target, "kept": []}, f"deleted {target}")
    else:
        delete(cluster, target)


@cli.command("resume")
@TARGET
@OVERRIDES
@ON_CLUSTER
def resume_command(target: str, overrides: tuple[str, ...], cluster: "Cluster | None") -> None:
    """Continue a stopped, interrupted or failed job.

    A local run continues in this terminal, with the settings and options that it ran with, and with the exit codes of
    `fedjob run`. Its manifest is not read again; use --set for changes. Set any environment variables as before.

    To train a complete job further, raise its rounds: --set spec.rounds=40.
    """
    # A folder without a run, such as that of the job's code, may have the name of a job on a cluster.
    is_local = Path(target).name != target or Path(target, "job.json").exists()
    if cluster is None and is_local:
        with fork_server() as forks:
            from fedjob._cli.resume import resume_run
            from fedjob._local.folder import RunFolder

            sys.exit(resume_run(RunFolder(Path(target)), overrides, forks))
    from fedjob._cli.cluster import resume
    from fedjob._cluster.client import Cluster

    resume(cluster or Cluster(), target, overrides)
